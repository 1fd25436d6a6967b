"""The fast path for large committees: votes are counted in arrays instead of being delivered one by one."""
