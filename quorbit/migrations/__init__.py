"""The stored formats' numbers, and all code that reads what earlier releases stored.

Each module stands at the height of the package whose files it reads, so this file imports none of them.
"""
