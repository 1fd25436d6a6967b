"""Migrations that upgrade a stored emulation from earlier formats to the current format.

A file takes each step from its own format on. This is what it lacks or gains, by format:

- 1, 2: `log_events` is empty.
- 3 to 6: `congestion_control` is null.
- 7 to 9: its `scenario.toml` has no `schema`.
- 10: its `scenario.toml` has no `[input]`.
"""

from typing import Final

from quorbit.emulate.event_times import log_events_table
from quorbit.stored_format import StoredFormat, unchanged

EMULATION: Final = StoredFormat(
    "emulation",
    11,
    {
        1: unchanged,
        2: lambda found: {**found, "log_events": log_events_table(())},
        3: unchanged,
        4: unchanged,
        5: unchanged,
        6: unchanged,
        7: unchanged,
        8: unchanged,
        9: unchanged,
        10: unchanged,
    },
)
"""The format of an emulation's folder. Version 2 added a digest that detects another run's tables; 3 added
log events, 4 to 6 and 8 to 11 new keys of the scenario, and 7 the congestion control."""
