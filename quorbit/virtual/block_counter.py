"""Begins and ends the count of a run that counts blocks (`duration_blocks` without a block interval).

The count begins when the load has built up, and ends when it has seen everything that repeats. Three blocks cannot show
whether a backlog will grow or TCP's windows will open, so the count begins on trial, and begins again if they did.

The counter only watches, and ends the run at a time and not amid an event. So the run has the first events of a longer
one, and the same digest in every engine.

The count covers whole rotations of the leaders if hosts differ, clients' transactions are not shared, a fault has begun
or a view has timed out. Unequal stakes have no rotations, so it then goes on until each kind of host has led about its
share. It also covers several delays of a batch, and several round trips of the farthest client.
"""

from dataclasses import dataclass
from math import ceil
from typing import Final, NamedTuple

from quorbit.consensus.messages import Block, Message
from quorbit.consensus.pace import blocks_in_flight
from quorbit.consensus.replica import Dag
from quorbit.consensus.types import BlockId, ReplicaId, View
from quorbit.measure.block_log import BlockLog
from quorbit.network.clock import Action, VirtualClock
from quorbit.network.transport.connections import Connections
from quorbit.node.trace_observers import Observer
from quorbit.node.transactions.mempool import Pool
from quorbit.scenario.merge.default_length import ENOUGH_BLOCKS
from quorbit.virtual.leader_turns import LeaderTurns
from quorbit.virtual.load_build_up import BuildUp, find_supply_delays
from quorbit.virtual.window_opening import WindowOpening
from quorbit.world.run_settings import Setup, protocol_parameters

LEAD_IN_BLOCKS: Final = 3
"""Final blocks that no metric counts. The first ones have no load yet, and meet idle links and processors."""
BUILD_UP_BLOCKS: Final = 100
"""Trials add at most this many blocks to the lead-in, or two rotations, so that an overload ends soon."""
MOST_FURTHER_BLOCKS: Final = 1000
"""The most blocks that a run adds to its count for what repeats, and to its lead-in for its first transactions."""
REPEATS: Final = 5
"""The number of a batch's delays, and of a client's round trips, that a count covers."""


class _Pending(NamedTuple):
    """A block that is not final yet."""

    proposed_ns: int
    live: frozenset[int]
    """The replicas that were honest and up at its proposal."""
    committers: set[int]


@dataclass
class _Goal:
    blocks: int
    last_view: int | None = None
    """The value of `LeaderTurns.passed` from which the goal may be reached, once the count has its blocks."""


class BlockCounter(Observer):
    """Counts blocks as half of their live replicas commit them, which is when the metrics call them final.

    In a DAG, a round of blocks counts as one.
    """

    def __init__(
        self,
        setup: Setup,
        clock: VirtualClock,
        block_log: BlockLog,
        pool: Pool,
        connections: Connections | None,
        wanted: int,
    ) -> None:
        self.wanted = wanted
        self.end_lead_in: Action[None] = lambda _, now_ns: None
        """Called whenever the count begins, before the other events of that time."""
        self.last_final_ns = 0
        self._setup, self._clock = setup, clock
        self._honest = setup.honest.intersection(range(block_log.n))
        self._live = self._honest
        self._pending: dict[BlockId, _Pending] = {}
        self._known: set[BlockId] = set()
        self._since_ns: int | None = None
        """The end of the lead-in, once it is known."""
        self._early = self._counted = 0
        """The numbers of final blocks that were proposed before that time, and from it on."""
        self._first_blocks = range(0)
        """The last blocks before the count first began, numbered as they became final."""
        self._is_dag = isinstance(setup.facts.shape, Dag)
        self._proposers: set[int] = set()
        self._window = blocks_in_flight(setup.protocol, protocol_parameters(setup.scenario, setup.protocol))
        """The blocks that a leader has in flight at once. They commit in bursts, so only whole windows give a rate."""
        self._end = self._goal_of(wanted)
        self._trial = self._goal_of(min(wanted, ENOUGH_BLOCKS))
        self._turns = LeaderTurns(setup, clock, block_log, wanted + MOST_FURTHER_BLOCKS)
        self._supply = find_supply_delays(setup)
        has_load = setup.config.transactions_per_s or setup.scenario.client
        self._build_up = BuildUp(setup, pool) if has_load else None
        self._opening: WindowOpening | None = None
        """Like `_build_up`, it is None once the count is no longer on trial."""
        if connections is not None and connections.rules.warm and connections.rules.restarts:
            self._opening = WindowOpening(connections.counters)
        self._is_over = False

    @property
    def counted(self) -> int:
        """The number of final blocks, or rounds, after the lead-in."""
        return self._counted // self._width

    @property
    def _width(self) -> int:
        return max(1, len(self._proposers)) if self._is_dag else 1

    @property
    def _counted_ns(self) -> int:
        return 0 if self._since_ns is None else max(0, self.last_final_ns - self._since_ns)

    @property
    def expected(self) -> int:
        """An estimate of `counted` at the end. It exceeds `wanted` if the count must see more of what repeats."""
        if self._is_over:
            return self.counted
        blocks = float(self._end.blocks)
        if self.counted and self._counted_ns:
            blocks = max(blocks, self.counted * REPEATS * max(self._supply) / self._counted_ns)
        if self.counted and self._turns.passed:
            views_per_block = self._turns.passed / self.counted
            last_view = self._end.last_view or self._turns.last_view(blocks * views_per_block)
            blocks = max(blocks, last_view / views_per_block)
        return max(self.counted, min(round(blocks), self._end.blocks + MOST_FURTHER_BLOCKS))

    def expected_end_ns(self) -> int:
        """Estimate when the run will end, from its pace so far. Without a pace, that is the present."""
        left = max(0, LEAD_IN_BLOCKS * self._window - self._early / self._width) + self.expected - self.counted
        done = (self._early + self._counted) / self._width
        end_ns = self.last_final_ns * (1 + left / done) if done else 0
        return min(max(self._clock.now_ns, round(end_ns)), self._setup.config.duration_ns)

    def list_missed(self) -> list[tuple[str, float]]:
        """Return what repeats too rarely for a finished count, each with the time in seconds within which it shows."""
        if not self._is_over:
            return []
        delays_ns = {"batch delays": self._supply.batch_ns, "clients' round trips": self._supply.round_trip_ns}
        needed_ns = {name: REPEATS * each for name, each in delays_ns.items() if REPEATS * each > self._counted_ns}
        view_ns = self._counted_ns // max(1, self._turns.passed)
        needed_ns |= {name: views * view_ns for name, views in self._turns.find_missed()}
        return [(name, each / 1e9) for name, each in needed_ns.items()]

    def proposed(self, now_ns: int, replica: ReplicaId, block: Block, message: Message) -> None:
        if block.id not in self._known:  # another replica may pass a proposal on
            self._known.add(block.id)
            self._pending[block.id] = _Pending(now_ns, self._live, set())

    def entered(self, now_ns: int, replica: ReplicaId, view: View, timed_out: bool) -> None:
        if replica in self._honest:
            self._turns.entered(now_ns, replica, view)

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
            self.last_final_ns = max(self.last_final_ns, now_ns, self._clock.now_ns)
            if self._build_up is not None:
                self._build_up.record(block, pending.proposed_ns, self.last_final_ns)
            if self._opening is not None:
                self._opening.record()
            self._count(pending)

    def _count(self, block: _Pending) -> None:
        self._turns.follow(block.committers)
        if self._since_ns is None or block.proposed_ns < self._since_ns:
            self._early += 1
            self._turns.begin_count()
        else:
            self._counted += 1
        if self._since_ns is None:
            self._end_lead_in_if_due()
        elif not self._is_over:
            self._end_count_if_due()

    def _end_lead_in_if_due(self) -> None:
        least = LEAD_IN_BLOCKS * self._width * self._window
        is_supplied = self.last_final_ns >= self._supply.first_ns
        if self._early >= least + (0 if is_supplied else MOST_FURTHER_BLOCKS * self._width):
            self._first_blocks = range(self._early - least, self._early)
            self._begin_count()

    def _begin_count(self) -> None:
        self._early += self._counted
        self._counted = 0
        self._end.last_view = self._trial.last_view = None
        self._turns.begin_count()
        self._since_ns = self.last_final_ns + 1
        self._clock.before(self._since_ns, self.end_lead_in)

    def _end_count_if_due(self) -> None:
        is_on_trial = self._build_up is not None or self._opening is not None
        if is_on_trial and self._has_reached(self._trial):
            if self._may_begin_again() and not self._is_steady():
                # Near its limit, a run keeps the blocks that it has, and ends with the note on that limit.
                if self.last_final_ns + 2 * self._counted_ns <= self._setup.config.duration_ns:
                    self._begin_count()
                return
            self._build_up = self._opening = None
        if self._has_reached(self._end):
            self._is_over = True
            self._clock.end_at(self.last_final_ns)

    def _is_steady(self) -> bool:
        if self._opening is not None and not self._opening.is_over(self._counted, self._turns.rotation * self._width):
            return False
        if self._build_up is None:
            return True
        is_settled = self._build_up.is_settled(self._first_blocks, self._counted)
        return is_settled and not self._turns.has_replaced_slow_leader(self._since_ns or 0)

    def _may_begin_again(self) -> bool:
        if self._turns.is_timeout_too_short():
            return False
        added = (self._early + self._counted - self._first_blocks.stop) // self._width
        return added <= max(BUILD_UP_BLOCKS * self._window, 2 * self._turns.rotation)

    def _has_reached(self, goal: _Goal) -> bool:
        if self.counted >= goal.blocks + MOST_FURTHER_BLOCKS:
            return True
        if self.counted < goal.blocks or self._counted_ns < REPEATS * max(self._supply):
            return False
        if goal.last_view is None:
            goal.last_view = self._turns.last_view(self._turns.passed)
        return self._turns.are_covered(goal.last_view)

    def _goal_of(self, blocks: int) -> _Goal:
        return _Goal(self._window * ceil(blocks / self._window))
