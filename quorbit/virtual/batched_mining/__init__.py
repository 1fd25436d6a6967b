"""The fast path for longest chains: arrivals of blocks are stored in arrays instead of being events."""
