"""A run's answer: a headline, and one line for each further fact.

Trouble comes first. What the summary's table says is not said again.
"""

from collections.abc import Iterator
from itertools import takewhile
from typing import Final, NamedTuple

from quorbit.checks.finishing import PROGRESS
from quorbit.checks.invariants import Violation
from quorbit.diagnosis.caveats import DIFFERS_FROM_SIMULATION, as_notes
from quorbit.diagnosis.forked_groups import FORKED_GROUP
from quorbit.measure.stalls import Period, total_ns
from quorbit.report.answer.chain_sentences import (
    describe_estimated_losses,
    describe_real_chain,
    describe_stale_blocks,
    leads_with_estimate,
)
from quorbit.report.answer.chainless_sentences import describe_finish, describe_last_values
from quorbit.report.answer.fault_sentences import describe_costs, describe_other_faults
from quorbit.report.answer.head_sentences import describe_heads
from quorbit.report.answer.limit_sentences import describe_full_processor, describe_limit, named_limits
from quorbit.report.answer.line import OPTION_LABEL, Line
from quorbit.report.answer.stall_sentences import (
    describe_last_pause,
    describe_missing_start,
    describe_pauses,
    describe_short_timeout,
    describe_stalls,
    describe_timeouts,
    has_many_timeouts,
    has_timeouts,
    is_stalled_from_outside,
)
from quorbit.report.answer.time_sentences import (
    NOTABLE_FAILED,
    describe_finality,
    describe_lost_transactions,
    describe_timers,
    describe_unfinished,
    describe_waits,
)
from quorbit.report.answer.told_stalls import list_blocking_gaps
from quorbit.report.committee_table import describe_missed_signatures
from quorbit.report.number_format import counted, named_replicas, time_text
from quorbit.report.run_tables import describe_throughput, is_overloaded
from quorbit.result.compared_figures import GOES_ON, STARTED, THROUGHPUT
from quorbit.result.fault_findings import findings_of
from quorbit.result.outcome import SPLIT, UNDECIDED, UNEVEN, UNSAFE
from quorbit.result.stable_leader import replicas_with, sole_leader
from quorbit.run_warnings import Kind, RunWarning, with_fields, without
from quorbit.scenario.assumptions.replicas import describe_relaying
from quorbit.scenario.merge.default_length import has_default_length
from quorbit.scenario.merge.derived_delta import describe_longer_delta, lengthened_delta_ms
from quorbit.scenario.unused.missing_load import BLOCKS_WERE_EMPTY, gives_no_load
from quorbit.time_units import format_duration, format_timestamps
lazy from quorbit.result.model import Result

UNNAMED_CHECKS: Final = frozenset({"something happened", "no double vote", "zero-load bound"})
"""Checks whose names would read as the opposite of a violation, so their violations are printed without the name."""


class Answer(NamedTuple):
    """A run's summary in words."""

    first: Line
    others: tuple[Line, ...]

    @property
    def headline(self) -> str:
        return self.first.text

    @property
    def details(self) -> tuple[str, ...]:
        return tuple(each.text for each in self.others)

    @property
    def text(self) -> str:
        lines = [self.headline]
        for each in self.others:
            lines.append(f"- {each.text}")
            if each.option:
                lines.append(f"  {OPTION_LABEL}: {each.option}")
        return "\n".join(lines)


def answer(result: Result) -> Answer:
    if result.outcome.is_chainless:
        first, *facts = _describe_chainless_run(result)
        return Answer(first, (*facts, *_describe_simulation(result)))
    first, *facts = _describe_run(result)
    if not answers_invalid(result):
        facts = _with_faults(result, first, facts)
    others = [
        *(Line("", "Warning", f": {each.warning}.") for each in result.caveats or () if each.kind == FORKED_GROUP),
        *_describe_programs(result),
        *facts,
        *_describe_empty_blocks(result),
        *_describe_spread(result),
        *map(Line, describe_heads(result)),
        *_describe_delta(result),
        *_describe_relaying(result),
        *map(Line, describe_missed_signatures(result.consensus, result.scenario)),
        *map(Line, describe_real_chain(result)),
        *_describe_simulation(result),
    ]
    return Answer(first, tuple(others))


def other_warnings(result: Result) -> list[RunWarning]:
    """Return the warnings that the answer does not already contain."""
    of_caveats = [note.warning for note in as_notes(result.caveats or ())]
    warnings = [with_fields(each, of_caveats) for each in result.warnings]
    return without(warnings, (Kind.CAVEAT, FORKED_GROUP), (Kind.CAVEAT, DIFFERS_FROM_SIMULATION), Kind.PROGRAMS_NOT_RUN)


def _with_faults(result: Result, first: Line, facts: list[Line]) -> list[Line]:
    """Put the faults' costs after the trouble that leads the answer, and the other faults last."""
    causes = list(takewhile(lambda each: each.claim.stance == "blames" or each.option, facts))
    lines = [*causes, *describe_costs(result), *facts[len(causes) :]]
    named = {*each.claim.subjects for each in (first, *lines)}
    return [*lines, *describe_other_faults(result, named)]


def _describe_run(result: Result) -> Iterator[Line]:
    """Yield at least one line. A run that failed a check, is invalid or stopped gets no lines on its times."""
    outcome, violation = result.outcome, result.safety.first_violation
    if outcome.kind == UNSAFE and (violation is None or violation.sentence != outcome.detail):
        yield Line("", "Safety failed", f": {outcome.detail}.")
    elif violation is not None and not _is_explained_by_stop(result, violation):
        if outcome.kind != UNSAFE:
            yield from _describe_reversals(result)
        yield _describe_violation(violation)
        yield from describe_missing_start(result)
        yield from list(describe_limit(result)) or describe_short_timeout(result)
        if outcome.kind == UNDECIDED and outcome.at_s is None:
            yield from _describe_short_run(result)
    elif result.invalid:
        yield Line("This run is ", "invalid", f": {result.invalid}.")
    else:
        yield from _describe_reversals(result)
        yield from _describe_stop(result) if _has_known_stop(result) else _describe_progress(result)


def _describe_chainless_run(result: Result) -> Iterator[Line]:
    violation = result.safety.first_violation
    if violation is not None and violation.check != PROGRESS:  # the outcome's line tells that one
        yield _describe_violation(violation)
    if answers_invalid(result):
        yield Line("This run is ", "invalid", f": {result.invalid}.")
        return
    yield from describe_finish(result)
    yield from describe_last_values(result)
    yield from _describe_programs(result)
    yield from _describe_relaying(result)


def _describe_short_run(result: Result) -> Iterator[Line]:
    if leads_with_estimate(result.consensus):
        yield from describe_estimated_losses(result.consensus)
        yield Line(f"Only finality needs a longer run; for that, {result.outcome.remedy}.")
    else:
        yield Line(f"The run is too short to tell whether the chain starts; {result.outcome.remedy}.")


def _has_known_stop(result: Result) -> bool:
    outcome = result.outcome
    return outcome.is_interrupted and (bool(outcome.detail) or outcome.at_s is not None)


def _is_explained_by_stop(result: Result, violation: Violation) -> bool:
    """Return True if `violation` is something that never happened, because the chain had stopped."""
    return violation.at_s is None and _has_known_stop(result)


def answers_invalid(result: Result) -> bool:
    """Return True if the answer gives the reason why the run is invalid. A failed check takes its place."""
    violation = result.safety.first_violation
    has_failed = violation is not None and not _is_explained_by_stop(result, violation)
    return bool(result.invalid) and result.outcome.kind != UNSAFE and not has_failed


def _describe_violation(found: Violation) -> Line:
    at = "" if found.at_s is None else f" after {format_timestamps([found.at_s])[0]}"
    failed = "Failed" if found.check in UNNAMED_CHECKS else f"{found.check.capitalize()} failed"
    return Line("", failed, f"{at}: {found.sentence}.")


def other_violations(result: Result) -> list[str]:
    """Return the distinct texts of a run's violated checks, except the first, which the headline reports."""
    first = result.safety.first_violation
    shown = "" if first is None else f"{first.check}: {first.sentence}"
    return [violation_text(sentence) for sentence in dict.fromkeys(result.safety.violations) if sentence != shown]


def violation_text(violation: str) -> str:
    """Format a violation of the form "check name: sentence" for display.

    The name is dropped for checks in `UNNAMED_CHECKS`. A prefix such as "no double vote" would read as if nothing had
    gone wrong.
    """
    check, _, sentence = violation.partition(": ")
    return sentence if check in UNNAMED_CHECKS else violation


def has_reversals(result: Result) -> bool:
    """Return True if final blocks were reversed. While a chain is split, each side still keeps its own."""
    return bool(result.consensus.reversed_blocks) and result.outcome.kind != SPLIT


def _describe_reversals(result: Result) -> Iterator[Line]:
    if has_reversals(result):
        count = result.consensus.reversed_blocks or 0
        among = f"of {result.consensus.committed_blocks:,} that became final at some replica"
        yield Line("", counted(count, "final block"), f" {'was' if count == 1 else 'were'} reversed, {among}.")
        depth = result.running.depth
        if depth and result.consensus.max_reorg_depth >= depth:  # the losing side may not have switched yet
            deepest = counted(result.consensus.max_reorg_depth, "block")
            yield Line(f"The deepest reorganisation replaced {deepest}; a block counts as final when {depth:,} deep.")


def _describe_stop(result: Result) -> Iterator[Line]:
    outcome = result.outcome
    yield _name_stop(result)
    if limit := list(describe_limit(result)):  # it is measured, whereas the pause's causes are only possible
        yield from limit
    elif outcome.needed_timeout_ms is not None:
        yield from describe_short_timeout(result)
    elif outcome.at_s is not None and not outcome.detail:
        yield from describe_last_pause(result, outcome.at_s)
    has_joint_cause = any(cost.faults[1:] and cost.worsens([GOES_ON, STARTED]) for cost in findings_of(result).costs)
    if outcome.remedy and not has_joint_cause:  # a remedy addresses only one cause
        yield Line(f"{'To tell' if outcome.kind == UNDECIDED else 'Remedy'}: {outcome.remedy}.")
    if outcome.at_s is not None and outcome.kind != SPLIT:
        yield from describe_stalls(result)
        yield from describe_lost_transactions(result)
        yield from describe_unfinished(result)


def _name_stop(result: Result) -> Line:
    outcome = result.outcome
    subject = "The chain " if result.consensus.heads is None else "Finality "  # a head may go on growing
    if outcome.at_s is None:
        return Line(subject, "never started", f": {outcome.detail}.")
    after = format_duration(round(outcome.at_s, 2))
    if outcome.kind == SPLIT:
        split = f"split after {after}" if outcome.at_s else "split at the start"
        return Line("The chain ", split, f": {outcome.detail}.")
    if outcome.kind == UNDECIDED:
        pause = _describe_late_quorum(result, outcome.at_s)
        pause = pause or f"nothing new was committed after {after}, but enough replicas are left"
        return Line("This run is ", "too short to tell", f" whether the chain goes on: {pause}.")
    rest = format_duration(round(result.engine.virtual_s - outcome.at_s, 2))
    cause = outcome.detail or f"nothing new was committed in the last {rest} of the run"
    return Line(subject, f"stopped after {after}", f": {cause}.")


def _describe_late_quorum(result: Result, paused_s: float) -> str:
    """Say when a quorum returned, if it was lost for most of the last pause. Otherwise return ""."""
    pause = Period.of_seconds((paused_s, result.engine.virtual_s))
    gaps = pause.clip(list_blocking_gaps(result))
    if 2 * total_ns(gaps) <= pause.length_ns or gaps[-1].end_ns == pause.end_ns:
        return ""
    left = format_duration((pause.end_ns - gaps[-1].end_ns) / 1e9, digits=3)
    return f"it lost its quorum, and regained it only {left} before the end"


def _describe_progress(result: Result) -> Iterator[Line]:
    """Describe a chain that went on. A stall that came from outside is the cause of a backlog, and else its effect."""
    stalls = list(describe_stalls(result))
    overload = list(_describe_overload(result))
    limit = list(describe_limit(result))
    if stalls and not limit:
        stalls += describe_short_timeout(result)
    timeouts = [describe_timeouts(result)] if not stalls and has_many_timeouts(result) else []
    if overload and limit:  # views then time out because of the limit, which a longer Δ would not lift
        overload += [limit.pop(), *timeouts]
    elif timeouts and limit and result.outcome.needed_timeout_ms:
        yield from (*timeouts, limit.pop())
    else:
        yield from timeouts
    yield from [*stalls, *overload] if stalls and is_stalled_from_outside(result) else [*overload, *stalls]
    yield from describe_lost_transactions(result)
    if result.outcome.kind == UNEVEN:
        yield Line("Blocks went stale ", "unevenly", f": {result.outcome.detail}.")
    yield from _describe_measurements(result)
    yield from limit
    yield from describe_full_processor(result)
    yield from describe_missing_start(result)
    yield from _describe_longer_count(result)
    if not stalls:
        yield from describe_pauses(result)
        if has_timeouts(result) and not has_many_timeouts(result):
            yield describe_timeouts(result)
        yield from _describe_spared_leader(result)
    if silent := result.consensus.never_committed:
        yield Line(f"{named_replicas(silent).capitalize()} committed nothing.")


def _describe_longer_count(result: Result) -> Iterator[Line]:
    """Say why a run has counted over twice the blocks that its scenario asks for."""
    wanted, blocks = result.scenario.duration_blocks, result.engine.counted_blocks or 0
    if wanted and blocks > 2 * wanted and not has_default_length(result.scenario):
        reason = "to cover what repeats, such as the leaders' turns"
        yield Line(f"The run counted {blocks:,} blocks instead of {wanted:,.0f}, {reason}.")


def _describe_measurements(result: Result) -> Iterator[Line]:
    waits = list(describe_waits(result))
    yield from waits
    if result.consensus.reversals is not None and result.consensus.stale_rate.value is not None:
        yield from describe_stale_blocks(result)
        return
    yield from describe_finality(result)
    if result.running.finality_ms is not None:
        if not waits:
            yield from describe_unfinished(result)
        yield from describe_timers(result)


def shows_overload(result: Result) -> bool:
    """Return True if the backlog grew, and the printed throughput is below the offered load."""
    committed, offered = result.running.transactions_per_s, result.workload.submitted_per_s
    if not committed or not offered:
        return False
    return is_overloaded(result) and committed < (1 - NOTABLE_FAILED) * offered


def _describe_overload(result: Result) -> Iterator[Line]:
    # A fault or a lack of contact does this even under a light load. The run's warning names the cause.
    if shows_overload(result):
        full = ", and its blocks were full (workload.block_max_bytes)" if _are_full_blocks_the_cause(result) else ""
        committed = f" with its load: it committed {describe_throughput(result)}{full}."
        yield Line("The chain ", "did not keep up", committed)


def _are_full_blocks_the_cause(result: Result) -> bool:
    """Return True if most of the later blocks had no room for a transaction, and nothing was found to slow them."""
    workload, costs = result.scenario.workload, findings_of(result).all_costs
    sizes = result.blocks.filter(result.blocks["final"])["payload_bytes"].to_numpy()
    later = sizes[len(sizes) // 2 :]
    are_full = 2 * (later + workload.transaction_bytes > workload.block_max_bytes).sum() > len(later)
    is_slowed = any(cost.worsens([THROUGHPUT]) for cost in costs)
    return bool(are_full) and workload.batches is None and not is_slowed and not named_limits(result)


def _describe_spared_leader(result: Result) -> Iterator[Line]:
    """Name a stable leader if only others crashed, because such a run says nothing about the loss of a leader."""
    crashed, leader = replicas_with(result, "crash"), sole_leader(result)
    if crashed and leader is not None:
        yield Line(f"The crashed {named_replicas(crashed)} never led: replica {leader} was the leader throughout.")


def _describe_programs(result: Result) -> Iterator[Line]:
    if result.scenario.program:
        protocol = result.scenario.consensus.protocol
        yield Line(f"This is simulated {protocol}: the scenario's programs did not run (see quorbit emulate).")


def _describe_simulation(result: Result) -> Iterator[Line]:
    for caveat in result.caveats or ():
        if caveat.kind == DIFFERS_FROM_SIMULATION:
            yield Line(f"This run differs from its simulation: {caveat.detail}.", option="--clock stepped")


def _describe_empty_blocks(result: Result) -> Iterator[Line]:
    """An attacker, or a user's protocol, can fill its blocks without a load."""
    if gives_no_load(result.scenario) and len(result.blocks) and not result.blocks["payload_bytes"].to_numpy().any():
        yield Line(BLOCKS_WERE_EMPTY)


def _describe_spread(result: Result) -> Iterator[Line]:
    """Give the propagation time of a run that was too short for any block to become final."""
    arrivals_ms, blocks = result.propagation.pooled_ms, counted(len(result.blocks), "block")
    if arrivals_ms is None or not arrivals_ms.p50:  # a block that never arrives has only its proposer's time of 0
        return
    if not result.consensus.committed_blocks and result.outcome.kind == UNDECIDED:
        yield Line(f"The median propagation time of the run's {blocks} was {time_text(arrivals_ms.p50)}.")


def _describe_delta(result: Result) -> Iterator[Line]:
    if delta_ms := lengthened_delta_ms(result.scenario):
        yield Line(describe_longer_delta(f"{delta_ms:,.0f} ms"))


def _describe_relaying(result: Result) -> Iterator[Line]:
    """Say so if Byzantine satellites forwarded the messages of others faithfully."""
    if not result.scenario.byzantine_relays:
        return
    replicas = result.replicas.select(["endpoint", "honest"]).to_pylist()
    if any(each["endpoint"].startswith("sat/") and not each["honest"] for each in replicas):
        yield Line(f"{describe_relaying(result.scenario)}; fault.relay_loss drops them.")
