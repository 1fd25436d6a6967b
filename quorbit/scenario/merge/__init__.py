"""Merges the layers of a scenario: a preset, a file and overrides. `docs/reference/commands.md` states the rules."""
