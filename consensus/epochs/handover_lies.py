"""Attacks on the handover: a Byzantine host signs for forged blocks, sends false proofs or states, or backdates."""

from collections import Counter
from collections.abc import Iterator, Sequence
from copy import replace

import msgspec

from quorbit.consensus.byzantine import Adversary, Byzantine, Part
from quorbit.consensus.byzantine.invalid_proofs import StaleCertificates, WeakCertificates
from quorbit.consensus.byzantine.lying import Equivocate
from quorbit.consensus.byzantine.true_data import ForgeContent
from quorbit.consensus.effects import Broadcast, Committed, Effect, Multicast, Persist, Send
from quorbit.consensus.epochs.chain_server import LogEntry
from quorbit.consensus.epochs.false_states import StateForger
from quorbit.consensus.epochs.messages import (
    Attestation,
    FinalBlocks,
    FinalityProof,
    StateSnapshot,
    SyncRequest,
    extend_digest,
)
from quorbit.consensus.membership import Membership
from quorbit.consensus.messages import GENESIS, AnyPayload, Block, LanePayload, Message
from quorbit.consensus.replica import Payloads
from quorbit.consensus.types import ReplicaId

LIARS = (Equivocate.name, WeakCertificates.name)
"""The behaviours that also lie about finality."""
BACKDATER = StaleCertificates.name
"""The behaviour that also backdates its blocks, so that none of them ends an epoch."""


def backdated(payloads: Payloads, adversary: Adversary, misbehaviours: Counter[int]) -> Payloads:
    """Wrap the payload builder `payloads` so that blocks are stamped with the time 0 while `adversary` is active."""

    def backdate(now_ns: int, max_bytes: int, parent: Block) -> AnyPayload:
        payload = payloads(now_ns, max_bytes, parent)
        if not (isinstance(payload, LanePayload) and payload.stamp and adversary.active(now_ns)):
            return payload
        misbehaviours[adversary.number] += 1
        return replace(payload, stamp=(payload.stamp[0], 0))

    return backdate


class HandoverLies(Byzantine):
    """A wrapper that makes a Byzantine host lie about which blocks are final.

    In place of each block that it commits, the host signs for a forged block.
    """

    # Only the behaviours in `LIARS` lie in this way. For every behaviour, the wrapper hides the host's reports, such as
    # its commits.

    # With `weak_certificate`, the host also sends the forged block to the followers and the next voters. The proof that
    # comes with it repeats the host's own signature f + 1 times.

    def __init__(self, part: Part, membership: Membership, forger: StateForger | None = None) -> None:
        """Create the wrapper. With a `forger`, the honest code answers requests for the state with false ones."""
        super().__init__(part)
        self._membership, self._forger = membership, forger
        self._committed = GENESIS
        self._digests = {0: b""}
        self._forged: dict[bytes, tuple[bytes, Block]] = {}
        """For each forged digest, the digest before it and the forged block."""
        self._entries: dict[int, LogEntry] = {}
        self._proof: FinalityProof | None = None
        self._states = 0

    @staticmethod
    def choose(adversaries: Sequence[Adversary]) -> Adversary:
        """Choose which of a host's Byzantine faults this wrapper acts out."""
        return next((each for each in adversaries if each.behaviour in (*LIARS, ForgeContent.name)), adversaries[0])

    def receive(self, sender: ReplicaId, message: Message, now_ns: int) -> Sequence[Effect]:
        if sender == self.me and isinstance(message, Attestation) and message.digest in self._forged:
            return list(self._send_forgery(message))  # its own attestation has come back with a signature
        effects = super().receive(sender, message, now_ns)
        if isinstance(message, SyncRequest) and message.wants == "state" and self._forger is None:
            return [*self._forge_state((sender,)), *effects]
        return effects

    def edit(self, effects: Sequence[Effect]) -> Sequence[Effect]:
        self._committed = next((each.block for each in effects[::-1] if isinstance(each, Committed)), self._committed)
        forged: list[Effect] = []
        for value in (each.value for each in effects if isinstance(each, Persist)):
            if isinstance(value, LogEntry) and self._adversary.behaviour == ForgeContent.name:
                self._entries[value.position] = value
            elif isinstance(value, FinalityProof) and value.position in self._entries:
                self._proof = value
                for following in self._membership.committees[value.epoch + 1 : value.epoch + 2]:
                    forged += self._forge_state(following)
        return [*forged, *super().edit(effects)]

    def _forge_state(self, hosts: Sequence[ReplicaId]) -> Iterator[Effect]:
        """Send each host a true proof with a state that is empty, claims later blocks, or cannot be decoded."""
        if (proof := self._proof) is None or not self.active:
            return
        entry = self._entries[proof.position]
        for host in (each for each in hosts if each != self.me):
            self.count_deviation()
            self._states += 1
            position = proof.position + 10**9 * (self._states % 3 == 1)
            empty = msgspec.msgpack.encode((position, entry.block.id, 0, b"", msgspec.msgpack.encode({})))
            state = empty if self._states % 3 else b"\xc1"
            yield Send(host, StateSnapshot(proof, entry.before, (entry.block,), False, len(state), state))

    def edit_message(self, outgoing: Send | Broadcast) -> Iterator[Effect]:
        attestation = outgoing.message
        if self._adversary.behaviour not in LIARS or not isinstance(attestation, Attestation):
            yield outgoing
            return
        self.count_deviation()
        before, forged = (
            self._digests.get(attestation.position - 1, b""),
            replace(self._committed, proposer=ReplicaId(-1)),
        )
        self._digests = {attestation.position: attestation.digest}
        digest = extend_digest(before, forged)
        self._forged[digest] = before, forged
        yield Multicast(replace(attestation, hashes=digest), tuple(self.recipients(outgoing)))

    def _send_forgery(self, signed: Attestation) -> Iterator[Effect]:
        before, block = self._forged.pop(signed.digest)
        membership, copies = self._membership, self.seat.committee.f + 1
        following = membership.committees[min(signed.epoch + 1, len(membership.committees) - 1)]
        to = tuple(sorted({*following, *membership.followers} - {self.me}))
        if self._adversary.behaviour == WeakCertificates.name:
            proof = FinalityProof(
                signed.epoch, signed.position, signed.digest, (self.me,) * copies, (signed.signature,) * copies
            )
            yield Multicast(FinalBlocks(proof, before, (block,)), to)
            yield Multicast(StateSnapshot(proof, before, (block,)), to)
