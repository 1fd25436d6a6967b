"""Explains a run: why it stopped, split or waited, and what its model leaves out. Nothing here fails a run."""
