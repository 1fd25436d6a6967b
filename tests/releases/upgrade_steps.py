"""The changelog's upgrade steps, as a user takes them in a scenario or a study file of an earlier release.

Stored data takes none of them: `quorbit/migrations/` must do that.
"""

from tests.ideal import ideal_keys, with_keys


def upgraded(tables):
    """Return a parsed file after the steps, which make it mean what it meant. A study file has the table `study`."""
    if "committee" not in tables and "chain" not in tables:
        return tables
    keys, network = ideal_keys(tables), tables.get("network", {})
    if "chain" not in tables and not network.get("store_and_forward", network.get("model") == "contacts"):
        keys["consensus.delta_ms"] = 500
    return with_keys(tables, keys)
