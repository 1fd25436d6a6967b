"""The terminal summary of a run: its title, the answer, a short table and the checks. `--verbose` adds all tables."""

from collections.abc import Iterator
from dataclasses import dataclass
from typing import Final

from rich.console import Console, ConsoleOptions, Group, RenderableType, RenderResult
from rich.table import Table
from rich.text import Text

from quorbit.measure.statistics import Summary
from quorbit.report.answer.chainless_sentences import has_no_chain
from quorbit.report.answer.compose import Answer, answer, answers_invalid, has_reversals, violation_text
from quorbit.report.answer.limit_sentences import summarise_search
from quorbit.report.answer.line import OPTION_LABEL
from quorbit.report.answer.stall_sentences import has_unusual_stall, is_long_pause
from quorbit.report.answer.time_sentences import client_wait_parts, describe_depth, describe_length
from quorbit.report.client_rows import MOST_IN_SUMMARY, client_rows
from quorbit.report.committee_table import committee_table
from quorbit.report.membership_rows import membership_rows
from quorbit.report.number_format import counted, time_text
from quorbit.report.run_tables import (
    BAD,
    add_faults,
    add_nodes,
    add_transport,
    describe_application,
    describe_pending,
    describe_throughput,
    describe_traffic,
    facts_table,
    fork_rows,
    is_overloaded,
    lead_in_rows,
    leader_rows,
    times_table,
)
from quorbit.report.stake_rows import stake_rows
from quorbit.report.value_rows import value_rows
from quorbit.result.outcome import SPLIT
lazy from quorbit.result.model import Result

P99_SAMPLES: Final = 100
"""With fewer samples than this, the summary shows the maximum instead of the 99th percentile."""


def render_summary(result: Result, *, verbose: bool = False) -> RenderableType:
    """Build the terminal summary of a run. Tables without rows are omitted."""
    tables = [times_table(result), facts_table(result)] if verbose else [summary_table(result)]
    tables.append(committee_table(result.consensus, verbose=verbose))
    spaced = [part for table in tables if table.row_count for part in (table, "")]
    return Group(_title(result), _AnswerLines(answer(result)), "", *spaced, *_check_lines(result, verbose))


@dataclass(frozen=True)
class _AnswerLines:
    """Renders an answer as a list whose wrapped lines are indented."""

    answer: Answer

    def __rich_console__(self, console: Console, options: ConsoleOptions) -> RenderResult:
        yield Text(self.answer.headline)
        for line in self.answer.others:
            for number, part in enumerate(Text(line.text).wrap(console, max(1, options.max_width - 2))):
                part.rstrip()
                yield Text.assemble("  " if number else "- ", part)
            if line.option:  # the terminal wraps it, so that it can be copied in one piece
                yield Text(f"  {OPTION_LABEL}: {line.option}", no_wrap=True, overflow="ignore")


def summary_table(result: Result) -> Table:
    """Build the short table of a run's summary, with the main measurements and the effect of each fault.

    For a run on real processes, the table also shows how far message deliveries fell behind schedule.
    """
    table = Table(show_header=False, box=None)
    if has_no_chain(result):
        table.add_row("Traffic", describe_traffic(result))
        add_transport(table, result.network)
    elif result.consensus.committed_blocks:
        for name, text in _measurements(result):
            table.add_row(name, text)
        add_transport(table, result.network)
    for name, text in stake_rows(result):
        table.add_row(name, text)
    if result.active_faults or result.outcome.is_interrupted or has_unusual_stall(result):  # times need the run's clock
        for name, text in lead_in_rows(result):
            table.add_row(name, text)
    add_faults(table, result)
    add_nodes(table, result)
    return table


def block_rows(result: Result) -> Iterator[tuple[str, str]]:
    """Yield (heading, text) for finality, propagation and stale blocks. The summary and the page begin with these."""
    consensus = result.consensus
    if has_no_chain(result) or not consensus.committed_blocks:
        return
    share, spread_ms = shown_propagation(result)
    if result.running.finality_ms is not None:
        yield "Finality", _describe_times(result, result.running.finality_ms) + describe_depth(result)
    if spread_ms is not None and len(result.replicas) > 1:
        yield f"Propagation to {share} %", _describe_times(result, spread_ms)
    if consensus.reversals is None:
        yield "Stale blocks", f"{consensus.stale_blocks:,} of {consensus.stale_rate.of:,}"
    elif consensus.fork_rate.value is not None:
        yield from fork_rows(consensus, with_theory=False)


def _measurements(result: Result) -> Iterator[tuple[str, str]]:
    yield from block_rows(result)
    if result.running.transactions_per_s:
        overloaded = ", overloaded" if is_overloaded(result) else ""
        yield "Throughput", describe_throughput(result) + overloaded
    if (latency_ms := result.running.transaction_latency_ms) is not None:
        yield "Transaction latency", _describe_times(result, latency_ms) + describe_pending(result)
    if result.running.confirmation_ms is not None:
        yield "Confirmation", _describe_times(result, result.running.confirmation_ms)
    if parts := client_wait_parts(result):
        yield "Parts of the median", ", ".join(f"{label} {time_text(ms)}" for _, label, ms in parts)
    yield from client_rows(result, MOST_IN_SUMMARY)
    if result.application is not None:
        yield "Application", describe_application(result.application)
    yield from membership_rows(result)
    yield from leader_rows(result)
    yield "Traffic", describe_traffic(result)
    yield from value_rows(result)


def shown_propagation(result: Result) -> tuple[int, Summary | None]:
    """Return a percentage of the replicas, and the time to reach it. A preset's tail is too short to quote."""
    return (90, result.propagation.t90_ms) if result.scenario.real_chain is None else (50, result.propagation.t50_ms)


def _describe_times(result: Result, times_ms: Summary) -> str:
    """Format the median and, unless the scenario is a preset, the tail."""
    if result.scenario.real_chain is not None:
        return f"median {time_text(times_ms.p50)}"
    tail = f"p99 {time_text(times_ms.p99)}" if times_ms.count >= P99_SAMPLES else f"max {time_text(times_ms.max)}"
    return f"median {time_text(times_ms.p50)}, {tail}"


def run_name(result: Result) -> str:
    """Return a run's title, or else the name of its scenario's file; "" if it has neither."""
    return result.scenario.title or result.engine.scenario_file or ""


def _title(result: Result) -> Text:
    name = run_name(result)
    return Text.assemble(
        (name, "bold"),
        "  " if name else "",
        describe_setup(result),
        (status_marks(partial=result.partial, invalid=result.invalid), BAD),
    )


def describe_setup(result: Result) -> str:
    """Return a heading such as "pbft, 4 replicas, 5 s, seed 1"."""
    replicas = counted(result.committee_size, "replica")
    return f"{result.scenario.consensus.protocol}, {replicas}, {_describe_period(result)}, seed {result.seed}"


def _describe_period(result: Result) -> str:
    """Name the time that a run's metrics cover: "60 s", "20 blocks in 7.1 s", or "15 s after 240 s of flight"."""
    at_s, length = result.scenario.at_s, describe_length(result)
    if (blocks := result.engine.counted_blocks) is not None:
        length = f"{counted(blocks, 'block' if result.consensus.round_interval_ms is None else 'round')} in {length}"
    if not at_s:
        return length
    is_in_lead_in = result.partial and result.scenario.lead_in_s and not result.engine.lead_in_s
    return f"{length} of the lead-in" if is_in_lead_in else f"{length} after {at_s:,.10g} s of flight"


def status_marks(*, partial: bool, invalid: str | None) -> str:
    """Return the labels to append to a run's title, or "" if none applies.

    "PARTIAL" means that the run was interrupted. "INVALID" means that the run fell too far behind real time.
    """
    late = "  INVALID: too late to say anything about its network" if invalid else ""
    return f"{late}{'  PARTIAL: stopped before its end' if partial else ''}"


def untold_invalidity(result: Result) -> list[str]:
    """Return the reason why a run is invalid, unless its answer gives it. A failed check takes its place there."""
    return [result.invalid] if result.invalid and not answers_invalid(result) else []


def count_checks(result: Result) -> str:
    """Say how many of the checks that apply to a run have passed."""
    applied = [check for check in result.safety.checks if check.applies]
    passed = sum(check.ok for check in applied)
    if not applied:
        return "No check applies."
    if passed == len(applied) > 1 and result.outcome.ends_in_pause and result.outcome.at_s is not None:
        return f"All {passed} checks passed, but none of them demands progress to the end."
    if passed == len(applied) > 1 and result.outcome.kind == SPLIT:
        return f"All {passed} checks passed, but none of them demands that the two sides agree."
    if passed == len(applied) > 1 and has_reversals(result) and result.scenario.expect.reversals_at_most is None:
        return f"All {passed} checks passed, but none of them limits reversals; expect.reversals_at_most does."
    if passed == len(applied) > 1:
        return f"All {passed} checks passed."
    return f"{passed} of {counted(len(applied), 'check')} passed."


def _check_lines(result: Result, verbose: bool) -> Iterator[Text]:
    safety = result.safety
    if not verbose:
        has_paused = is_long_pause(result) or has_unusual_stall(result)
        went_on = not has_paused and not result.outcome.is_interrupted and not has_reversals(result)
        style = "green" if all(check.ok for check in safety.checks) and went_on else ""
        yield Text.assemble((count_checks(result), style), (" Add --verbose for all measurements.", "dim"))
    else:
        if passed := [check.name for check in safety.checks if check.ok and check.applies]:
            yield Text.assemble(("checks passed", "green"), f": {', '.join(passed)}")
        if idle := [check.name for check in safety.checks if not check.applies and check.kind != "advisory"]:
            yield Text.assemble(("not applicable", "dim"), f": {', '.join(idle)}")
        # The reason matters here, because the lack of a warning could be taken for a pass.
        for check in safety.checks:
            if not check.applies and check.kind == "advisory":
                yield Text.assemble((check.name, "dim"), f": {check.detail}")
        if measured := summarise_search(result):
            yield Text.assemble(("cross-check", "dim"), f": {measured}")
    for reason in untold_invalidity(result):
        yield Text.assemble(("INVALID", BAD), f" {reason}")
    for violation in safety.violations:
        yield Text.assemble(("FAILED", BAD), f" {violation_text(violation)}")
