"""Sensitivity studies: change one assumption at a time, and show which changes move the answer."""
