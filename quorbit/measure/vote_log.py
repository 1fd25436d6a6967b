"""Records when the votes of one phase reach each replica, for the heights whose signers are not known yet."""

from collections import defaultdict
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, NamedTuple

import numpy as np

from quorbit.consensus.epochs.messages import InEpoch
from quorbit.consensus.messages import Block, Message, QuorumCertificate, Vote
from quorbit.consensus.types import BlockId, Committee, Height, ReplicaId, View
from quorbit.network.arrays import NEVER_NS, IntArray
from quorbit.network.bus import Directions
from quorbit.node.trace_observers import Observer
from quorbit.node.wire import Envelope

if TYPE_CHECKING:
    from quorbit.node.keys import Notary

_Arrivals = IntArray | dict[int, int]
"""A message's arrival time by replica, or `NEVER_NS`. A unicast has a dict, which costs far less than an array."""


@dataclass(frozen=True)
class Voters:
    """A run's committee, and what is needed to judge its votes."""

    committee: Committee
    honest: frozenset[int]
    notary: Notary
    parameters_of: Callable[[int], Any]
    is_muted: Callable[[int, int], bool]
    """`is_muted(replica, at_ns)` says whether a fault then drops only what the replica sends."""
    rng: np.random.Generator
    """Orders the votes that arrive at the same instant."""


class SentVotes(NamedTuple):
    """Votes that travel in one message."""

    signers: Sequence[ReplicaId]
    view: View
    block: BlockId
    arrivals_ns: _Arrivals


class VoteLog(Observer):
    """Takes the arrival times that are known when a vote is sent.

    It does not observe `received`, so that large committees keep their batched votes.
    """

    def __init__(self, phase: str, voters: Voters) -> None:
        self.phase, self._voters = phase, voters
        self.closed = self.highest = 0
        """The height up to which votes are no longer kept, and that of the highest proposed block."""
        self.down_ns: defaultdict[int, list[int]] = defaultdict(list)
        """Each replica's times of crashes and restarts, in turn."""
        self._directions = Directions(voters.committee.n)
        self._sent: defaultdict[Height, list[SentVotes]] = defaultdict(list)

    def close(self, height: int) -> dict[Height, list[SentVotes]]:
        """Remove and return the votes up to `height`."""
        self.closed = height
        return {each: self._sent.pop(each) for each in list(self._sent) if each <= height}

    def arrivals_ns(self, votes: Sequence[SentVotes], receivers: Sequence[int]) -> IntArray:
        """Return when each replica's vote first reached each of `receivers` while that was up, as [receiver, voter]."""
        columns = np.array(receivers)
        times_ns = np.array(
            [
                [came_ns.get(each, NEVER_NS) for each in receivers] if isinstance(came_ns, dict) else came_ns[columns]
                for _, _, _, came_ns in votes
            ]
        )
        for column, receiver in enumerate(receivers):
            is_down = np.searchsorted(self.down_ns.get(receiver, []), times_ns[:, column], side="right") % 2 == 1
            times_ns[is_down, column] = NEVER_NS
        signers = [*each.signers for each in votes]
        first_ns = np.full((self._voters.committee.n, len(receivers)), NEVER_NS)
        np.minimum.at(first_ns, signers, times_ns.repeat([len(each.signers) for each in votes], axis=0))
        return first_ns.T

    def certificates(self, message: Message) -> Iterator[QuorumCertificate]:
        """Yield the certificates in `message` that prove a quorum's votes of the phase."""
        committee = self._voters.committee
        for each in _unwrapped(message).certificates():
            if not isinstance(each, QuorumCertificate) or each.phase != self.phase:
                continue
            if each.proves(committee.quorum, committee.stakes):
                yield each

    # Events

    def sent(self, now_ns: int, envelope: Envelope, due_ns: IntArray, taken_ns: int) -> None:
        if envelope.sender not in self._voters.honest and not self._voters.notary.check(envelope):
            return
        message = _unwrapped(envelope.message)
        if not isinstance(message, Vote):
            for each in self.certificates(message):
                self._note(each, each.signers, envelope, due_ns, taken_ns)
        elif message.phase == self.phase:
            self._note(message, (envelope.sender,), envelope, due_ns, taken_ns)

    def foresee(self, envelope: Envelope, due_ns: IntArray) -> None:
        """Do nothing. A subclass learns here the arrival times of a broadcast that `sent` reported without them."""

    def proposed(self, now_ns: int, replica: ReplicaId, block: Block, message: Message) -> None:
        self.highest = max(self.highest, block.height)

    def stopped(self, now_ns: int, replica: ReplicaId) -> None:
        if len(self.down_ns[replica]) % 2 == 0:
            self.down_ns[replica].append(now_ns)

    def restarted(self, now_ns: int, replica: ReplicaId) -> None:
        if len(self.down_ns[replica]) % 2 == 1:
            self.down_ns[replica].append(now_ns)

    def _note(
        self,
        vote: Vote | QuorumCertificate,
        signers: Sequence[ReplicaId],
        envelope: Envelope,
        due_ns: IntArray,
        taken_ns: int,
    ) -> None:
        if not self.closed < vote.height <= self.highest + 1:
            return
        arrivals_ns: _Arrivals
        if envelope.to is not None:
            arrivals_ns = {envelope.to: due} if (due := due_ns.item()) >= 0 else {}
        else:
            targets = self._directions.targets(envelope.sender, None) if envelope.targets is None else envelope.targets
            arrivals_ns = np.full(self._voters.committee.n, NEVER_NS)
            arrivals_ns[targets] = np.where(due_ns < 0, NEVER_NS, due_ns)
        arrivals_ns[envelope.sender] = taken_ns
        self._keep(vote.height, SentVotes(signers, vote.view, vote.block, arrivals_ns), envelope)

    def _keep(self, height: Height, sent: SentVotes, envelope: Envelope) -> None:
        self._sent[height].append(sent)


class ListeningVoteLog(VoteLog):
    """Also notes each arrival of a vote, for networks that do not know all arrival times when it is sent."""

    def __init__(self, phase: str, voters: Voters) -> None:
        super().__init__(phase, voters)
        self._awaited: dict[Envelope, tuple[Height, _Arrivals]] = {}

    def close(self, height: int) -> dict[Height, list[SentVotes]]:
        self._awaited = {envelope: each for envelope, each in self._awaited.items() if each[0] > height}
        return super().close(height)

    def foresee(self, envelope: Envelope, due_ns: IntArray) -> None:
        _, came_ns = self._awaited.get(envelope, (0, None))
        if isinstance(came_ns, np.ndarray):
            came_ns[self._directions.targets(envelope.sender, None)] = np.where(due_ns < 0, NEVER_NS, due_ns)

    def received(self, now_ns: int, replica: ReplicaId, envelope: Envelope) -> None:
        awaited = self._awaited.get(envelope)
        if awaited is not None and now_ns < awaited[1][replica]:
            awaited[1][replica] = now_ns

    def _keep(self, height: Height, sent: SentVotes, envelope: Envelope) -> None:
        # A real node reports arrivals only under gossip, so the times that the sender knew count too.
        super()._keep(height, sent, envelope)
        none_yet: _Arrivals
        none_yet = np.full(self._voters.committee.n, NEVER_NS) if envelope.to is None else defaultdict(_never_ns)
        kept, came_ns = self._awaited.get(envelope) or (height, none_yet)
        self._awaited[envelope] = max(kept, height), came_ns
        super()._keep(height, SentVotes(sent.signers, sent.view, sent.block, came_ns), envelope)


def _never_ns() -> int:
    return NEVER_NS


def _unwrapped(message: Message) -> Message:
    """Return the protocol's own message, which a run with followers wraps."""
    own: Message = message.message if isinstance(message, InEpoch) else message
    return own
