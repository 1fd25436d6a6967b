"""Longest chain: Nakamoto consensus, "Bitcoin: A Peer-to-Peer Electronic Cash System", 2008.

Sections 4 and 5: miners extend the longest chain they know; of two chains of equal length the one received first
is kept. Section 11: a block is believed final once it is `confirmations` deep. Nothing makes that certain: a longer
branch replaces what was committed, and a result reports how often that happened at each depth.

Deviations:
- A block counts among its own confirmations, as in today's wallets; section 11 counts only the z blocks after it.
- Mining is sampled, not computed: each miner's mining times are a Poisson process of rate share / `block_interval_s`,
  drawn ahead and independent of what it mines on (hash power does not depend on the tip).
- Mining needs no CPU. A block extends the tip that its miner had checked when it was found, and then waits for the CPU
  to be signed.
- There is no difficulty: the longest chain is the one with the most blocks.
- A miner keeps only the highest few thousand blocks of rival branches (`consensus/rival_branches.py`).
- `tie_break = "uniform"` chooses at random at each tie instead of keeping the first seen (Eyal and Sirer, 2014,
  section 5).
- With `slot_ms`, the lottery is that of Ouroboros Praos (David, Gaži, Kiayias and Russell, Eurocrypt 2018): each miner
  leads each slot independently. As in Cardano, the block with the lowest draw wins a tie; but here it always does,
  however far apart the slots are. Draws are hashes of the seed, and are not verified.

Faults: safe against less than half of the hash power, less the share lost to forks. Commit: `confirmations` - 1 block
intervals after the block itself. Messages: n-1 per block.
"""

import math
import random
import reprlib
from collections import deque
from typing import Annotated, ClassVar, Literal

import msgspec

from quorbit.consensus.chain import ChainReplica, blocks_in
from quorbit.consensus.effects import Adopted, Broadcast, Committed, Proposed, Reason, SetTimer
from quorbit.consensus.float_sums import sum_in_order
from quorbit.consensus.key_roles import PROTOCOL_RULE, Varied
from quorbit.consensus.messages import GENESIS, Ancestors, AnyPayload, Block, Fetch, Message, PeerTip
from quorbit.consensus.mining_work import MiningWork
from quorbit.consensus.replica import Lottery, ProtocolFacts, Recovered, Seat
from quorbit.consensus.rival_branches import RivalTree, rival_quota
from quorbit.consensus.types import Height, ReplicaId, View

_MINE, _PUBLISH = "mine", "publish"
PRUNE_EVERY = 64


class Mined(Message, frozen=True, array_like=True, tag=True):
    """A message that announces a newly mined block."""

    block: Block

    def proposes(self) -> Block:
        return self.block


def mined(parent: Block, miner: ReplicaId, instant: int, payload: AnyPayload) -> Mined:
    """Build the message that announces the `instant`-th block of `miner`, counted from 1."""
    return Mined(Block(parent.id, Height(parent.height + 1), View(instant), miner, payload))


class LongestChainParameters(msgspec.Struct, frozen=True, forbid_unknown_fields=True, kw_only=True):
    """The keys that a scenario may set for the longest chain."""

    block_interval_s: Annotated[float, Varied("Pacing")] = 2.0
    """Mean time between blocks of the whole committee."""
    confirmations: Annotated[int, PROTOCOL_RULE] = 6
    """Depth at which a block counts as final, itself included."""
    tie_break: Annotated[Literal["first_seen", "uniform"], PROTOCOL_RULE] = "first_seen"
    """The branch that a miner builds on when several are longest: the one it saw first, or a uniformly random one."""
    build_ms: Annotated[float, Varied("Building")] = 0
    """Time from choosing a parent until the block is published, such as a pool's switch to new work. A miner builds on
    its own blocks at once."""
    slot_ms: Annotated[float, PROTOCOL_RULE] = 0
    """Length of the slots for which leaders are drawn; 0 for mining at any time. With slots, the block with the lowest
    draw wins a tie, and a block's times count from the start of its slot instead of from its publication."""

    per_replica: ClassVar[tuple[str, ...]] = ("build_ms", "tie_break")

    def __post_init__(self) -> None:
        if self.block_interval_s <= 0:
            raise ValueError("`block_interval_s` must be positive")
        if self.confirmations < 1:
            raise ValueError("`confirmations` must be at least 1")
        for name in ("build_ms", "slot_ms"):
            if getattr(self, name) < 0:
                raise ValueError(f"`{name}` must not be negative")
        if self.slot_ms and self.tie_break != "first_seen":
            raise ValueError("`tie_break` has no use with slots, where the lowest draw wins; leave it out")


_last_sum: tuple[tuple[float, ...], float] = (), 0.0


def _sum_of_power(weights: tuple[float, ...]) -> float:
    """Add up the miners' power once for all of them. Even hashing it for each would take quadratic time."""
    global _last_sum
    last = _last_sum
    if last[0] is not weights:
        last = _last_sum = weights, sum_in_order(weights)
    return last[1]


class LongestChain(ChainReplica):
    """One miner of a longest-chain (Nakamoto) protocol."""

    _unused_hooks = ("choose_leaders", "choose_timeout_ns", "choose_wait_ns")
    facts = ProtocolFacts(
        name="longest_chain",
        paper="Nakamoto, Bitcoin, 2008",
        fault_bound="< 1/2 of power",
        responsive="n/a",
        commit_delays="5 intervals",
        period="block_interval_s",
        messages_per_block="n-1",
        view_change="none",
        shape=Lottery(),
        timeout_deltas=None,
    )
    Parameters = LongestChainParameters
    parameters: LongestChainParameters
    messages = (Mined, Fetch, Ancestors, PeerTip)
    _tree_class = RivalTree
    tree: RivalTree

    def __init__(self, seat: Seat) -> None:
        super().__init__(seat)
        self._total_power = _sum_of_power(tuple(seat.committee.weights))
        share = seat.committee.weights[seat.me] / self._total_power
        self._mean_gap_ns = self.parameters.block_interval_s * 1e9 / share if share else None
        # A variant may have its own `Parameters`, without these two.
        self._build_ns, self._slot_ns = (
            round(getattr(self.parameters, key, 0) * 1e6) for key in ("build_ms", "slot_ms")
        )
        self._instant_ns = 0
        self._instants = 0
        # Ties use a separate generator, so that mining times do not depend on the tip.
        self._tie_rng = random.Random(seat.random.getrandbits(64))
        self._rivals = 1
        self.__work = MiningWork()  # two underscores, because a variant may have a `_work` of its own
        self.tip: Block = GENESIS
        """The block that this miner extends."""
        self._unconfirmed: deque[Block] = deque(maxlen=self.parameters.confirmations)
        """The last `confirmations` blocks up to the tip. When the queue is full, its first block is confirmed."""
        self._building: deque[tuple[int, Mined]] = deque()
        """The miner's own blocks that are not published yet, each with the time at which it will be."""

    def on_start(self, recovered: Recovered) -> None:
        self.recover_tree(recovered)
        self._recover_tip([block for block in blocks_in(recovered) if self.tree.get(block.id, block.height)])
        # Mining times that passed while the miner was down are lost.
        self._await_instant(self.now_ns)

    def _recover_tip(self, blocks: list[Block]) -> None:
        """Choose among the persisted `blocks`. Of equally high ones, the one persisted first was seen first."""
        if type(self).choose_tip is LongestChain.choose_tip:  # it needs no history, and must not draw old ties again
            self._follow(max(blocks, key=lambda block: block.height, default=GENESIS))
            return
        for block in sorted(blocks, key=lambda block: block.height):
            self._follow_choice(block)
        if blocks:
            self.emit(Adopted(self.tip))  # in this order, a tie may have gone the other way

    def on_message(self, sender: ReplicaId, message: Message) -> None:
        if type(message) is Mined:
            self._on_mined(sender, message)
        elif type(message) is PeerTip:
            if message.height >= self.tip.height:
                self._on_tip(sender, message)
        else:
            super().on_message(sender, message)

    def on_timer(self, timer: str) -> None:
        if timer == _MINE:
            self._mine()
            # A busy CPU fires the timer late. Mining does not wait for the CPU, so no mining time is skipped.
            self._await_instant(self._instant_ns)
        elif timer == _PUBLISH:
            self.emit(Broadcast(self._building.popleft()[1]))
            self._await_publication()
        else:
            super().on_timer(timer)

    def hold(self, block: Block) -> None:
        super().hold(block)
        self.tree.enforce_quotas(self.tip, self._quota_of)

    def _quota_of(self, miner: ReplicaId) -> int:
        # A fetched block may name a miner that does not exist.
        weights = self.committee.weights
        return rival_quota(weights[miner] / self._total_power) if 0 <= miner < len(weights) else 0

    def choose_tip(self, block: Block) -> Block:
        """Return the block of `self.tree` to mine on, now that `block` has joined it. This is the fork choice.

        It is called once for each block, parents first, and after a restart for all stored blocks again. Return
        `self.tip` to stay. By default the highest block wins, and `tie_break` or a slot's draw decides a tie.
        """
        if block.height > self.tip.height:
            self._rivals = 1
            return block
        if block.height == self.tip.height and self._wins_tie(block):
            return block
        return self.tip

    def on_held(self, block: Block) -> None:
        if self._follow_choice(block):
            self.emit(Adopted(self.tip))
            self._confirm()

    def _follow_choice(self, block: Block) -> bool:
        """Apply the fork choice to a new block, and return True if the tip has changed."""
        tip = self.choose_tip(block)
        if tip is not block:
            if not isinstance(tip, Block) or self.tree.get(tip.id, tip.height) is None:
                raise TypeError(f"choose_tip must return a block of self.tree, not {reprlib.repr(tip)}")
            if tip.id == self.tip.id:
                return False
        self._follow(tip)
        return True

    def _follow(self, tip: Block) -> None:
        """Make `tip` the block to mine on, and update the queue of unconfirmed blocks."""
        latest = self._unconfirmed
        if tip.parent != self.tip.id:
            latest.clear()
            latest.extendleft(self.tree.ancestors(tip, max(0, tip.height - self.parameters.confirmations)))
        else:
            latest.append(tip)
        self.__work.note_replaced_tip(self.tip, self.now_ns)
        self.tip = tip

    def _on_mined(self, sender: ReplicaId, message: Mined) -> None:
        block = message.block
        if sender == self.me:
            self.__work.note_signed(block, self.now_ns)
        if block.proposer != sender or block.height < 1:
            self.reject(sender, Reason.WRONG_LEADER)
        elif self.holds_or_waits(block.parent, block.height - 1, sender, message):
            self.hold_if_valid(sender, block)

    def _await_instant(self, after_ns: int) -> None:
        """Set a timer for the first time after `after_ns` at which this miner finds a block."""
        # Mining is a Poisson process (section 4).
        if self._mean_gap_ns is None:
            return
        while self._instant_ns <= after_ns:
            self.draw_instant()
        self.__work.instant_ns = self._instant_ns
        self.emit(SetTimer(_MINE, max(0, self._instant_ns - self.now_ns)))

    def draw_instant(self) -> int | None:
        """Draw the next time at which this miner finds a block, in ns; None if it has no hash power."""
        if self._mean_gap_ns is None:
            return None
        gap_ns, slot_ns = self.random.expovariate(1.0) * self._mean_gap_ns, self._slot_ns
        self._instant_ns += slot_ns * max(1, math.ceil(gap_ns / slot_ns)) if slot_ns else max(1, round(gap_ns))
        self._instants += 1
        return self._instant_ns

    def _mine(self) -> None:
        found_ns = self.__work.found_ns(self.now_ns)
        parent = self.__work.parent_at(found_ns, self.tip)
        if self._building and (own := self._building[-1][1].block).height >= parent.height:
            parent = own
        message = mined(parent, self.me, self._instants, self._payload_at(found_ns, parent))
        age_ns = self.now_ns - found_ns
        if not self._build_ns:
            self.__work.note_mined(message.block, found_ns, self.now_ns)
            if age_ns:
                self.emit(Proposed(message.block, age_ns))
            self.emit(Broadcast(message))
            return
        if self._slot_ns:
            self.emit(Proposed(message.block, age_ns))
        self._building.append((found_ns + self._build_ns, message))
        self._await_publication()

    def _payload_at(self, found_ns: int, parent: Block) -> AnyPayload:
        """Call `payload_for`, which a variant may override, as of the time at which the block was found."""
        now_ns = self.now_ns
        self.now_ns = found_ns
        payload = self.payload_for(parent)
        self.now_ns = now_ns
        return payload

    def _await_publication(self) -> None:
        if self._building:
            self.emit(SetTimer(_PUBLISH, max(0, self._building[0][0] - self.now_ns)))

    def _wins_tie(self, block: Block) -> bool:
        """Return True if the miner should switch to `block`, whose chain is exactly as long as its current one.

        With `tie_break = "uniform"`, the k-th chain of equal length wins with probability 1/k.
        """
        if self._slot_ns:
            return self._draw_of(block) < self._draw_of(self.tip)
        self._rivals += 1
        if self.parameters.tie_break == "uniform":
            return self._tie_rng.random() * self._rivals < 1
        # The miner has known its own block since before it had checked the rival.
        return block.proposer == self.me and (self._build_ns > 0 or self.__work.has_waited(block))

    def _draw_of(self, block: Block) -> int:
        return self.committee.coin(f"draw of {block.proposer}", block.view)

    def _confirm(self) -> None:
        """Commit the block that is now `confirmations` deep, and its ancestors (section 11)."""
        if len(self._unconfirmed) < self.parameters.confirmations:
            return
        deep_enough = self._unconfirmed[0]
        for block in self.tree.finalise(deep_enough):
            self.emit(Committed(block))
        self.persist_final()
        if deep_enough.height % PRUNE_EVERY == 0:
            self.tree.prune(deep_enough.height)
