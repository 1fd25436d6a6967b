"""Migrations that upgrade the summaries of a study's runs from earlier formats to the current format.

A file takes each step from its own format on. This is what it lacks or gains, by format:

- 1 to 8: `unserved_share` and `stranded_share` are 0.
- 9: `opened` is empty; a halted chain has a steady throughput of 0.
- 10: `series` is 0; `opened` has absolute paths, and `written` is the former `files.output`.

The oldest rows have no lower bound for the median.
"""

from typing import Any, Final

from quorbit.result.outcome import has_halted
from quorbit.stored_format import StoredFormat, unchanged

STEADY_RATES: Final = ("running.transactions_per_s", "workload.steady_transactions_per_s")
"""The rates that a halted chain lacks in release 1.10.0 and earlier."""


def _with_cause(found: dict[str, Any]) -> dict[str, Any]:
    """Add `outside` to a row of release 0.1.0: whether, by its error text, the machine caused the failure."""
    error = found.get("error", "")
    causes = ("the process that ran it has ended", "MemoryError", "Unable to allocate ", " of memory, and ")
    return {**found, "outside": not found["ok"] and any(cause in error for cause in causes)}


def with_cut(found: dict[str, Any]) -> dict[str, Any]:
    """Add `outcome_cut` to a row of release 1.5.0 or earlier, which has it only within the stored detail."""
    cut, verb, _ = found.get("outcome_detail", "").partition(" leaves ")
    return {"outcome_cut": cut if verb else "", **found}


def _with_halted_rates(found: dict[str, Any]) -> dict[str, Any]:
    """Give a halted chain of release 1.10.0 or earlier a steady throughput of 0, if it has none."""
    if not has_halted(found.get("outcome"), found.get("numbers", {}).get("consensus.committed_blocks")):
        return found
    return {**found, "numbers": dict.fromkeys(STEADY_RATES, 0.0) | found.get("numbers", {})}


def _with_opened(found: dict[str, Any]) -> dict[str, Any]:
    """Take what a run of release 2.0.0 has read and written out of `files`, whose other stamps only decided reuse."""
    files = found.get("files", {})
    return {**found, "opened": files.get("read", {}), "written": files.get("output")}


ROW: Final = StoredFormat(
    "row",
    11,
    {
        1: lambda found: {"warnings": [], **found},
        2: _with_cause,
        3: unchanged,
        4: unchanged,
        5: unchanged,
        6: with_cut,
        7: unchanged,
        8: unchanged,
        9: _with_halted_rates,
        10: _with_opened,
    },
    unnamed=lambda found: 2 if "warnings" in found else 1,
)
"""The format of a line in `runs.jsonl`. Version 1 is that of 18 December 2026, 2 that of release 0.1.0, 3 that of
0.2.0 to 1.2.0, 4 that of 1.3.0, 5 that of 1.4.0, 6 that of 1.5.0, 7 that of 1.6.0, 8 that of 1.7.0 to 1.9.0, 9 that
of 1.10.0, and 10 that of 2.0.0."""
