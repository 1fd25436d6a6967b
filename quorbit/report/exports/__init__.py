"""Exports to other tools' file formats, for `quorbit export` and `quorbit sky --export`."""
