"""Lower bounds and predictions: what the delays of a network allow, computed without a simulation."""
