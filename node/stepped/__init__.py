"""A node without a clock, whose replicas handle the events that the engine sends: `--clock stepped`."""
