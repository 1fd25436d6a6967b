"""The answer of a run: one sentence with its number, and the range over the run's blocks."""

from __future__ import annotations

import math
from typing import TYPE_CHECKING, Final, NamedTuple

import numpy as np
from msgspec.structs import replace

from quorbit.measure.ledger import NOT_YET
from quorbit.measure.pauses import pauses_ns
from quorbit.measure.statistics import MS
from quorbit.network.space.constants import SECOND_NS
from quorbit.report.digits import counted, lasting, named_replicas, rate, rate_in_words, time_text, times_between
from quorbit.time_units import length_text, moment_texts, three_digits

if TYPE_CHECKING:
    from quorbit.checks.invariants import Violation
    from quorbit.measure.statistics import Summary
    from quorbit.result.model import Result


PAUSE: Final = 2.0
"""How many times the median time between commits a pause must last to be called one."""
ENOUGH: Final = 10
"""Number of times between commits of which a median says what is usual."""
AT_ONCE_S: Final = 1e-3
"""Blocks that are committed within this time are committed together."""
NOTABLE_PENDING, NOTABLE_FAILED = 0.05, 0.01
"""Shares of transactions that the answer mentions: of those merely under way, and of those dropped or overdue."""
SPEAK_FOR_THEMSELVES: Final = frozenset({"something happened", "no double vote", "zero-load bound"})
"""Checks that are called after what should be: their violations are told without that name."""


class Answer(NamedTuple):
    """A sentence around the number that it is about."""

    before: str
    figure: str
    after: str

    @property
    def text(self) -> str:
        """The whole sentence."""
        return f"{self.before}{self.figure}{self.after}"


def answer(result: Result) -> Answer:
    """Build the headline of a run. If its scenario has programs, say that the numbers are not theirs."""
    found = _of_run(result)
    if not result.scenario.program:
        return found
    simulated = f" This is simulated {result.scenario.consensus.protocol}: the scenario's programs did not run."
    return found._replace(after=found.after + simulated)


def _of_run(result: Result) -> Answer:
    """What a run says of its question: what broke or, if nothing did, how soon transactions of clients or else blocks
    are final, and what faults cost; for a longest chain, how many blocks are in vain. An invalid run says nothing."""
    consensus = result.consensus
    if result.safety.first_violation is not None:
        return _of_violation(result.safety.first_violation)
    if result.invalid:
        return Answer("This run is ", "invalid", f": {result.invalid}.")
    if result.scenario.client and consensus.transaction_latency_ms is not None:
        found = _of_transactions(result, consensus.transaction_latency_ms)
    elif result.scenario.client and result.workload.submitted:
        found = _of_no_transaction(result)
    elif consensus.reversals is not None:
        return _of_longest_chain(result)
    elif consensus.finality_ms is None:
        least = " for half of the replicas" if consensus.committed_blocks else ""
        return Answer("In ", length_text(result.engine.virtual_s), f" no block became final{least}.")
    else:
        found = _of_blocks(result, consensus.finality_ms)
        found = found._replace(after=found.after + _not_final(result, also_under_way=False))
    after = found.after + (_cost_of_faults(result) if result.faults else "")
    if consensus.never_committed:
        after += f" {named_replicas(consensus.never_committed).capitalize()} committed nothing."
    return found._replace(after=after)


def reach(result: Result) -> str:
    """How soon everybody has a block, as a sentence beside the answer; "" where that says it already, where it is about
    no times, and where most blocks never got so far."""
    consensus, held_ms = result.consensus, result.propagation.t100_ms
    silent = result.safety.first_violation is not None or result.invalid or consensus.finality_ms is None
    if silent or consensus.reversals is not None or held_ms is None or len(result.replicas) == 1:
        return ""
    most = 2 * held_ms.count > consensus.proposed_blocks
    satellites_ms = result.propagation.satellites_ms
    others = "" if satellites_ms is None else f", and every satellite could have it after {time_text(satellites_ms)}"
    return f"All replicas have a block after {time_text(held_ms.p50)}{others}." if most else ""


def untold(result: Result) -> list[str]:
    """The violations that the answer does not name already, each once."""
    first = result.safety.first_violation
    told = "" if first is None else f"{first.check}: {first.sentence}"
    return [violation_text(sentence) for sentence in dict.fromkeys(result.safety.violations) if sentence != told]


def violation_text(violation: str) -> str:
    """A violation for people: with the name of its check, unless that says the opposite."""
    check, _, sentence = violation.partition(": ")
    return sentence if check in SPEAK_FOR_THEMSELVES else violation


def _of_violation(found: Violation) -> Answer:
    at = "" if found.at_s is None else f" after {moment_texts([found.at_s])[0]}"
    if found.check in SPEAK_FOR_THEMSELVES:
        return Answer("", "Failed", f"{at}: {found.sentence}.")
    return Answer("", f"{found.check.capitalize()} failed", f"{at}: {found.sentence}.")


def _of_transactions(result: Result, latency_ms: Summary) -> Answer:
    took, most, finality_ms = latency_ms.p50, latency_ms.p99, result.consensus.finality_ms
    block = "" if finality_ms is None else f"; its block takes {time_text(finality_ms.p50)}{_beside_bound(result)}"
    others = _not_final(result, also_under_way=True)
    within = f"99 %{' of the final ones' if others else ''} within {time_text(most)}"
    return Answer(
        "A transaction is final ", time_text(took), f" after its client has sent it ({within}){block}.{others}"
    )


def _of_no_transaction(result: Result) -> Answer:
    finality_ms, sent = result.consensus.finality_ms, f"{result.workload.submitted:,}"
    block = "nor did a block" if finality_ms is None else f"a block takes {time_text(finality_ms.p50)}"
    after = f" became final, of {sent} that clients sent; {block}{_beside_bound(result)}."
    return Answer(f"In {length_text(result.engine.virtual_s)} ", "no transaction", after)


def _not_final(result: Result, *, also_under_way: bool) -> str:
    """Say in a sentence what share of the transactions is pending or was dropped; "" if that is negligible.

    Even a healthy run ends with transactions under way: at most those submitted within the longest latency, give or
    take three standard deviations of their count. These are mentioned only if asked for.
    """
    workload, latency_ms = result.workload, result.consensus.transaction_latency_ms
    if not workload.submitted or result.scenario.workload.block_bytes is not None:
        return ""
    if latency_ms is None:
        return f" No transaction became final, of {workload.submitted:,} that were submitted."
    pending, dropped = (count / workload.submitted for count in (workload.backlog, sum(workload.dropped.values())))
    usual = (workload.submitted_per_s or 0.0) * latency_ms.max / 1e3
    overdue = workload.stable is False or workload.backlog > usual + 3 * math.sqrt(usual) + 1
    parts = []
    if pending >= (NOTABLE_FAILED if overdue else NOTABLE_PENDING if also_under_way else math.inf):
        expected = "" if overdue else " (as expected at this latency)"
        parts.append(f"{rate(pending)} were still pending when the run ended{expected}")
    if dropped >= NOTABLE_FAILED:
        parts.append(f"{rate(dropped)} were dropped")
    return f" Of all transactions, {' and '.join(parts)}." if parts else ""


def _of_blocks(result: Result, finality_ms: Summary) -> Answer:
    each_ms = [took / MS for took in result.blocks["finality_ns"].to_pylist() if took is not None]
    least, most = time_text(min(each_ms)), time_text(max(each_ms))
    count = f"{len(each_ms):,} blocks"
    spread = (
        f"{times_between(min(each_ms), max(each_ms))} over {count}" if least != most else f"the same for all {count}"
    )
    spread = spread if len(each_ms) > 1 else "only 1 block became final"
    return Answer("A block is final after ", time_text(finality_ms.p50), f" ({spread}){_beside_bound(result)}.")


def _beside_bound(result: Result) -> str:
    """A clause that compares a finality with its bound. There is none for a replica alone, whose bound is no time at
    all, nor where blocks that have no bound in truth are below it."""
    bound, finality_ms = result.bound, result.consensus.finality_ms
    least = f"the least that the {'intact ' if bound.ignored_faults else ''}network's delays allow"
    if bound.ok is False and bound.finality_ms is not None and finality_ms is not None:
        if finality_ms.p50 < bound.finality_ms:
            return f", less than the network's delays allow ({time_text(bound.finality_ms)}): this cannot be right"
        return "; some blocks took less than the network's delays allow: this cannot be right"
    ratio = _times_bound(result)
    if ratio is None or ratio == math.inf or ratio < 0.995:
        return ""
    return f", {three_digits(ratio)} times {least}" if ratio >= 1.005 else f", {least}"


def _times_bound(result: Result) -> float | None:
    """How many times its bound the median block takes, as the sentence has the median finality; the ratio of means
    where blocks have no bounds of their own."""
    took, bound = (result.blocks[name].to_numpy().astype(np.float64) for name in ("finality_ns", "bound_ns"))
    ratios = took[bound > 0] / bound[bound > 0]
    known = ratios[~np.isnan(ratios)]
    return float(np.quantile(known, 0.5, method="inverted_cdf")) if len(known) else result.bound.ratio


def _cost_of_faults(result: Result) -> str:
    """A sentence of its own: how long nothing new was committed, if that is longer than usual, and how many blocks were
    in vain."""
    honest = result.replicas["honest"].to_numpy()
    committed_ns = result.arrivals["committed_ns"].fill_null(NOT_YET).to_numpy().reshape(-1, len(honest))
    until_ns = round(result.engine.virtual_s * SECOND_NS)
    pauses_s = pauses_ns(committed_ns, honest, result.consensus.finality_ms, until_ns) / SECOND_NS
    pauses_s = pauses_s[pauses_s > AT_ONCE_S] if (pauses_s > AT_ONCE_S).any() else pauses_s
    stale = result.consensus.stale_blocks
    lost = f"{counted(stale, 'block') if stale else 'no block'} went stale"
    longest_s = float(pauses_s.max())
    if len(pauses_s) >= ENOUGH and longest_s <= PAUSE * float(np.median(pauses_s)):
        return f" New blocks were committed at the usual pace all the time, and {lost}."
    return f" Nothing new was committed for up to {lasting(longest_s, 0.01)}, and {lost}."


def _of_longest_chain(result: Result) -> Answer:
    stale, reach_ms = result.consensus.stale_rate, result.propagation.t90_ms
    if stale.value is None:
        return Answer("In ", length_text(result.engine.virtual_s), " no block became final.")
    figure, _, counts = rate_in_words(replace(stale, predicted=None), "blocks").partition(" (")
    reach = "" if reach_ms is None else f"; 90 % of the replicas have a new one after {time_text(reach_ms.p50)}"
    return Answer("", figure[:1].upper() + figure[1:], f" of the blocks went stale ({counts}{reach}.")
