"""Applications: the interface, the example ledger, and the execution of final blocks at a replica."""
