"""The lines of an answer on what limits a run."""

from collections.abc import Iterator, Sequence

from quorbit.diagnosis.compared_times import describe_prospect
from quorbit.diagnosis.stop_causes import SATURATED
from quorbit.escaping import command_line
from quorbit.measure.result_structs import flat_numbers
from quorbit.report.answer.fault_sentences import name_fault
from quorbit.report.answer.line import Claim, Line
from quorbit.report.number_format import describe_pace, format_percent, time_text
from quorbit.result.fault_findings import findings_of
from quorbit.scenario.assumptions.limits import FAULTS, LIMITS, Limit
lazy from quorbit.result.model import Result


def named_limits(result: Result) -> list[Limit]:
    return [] if result.limit is None else [LIMITS[name] for name in result.limit.names if name in LIMITS]


def describe_limit(result: Result) -> Iterator[Line]:
    search, limits = result.limit, named_limits(result)
    if search is None or search.estimate_ms is None or not limits:
        return
    settings, suspects = list(search.settings), list[int]()
    if FAULTS in limits:
        lifted = {number: f"fault.{number}.count=0" for number in range(len(result.faults))}
        harmless = [lifted[number] for number in findings_of(result).harmless]
        settings = [each for each in settings if each not in harmless]
        suspects = [number for number, setting in lifted.items() if setting in settings]
        if (named := _name_lasting_fault(result, suspects, is_alone=len(limits) == 1)) is None:
            return
        limits = [named if each is FAULTS else each for each in limits]
    subjects = " together with ".join(each.subject for each in limits)
    prospect = describe_prospect(search.metric, search.estimate_ms)
    own_ms = dict(flat_numbers(result.to_dict())).get(search.metric)
    if own_ms is not None and not result.outcome.is_interrupted:
        prospect += f" instead of {time_text(own_ms)}"
    after = f": with {' and '.join(each.lifted for each in limits)}, {prospect}."
    option = command_line("--set", *settings) if settings else ""
    yield Line("The limit is ", subjects, after, option, Claim(frozenset(suspects), "names", search.metric))


def _name_lasting_fault(result: Result, suspects: Sequence[int], *, is_alone: bool) -> Limit | None:
    """Name the fault that the search has lifted. None if it lifted several at once, or a cost says the same."""
    written = [number for number in suspects if not result.scenario.fault[number].of_dish]
    if not written and any(each.of_dish for each in result.scenario.fault):
        return FAULTS._replace(subject="the dishes' pauses", lifted="no pauses")
    if len(written) != 1 or (is_alone and written[0] not in findings_of(result).unmeasured):
        return None
    return FAULTS._replace(subject=name_fault(result, written[0]), lifted="that fault removed")


def describe_full_processor(result: Result) -> Iterator[Line]:
    """Give the pace beside a processor without spare time, because finality does not show a slow proposer.

    This names no cause: a slow follower is just as busy, and may be harmless.
    """
    compute, pace = result.compute, describe_pace(result.consensus)
    is_named = result.limit is not None and "processors" in result.limit.names
    if is_named or not pace or compute.utilisation is None or compute.busiest.utilisation <= SATURATED:
        return
    if compute.utilisation.p50 > SATURATED:
        busy = f"The median replica's processor is {format_percent(compute.utilisation.p50)} busy"
    else:
        busy = (
            f"The processor of replica {compute.busiest.replica} is {format_percent(compute.busiest.utilisation)} busy"
        )
    yield Line(f"{busy}, and {pace}.")


def summarise_search(result: Result) -> str:
    """Return all that the search for the limit has measured, and why it left something out; "" without one."""
    if (search := result.limit) is None:
        return ""
    clauses = []
    if search.tried_ms:
        times = (f"{name.replace('_', ' ')} {time_text(time_ms)}" for name, time_ms in search.tried_ms.items())
        clauses.append(f"the first blocks, by the limit that was lifted: {', '.join(times)}")
    if search.skipped:
        clauses.append(f"the search for the limit was not finished: {search.skipped}")
    return "; ".join(clauses)
