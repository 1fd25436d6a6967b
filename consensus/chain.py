"""The base of every chain protocol: a replica that keeps a block tree and fetches missing ancestors.

A message that refers to a missing block is buffered until the block arrives. The block is usually already in transit,
so no request is sent until Δ has passed; `consensus/fetcher.py` then chooses the peer and the size of the answer.
Requests and answers are ordinary messages, with their ordinary cost. An answer lists blocks from the requested one
downwards, so each block is verified against the parent id in its child. No block is fetched twice: a block in a
buffered proposal is taken from there, and a request stops above the next block that is stored or being fetched.

Peers may lie: they can refer to blocks that do not exist, claim wrong heights, or answer with chains that never reach
the tree. So each peer's claim is tracked separately, and every table has a size limit. When a table is full, the
entries of the peer that fills most of it are evicted, which protects both memory and the honest peers' entries. A
missing parent inherits its child's fetch and the peers that named the child. Blocks that arrive unasked therefore
postpone a fetch by at most Δ in all, and do not make the entry look like their sender's alone.
"""

from bisect import bisect_left
from collections import Counter
from collections.abc import Mapping
from dataclasses import dataclass, field
from itertools import islice
from typing import ClassVar

import msgspec

from quorbit.consensus.blocktree import BlockTree
from quorbit.consensus.bounded_dict import BoundedDict
from quorbit.consensus.effects import Committed, Held, Persist, Reason, Send, SetTimer
from quorbit.consensus.fetcher import Fetcher, block_bytes
from quorbit.consensus.fetching import AnswerQuota
from quorbit.consensus.messages import Ancestors, Block, Fetch, Message, PeerTip
from quorbit.consensus.replica import Recovered, Replica, Seat
from quorbit.consensus.types import BlockId, Height, ReplicaId

MISSING_LIMIT = 1024
"""Limit on the number of missing blocks that are tracked, and on the messages buffered for each."""
ORPHAN_LIMIT = 16 * MISSING_LIMIT
"""Limit on the number of blocks kept without their parents. A longer gap is fetched in parts, lowest first: the evicted
higher blocks are fetched again when a message next refers to them."""
BLOCKS_PER_ANSWER = ORPHAN_LIMIT // 2
"""Bytes limit an answer. This only keeps it within the table of orphans, so that it does not evict its own blocks."""
FORK_STEP = 64
"""How far a request reaches down a branch that forks below the final block, at a height that is still unknown."""
EVICTION_DIVISOR = 16
"""A full table evicts 1 in this many entries at once, because choosing them requires a scan of the whole table."""

_FETCH = "fetch"
_TIMED_BLOCKS = 8
"""The number of blocks in `_FetchState.known_ns`. A leader extends one of the last few."""


@dataclass(slots=True)
class _Missing:
    """A block that cannot join the tree yet, with the messages and child blocks that wait for it."""

    named_by: dict[ReplicaId, Height]
    """The replicas that have referred to the block or sent it, each with the height that it claims."""
    fetcher: Fetcher
    above: Height | None = None
    """The height at which the block's chain probably meets stored or requested blocks; None until the first request."""
    messages: list[tuple[ReplicaId, Message]] = field(default_factory=list)
    children: list[Block] = field(default_factory=list)
    parent: BlockId | None = None
    """The id of the block's parent; None until the block itself has arrived."""
    height: int = 0
    """The block's true height, once it has arrived."""

    def heights(self) -> list[Height]:
        """Return the heights that this missing block may have. There can be several, because peers may lie about it."""
        # A fetched child may imply a different height from the one that its sender claimed earlier.
        return list(dict.fromkeys((*self.named_by.values(), *(Height(child.height - 1) for child in self.children))))

    def add(self, sender: ReplicaId, message: Message) -> None:
        """Buffer `message`. If the buffer is full, evict the oldest message of the sender with the most."""
        if len(self.messages) >= MISSING_LIMIT:
            count = Counter(other for other, _ in self.messages)
            heaviest = max(count, key=lambda other: (count[other], other == sender))
            del self.messages[next(place for place, (other, _) in enumerate(self.messages) if other == heaviest)]
        self.messages.append((sender, message))


@dataclass(slots=True)
class _FetchState:
    """A replica's state for fetching missing blocks from peers and for answering their requests."""

    # These fields share one object because a `Replica` should have at most 30 attributes.

    quota: AnswerQuota
    proposed: BoundedDict[BlockId, tuple[ReplicaId, Block]]
    """The blocks of proposals that wait for another block, each with its sender."""
    orphans: dict[BlockId, _Missing] = field(default_factory=dict)
    timer_ns: int = 0
    """The time at which the fetch timer fires."""
    known_ns: BoundedDict[BlockId, int] = field(default_factory=lambda: BoundedDict(_TIMED_BLOCKS))
    """The times at which this replica first heard of the latest blocks."""


def _choose_evictions(table: Mapping[BlockId, _Missing]) -> list[BlockId]:
    """Return the ids of the missing blocks to stop fetching, because the `table` of missing blocks is full.

    Blocks that were mentioned only by peers with many entries in the table are dropped first.
    """
    # Ids that attackers invent in bulk go before a block that an honest replica needs, even if attackers collude.
    load = Counter(*each.named_by for each in table.values())
    # An entry's score is the lowest load among the peers that referred to it. High scores go first, then old entries.
    lightest = {name: min(load[replica] for replica in each.named_by) for name, each in table.items()}
    return sorted(lightest, key=lightest.__getitem__, reverse=True)[: len(table) // EVICTION_DIVISOR]


def blocks_in(recovered: Recovered) -> list[Block]:
    """Return the blocks in the persisted state `recovered`, in the order in which they arrived."""
    return [value for key, value in recovered.items() if isinstance(key, bytes)]


class FinalMark(msgspec.Struct, frozen=True):
    """The persisted id and height of the highest block that a replica has committed."""

    block: BlockId
    height: Height


class ChainReplica(Replica):
    """A base class for replicas that keep a block tree and fetch missing blocks from their peers.

    A subclass passes the messages and timers that it does not handle to `super().on_message` and `super().on_timer`.
    Its `messages` must include `ChainReplica.messages`.
    """

    messages: ClassVar[tuple[type[Message], ...]] = (Fetch, Ancestors)
    _tree_class: ClassVar[type[BlockTree]] = BlockTree

    def __init__(self, seat: Seat) -> None:
        super().__init__(seat)
        self.tree = self._tree_class(seat.storage.create_chain)
        """The blocks that this replica has, with its final chain."""
        self._missing: dict[BlockId, _Missing] = {}
        self._fetching = _FetchState(AnswerQuota(seat), BoundedDict(MISSING_LIMIT))

    @property
    def _orphans(self) -> dict[BlockId, _Missing]:
        """The received blocks that cannot join the block tree yet because an ancestor is missing, by block id."""
        return self._fetching.orphans

    def recover_tree(self, recovered: Recovered) -> None:
        """Rebuild the block tree and the final chain from the persisted state `recovered`, and resume unfinished
        fetches."""
        orphans = []
        # Orphans are persisted before their parents, and so before their transactions could be checked.
        places = {block.id: place for place, block in enumerate(blocks_in(recovered))}
        unchecked = {each.id for each in blocks_in(recovered) if places.get(each.parent, -1) > places[each.id]}
        for block in sorted(blocks_in(recovered), key=lambda block: block.height):
            parent = self.tree.get(block.parent, Height(block.height - 1))
            if parent is not None and block.id in unchecked and not self.has_valid_payload(block, parent):
                continue
            if self.tree.insert(block):
                self._fetching.quota.held_bytes += block_bytes(block)
            else:
                orphans.append(block)
        mark = recovered.get("final")
        final = self.tree.get(mark.block, mark.height) if mark else None
        if final:
            self.tree.finalise(final)
        for block in reversed(orphans[:ORPHAN_LIMIT]):
            if block.height > self.tree.final.height:
                self.want(block.id, block.height, self.me)
                self._keep_orphan(self.me, block)

    def persist_final(self) -> None:
        """Make the height of the last commit durable, so that a restart does not commit anything twice."""
        final = self.tree.final
        self.emit(Persist("final", FinalMark(final.id, final.height)))

    def commit(self, block: Block) -> None:
        """Commit `block`, which must be in the tree, and its ancestors. Conflicting branches are pruned."""
        if block.height > self.tree.final.height:
            self.emit(*(Committed(final) for final in self.tree.finalise(block)))
            self.persist_final()
            self.tree.prune(block.height)

    def hold(self, block: Block) -> None:
        """Insert `block` into the block tree, which must already contain its parent.

        Fetched descendants that were waiting for `block` are inserted too. Messages that were waiting for any of these
        blocks are handled right after the current event.
        """
        pending, fetching = [block], self._fetching
        released: list[_Missing] = []
        while pending:
            block = pending.pop()
            awaited = self._missing.pop(block.id, None) or fetching.orphans.pop(block.id, None)
            if not self.tree.insert(block):
                # A child that lies about its height has no parent there.
                continue
            if awaited is None or awaited.parent is None:
                self.emit(Persist(block.id, block))
            self.emit(Held(block))
            fetching.known_ns.keep(block.id, self.now_ns)
            fetching.quota.held_bytes += block_bytes(block)
            fetching.proposed.pop(block.id, None)
            if awaited is not None:
                released.append(awaited)
                pending.extend(child for child in awaited.children if self.has_valid_payload(child, block))
            self.on_held(block)
        # Highest block first: a lagging replica then jumps to the newest view instead of voting in every missed one.
        for awaited in reversed(released):
            for sender, message in awaited.messages:
                self.handle_later(sender, message)

    def hold_if_valid(self, sender: ReplicaId, block: Block) -> bool:
        """Call `hold` and return True if the transactions of `block` are valid. Otherwise reject it, from `sender`."""
        parent = self.tree.get(block.parent, Height(block.height - 1))
        valid = parent is None or self.has_valid_payload(block, parent)  # without a parent, `hold` ignores the block
        if valid:
            self.hold(block)
        else:
            self.reject(sender, Reason.INVALID_TRANSACTIONS)
        return valid

    def _interval_start_ns(self, parent: Block, seen_ns: int) -> int:
        """Return the time from which a leader counts the block interval before it extends `parent`.

        `seen_ns` is when it last handled a proposal. That is an earlier block's if `parent` was fetched, came after
        the votes for it, or came too late for a vote. The interval then counts from the first news of `parent`.
        """
        return max(seen_ns, self._fetching.known_ns.get(parent.id, 0))

    def on_held(self, block: Block) -> None:
        """A hook that is called for each block that joins the block tree. It is called for a parent before its
        children."""

    def holds_or_waits(self, block_id: BlockId, height: int, sender: ReplicaId, message: Message) -> Block | None:
        """Return the block with this id and height if it is in the block tree.

        Otherwise return None and fetch the block. `message` is then handled again when the block arrives.
        """
        block = self.tree.get(block_id, Height(height))
        if block is None:
            self.want(block_id, Height(height), sender).add(sender, message)
            if (proposed := message.proposes()) is not None:
                self._fetching.proposed.put(proposed.id, (sender, proposed))
        return block

    def want(self, block_id: BlockId, height: Height, source: ReplicaId) -> _Missing:
        """Schedule a fetch of the missing block `block_id`, starting with the peer `source`.

        Returns the block's fetch record. A caller can add messages to that record, to be handled when the block
        arrives.
        """
        missing = self._missing.get(block_id) or self._orphans.get(block_id)
        if missing is None:
            self._fetching.known_ns.keep(block_id, self.now_ns)
            due_ns = self.now_ns + self.delta_ns
            if not self._missing or due_ns < self._fetching.timer_ns:
                self._set_fetch_timer(due_ns)
            if len(self._missing) >= MISSING_LIMIT:
                for name in _choose_evictions(self._missing):
                    self._forget_missing(name)
            missing = self._missing[block_id] = _Missing({source: height}, Fetcher.among(self._seat, source, due_ns))
        elif source not in missing.named_by:
            missing.named_by[source] = height
            missing.fetcher.unanswered = 0  # the block may exist by now
            self._pass_claims_down(missing)
        return missing

    def _pass_claims_down(self, entry: _Missing) -> None:
        """Count the peers that named a fetched block as having named its ancestors, down to the missing one."""
        while entry.parent is not None and (
            below := self._missing.get(entry.parent) or self._orphans.get(entry.parent)
        ):
            peers = [peer for peer in entry.named_by if peer not in below.named_by]
            if not peers:
                return
            below.named_by |= dict.fromkeys(peers, Height(entry.height - 1))
            entry = below

    def _serve(self, peer: ReplicaId, block: Block, above: int, max_bytes: int) -> None:
        """Answer a fetch: send `peer` the requested `block` and its ancestors above the height `above`.

        The answer stops early when it reaches `max_bytes`, or when the peer has used up its download quota.
        """
        chain = islice(self.tree.ancestors(block, max(0, above)), BLOCKS_PER_ANSWER)
        if blocks := self._fetching.quota.take(peer, self.now_ns, chain, block_bytes, max_bytes):
            self.emit(Send(peer, self.answer_with(blocks)))

    def answer_with(self, blocks: tuple[Block, ...]) -> Ancestors:
        """Return the answer to a fetch. Override it to send a subclass of `Ancestors` that adds proofs."""
        return Ancestors(blocks)

    def on_message(self, sender: ReplicaId, message: Message) -> None:
        if isinstance(message, Fetch):
            self._on_fetch(sender, message)
        elif isinstance(message, Ancestors):
            self._on_ancestors(sender, message)
        else:
            self.reject(sender, Reason.UNKNOWN)

    def on_timer(self, timer: str) -> None:
        if timer != _FETCH:
            return
        known: list[Height] = []
        for block_id, missing in list(self._missing.items()):
            if missing.fetcher.due_ns > self.now_ns:
                continue
            sender, block = self._fetching.proposed.pop(block_id, (self.me, None))
            if block is not None and block.height in missing.heights():
                self.handle_later(sender, Ancestors((block,)))
            elif missing.fetcher.exhausted:
                self._forget_missing(block_id)
            else:
                if missing.above is None:
                    known = known or self._known_heights()
                    missing.above = known[max(0, bisect_left(known, min(missing.named_by.values())) - 1)]
                self._ask(block_id, missing)
        if self._missing:
            self._set_fetch_timer(min(missing.fetcher.due_ns for missing in self._missing.values()))

    def _set_fetch_timer(self, due_ns: int) -> None:
        self._fetching.timer_ns = due_ns
        self.emit(SetTimer(_FETCH, max(1, due_ns - self.now_ns)))

    def _known_heights(self) -> list[Height]:
        """Return the sorted heights of the recent blocks that this replica has received or is fetching."""
        entries = (*self._missing.values(), *self._orphans.values())
        return sorted(self.tree.open_heights().union(*(each.named_by.values() for each in entries)))

    def _ask(self, block_id: BlockId, missing: _Missing) -> None:
        """Ask the next peer for the missing block `block_id`. `missing` holds the state of this fetch."""
        fetcher = missing.fetcher
        peer = fetcher.ask(self.now_ns, block_id, missing.named_by)
        # Peers may have claimed different heights for the block. Each is requested, and only the true one is answered.
        for height in missing.heights():
            self.emit(Send(peer, Fetch(block_id, height, self._request_floor(missing, height), fetcher.max_bytes)))

    def _request_floor(self, missing: _Missing, height: Height) -> Height:
        """Return the height above which the ancestors of a missing block at `height` are requested."""
        final = self.tree.final.height
        # A branch that forks below our final block is fetched in pieces, each lower than the last.
        above = final if height > final else max(0, height - FORK_STEP)
        if missing.above is not None and above < missing.above < height:
            above = missing.above
        return Height(above)

    def _forget_missing(self, block_id: BlockId) -> None:
        """Stop fetching a missing block, and drop the received descendants that were waiting for it."""
        # A later reference to the block starts a new fetch.
        pending = [self._missing.pop(block_id, None) or self._orphans.pop(block_id, None)]
        for each in pending:
            if each is not None:
                pending.extend(self._orphans.pop(child.id, None) for child in each.children)

    def _on_tip(self, sender: ReplicaId, tip: PeerTip) -> None:
        """Fetch a peer's head without waiting for Δ, since the block is not in transit."""
        if tip.height <= self.tree.final.height or self.tree.get(tip.block, tip.height) is not None:
            return
        fetcher = self.want(tip.block, tip.height, sender).fetcher
        if not fetcher.has_asked:
            fetcher.due_ns = fetcher.begun_ns = min(fetcher.begun_ns, self.now_ns)
            self._set_fetch_timer(self.now_ns)

    def _on_fetch(self, sender: ReplicaId, fetch: Fetch) -> None:
        block = self.tree.get(fetch.block, fetch.height)
        if block is not None:
            self._serve(sender, block, fetch.above, fetch.max_bytes)

    def _on_ancestors(self, sender: ReplicaId, answer: Ancestors) -> None:
        if len(answer.blocks) > BLOCKS_PER_ANSWER:
            self.reject(sender, Reason.MALFORMED)
            return
        kept: list[_Missing] = []
        for block in answer.blocks:
            missing = self._missing.get(block.id)
            if missing is None:
                if block.id in self._orphans:
                    continue
                # The block may have arrived in another message meanwhile; any other block was never requested.
                if self.tree.get(block.id, block.height) is None:
                    self.reject(sender, Reason.UNREQUESTED)
                break
            if block.height < 1 or block.height not in missing.heights():
                self.reject(sender, Reason.MALFORMED)
                break
            if self.tree.get(block.parent, Height(block.height - 1)) is not None:
                self.hold_if_valid(sender, block)
                break
            # Persist orphans, so that another crash before the gap is closed does not restart the fetch.
            self.emit(Persist(block.id, block))
            self._keep_orphan(sender, block)
            kept.append(missing)
        while len(self._orphans) > ORPHAN_LIMIT:
            self._drop_orphans()
        if kept:
            self._pass_fetch_down(kept)
        if answer.blocks:
            self._close_request(sender, answer.blocks)

    def _keep_orphan(self, sender: ReplicaId, block: Block) -> None:
        """Set aside a fetched `block` whose parent is missing, and schedule a fetch of the parent from `sender`."""
        # Messages for `block` keep waiting.
        orphan = self._orphans[block.id] = self._missing.pop(block.id)
        orphan.named_by.setdefault(sender, block.height)
        orphan.parent, orphan.height = block.parent, block.height
        self.want(block.parent, Height(block.height - 1), sender).children.append(block)
        self._pass_claims_down(orphan)

    def _pass_fetch_down(self, kept: list[_Missing]) -> None:
        """Let the oldest fetch of the blocks that were `kept` as orphans, highest first, go on below them."""
        parent = kept[-1].parent
        if parent is None or (lowest := self._missing.get(parent)) is None:
            return
        upper = min(kept, key=lambda each: each.fetcher.begun_ns)
        above, below = upper.fetcher, lowest.fetcher
        if (above.older(below) if above.in_flight and not below.in_flight else below.older(above)) is below:
            return
        if not above.has_asked and lowest.messages and below.due_ns <= above.begun_ns + self.delta_ns:
            # A block that a message has named itself may be in transit: all of them together may add one Δ.
            below.begun_ns = above.begun_ns
            return
        lowest.fetcher, lowest.above = above, upper.above
        if above.due_ns < self._fetching.timer_ns:
            self._set_fetch_timer(above.due_ns)

    def _close_request(self, sender: ReplicaId, blocks: tuple[Block, ...]) -> None:
        """Ask for the rest of a chain if `blocks` answer the open request for it, from whichever peer they came."""
        name = blocks[0].id
        while (orphan := self._orphans.get(name)) is not None and orphan.parent is not None:
            name = orphan.parent
        if name == blocks[0].id or (lowest := self._missing.get(name)) is None:
            return
        floors = lowest.above, self._request_floor(lowest, blocks[0].height)
        complete = len(blocks) == BLOCKS_PER_ANSWER or blocks[-1].height - 1 in floors
        if lowest.fetcher.answered(sender, self.now_ns, sum(map(block_bytes, blocks)), blocks[0].id, complete=complete):
            self._ask(name, lowest)

    def _drop_orphans(self) -> None:
        """Evict some orphans, the fetched blocks whose parents are missing, because their table is full.

        Within one chain, the highest blocks are evicted first.
        """
        for name in _choose_evictions(self._orphans):
            orphan = self._orphans.get(name)
            if orphan is None or orphan.parent is None:  # already evicted with an ancestor
                continue
            below = self._missing.get(orphan.parent) or self._orphans.get(orphan.parent)
            if below is not None:
                below.children = [child for child in below.children if child.id != name]
            self._forget_missing(name)
