"""For each key, a small scenario in which it acts. `tests/laws/test_acting_keys.py` runs them."""
