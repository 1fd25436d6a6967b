"""Adversaries that send false or extra messages: equivocation, double votes, forks, replays and floods."""

from collections import deque
from collections.abc import Iterable, Iterator, Sequence
from copy import replace
from hashlib import blake2b
from typing import Any

from quorbit.consensus.bounded_dict import BoundedDict
from quorbit.consensus.byzantine.wrapper import Byzantine, Part, proposed_block, rewritten
from quorbit.consensus.effects import Broadcast, Committed, Effect, Send
from quorbit.consensus.messages import GENESIS, AnyPayload, Block, Message, QuorumCertificate, Vote, number_in
from quorbit.consensus.notarizing import Chain, Nullification
from quorbit.consensus.protocols.monadbft import Reproposal, TipCertificate
from quorbit.consensus.types import BlockId, Height, ReplicaId, View

CACHE_SIZE = 64
FORGED = bytes(64)
INFLATION = 1000
"""How far ahead an inflated view is, in full rotations of the leaders."""
FLOOD = 8
"""Number of future views for which `flood` repeats each message."""


class Equivocate(Byzantine):
    name = "equivocate"
    does = (
        "proposes a second, empty block to the victims (every second other replica) whenever its own is not empty; "
        "replicas with the same fault get both"
    )
    takes = ("victims",)
    needs_transactions = True

    def edit_message(self, outgoing: Send | Broadcast) -> Iterable[Effect]:
        block = proposed_block(outgoing.message)
        if block is None or not block.payload.count or not self._is_proposal(outgoing.message):
            return (outgoing,)
        other = rewritten(outgoing.message, block=_with_payload(block, block.payload.emptied()))
        return self._split(outgoing, other)

    def _split(self, outgoing: Send | Broadcast, other: Message) -> Iterator[Effect]:
        for to in self.recipients(outgoing):
            accomplice = to in self._adversary.replicas
            if accomplice or to not in self.victims:
                yield Send(to, outgoing.message)
            if to != self.me and (accomplice or to in self.victims):
                self.count_deviation()
                yield Send(to, other)


class DoubleVote(Byzantine):
    name = "double_vote"
    does = "votes in each phase for every block that it sees, and for an invented one if it knows no rival"
    suits = "leaders"

    def __init__(self, part: Part) -> None:
        super().__init__(part)
        self._blocks: BoundedDict[View, list[BlockId]] = BoundedDict(CACHE_SIZE)
        """The blocks proposed in each of the latest views."""
        self._votes: BoundedDict[tuple[str, View, Height], tuple[Send | Broadcast, set[BlockId]]] = BoundedDict(
            CACHE_SIZE
        )
        """For each recent (phase, view, height), the effect that sent the first vote, and all blocks voted for."""

    def receive(self, sender: ReplicaId, message: Message, now_ns: int) -> Sequence[Effect]:
        effects = super().receive(sender, message, now_ns)
        self._learn(message)
        if not self.active or type(message) is not Vote or _vote_slot(message) not in self._votes:
            return effects
        outgoing, voted = self._votes[_vote_slot(message)]
        return effects if message.block in voted else (*effects, *self._vote_also_for(outgoing, voted, message.block))

    def edit_message(self, outgoing: Send | Broadcast) -> Iterable[Effect]:
        yield outgoing
        vote = outgoing.message
        self._learn(vote)
        if not isinstance(vote, Vote) or _vote_slot(vote) in self._votes:
            return
        voted = {vote.block}
        self._votes.put(_vote_slot(vote), (outgoing, voted))
        rivals = [block for block in self._blocks.get(vote.view, ()) if block != vote.block]
        for block in rivals or [BlockId(blake2b(vote.block, digest_size=32).digest())]:
            yield from self._vote_also_for(outgoing, voted, block)

    def _vote_also_for(self, outgoing: Send | Broadcast, voted: set[BlockId], block: BlockId) -> Iterator[Effect]:
        voted.add(block)
        return self.send_to_others(outgoing, rewritten(outgoing.message, block=block))

    def _learn(self, message: Message) -> None:
        block = message.proposes()
        if block is not None:
            if block.view not in self._blocks:
                self._blocks.put(block.view, [])
            if block.id not in self._blocks[block.view]:
                self._blocks[block.view].append(block.id)


def _vote_slot(vote: Vote) -> tuple[str, View, Height]:
    return vote.phase, vote.view, vote.height


class Fork(Byzantine):
    name = "fork"
    does = "proposes on the block below the newest certified one, with that block's certificate where there is one"
    suits = "leaders"

    def __init__(self, part: Part) -> None:
        super().__init__(part)
        self._blocks: BoundedDict[BlockId, Block] = BoundedDict(CACHE_SIZE)
        self._certificates: BoundedDict[BlockId, QuorumCertificate] = BoundedDict(CACHE_SIZE)
        self._dummy: Nullification | None = None

    def receive(self, sender: ReplicaId, message: Message, now_ns: int) -> Sequence[Effect]:
        self._learn(message)
        return super().receive(sender, message, now_ns)

    def edit_message(self, outgoing: Send | Broadcast) -> Iterable[Effect]:
        self._learn(outgoing.message)
        message = _as_fresh_proposal(outgoing.message)
        block = proposed_block(message)
        below = None if block is None else self._below(block)
        if block is None or below is None:
            return (outgoing,)
        return self.send_instead(
            outgoing, rewritten(message, block=self._child(below, block), **self._proofs(message, below))
        )

    def _proofs(self, message: Message, below: Block) -> dict[str, object]:
        """Return the new values of the fields that make the proposal `message` appear to extend `below`."""
        changes: dict[str, Any] = {}
        if "justify" in message.__struct_fields__:
            changes["justify"] = self._proof(below, getattr(message, "justify", None))
        chain, gave_up = getattr(message, "chain", None), getattr(message, "timeout_certificate", None)
        if isinstance(chain, Chain):
            changes["chain"] = self._shortened(chain, below)
        if isinstance(gave_up, TipCertificate):
            # Pretend that no timeout reported anything newer.
            changes["timeout_certificate"] = replace(gave_up, high=changes["justify"], tip=None)
        return changes

    def _proof(self, below: Block, newest: QuorumCertificate | None) -> QuorumCertificate | None:
        """Return the certificate that justifies a fork from `below`, or `newest` if none is known."""
        return self._certificates.get(below.id, newest)

    def _shortened(self, chain: Chain, below: Block) -> Chain:
        """Forge a proof that `below` is the latest certified block; without the certificates, return `chain`."""
        proof = self._proof(below, chain.notarization)
        if proof is None or self._dummy is None:
            return chain
        # Claim that all later views were skipped, by repeating one real skip certificate for each of them.
        return Chain(proof, (self._dummy,) * (chain.length - proof.view))

    def _below(self, block: Block) -> Block | None:
        """Return the block to fork from: the grandparent of the honest proposal `block`, or None if it is unknown."""
        parent = self._blocks.get(block.parent)
        return None if parent is None else self._blocks.get(parent.parent)

    def _child(self, parent: Block, like: Block) -> Block:
        payload = self.seat.payloads(self.now_ns, self.seat.block_max_bytes, parent)
        return Block(parent.id, Height(parent.height + 1), like.view, self.me, payload)

    def _learn(self, message: Message) -> None:
        block = message.proposes()
        if block is not None:
            self._blocks.put(block.id, block)
        for certificate in message.certificates():
            if isinstance(certificate, QuorumCertificate):
                self._certificates.put(certificate.block, certificate)
            elif isinstance(certificate, Nullification):
                self._dummy = certificate


def _as_fresh_proposal(message: Message) -> Message:
    """Turn MonadBFT's repeated proposal into an ordinary one; return any other message unchanged."""
    if not isinstance(message, Reproposal) or (tip := message.timeout_certificate.tip) is None:
        return message
    block = replace(tip.block, view=message.view)
    return rewritten(tip, block=block, timeout_certificate=message.timeout_certificate, refusal=None)


class ForkBelowLocks(Fork):
    """An adversary that tries to make honest replicas abandon the blocks on which they are locked."""

    name = "deep_fork"
    does = "proposes on its last final block, with that block's certificate where there is one"
    drawn_alone = True

    def __init__(self, part: Part) -> None:
        super().__init__(part)
        self._final = GENESIS

    def edit(self, effects: Sequence[Effect]) -> Sequence[Effect]:
        for effect in effects:
            if isinstance(effect, Committed):
                self._final = effect.block
        return super().edit(effects)

    def _below(self, block: Block) -> Block | None:
        return None if block.parent == self._final.id else self._final


class BorrowedCertificate(ForkBelowLocks):
    """An adversary whose fork from its last committed block copies the honest proposal's height and certificate."""

    name = "borrowed_certificate"
    does = "proposes on its last final block, with the height and the certificate of a newer one"
    drawn_alone = False
    only_aimed = True

    def _child(self, parent: Block, like: Block) -> Block:
        return Block(parent.id, like.height, like.view, self.me, like.payload)

    def _proof(self, below: Block, newest: QuorumCertificate | None) -> QuorumCertificate | None:
        return newest


class TwoChains(Fork):
    """An adversary that tries to keep two chains growing: as leader, it extends an abandoned but certified branch."""

    name = "two_chains"
    does = "proposes on the newest certified block that is off the chain it should extend, or else makes a fork"
    only_aimed = True

    def _below(self, block: Block) -> Block | None:
        chain, known = set(), self._blocks.get(block.parent)
        while known is not None:
            chain.add(known.id)
            known = self._blocks.get(known.parent)
        aside = [proof for proof in self._certificates.values() if proof.block in self._blocks.keys() - chain]
        if not aside:
            return super()._below(block)
        return self._blocks[max(aside, key=lambda proof: proof.view).block]


class Replay(Byzantine):
    name = "replay"
    does = "sends an old message again with each new one"

    def __init__(self, part: Part) -> None:
        super().__init__(part)
        self._said: deque[Message] = deque(maxlen=CACHE_SIZE)

    def edit_message(self, outgoing: Send | Broadcast) -> Iterable[Effect]:
        yield outgoing
        if self._said:
            yield from self.send_to_others(outgoing, self._said[0])
        self._said.append(outgoing.message)


class WrongSignature(Byzantine):
    name = "wrong_signature"
    does = "puts an invalid signature on every message"

    def edit_message(self, outgoing: Send | Broadcast) -> Iterable[Effect]:
        if self.me in self.recipients(outgoing):
            yield Send(self.me, outgoing.message)
        yield from self.send_to_others(outgoing, replace(outgoing.message, signature=FORGED))


class InflateView(Byzantine):
    name = "inflate_view"
    does = "repeats each message about a view for a view that is far ahead"
    suits = "leaders"

    def edit_message(self, outgoing: Send | Broadcast) -> Iterable[Effect]:
        yield outgoing
        yield from _repeat_in_later_views(self, outgoing, [INFLATION * self.n])


class FloodCommittee(Byzantine):
    name = "flood"
    does = f"repeats each message about a view for each of the next {FLOOD} views"
    suits = "leaders"

    def edit_message(self, outgoing: Send | Broadcast) -> Iterable[Effect]:
        yield outgoing
        yield from _repeat_in_later_views(self, outgoing, range(1, FLOOD + 1))


def _repeat_in_later_views(adversary: Byzantine, outgoing: Send | Broadcast, ahead: Iterable[int]) -> Iterator[Effect]:
    view = number_in(outgoing.message, "view")
    if view is not None:
        for more in ahead:
            yield from adversary.send_to_others(outgoing, rewritten(outgoing.message, view=View(view + more)))


def _with_payload(block: Block, payload: AnyPayload) -> Block:
    return Block(block.parent, block.height, block.view, block.proposer, payload)
