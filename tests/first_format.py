"""Today's scenarios in the format of 1.10.0 and earlier."""

import tomllib


def first_format_tables(scenario):
    """Such a file has no `schema`, and is recognised by the keys that it always had."""
    tables = tomllib.loads(scenario.toml())
    del tables["schema"]
    tables.pop("input", None)
    tables["mqtt"] = {"clock": "model", "time_scale": 1.0} | tables["mqtt"]
    return tables
