"""Generators of the reference pages. `QUORBIT_REWRITE=1 pytest tests/test_documents.py` writes their output."""
