"""Decides what happened in a run. Terminal, pages and studies open with this outcome, and none decides it again."""

from collections.abc import Mapping, Sequence
from typing import Annotated, Any, Final

import numpy as np
lazy from pyarrow import Table

from quorbit.diagnosis.stop_causes import Stop
from quorbit.measure.head_results import MainChain
from quorbit.measure.metrics import is_stale
from quorbit.measure.result_structs import LESS, NEITHER, ReportPart, Unit
from quorbit.measure.stale_shares import BlockCounts, find_losers, number_races
from quorbit.network.arrays import BoolArray
from quorbit.scenario.quantities import in_short
lazy from quorbit.diagnosis.splits import Split

UNSAFE: Final = "unsafe"
SPLIT: Final = "split"
STOPPED: Final = "stopped"
UNDECIDED: Final = "undecided"
UNEVEN: Final = "uneven"
HEALTHY: Final = "healthy"
FINISHED: Final = "finished"
PARTLY_FINISHED: Final = "partly_finished"
UNFINISHED: Final = "unfinished"
WITHOUT_CHAIN: Final = (FINISHED, PARTLY_FINISHED, UNFINISHED)


class Outcome(ReportPart, frozen=True, kw_only=True):
    """What happened to the chain, or to an algorithm without one, whatever the scenario expects."""

    kind: str
    """The first that applies of: unsafe (a safety check failed), split (each side of a lasting cut builds a chain),
    stopped (the quorum is lost for good, or timeouts cannot explain the last pause), undecided (an unusual last pause
    may still end), uneven (some honest replicas lose far more blocks than the others) and healthy. An algorithm
    without a chain has finished (all honest replicas have, or are down for good), partly_finished or unfinished (none
    has)."""
    at_s: Annotated[float | None, Unit("s")] = None
    """Time of the first violation, of the split, or of the last commit before the pause. Without a chain, that of the
    last message of a run that did not finish. Only if one of these happened."""
    done_ms: Annotated[float | None, Unit("ms"), LESS] = None
    """Time at which the last honest replica called `finish`. Only if an algorithm without a chain has finished."""
    replicas: Sequence[int] = ()
    """The replicas that disagree, that form the smaller side of a split, that bear the loss, or that did not finish."""
    detail: str = ""
    """The violation, the cause of the split or stop, or the losses, as a clause; empty if the run shows no cause."""
    remedy: str = ""
    """What would let the chain go on, or decide the run; empty if that is not known."""
    needed_s: Annotated[float | None, Unit("s"), NEITHER] = None
    """A duration that should tell whether the chain goes on. Only if the run is undecided."""
    needed_blocks: Annotated[int | None, NEITHER] = None
    """A value for `duration_blocks`. Only if a run in seconds had fewer blocks, and needs neither a timeline nor a
    block interval."""
    needed_timeout_ms: Annotated[float | None, Unit("ms"), NEITHER] = None
    """The timeout that follows from the settings which a warning advises. Only if the blocks outlasted theirs."""
    cut: str | None = None
    """What keeps the votes apart, such as "a partition". Only if that stopped the chain."""

    @property
    def is_chainless(self) -> bool:
        return self.kind in WITHOUT_CHAIN

    @property
    def ends_in_pause(self) -> bool:
        return self.kind in (STOPPED, UNDECIDED)

    @property
    def is_interrupted(self) -> bool:
        """True if the chain split, or did not go on to the end of the run."""
        return self.kind == SPLIT or self.ends_in_pause


def has_halted(kind: str | None, committed_blocks: float | None) -> bool:
    """Return True if a run with this kind of outcome stopped, or ended before its chain had started."""
    return kind == STOPPED or (kind == UNDECIDED and committed_blocks == 0)


def decide_outcome(
    safety: Mapping[str, Any],
    stop: Stop | None,
    blocks: Table,
    replicas: Table,
    tables: Sequence[int],
    main: MainChain | None = None,
    split: Split | None = None,
    since_ns: int = 0,
) -> Outcome:
    """Decide the outcome of a run, or of a stored one that lacks it.

    `safety` is that part of `result.json`. `tables` has the number of each host's `[[committee]]` table, if known.
    The lead-in ends at `since_ns`.
    """
    if unsafe := [each["name"] for each in safety["checks"] if each["kind"] == "safety" and not each["ok"]]:
        first = safety.get("first_violation")
        if first is not None and first["check"] in unsafe:
            return Outcome(kind=UNSAFE, at_s=first["at_s"], replicas=first["replicas"], detail=first["sentence"])
        return Outcome(kind=UNSAFE, detail=next(iter(safety["violations"]), unsafe[0]))
    if split is not None:
        detail, remedy = split.cause.text, split.cause.remedy
        return Outcome(kind=SPLIT, at_s=split.at_s, replicas=split.replicas, detail=detail, remedy=remedy)
    if stop is not None and stop.needed_s is not None:
        return Outcome(kind=UNDECIDED, at_s=stop.at_s, remedy=stop.cause.remedy, needed_s=stop.needed_s)
    if stop is not None:
        cause = stop.cause
        return Outcome(kind=STOPPED, at_s=stop.at_s, detail=cause.text, remedy=cause.remedy, cut=cause.cut)
    counts = count_blocks(blocks, len(replicas), main, since_ns)
    honest = np.array(replicas["honest"].to_pylist(), dtype=np.bool_)
    losers = find_losers(counts, honest, tables)
    if not losers.any():
        return Outcome(kind=HEALTHY)
    hosts, endpoints = np.flatnonzero(losers).tolist(), replicas["endpoint"].to_pylist()
    own, others = counts.stale_rate(losers), counts.stale_rate(honest & ~losers)
    names = in_short([endpoints[host] for host in hosts], 3)
    numbers = in_short(hosts, 3)
    who, its = (f"replicas {numbers} ({names})", "their") if hosts[1:] else (f"replica {numbers} ({names})", "its")
    rest = "the others" if honest.all() else "the other honest ones"
    lost = f"{others.count:,}" if others.count else "none"
    detail = f"{who} lost {own.count:,} of {its} {own.of:,} blocks, and {rest} {lost} of {others.of:,}"
    return Outcome(kind=UNEVEN, replicas=hosts, detail=detail)


def on_main_chain(blocks: Table, main: MainChain | None) -> BoolArray:
    """Return a mask of the rows of a result's table `blocks` that are on the chain `main`, or else on the final one."""
    if main is None:
        return np.array(blocks["final"].to_pylist(), dtype=np.bool_)
    rows, parents = {name: row for row, name in enumerate(blocks["block"].to_pylist())}, blocks["parent"].to_pylist()
    found, name = np.zeros(len(parents), dtype=np.bool_), main.head
    while name in rows and not found[rows[name]]:
        found[rows[name]] = True
        name = parents[rows[name]]
    return found


def beside_main_chain(blocks: Table, main: MainChain | None) -> BoolArray:
    """Return a mask of the rows of `blocks` that are off that chain, at a height that it has reached."""
    return is_stale(np.array(blocks["height"].to_pylist(), dtype=np.int64), on_main_chain(blocks, main))


def unsent_blocks(blocks: Table, main: MainChain | None) -> BoolArray:
    """Return a mask of the rows of `blocks` that would be stale if they had been sent to another replica."""
    return beside_main_chain(blocks, main) & ~np.array(blocks["stale"].to_pylist(), dtype=np.bool_)


def count_blocks(blocks: Table, hosts: int, main: MainChain | None = None, since_ns: int = 0) -> BlockCounts:
    """Count each host's final and stale blocks in a result's table `blocks`, after a lead-in that ends at `since_ns`.

    As in the run's stale rate, a stale block counts if the block that has beaten it does.
    """
    proposer = np.array(blocks["proposer"].to_pylist(), dtype=np.int64)
    final, stale = on_main_chain(blocks, main), np.array(blocks["stale"].to_pylist(), dtype=np.bool_)
    heights = np.array(blocks["height"].to_pylist(), dtype=np.int64)
    if since_ns:
        final &= blocks["proposed_ns"].to_numpy() >= since_ns
        stale &= np.isin(heights, heights[final])
    names, parents = blocks["block"].to_pylist(), blocks["parent"].to_pylist()
    lost, counted = [(names[row], parents[row], int(heights[row])) for row in np.flatnonzero(stale)], final | stale
    return BlockCounts(hosts, proposer[counted], stale[counted], number_races(heights[counted], lost))
