"""Refuses what needs a timeline from time 0 in a window (`at_s`), and in a run that counts blocks.

`EXCLUSIONS` has the features of this kind.
"""

from collections.abc import Iterator
from contextlib import suppress
from typing import Final

from quorbit.network.tables.table_files import TableError
from quorbit.scenario.checks.exclusions import allows
from quorbit.scenario.features import IN_SECONDS, UNKNOWN_END, Feature
from quorbit.scenario.key_path import KeyPath
from quorbit.scenario.mistakes import ABSENT, Mistake
from quorbit.scenario.models import Scenario
from quorbit.scenario.name_lookup import Places
from quorbit.scenario.quantities import MAX_TIME_S

_NEW_CHAIN: Final = "a window starts a new chain, which cannot show what happened before it"


def check_timeline(places: Places) -> Iterator[Mistake]:
    scenario = places.draft
    if scenario.at_s:
        for path, value, reason in (*_find_timed_keys(scenario), *_find_lasting_links(scenario)):
            yield Mistake(path, f"cannot be combined with at_s: {reason}", value, "remove one of them")
    elif scenario.duration_blocks is not None:
        for path, value, _ in _find_timed_keys(scenario):
            yield Mistake(path, f"cannot be combined with duration_blocks: {UNKNOWN_END}", value, IN_SECONDS)


def needs_timeline(scenario: Scenario) -> bool:
    """Return True if a run of this scenario would be refused if it counted blocks."""
    return any(_find_timed_keys(scenario)) or not allows(Places(scenario), Feature.BLOCK_COUNT)


def _find_timed_keys(scenario: Scenario) -> Iterator[tuple[KeyPath, object, str]]:
    """Yield each key that names times of the run, with its value and the reason why a window cannot have it."""
    network = scenario.network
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
    if network.file is not None and network.contact_file is None:
        with suppress(TableError):  # another check reports that
            if len(list(network.matrix_reader(network.file).steps())) > 1:
                yield ("network", "file"), ABSENT, "its delays count their times from the start of the run"


def _find_lasting_links(scenario: Scenario) -> Iterator[tuple[KeyPath, object, str]]:
    network = scenario.network
    if network.reconfiguration_interval_s >= MAX_TIME_S > network.update_interval_s:
        yield ("network", "reconfiguration_interval_s"), ABSENT, "a window cannot keep the links of time 0"
