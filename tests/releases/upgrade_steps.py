"""The changelog's upgrade steps, as a user takes them in a scenario or a study file of an earlier release.

Stored data takes none of them: `quorbit/migrations/` must do that.
"""


def upgraded(tables):
    """Return a parsed file after the steps, which make it mean what it meant. A study file has the table `study`."""
    return tables
