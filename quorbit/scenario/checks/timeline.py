"""Refuses in a window (`at_s`) what only a run from time 0 can show. `EXCLUSIONS` has the features of this kind."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress
from typing import Final

from quorbit.network.tables.table_files import TableError
from quorbit.scenario.mistakes import ABSENT, Mistake
from quorbit.scenario.name_lookup import Places
from quorbit.scenario.quantities import MAX_TIME_S
from quorbit.scenario.toml_line_numbers import KeyPath

_NEW_CHAIN: Final = "a window starts a new chain, which cannot show what happened before it"


def check_timeline(places: Places) -> Iterator[Mistake]:
    if places.draft.at_s:
        for path, value, reason in _find_timed_keys(places):
            yield Mistake(path, f"cannot be combined with at_s: {reason}", value, "remove one of them")


def _find_timed_keys(places: Places) -> Iterator[tuple[KeyPath, object, str]]:
    """Yield each key that needs the whole run, with its value and the reason."""
    scenario, network = places.draft, places.draft.network
    for number, fault in enumerate(scenario.fault):
        if (fault.begin_s or fault.end_s is not None) and fault.every_s is None and not fault.idle:
            yield ("fault", number, "window_s"), fault.window_s, _NEW_CHAIN
    for number, client in enumerate(scenario.client):
        if client.trace is not None:
            yield ("client", number, "trace"), ABSENT, "a window would lack the transactions from before it"
    if scenario.expect.progress_after_s is not None:
        yield ("expect", "progress_after_s"), scenario.expect.progress_after_s, _NEW_CHAIN
    if network.bookings is not None:
        yield ("network", "bookings"), ABSENT, "booked passes leave gaps, and a window lacks what waited in them"
    if network.reconfiguration_interval_s >= MAX_TIME_S > network.update_interval_s:
        yield ("network", "reconfiguration_interval_s"), ABSENT, "a window cannot keep the links of time 0"
    if network.file is not None and network.contact_file is None:
        with suppress(TableError):  # another check reports that
            if len(list(network.matrix_reader(network.file).steps())) > 1:
                yield ("network", "file"), ABSENT, "its delays count their times from the start of the run"
