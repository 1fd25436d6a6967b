"""Builds the objects that a scenario describes: satellites, stations, replica placement, faults and the run's
configuration."""
