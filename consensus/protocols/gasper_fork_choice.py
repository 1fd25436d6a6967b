"""LMD-GHOST as in the Fulu release of Ethereum's consensus specification. It knows no messages and no timers.

The docstrings name the specification's functions. Tests replay runs into both, and compare them after every step.
"""

from collections import defaultdict
from collections.abc import Sequence
from typing import Final, NamedTuple

from quorbit.consensus.checkpoints import ORIGIN, Attestation, Checkpoint
from quorbit.consensus.messages import GENESIS, Block
from quorbit.consensus.protocols.gasper_finality import ChainState, CountedVote
from quorbit.consensus.types import BlockId

ATTESTATION_DUE_BPS: Final = 3333
"""The deadline for votes, in basis points of a slot."""
WEAK_HEAD_PERCENT: Final = 20
STRONG_PARENT_PERCENT: Final = 160
"""A late block may be overruled if it has less, and its parent more, than these shares of a slot's committee."""
OVERRULING_EPOCHS: Final = 2
"""No late block is overruled once finality is more epochs behind than this."""


class ChoiceRules(NamedTuple):
    slot_ns: int
    slots_per_epoch: int
    validators: int
    boost_percent: int
    overrule_late_blocks: bool
    weightless: int = 0
    """The set of further validators, whose votes do not count."""

    @property
    def deadline_ns(self) -> int:
        return self.slot_ns * ATTESTATION_DUE_BPS // 10_000

    @property
    def vote_weight(self) -> int:
        """The weight of one vote, in a unit of which 1 % of a slot's committee has `validators`."""
        return 100 * self.slots_per_epoch


class ChainTip:
    """A block with the state of the chain that it ends."""

    __slots__ = ("_checkpoint", "_rules", "block", "late", "parent", "pulled_up", "slot", "state")

    def __init__(self, block: Block, parent: ChainTip | None, state: ChainState, rules: ChoiceRules) -> None:
        self.block, self.slot, self.state, self._rules = block, block.view, state, rules
        self.parent = parent or self
        self.pulled_up = state.next_epoch(block.id, rules.validators, rules.weightless)
        """The state that the end of the block's epoch would give."""
        self.late = False
        first_slot = state.epoch * rules.slots_per_epoch
        self._checkpoint: ChainTip = self if self.slot == first_slot else self.parent.ancestor(first_slot)

    def state_in(self, epoch: int) -> ChainState:
        """Return the chain's state in `epoch`, if no block follows this one until then."""
        state = self.state if epoch <= self.state.epoch else self.pulled_up
        while state.epoch < epoch:
            state = state.next_epoch(self.block.id, self._rules.validators, self._rules.weightless)
        return state

    def ancestor(self, slot: int) -> ChainTip:
        """Return the last block of this chain at or before `slot`, which must not be negative."""
        tip = self
        while tip.slot > slot:
            far = slot <= tip.state.epoch * self._rules.slots_per_epoch < tip.slot
            tip = tip._checkpoint if far else tip.parent
        return tip

    def extends(self, other: ChainTip) -> bool:
        return self.ancestor(other.slot) is other


def _newer(known: Checkpoint, other: Checkpoint) -> Checkpoint:
    return other if other.epoch > known.epoch else known


class ForkChoice:
    """One host's blocks and votes, and the head and the checkpoints that follow from them (`Store`)."""

    def __init__(self, rules: ChoiceRules) -> None:
        self.rules = rules
        self.slot = self.epoch = self.into_slot_ns = 0
        self.justified = self.final = self._next_justified = self._next_final = ORIGIN
        self.tips = {GENESIS.id: ChainTip(GENESIS, None, ChainState(), rules)}
        self._leaves = dict(self.tips)
        self._boosted: ChainTip | None = None
        self._blocks_in_slot: defaultdict[int, int] = defaultdict(int)
        self._supporters: dict[BlockId, int] = {}
        """For each block, the validators whose latest vote names it."""
        self._voted: dict[int, int] = {}
        """For each epoch, the validators whose vote has been counted."""

    def tick(self, now_ns: int) -> None:
        """Advance the clock (`on_tick`)."""
        slot, self.into_slot_ns = divmod(now_ns, self.rules.slot_ns)
        if slot > self.slot:
            self.slot, self._boosted = slot, None
            if (epoch := slot // self.rules.slots_per_epoch) > self.epoch:
                self.epoch = epoch
                self._realise(self._next_justified, self._next_final)

    def add_block(self, block: Block, votes: Sequence[CountedVote]) -> bool:
        """Add a block that carries `votes`. Return False if it is invalid, or can never be final (`on_block`)."""
        if block.id in self.tips:
            return True
        if (tip := self._make_tip(block, votes)) is None:
            return False
        tip.late = tip.slot < self.slot or self.into_slot_ns >= self.rules.deadline_ns
        if not tip.late and self._boosted is None and self._shuffles_like_head(tip):
            self._boosted = tip
        self.tips[block.id] = self._leaves[block.id] = tip
        self._leaves.pop(block.parent, None)
        self._blocks_in_slot[tip.slot] += 1
        self._realise(tip.state.justified, tip.state.final)
        self._next_justified = _newer(self._next_justified, tip.pulled_up.justified)
        self._next_final = _newer(self._next_final, tip.pulled_up.final)
        if tip.state.epoch < self.epoch:
            self._realise(tip.pulled_up.justified, tip.pulled_up.final)
        return True

    def add_vote(self, vote: Attestation, validators: int, *, in_block: bool) -> bool:
        """Count `vote` for those `validators` that have no vote as new. Return False if invalid (`on_attestation`)."""
        head, epoch = self.tips.get(vote.block), vote.target.epoch
        if head is None or not head.slot <= vote.view < self.slot or epoch != vote.view // self.rules.slots_per_epoch:
            return False
        if not (in_block or epoch >= self.epoch - 1) or not self._has_checkpoint(head, vote.target):
            return False
        validators &= ~self.rules.weightless
        for later in range(epoch, self.epoch + 1):
            validators &= ~self._voted.get(later, 0)
        if validators:
            self._voted[epoch] = self._voted.get(epoch, 0) | validators
            self._supporters = {name: left for name, each in self._supporters.items() if (left := each & ~validators)}
            self._supporters[vote.block] = self._supporters.get(vote.block, 0) | validators
        return True

    def head(self) -> ChainTip:
        """Return the end of the heaviest viable branch above the justified checkpoint (`get_head`)."""
        root = self.tips[self.justified.block]
        if len(self._leaves) == 1:
            (leaf,) = self._leaves.values()
            return leaf if self._can_be_head(leaf, root) else root
        return self._weigh_branches(root)

    def _weigh_branches(self, root: ChainTip) -> ChainTip:
        """Find the head in one pass from the newest block back to `root`, which visits children before parents."""
        vote_weight = self.rules.vote_weight
        weights = {name: vote_weight * each.bit_count() for name, each in self._supporters.items()}
        if self._boosted is not None:
            boosted = self._boosted.block.id
            weights[boosted] = weights.get(boosted, 0) + self.rules.boost_percent * self.rules.validators
        total = sum(weights.values())
        heaviest: dict[BlockId, tuple[int, BlockId, ChainTip]] = {}  # by parent: a child's weight, hash and head
        for name, tip in reversed(self.tips.items()):
            if tip is root:
                break
            weight, parent = weights.get(name, 0), tip.block.parent
            weights[parent] = weights.get(parent, 0) + weight
            if name in heaviest:
                _, _, head = heaviest[name]
            elif name in self._leaves and self._can_be_head(tip, root):
                head = tip
            else:
                continue
            if 2 * weight > total:  # a majority wins every fork further back
                return head
            branch = weight, name, head
            heaviest[parent] = max(branch, heaviest.get(parent, branch))
        return heaviest[root.block.id][-1] if root.block.id in heaviest else root

    def parent_for_proposal(self) -> ChainTip:
        """Return the head, or its parent if the boost can overrule the head (`get_proposer_head`)."""
        head = self.head()
        parent, committee = head.parent, self.rules.validators
        if not self.rules.overrule_late_blocks or head.slot + 1 != self.slot:
            return head
        if self._support(head) >= WEAK_HEAD_PERCENT * committee:
            return head
        if self._blocks_in_slot[head.slot] > 1:  # its proposer has equivocated
            return parent
        overrule = (
            head.late
            and parent.slot + 1 == head.slot
            and self.slot % self.rules.slots_per_epoch != 0
            and self.epoch - self.final.epoch <= OVERRULING_EPOCHS
            and head.pulled_up.justified == parent.pulled_up.justified
            and self._support(parent) > STRONG_PARENT_PERCENT * committee
        )
        return parent if overrule else head

    def _make_tip(self, block: Block, votes: Sequence[CountedVote]) -> ChainTip | None:
        parent, slots = self.tips.get(block.parent), self.rules.slots_per_epoch
        if parent is None or not max(parent.slot, self.final.epoch * slots) < block.view <= self.slot:
            return None
        if not self._has_checkpoint(parent, self.final):
            return None
        if any(vote.view >= block.view or vote.view // slots != vote.target.epoch for vote, _ in votes):
            return None
        before = parent.state_in(block.view // slots)
        if block.view % slots == 0:
            before = before.with_target(block.id)
        state = before.with_votes(votes)
        return None if state is None else ChainTip(block, parent, state, self.rules)

    def _realise(self, justified: Checkpoint, final: Checkpoint) -> None:
        self.justified = _newer(self.justified, justified)
        if final.epoch > self.final.epoch:
            self.final = final
            self._leaves = {name: leaf for name, leaf in self._leaves.items() if self._has_checkpoint(leaf, final)}

    def _has_checkpoint(self, tip: ChainTip, checkpoint: Checkpoint) -> bool:
        return tip.ancestor(checkpoint.epoch * self.rules.slots_per_epoch).block.id == checkpoint.block

    def _shuffles_like_head(self, tip: ChainTip) -> bool:
        """Return True if Ethereum would draw the same duties on both branches (`get_shuffling_dependent_root`)."""
        slot = (self.epoch - 1) * self.rules.slots_per_epoch - 1
        return slot < 0 or self.head().ancestor(slot) is tip.ancestor(slot)

    def _can_be_head(self, leaf: ChainTip, root: ChainTip) -> bool:
        return leaf.extends(root) and self._is_viable(leaf)

    def _is_viable(self, leaf: ChainTip) -> bool:
        """Return True if votes for `leaf` would have a recent enough source (`filter_block_tree`)."""
        source = leaf.state_in(min(self.epoch, leaf.state.epoch + 1)).justified.epoch
        return self.justified.epoch in (0, source) or source + 2 >= self.epoch

    def _support(self, tip: ChainTip) -> int:
        """Return the votes for `tip` and its descendants, in the unit of `ChoiceRules.vote_weight`."""
        votes = sum(each.bit_count() for name, each in self._supporters.items() if self.tips[name].extends(tip))
        return self.rules.vote_weight * votes
