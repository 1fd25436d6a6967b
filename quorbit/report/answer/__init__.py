"""Composes a run's answer: a headline, and one line for each further fact."""
