"""A study's tables, figures and files."""
