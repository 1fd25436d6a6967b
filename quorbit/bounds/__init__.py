"""Lower bounds on finality and predictions of fork rates, computed from a network's delays without a simulation."""
