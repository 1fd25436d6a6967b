"""Records when each block was proposed, and when each replica received and committed it.

The `BlockLog` observes the trace. All block metrics are computed from it after the run, with numpy.
"""

from array import array
from collections import Counter
from collections.abc import Callable, Container, Iterable
from copy import replace
from operator import attrgetter
from typing import Final

import msgspec
import numpy as np

from quorbit.consensus.messages import GENESIS, AnyPayload, Block, Fetch, LanePayload, Message, UnsentProposal
from quorbit.consensus.protocols.mysticeti_messages import FetchVertices
from quorbit.consensus.protocols.pbft import ViewChange
from quorbit.consensus.protocols.raft import TransferVote
from quorbit.consensus.types import BlockId, ReplicaId, View
from quorbit.network.arrays import BoolArray, IntArray
from quorbit.node.contract import BreachError
from quorbit.node.trace_observers import Observer
from quorbit.node.wire import Envelope

NOT_YET: Final = -1
"""Placeholder for the time of an event that had not happened when the run ended. It is less than any real time."""


class BlockLog(Observer):
    """An observer that records when each replica received and committed each block.

    In its arrays, rows are blocks in the order of their first proposal, and columns are replicas. It also counts
    messages and bytes by kind, rejections by reason, and views.
    """

    def __init__(self, n: int) -> None:
        self.n = n
        self.attackers: Container[int | None] = ()
        """The Byzantine miners. A block that they send only to each other is not published."""
        self.transaction_bytes: Callable[[AnyPayload], int] = attrgetter("size_bytes")
        """Function that returns the size of a payload's transactions. It is replaced if blocks only refer to
        batches."""
        self.blocks: list[Block] = []
        self.messages: Counter[str] = Counter()
        self.bytes: Counter[str] = Counter()
        self.views: set[View] = set()
        self.view_changes_ns: dict[View, int] = {}
        """For each view entered after a timeout, the time at which the first replica entered it."""
        self.fetches_ns: list[int] = []
        """Times at which replicas requested missing ancestors of a block."""
        self.view_change_requests_ns: list[int] = []
        """Times at which replicas sent PBFT's request for a view change, also for a view that has begun."""
        self.transfers_ns: list[int] = []
        """Times at which a replica began a term of Raft because its leader handed over, and not after a timeout."""
        self.max_reorg_depth = 0
        self._abandoned: set[BlockId] = set()
        self._unsent: set[BlockId] = set()
        """The blocks whose proposal has not been sent to another replica."""
        self.commits = 0
        self.groups_settled = False
        """True once a block has become final on the separate chain of a group."""
        self.rejections: Counter[str] = Counter()
        self.rejected_senders: Counter[tuple[ReplicaId, str]] = Counter()
        """The same by sender and reason."""
        self._row: dict[BlockId, int] = {GENESIS.id: -1}
        self._proposed_ns = array("q")
        self._base = array("i")
        self._up_masks: list[BoolArray] = [np.ones(n, dtype=bool)]
        self._up_changed_ns = [0]
        self._times: tuple[IntArray, IntArray] | None = None
        """Cache for `up_within`: the times of crashes and restarts, and for each replica the cumulative number of
        periods between them in which it was up."""
        # Flat arrays, row by row, with genesis first. Single items of an `array` are much faster to access than
        # numpy's.
        self._never = array("q", [NOT_YET]) * n
        self._held_ns, self._committed_ns = self._never[:], self._never[:]
        self._speculated_ns: dict[int, int] = {}
        """Times of speculative finality by flat (block, replica) index. Sparse, because few protocols speculate."""
        self.tips: list[Block] = [GENESIS] * n
        """The head that each replica has adopted last."""
        self.reorganisations: list[tuple[ReplicaId, int]] = []
        """Each time that a replica abandoned blocks: the replica, and their number."""

    def discard_transactions(self, block: Block) -> None:
        """Count `block` as empty from now on, because the transactions that it names are invalid."""
        row, stamp = self.row(block.id), getattr(block.payload, "stamp", msgspec.UNSET)
        self.blocks[row] = replace(self.blocks[row], payload=LanePayload(0, 0, 0, (), stamp=stamp))
        self.blocks[row].__dict__["id"] = block.id

    def reset_counts(self) -> None:
        """Forget the messages, rejections and reorganisations so far, which have no times."""
        for counts in (self.messages, self.bytes, self.rejections, self.reorganisations):
            counts.clear()
        self.max_reorg_depth = 0

    # Queries for the metrics

    @property
    def proposed_ns(self) -> IntArray:
        """The time at which each block was proposed, before it was signed."""
        return np.frombuffer(self._proposed_ns, dtype=np.int64)

    @property
    def held_ns(self) -> IntArray:
        """When each replica first received each block, indexed [block, replica]; `NOT_YET` if it never did."""
        return self._rows(self._held_ns)

    @property
    def committed_ns(self) -> IntArray:
        """When each replica first committed each block, indexed [block, replica]; `NOT_YET` if it never did."""
        return self._rows(self._committed_ns)

    @property
    def speculated_ns(self) -> IntArray:
        """When each replica first treated each block as speculatively final, indexed [block, replica].

        The entry is `NOT_YET` if that never happened. Some protocols report speculative finality before the commit.
        """
        times_ns = self._never * (len(self.blocks) + 1)
        for slot, at_ns in self._speculated_ns.items():
            times_ns[slot] = at_ns
        return self._rows(times_ns)

    @property
    def published(self) -> BoolArray:
        """A mask of the blocks that left their proposer and its accomplices, whether or not they arrived anywhere."""
        # A block can also travel in a message that does not propose it, such as the reply to a fetch.
        published: BoolArray = (self.held_ns != NOT_YET).sum(axis=1) > 1
        return published | np.array([block.id not in self._unsent for block in self.blocks], dtype=np.bool_)

    @property
    def base(self) -> BoolArray:
        """A boolean array, indexed [block, replica], that is True if the replica was up when the block was proposed."""
        return np.stack(self._up_masks)[np.frombuffer(self._base, dtype=np.int32)]

    def up_within(self, begin_ns: int | IntArray, end_ns: int | IntArray) -> BoolArray:
        """Return a boolean mask of the replicas that were up at any time from `begin_ns` to `end_ns`, inclusive.

        If the arguments are arrays, the result has one such row per interval.
        """
        if self._times is None:
            times_up = np.cumsum([np.zeros(self.n, dtype=np.int64), *self._up_masks], axis=0)
            self._times = np.array(self._up_changed_ns, dtype=np.int64), times_up
        based_ns, times_up = self._times
        first = np.searchsorted(based_ns[1:], begin_ns, side="left")
        last = np.searchsorted(based_ns, end_ns, side="right")
        up: BoolArray = times_up[last] > times_up[first]
        return up

    def last_commits_ns(self, hosts: Iterable[int], at_ns: int) -> dict[int, int]:
        """Return {host number: time of its last commit} for the replicas that are up at `at_ns`.

        `hosts` gives the host number of each replica. The time is `NOT_YET` for a replica that never committed.
        """
        last_ns, up = self.committed_ns.max(axis=0, initial=NOT_YET), self.up_within(at_ns, at_ns)
        return {host: int(last_ns[column]) for column, host in enumerate(hosts) if up[column]}

    def down_until(self, end_ns: int) -> tuple[IntArray, BoolArray]:
        """Split the time up to `end_ns` into periods at every crash and restart, and report who is down in each.

        Return the length of each period, and a boolean array [period, replica] that is True if the replica is down.
        """
        begins_ns = np.array(self._up_changed_ns, dtype=np.int64)
        return np.diff(np.minimum(begins_ns, end_ns), append=end_ns), ~np.stack(self._up_masks)

    @property
    def has_stable_leader(self) -> bool:
        """True if views have changed only by timeouts so far, as in PBFT."""
        return len(self.views) <= 1 + len(self.view_changes_ns)

    @property
    def branch_ends(self) -> list[int]:
        """The row of the last block of each branch that some replica followed, including abandoned ones."""
        # Each was a replica's chain head when that replica switched to another branch, or when the run ended.
        return [self._row[tip] for tip in self._abandoned.union(tip.id for tip in self.tips) if tip != GENESIS.id]

    def row(self, block_id: BlockId) -> int:
        """Return the row of a block, or -1 for genesis. Raises `KeyError` if the block was never proposed."""
        return self._row[block_id]

    # Events

    def proposed(self, now_ns: int, replica: ReplicaId, block: Block, message: Message) -> None:
        if block.id in self._row:
            return
        self._row[block.id] = len(self.blocks)
        self.blocks.append(block)
        # The messages that carry a block after an `UnsentProposal` need not declare it. But an attacker may send none.
        if type(message) is not UnsentProposal or replica in self.attackers:
            self._unsent.add(block.id)
        self._proposed_ns.append(now_ns)
        self._base.append(len(self._up_masks) - 1)
        self._held_ns.extend(self._never)
        self._committed_ns.extend(self._never)
        self._held_ns[self._slot(block.id, replica)] = now_ns

    def held(self, now_ns: int, replica: ReplicaId, block: Block) -> None:
        slot = self._slot(block.id, replica)
        if self._held_ns[slot] == NOT_YET:
            self._held_ns[slot] = now_ns

    def committed(self, now_ns: int, replica: ReplicaId, block: Block) -> None:
        row = self._row.get(block.id)  # as in `_slot`, without the cost of a call for each follower and block
        slot = self._slot(block.id, replica) if row is None else (row + 1) * self.n + replica
        if self._committed_ns[slot] == NOT_YET:
            self._committed_ns[slot] = now_ns
            self.commits += 1

    def set_all_times(self, held_ns: IntArray, committed_ns: IntArray) -> None:
        """Set at once when each replica received and committed each block, as arrays indexed [block, replica]."""
        self._held_ns, self._committed_ns = (
            self._never + array("q", np.ascontiguousarray(times_ns, np.int64).tobytes())
            for times_ns in (held_ns, committed_ns)
        )
        self.commits = int(np.count_nonzero(committed_ns != NOT_YET))

    def speculated(self, now_ns: int, replica: ReplicaId, block: Block) -> None:
        self._speculated_ns.setdefault(self._slot(block.id, replica), now_ns)

    def adopted(self, now_ns: int, replica: ReplicaId, block: Block) -> None:
        tip = self.tips[replica]
        self.tips[replica] = block
        if block.parent != tip.id:
            depth = tip.height - self.fork_height(tip, block)
            if depth:
                self._abandoned.add(tip.id)
                self.reorganisations.append((replica, depth))
            if depth > self.max_reorg_depth:
                self.max_reorg_depth = depth

    def entered(self, now_ns: int, replica: ReplicaId, view: View, timed_out: bool) -> None:
        self.views.add(view)
        if timed_out:
            self.view_changes_ns.setdefault(view, now_ns)

    def sent(self, now_ns: int, envelope: Envelope, due_ns: IntArray, taken_ns: int) -> None:
        kind = envelope.message.kind
        copies = len(due_ns)
        self.messages[kind] += copies
        self.bytes[kind] += copies * envelope.size_bytes
        if self._unsent and (block := envelope.message.proposes()) is not None and not self._is_secret(envelope):
            self._unsent.discard(block.id)
        if type(envelope.message) in (Fetch, FetchVertices):
            self.fetches_ns.append(now_ns)
        elif type(envelope.message) is ViewChange:
            self.view_change_requests_ns.append(now_ns)
        elif type(envelope.message) is TransferVote:
            self.transfers_ns.append(now_ns)

    def carried(
        self, now_ns: int, source: int, target: int | None, kind: str, size_bytes: int, due_ns: IntArray
    ) -> None:
        copies = len(due_ns)
        self.messages[kind] += copies
        self.bytes[kind] += copies * size_bytes

    def settled(
        self, now_ns: int, replica: ReplicaId, members: tuple[ReplicaId, ...], group: bytes, block: Block
    ) -> None:
        self.groups_settled = True

    def rejected(self, now_ns: int, replica: ReplicaId, sender: ReplicaId, reason: str) -> None:
        self.rejections[reason] += 1
        self.rejected_senders[sender, reason] += 1

    def stopped(self, now_ns: int, replica: ReplicaId) -> None:
        self._record_up_change(now_ns, replica, up=False)

    def restarted(self, now_ns: int, replica: ReplicaId) -> None:
        self._record_up_change(now_ns, replica, up=True)

    def _is_secret(self, envelope: Envelope) -> bool:
        return envelope.sender in self.attackers and envelope.to in self.attackers

    def _record_up_change(self, now_ns: int, replica: ReplicaId, *, up: bool) -> None:
        self._times = None
        base = self._up_masks[-1].copy()
        base[replica] = up
        if now_ns == 0:
            # A replica that is down from the start was never up.
            self._up_masks[-1] = base
            return
        self._up_masks.append(base)
        self._up_changed_ns.append(now_ns)

    def _rows(self, times_ns: array[int]) -> IntArray:
        return np.frombuffer(times_ns, dtype=np.int64).reshape(-1, self.n)[1:]

    def _slot(self, block_id: BlockId, replica: ReplicaId) -> int:
        row = self._row.get(block_id)
        if row is None:
            raise BreachError(
                f"refers to block {block_id.hex()[:8]}, which was never proposed; a message that proposes a block "
                "must return it from proposes(), or the replica must emit Proposed first"
            )
        return (row + 1) * self.n + replica

    def fork_height(self, one: Block, other: Block) -> int:
        """Return the height of the highest common ancestor of two blocks."""
        while one.id != other.id:
            if one.height >= other.height:
                one = self._parent(one)
            else:
                other = self._parent(other)
        return one.height

    def _parent(self, block: Block) -> Block:
        row = self._slot(block.parent, ReplicaId(0)) // self.n - 1
        return GENESIS if row < 0 else self.blocks[row]
