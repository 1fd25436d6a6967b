"""Readers of the data files that a scenario names: stations, delays, bookings and contact plans."""
