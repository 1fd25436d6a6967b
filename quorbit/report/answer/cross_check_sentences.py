"""The lines of an answer on what a cross-check has measured."""

from __future__ import annotations

import math
from collections.abc import Iterator
from operator import attrgetter
from typing import TYPE_CHECKING, Final

from quorbit.diagnosis.caveats import as_notes
from quorbit.diagnosis.cross_check import MOST_LOSSES, CrossCheck, Rerun, format_factor, is_notable
from quorbit.diagnosis.forked_groups import FORKED_GROUP
from quorbit.diagnosis.setup_warnings import PROGRAMS_DID_NOT_RUN
from quorbit.report.answer.limit_sentences import named_limits, summarise_search
from quorbit.report.answer.line import Line
from quorbit.report.number_format import counted, time_text
from quorbit.scenario.assumptions.alternatives import has_queues
from quorbit.scenario.assumptions.limits import SLOW_START

if TYPE_CHECKING:
    from quorbit.result.model import Result

_SAME: Final = 0.05
"""An estimate within this share of the run's own figure does not differ from it, since it has only two digits."""


def describe_cross_check(result: Result) -> Iterator[Line]:
    """Yield the estimates under other models, if a simplification has decided the run."""
    check = result.cross_check
    if check is None:
        return
    if check.full is not None and check.full.moves:
        measured = list(check.caveats())
        for caveat in result.caveats or ():
            if caveat.remedy == check.full.remedy and caveat not in measured:
                yield Line(f"In this run, {caveat.summary}: {caveat.detail}.")
        tuned = check.tuned if check.adds_transport else None
        yield from _describe_rerun(result, _describe_lack(result, check), check.full, tuned)
    if check.one_antenna is not None and check.one_antenna.moves:
        yield from _describe_rerun(
            result, "This run assumes that a station uses all satellites in view.", check.one_antenna
        )
    if (tuned := check.without_slow_start) is None:
        return
    if named_limits(result) == [SLOW_START]:  # its line has the cause, the time of a block, and the option
        clients = _estimate_median(result, tuned, None) if tuned.client and tuned.client.moves else ()
        yield from (Line(f"With {tuned.name}, {each}.") for each in (*clients, *_estimate_forks(tuned, None)))
    else:
        yield from _describe_rerun(result, "TCP's slow start after idle adds to the time of large messages.", tuned)


def _describe_lack(result: Result, check: CrossCheck) -> str:
    if not check.adds_transport:
        return "This run has no queues at links."
    if "loss" in result.network.drops:
        return "This run loses messages, and has no TCP that would send them again."
    return "This run has no TCP." if has_queues(result.scenario) else "This run has no TCP or queues."


def _describe_rerun(result: Result, cause: str, rerun: Rerun, tuned: Rerun | None = None) -> Iterator[Line]:
    """Yield a line for each figure that the rerun moves. The first has the `cause`, and the last the option."""
    findings = [*_estimate_median(result, rerun, tuned), *_estimate_forks(rerun, tuned)]
    for number, finding in enumerate(findings, 1):
        introduction = f"{cause} " if number == 1 else ""
        option = rerun.option if number == len(findings) else ""
        yield Line(f"{introduction}With {rerun.name}, {finding}.", option=option)


def _estimate_median(result: Result, rerun: Rerun, tuned: Rerun | None) -> Iterator[str]:
    """Yield the clients' wait if the rerun moves it, and else the time of a block."""
    moved = next((each for each in rerun.times if each.moves), None)
    if moved is None:
        return
    finding = f"{moved.prospect} instead of {time_text(attrgetter(moved.metric)(result))}"
    for each in () if tuned is None else tuned.times:
        if each.metric == moved.metric and is_notable(each.ratio / moved.ratio):
            is_same = math.isclose(each.ratio, 1, rel_tol=_SAME)
            finding += ", unless TCP is tuned" if is_same else f" (about {each.estimate} with tuned TCP)"
    yield finding


def _estimate_forks(rerun: Rerun, tuned: Rerun | None) -> Iterator[str]:
    yield from _estimate_mean(rerun, tuned)
    yield from (each.prospect for each in rerun.moved_losses[:MOST_LOSSES])
    if others := rerun.moved_losses[MOST_LOSSES:]:
        yield f"the losses of {counted(len(others), 'other host group')} would change too"


def _estimate_mean(rerun: Rerun, tuned: Rerun | None) -> Iterator[str]:
    """Yield the factor on the mean delay, if the median does not show it. Forks depend on a slow minority too."""
    ratio = rerun.mean_delay_ratio
    if ratio is None or not is_notable(ratio) or (rerun.block.moves and not is_notable(ratio / rerun.block.ratio)):
        return
    finding = f"the mean delay of blocks, on which forks depend, would be {_as_long(ratio)}"
    if tuned is not None and tuned.mean_delay_ratio is not None and is_notable(tuned.mean_delay_ratio / ratio):
        finding += f" ({_as_long(tuned.mean_delay_ratio)} with tuned TCP)"
    yield finding


def _as_long(ratio: float) -> str:
    return f"about {format_factor(ratio)} times as long" if is_notable(ratio) else "about the same"


def other_warnings(result: Result) -> list[str]:
    """Return the warnings that the answer does not already contain."""
    remedies = [] if result.cross_check is None else [each.remedy for each in result.cross_check.estimates]
    if SLOW_START in named_limits(result):
        remedies += (each.remedy for each in result.caveats or () if each.kind == "slow_start")
    remedies += (each.remedy for each in result.caveats or () if each.kind == FORKED_GROUP)
    told = [note.warning for note in as_notes(result.caveats or ()) if note.remedy in remedies]
    return [each for each in result.warnings if each not in (*told, PROGRAMS_DID_NOT_RUN)]


def summarise_cross_check(result: Result) -> str:
    """Return all that a cross-check has measured, and why it left something out; "" without one."""
    check = result.cross_check or CrossCheck()
    reruns = filter(None, (check.full, check.tuned, check.one_antenna))
    found = [
        f"with {each.name}, a typical one of {counted(each.blocks, 'block')} took {each.block.ratio:.2f} times as long"
        for each in reruns
    ]
    return "; ".join([*found, *([f"skipped: {check.skipped}"] if check.skipped else []), *summarise_search(result)])
