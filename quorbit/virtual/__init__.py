"""The virtual-time engine: a deterministic discrete-event simulation of thousands of replicas in one process."""
