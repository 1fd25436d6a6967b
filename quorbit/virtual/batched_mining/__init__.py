"""A faster simulation of longest-chain protocols, which keeps block arrivals in arrays instead of scheduling events."""
