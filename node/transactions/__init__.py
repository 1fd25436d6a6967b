"""Transactions before they are in a block: intake from clients, mempools and batches."""
