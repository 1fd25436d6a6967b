"""Checks of a scenario that involve several keys or tables. `crosscheck` runs them all."""
