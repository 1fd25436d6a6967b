"""Twins schedules (arXiv 2004.10617): one replica runs as two copies, under chosen leaders and partitions."""
