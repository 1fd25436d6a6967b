"""The changelog's upgrade steps, as a user takes them in a scenario or a study file of an earlier release.

Stored data takes none of them: `quorbit/migrations/` must do that.
"""

from math import inf


def upgraded(tables):
    """Return a parsed file after the steps, which make it mean what it meant. A study file has the table `study`."""
    if "study" not in tables and "chain" not in tables:  # a study names its scenario, and a preset has these keys
        keep_delta(tables)
        never_give_up(tables)
    return tables


def keep_delta(tables):
    network = tables.get("network", {})
    if not network.get("store_and_forward", network.get("model") == "contacts"):
        tables.setdefault("consensus", {}).setdefault("delta_ms", 500)


def never_give_up(tables):
    tables.setdefault("network", {}).setdefault("transport", {}).setdefault("give_up_s", inf)
