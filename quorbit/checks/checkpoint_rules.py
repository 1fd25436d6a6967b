"""Checks for protocols whose head may change while commits last. `Agreement` rules out conflicting checkpoints."""

from collections import defaultdict

from quorbit.checks.invariants import Check, Verdict
from quorbit.consensus.checkpoints import Attestation
from quorbit.consensus.messages import GENESIS, Block, Message
from quorbit.consensus.replica import Checkpoints, ProtocolFacts
from quorbit.consensus.types import BlockId, ReplicaId
from quorbit.measure.heads import VotingValidators
from quorbit.network.arrays import IntArray
from quorbit.node.wire import Envelope


class HeadExtendsFinal(Check):
    """Checks that each head that a replica adopts, and its head at the end, extends its last committed block."""

    name = "head and finality"
    subject = "heads"

    def __init__(self, n: int) -> None:
        super().__init__()
        self._known: dict[BlockId, Block] = {GENESIS.id: GENESIS}
        self._heads, self._final = [GENESIS] * n, [GENESIS] * n
        self._unchecked_ns: dict[ReplicaId, int] = {}
        """The time of each replica's last commit, if its head has not been compared with that yet."""

    def proposed(self, now_ns: int, replica: ReplicaId, block: Block, message: Message) -> None:
        self._known[block.id] = block

    def adopted(self, now_ns: int, replica: ReplicaId, block: Block) -> None:
        self.seen += 1
        last, self._heads[replica] = self._heads[replica], block
        if self._unchecked_ns.pop(replica, None) is not None or block.parent != last.id:
            self._compare(now_ns, replica)

    def committed(self, now_ns: int, replica: ReplicaId, block: Block) -> None:
        self._final[replica], self._unchecked_ns[replica] = block, now_ns

    def verdict(self) -> Verdict:
        while self.seen and self._unchecked_ns:
            replica, now_ns = self._unchecked_ns.popitem()
            self._compare(now_ns, replica)
        return super().verdict()

    def _compare(self, now_ns: int, replica: ReplicaId) -> None:
        head, final = self._heads[replica], self._final[replica]
        block = head
        while block.height > final.height:
            block = self._known.get(block.parent, GENESIS)
        if block.id != final.id:
            sentence = f"the head of replica {replica} does not extend its final block at height {final.height}"
            self.violate(sentence, now_ns, [replica], [final.id, head.id])


class SlashingRules(Check):
    """Checks that no honest validator does what Ethereum slashes (Buterin and Griffith, Casper, 2017).

    It must not cast two votes with one target epoch, nor one whose link surrounds that of another, nor propose two
    blocks for one slot.
    """

    name = "slashing rules"
    subject = "attestations and proposals"

    def __init__(self, honest: frozenset[int], validators: VotingValidators) -> None:
        super().__init__()
        self._honest, self._validators = honest, validators
        self._proposed: dict[tuple[ReplicaId, int], BlockId] = {}
        self._cast: set[tuple[ReplicaId, Message]] = set()
        self._links: defaultdict[ReplicaId, dict[tuple[int, int], int]] = defaultdict(dict)
        """For each replica, the validators that have voted for each pair of a source epoch and a target epoch."""

    def proposed(self, now_ns: int, replica: ReplicaId, block: Block, message: Message) -> None:
        if replica in self._honest:
            self.seen += 1
            if (first := self._proposed.setdefault((replica, block.view), block.id)) != block.id:
                sentence = f"replica {replica} proposed two blocks for slot {block.view}"
                self.violate(sentence, now_ns, [replica], [first, block.id])

    def sent(self, now_ns: int, envelope: Envelope, due_ns: IntArray, taken_ns: int) -> None:
        vote, sender = envelope.message, envelope.sender
        if not isinstance(vote, Attestation) or sender not in self._honest or (sender, vote) in self._cast:
            return
        self._cast.add((sender, vote))
        self.seen += 1
        validators, links = self._validators(sender, vote.view), self._links[sender]
        source, target = vote.source.epoch, vote.target.epoch
        for (old_source, old_target), voted in links.items():
            if voted & validators and (old_target == target or (old_source - source) * (old_target - target) < 0):
                how = "a second vote for" if old_target == target else "a vote that surrounds, or lies within, one for"
                self.violate(f"replica {sender} cast {how} epoch {old_target}", now_ns, [sender], [vote.block])
                break
        links[source, target] = links.get((source, target), 0) | validators


def checkpoint_checks(
    facts: ProtocolFacts, n: int, honest: frozenset[int], validators: VotingValidators
) -> list[Check]:
    """Create those checks of this module that apply to a protocol."""
    heads: list[Check] = [HeadExtendsFinal(n)] if facts.forks_until_final else []
    return [*heads, SlashingRules(honest, validators)] if isinstance(facts.shape, Checkpoints) else heads
