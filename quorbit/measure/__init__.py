"""Metrics of a run, computed from its trace of events."""
