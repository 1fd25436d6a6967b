"""`--clock stepped`: the engine of virtual time as the clock and the network of replicas in node processes."""
