"""Real programs under load on narrow uplinks, beside simulations of the same scenario files."""
