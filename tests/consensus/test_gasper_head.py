"""Gasper's head is that of a plain implementation of LMD-GHOST, on random trees with random votes."""

import random

import pytest

from quorbit.consensus.checkpoints import Attestation, Checkpoint
from quorbit.consensus.protocols.gasper_fork_choice import ChoiceRules, ForkChoice
from quorbit.protocol import GENESIS, Block, Payload

SLOT_NS, SLOTS_PER_EPOCH, VALIDATORS = 1_000, 4, 8


class Reference:
    """Walks down from the justified block, and weighs each child anew, as the specification does."""

    def __init__(self, choice):
        self.choice = choice
        self.children = {GENESIS.id: []}
        self.latest = {}
        """The epoch and the block of each validator's latest vote."""

    def add(self, block):
        self.children[block.parent].append(block.id)
        self.children[block.id] = []

    def subtree(self, name):
        return [name, *(each for child in self.children[name] for each in self.subtree(child))]

    def weight(self, name):
        """Return it in per cent of a slot's committee, times the number of validators."""
        below, boosted = self.subtree(name), self.choice._boosted
        votes = sum(block in below for _, block in self.latest.values())
        boost = self.choice.rules.boost_percent if boosted and boosted.block.id in below else 0
        return 100 * SLOTS_PER_EPOCH * votes + boost * VALIDATORS

    def is_viable(self, name):
        leaves = (each for each in self.subtree(name) if not self.children[each])
        return any(self.choice._is_viable(self.choice.tips[leaf]) for leaf in leaves)

    def head(self):
        name = self.choice.justified.block
        while viable := [child for child in self.children[name] if self.is_viable(child)]:
            name = max(viable, key=lambda child: (self.weight(child), child))
        return name


def draw_tip(rng, choice):
    return rng.choice([*choice.tips.values()][-rng.choice((1, 2, 4, 100)) :])


def grow(rng, reference, number):
    choice = reference.choice
    parent = draw_tip(rng, choice).block
    block = Block(parent.id, parent.height + 1, choice.slot - rng.choice((0, 0, 1)), 0, Payload(0, number, 0))
    if choice.add_block(block, ()):
        reference.add(block)


def vote(rng, reference):
    choice, validators = reference.choice, rng.sample(range(VALIDATORS), rng.choice((1, 1, 2, 4)))
    tip, slot = draw_tip(rng, choice), choice.slot - 1
    epoch = slot // SLOTS_PER_EPOCH
    target = Checkpoint(epoch, tip.ancestor(epoch * SLOTS_PER_EPOCH).block.id)
    cast = Attestation("attestation", slot, tip.block.height, tip.block.id, choice.justified, target)
    if choice.add_vote(cast, sum(1 << each for each in validators), in_block=False):
        newer = (each for each in validators if reference.latest.get(each, (-1,))[0] < epoch)
        reference.latest |= dict.fromkeys(newer, (epoch, tip.block.id))


@pytest.mark.parametrize("seed", range(12))
def test_the_head_is_that_of_the_plain_rule(seed, monkeypatch):
    """Some leaves are not viable, and the justified block is any block, also one with few votes."""
    rng = random.Random(seed)
    choice = ForkChoice(ChoiceRules(SLOT_NS, SLOTS_PER_EPOCH, VALIDATORS, rng.choice((0, 40, 50, 300)), False))
    reference, unviable = Reference(choice), rng.choice((0, 80, 160))
    monkeypatch.setattr(choice, "_is_viable", lambda leaf: leaf.block.id[0] >= unviable)
    for step in range(200):
        choice.tick((1 + step // 8) * SLOT_NS + step % 8 * SLOT_NS // 8)
        if rng.random() < 0.4:
            grow(rng, reference, step)
        else:
            vote(rng, reference)
        for root in (GENESIS, draw_tip(rng, choice).block):
            choice.justified = Checkpoint(0, root.id)
            assert choice.head().block.id == reference.head()
