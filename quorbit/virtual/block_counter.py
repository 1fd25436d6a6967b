"""Ends a run that counts blocks (`duration_blocks` without a block interval).

The counter only watches, and ends the run at a time and not amid an event. So the run has the first events of a longer
one, and the same digest in every engine.
"""

from __future__ import annotations

from math import ceil
from typing import TYPE_CHECKING, Final, NamedTuple

from quorbit.consensus.pace import blocks_in_flight
from quorbit.consensus.replica import Dag
from quorbit.node.trace_observers import Observer
from quorbit.world.run_settings import protocol_parameters

if TYPE_CHECKING:
    from quorbit.consensus.messages import Block, Message
    from quorbit.consensus.types import BlockId, ReplicaId, View
    from quorbit.measure.block_log import BlockLog
    from quorbit.network.clock import Action, VirtualClock
    from quorbit.world.run_settings import Setup

LEAD_IN_BLOCKS: Final = 3
"""Final blocks that no metric counts. The first ones have no load yet, and meet idle links and processors."""


class _Pending(NamedTuple):
    """A block that is not final yet."""

    proposed_ns: int
    live: frozenset[int]
    """The replicas that were honest and up at its proposal."""
    committers: set[int]


class BlockCounter(Observer):
    """Counts blocks as half of their live replicas commit them, which is when the metrics call them final.

    In a DAG, a round of blocks counts as one.
    """

    def __init__(self, setup: Setup, clock: VirtualClock, block_log: BlockLog, wanted: int) -> None:
        self.wanted = wanted
        self.end_lead_in: Action[None] = lambda _, now_ns: None
        """Called when the lead-in ends, before the other events of that time."""
        self.last_final_ns = 0
        self._setup, self._clock, self._block_log = setup, clock, block_log
        self._honest = setup.honest.intersection(range(block_log.n))
        self._live = self._honest
        self._pending: dict[BlockId, _Pending] = {}
        self._known: set[BlockId] = set()
        self._since_ns: int | None = None
        """The end of the lead-in, once it is known."""
        self._early = self._counted = 0
        """The numbers of final blocks that were proposed before that time, and from it on."""
        self._is_dag = isinstance(setup.facts.shape, Dag)
        self._proposers: set[int] = set()
        self._window = blocks_in_flight(setup.protocol, protocol_parameters(setup.scenario, setup.protocol))
        """The blocks that a leader has in flight at once. They commit in bursts, so only whole windows give a rate."""
        self._views = [0] * block_log.n
        self._view = 0
        """The highest view in which a block became final."""
        self._turns = 0
        """The views that have passed since the last early block became final."""
        self._rotation = setup.committee.n * setup.facts.views_per_turn
        self._last_turn: int | None = None
        """The value of `_turns` at which the run ends, once it has its blocks."""
        self._is_over = False

    @property
    def counted(self) -> int:
        """The number of final blocks, or rounds, after the lead-in."""
        return self._counted // self._width

    @property
    def _width(self) -> int:
        return max(1, len(self._proposers)) if self._is_dag else 1

    @property
    def _whole_windows(self) -> int:
        return self._window * ceil(self.wanted / self._window)

    @property
    def expected(self) -> int:
        """An estimate of `counted` at the end. It exceeds `wanted` if a rotation or a window must be finished."""
        if not (self._turns and self.counted and self._covers_rotations()):
            return max(self.counted, self._whole_windows)
        turns = self._last_turn or self._whole_rotations(self._turns * self.wanted / self.counted)
        return max(self.counted, round(self.counted * turns / self._turns))

    def expected_end_ns(self) -> int:
        """Estimate when the run will end, from its pace so far. Without a pace, that is the present."""
        left = max(0, LEAD_IN_BLOCKS * self._window - self._early / self._width) + self.expected - self.counted
        done = (self._early + self._counted) / self._width
        end_ns = self.last_final_ns * (1 + left / done) if done else 0
        return min(max(self._clock.now_ns, round(end_ns)), self._setup.config.duration_ns)

    def proposed(self, now_ns: int, replica: ReplicaId, block: Block, message: Message) -> None:
        if block.id not in self._known:  # another replica may pass a proposal on
            self._known.add(block.id)
            self._pending[block.id] = _Pending(now_ns, self._live, set())

    def entered(self, now_ns: int, replica: ReplicaId, view: View, timed_out: bool) -> None:
        if replica in self._honest:
            self._views[replica] = view

    def stopped(self, now_ns: int, replica: ReplicaId) -> None:
        self._live -= {replica}

    def restarted(self, now_ns: int, replica: ReplicaId) -> None:
        self._live |= self._honest & {replica}

    def committed(self, now_ns: int, replica: ReplicaId, block: Block) -> None:
        pending = self._pending.get(block.id)
        if pending is None or replica not in pending.live:
            return
        pending.committers.add(replica)
        if 2 * len(pending.committers) >= len(pending.live):
            del self._pending[block.id]
            self._proposers.add(block.proposer)
            self._count(pending, max(now_ns, self._clock.now_ns))

    def _count(self, block: _Pending, final_ns: int) -> None:
        self.last_final_ns = max(self.last_final_ns, final_ns)
        self._follow_views(max(self._views[replica] for replica in block.committers))
        if self._since_ns is None or block.proposed_ns < self._since_ns:
            self._early += 1
            self._turns = 0
        else:
            self._counted += 1
        if self._since_ns is None:
            self._end_lead_in_if_due()
        elif not self._is_over and self._has_enough():
            self._is_over = True
            self._clock.end_at(self.last_final_ns)

    def _follow_views(self, view: int) -> None:
        if view > self._view:
            # Only the remainder decides who leads, also where a view's number holds a height and a round.
            self._turns += (view - self._view) % self._rotation
            self._view = view

    def _end_lead_in_if_due(self) -> None:
        if self._early >= LEAD_IN_BLOCKS * self._width * self._window:
            self._since_ns = self.last_final_ns + 1
            self._clock.before(self._since_ns, self.end_lead_in)

    def _has_enough(self) -> bool:
        if self.counted < self._whole_windows:
            return False
        if self._last_turn is None:
            self._last_turn = self._whole_rotations(self._turns) if self._covers_rotations() else 0
        return self._turns >= self._last_turn

    def _whole_rotations(self, turns: float) -> int:
        return self._rotation * ceil(turns / self._rotation)

    def _covers_rotations(self) -> bool:
        """Return True if leaders rotate and some may be faulty. A part of a rotation could miss what they cost."""
        if self._block_log.has_stable_leader:
            return False
        faults = zip(self._setup.scenario.fault, self._setup.world.episodes, strict=True)
        episodes = (each for fault, episodes in faults if not fault.of_dish for each in episodes)
        has_begun = any(each.window.begin_ns <= self._clock.now_ns for each in episodes)
        return has_begun or bool(self._block_log.view_changes_ns)
