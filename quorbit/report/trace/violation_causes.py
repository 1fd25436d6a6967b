"""Finds the events that led to a violation, such as the proposals and votes for conflicting blocks."""

from collections.abc import Callable, Collection, Iterator
from math import inf
from typing import Final

import numpy as np

from quorbit.checks.invariants import Violation
from quorbit.consensus.effects import Adopted, Committed, Entered, Held, Reason, Rejected
from quorbit.consensus.messages import Ancestors, Fetch, Message, Vote
from quorbit.consensus.replica import Chained, Lockstep
from quorbit.report.answer.compose import violation_text
from quorbit.report.number_format import format_targets
from quorbit.report.replay import RunReplayer
from quorbit.report.trace.event_lines import Line, format_events
from quorbit.report.trace.transcript import CRASHED, RESTARTED, ReplicaEvent
from quorbit.result.model import FaultReport
from quorbit.scenario.fault_kinds import FAULTS
from quorbit.time_units import format_duration
from quorbit.world.run_settings import Setup

MOST_LINES: Final = 30
"""Maximum number of lines in the explanation of a violation."""
_GENERATIONS: Final = 6
"""Maximum number of descendants of a block that are examined to explain its commit."""


def explain_violation(replayer: RunReplayer, violation: Violation) -> list[Line]:
    """Return the events that led to a violation, followed by the violation itself, in at most `MOST_LINES` lines."""
    lines = _block_event_lines(replayer, violation) if violation.blocks else _last_event_lines(replayer, violation)
    end_s = replayer.result.engine.virtual_s if violation.at_s is None else violation.at_s
    begin_s = min((line.at_s for line in lines), default=end_s)
    faults = [*_fault_lines(fault, begin_s, end_s) for fault in replayer.result.faults]
    last = Line(
        end_s, tuple(violation.replicas), f"FAILED {violation_text(f'{violation.check}: {violation.sentence}')}"
    )
    return [*_shortened(sorted([*faults, *lines], key=lambda line: line.at_s), MOST_LINES - 1), last]


def _shortened(lines: list[Line], most: int) -> list[Line]:
    """Shorten a list to at most `most` lines by replacing its middle with a count of the omitted lines."""
    if len(lines) <= most:
        return lines
    begin = most // 3
    end = len(lines) - (most - begin - 1)
    return [*lines[:begin], Line(lines[begin].at_s, (), f"... {end - begin} more events ..."), *lines[end:]]


def _block_event_lines(replayer: RunReplayer, violation: Violation) -> list[Line]:
    """Return log lines for the proposals, votes and commits of the blocks involved in a violation.

    Timeouts in the views of those blocks are included.
    """
    assert violation.at_s is not None, "what is about blocks happens at a time"
    until_ns = round(violation.at_s * 1e9)
    lineage = _lineage(replayer, violation.blocks, until_ns)
    views = {view for block, (_, view) in lineage.items() if block in violation.blocks}
    begin_ns = min((proposed_ns for proposed_ns, _ in lineage.values()), default=0)
    mined, chained = replayer.setup.facts.forks, isinstance(replayer.setup.facts.shape, Chained)

    def wanted(happening: ReplicaEvent) -> bool:
        what, subject = happening.what, happening.subject
        if not begin_ns <= happening.at_ns <= until_ns:
            return False
        if isinstance(what, Entered):
            return what.timed_out and what.view in views
        if isinstance(what, Rejected):
            return what.reason is Reason.EQUIVOCATION and happening.replica in violation.replicas
        if isinstance(what, Committed):
            return what.block.id.hex() in violation.blocks
        if isinstance(what, Adopted):
            return mined and happening.replica in violation.replicas
        if isinstance(what, Message) and not isinstance(what, Fetch | Ancestors):
            name = "" if subject is None else subject.hex()
            # In a chained protocol, the next proposal's certificate already lists a block's voters.
            return name in (violation.blocks if chained and isinstance(what, Vote) else lineage)
        return what in (CRASHED, RESTARTED)

    return format_events(replayer.replay_events(wanted, until_ns), replayer.setup, votes_known=True)


def _lineage(replayer: RunReplayer, blocks: Collection[str], until_ns: int) -> dict[str, tuple[int, int]]:
    """Return {block hash: (proposal time in ns, view)} for `blocks` and for the descendants that may have committed
    them.

    Committing a later block can commit its ancestors too. Only events up to `until_ns` count.
    """
    result = replayer.result
    if not len(result.blocks):  # the violation is in a group, whose blocks are not the run's
        return {}
    columns = (result.blocks[name].to_pylist() for name in ("block", "parent", "height", "proposed_ns", "view"))
    decided_by = _decided_by(replayer, until_ns)
    highest: dict[str, int] = {}
    found = {}
    for row, (block, parent, height, proposed_ns, view) in enumerate(zip(*columns, strict=True)):
        if block in blocks:
            highest[block] = decided_by(row, height)
        elif parent in highest and height <= highest[parent] and proposed_ns <= until_ns:
            highest[block] = highest[parent]
        else:
            continue
        found[block] = proposed_ns, view
    return found


def _decided_by(replayer: RunReplayer, until_ns: int) -> Callable[[int, int], int]:
    """Return a function that gives the height of the highest descendant that may have caused a block to be committed.

    Its arguments are the block's row in `result.blocks` and the block's height. Commits after `until_ns` are ignored.
    """
    # A descendant can trigger a commit in two ways: committing a block also commits its ancestors, and chained
    # protocols commit a block once later blocks confirm it.
    setup, result = replayer.setup, replayer.result
    on_it = min(_confirmation_depth(setup), _GENERATIONS)
    heights = np.array(result.blocks["height"].to_pylist(), dtype=np.int64)
    committed_ns = result.arrivals["committed_ns"].fill_null(-1).to_numpy().reshape(len(heights), -1)

    def highest(row: int, height: int) -> int:
        mine_ns = committed_ns[row]
        together = (committed_ns == mine_ns) & (mine_ns >= 0) & (mine_ns <= until_ns)
        return int(min(heights[together.any(axis=1)].max(initial=height), height + _GENERATIONS)) + on_it

    return highest


def _confirmation_depth(setup: Setup) -> int:
    """Return the number of descendants that the protocol needs in order to commit a block."""
    match setup.facts.shape:
        case Chained(chain):
            return chain
        case Lockstep():
            return 1
    return _GENERATIONS if setup.facts.forks else 0


def _last_event_lines(replayer: RunReplayer, violation: Violation) -> list[Line]:
    """Return log lines that show what each stalled replica did last. `violation` names the stalled replicas.

    For each replica, the last event of each kind is included.
    """
    stuck = frozenset(violation.replicas)
    until_ns = None if violation.at_s is None else round(violation.at_s * 1e9)

    def wanted(happening: ReplicaEvent) -> bool:
        if until_ns is not None and happening.at_ns > until_ns:
            return False
        return happening.replica in stuck and not isinstance(happening.what, Held | Adopted)

    happenings = replayer.replay_events(wanted, until_ns, latest=True)
    everybody = len(stuck) == replayer.setup.committee.n
    return format_events(happenings, replayer.setup, votes_known=everybody)


def _fault_lines(fault: FaultReport, begin_s: float, end_s: float) -> Iterator[Line]:
    """Yield a log line for each active period of a fault that overlaps the time from `begin_s` to `end_s`.

    Crash faults yield nothing, because crashes already appear in the log as events of the replicas.
    """
    if FAULTS[fault.kind].stops_nodes:
        return
    what = fault.kind if fault.behaviour is None else f"{fault.kind} behaviour ({fault.behaviour})"
    for from_s, to_s in fault.times_s(inf):
        if from_s <= end_s and to_s >= begin_s:
            until = "" if to_s == inf else f", until {format_duration(to_s)}"
            yield Line(from_s, (), f"a fault begins: {what} of {format_targets(fault.target, fault.during)}{until}")
