"""Finds out which files the user's code reads and writes."""
