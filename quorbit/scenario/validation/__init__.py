"""Validation of single keys, and the hints for unknown ones. `checks` validates keys in combination."""
