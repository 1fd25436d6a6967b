"""Checks of a scenario that involve several keys or tables. `across_keys` runs them all."""
