"""One Byzantine replica of four, with proofs and messages that nobody honest would have made: the others go on.

All delays are below Δ and nothing is lost. Each attack stops its protocol for good if the rule that it is about is
missing; the catalogue of mutants takes these rules out.
"""

from typing import Any

import numpy as np
import pytest

from quorbit.consensus.protocols.mysticeti import FetchVertices, Mysticeti, Reference, Vertex
from quorbit.consensus.protocols.pbft import COMMIT, PREPARE, NewView, Pbft, PrePrepare, ViewChange
from quorbit.consensus.protocols.streamlet import Echo, Streamlet
from quorbit.consensus.protocols.tendermint import NIL, PRECOMMIT, Standing, Tendermint, round_certificate
from quorbit.consensus.tally import Ballot
from quorbit.protocol import (
    GENESIS,
    Block,
    Broadcast,
    Effect,
    Height,
    Message,
    Proposal,
    QuorumCertificate,
    Recovered,
    ReplicaId,
    Send,
    SetTimer,
    View,
    Vote,
    genesis_certificate,
)
from tests.laboratory import MS, constant, run_matrix
from tests.simulation.runs import failed

LIAR = 0
DELTA_MS = 50.0


def without_progress(protocol: type[Any], delay_ns: Any, duration_s: float = 10.0) -> set[str]:
    """The checks that fail if everybody honest must have committed something in the last second."""
    return failed(
        run_matrix(
            protocol.facts.name,
            delay_ns,
            duration_s,
            protocol_class=protocol,
            consensus={"delta_ms": DELTA_MS},
            # It marks the replica as Byzantine; what that does is in the class.
            fault=[{"kind": "byzantine", "behaviour": "slow", "delay_ms": 0.001, "target": "replica/0"}],
            expect={"progress_after_s": duration_s - 1},
        )
    )


class SecondNewView(Pbft):
    """Begins each honest leader's view once more, for one replica, with a quorum that reports nothing prepared."""

    def on_start(self, recovered: Recovered) -> None:
        if self.me != LIAR:
            super().on_start(recovered)
            return
        self._asked: dict[View, dict[ReplicaId, ViewChange]] = {}
        block = Block(GENESIS.id, Height(1), View(0), self.me, self.payload_for(GENESIS))
        vote = Vote(PREPARE, View(0), Height(1), block.id)
        self.emit(*(Send(ReplicaId(to), PrePrepare(View(0), block)) for to in (1, 2)), Send(ReplicaId(1), vote))

    def on_timer(self, timer: str) -> None:
        if self.me != LIAR:
            super().on_timer(timer)

    def on_message(self, sender: ReplicaId, message: Message) -> None:
        if self.me != LIAR:
            super().on_message(sender, message)
        elif type(message) is ViewChange and not message.prepared:
            asked = self._asked.setdefault(message.view, {})
            if not asked:
                self.emit(Send(self.me, ViewChange(message.view, self.me, genesis_certificate(COMMIT), ())))
            asked[sender] = message
            leader = self.leader(message.view)
            if len(asked) == 3 and LIAR in asked and leader != LIAR:
                victim = next(each for each in (3, 2, 1) if each != leader)
                self.emit(Send(ReplicaId(victim), NewView(message.view, tuple(asked[each] for each in sorted(asked)))))


class EarlyEnd(Tendermint):
    """Keeps its precommits to itself, and proves to a far replica that a quorum has precommitted before it can."""

    def emit(self, *effects: Effect) -> None:
        for effect in effects:
            said = effect.message if isinstance(effect, Broadcast) else None
            if self.me == LIAR and type(said) is Vote and said.phase == PRECOMMIT:
                super().emit(Send(self.me, Vote(PRECOMMIT, said.view, said.height, NIL)))
            else:
                super().emit(effect)

    def on_message(self, sender: ReplicaId, message: Message) -> None:
        super().on_message(sender, message)
        if self.me != LIAR or type(message) is not Vote or message.phase != PRECOMMIT:
            return
        ballot = self.ballots.get((message.view, PRECOMMIT), Ballot())
        if len(ballot.votes) == 3:
            over = round_certificate(ballot, message.view, message.height)
            self.emit(Send(ReplicaId(3), Standing(self.committed, None, over)))


class KeptVote(Streamlet):
    """Shows its block to two, and the proof that it is notarized to one of them, and an epoch later to the third."""

    def on_start(self, recovered: Recovered) -> None:
        self._kept: dict[ReplicaId, bytes] = {}
        self._shown: Block | None = None
        self._late: Echo | None = None
        super().on_start(recovered)

    def _begin_epoch(self) -> None:
        if self._late is not None:
            self.emit(Send(ReplicaId(2), self._late))
            self._late = None
        super()._begin_epoch()

    def emit(self, *effects: Effect) -> None:
        for effect in effects:
            said = effect.message if isinstance(effect, Broadcast) else None
            if self.me == LIAR and isinstance(said, Proposal):
                self._shown, self._kept = said.block, {}
                super().emit(*(Send(ReplicaId(to), said) for to in (LIAR, 1, 3)))
            elif self.me == LIAR and isinstance(said, Vote):
                super().emit(Send(self.me, said))
            elif self.me != LIAR or said is None:
                super().emit(effect)

    def on_message(self, sender: ReplicaId, message: Message) -> None:
        block = self._shown
        if self.me != LIAR or type(message) is not Vote or block is None or message.block != block.id:
            super().on_message(sender, message)
            return
        self._kept[sender] = message.signature
        if len(self._kept) == 3:
            signers, signatures = zip(*sorted(self._kept.items()), strict=True)
            self._late = Echo(QuorumCertificate(message.view, signers, signatures, "vote", block.height, block.id))
            self.emit(Send(ReplicaId(3), self._late))


class KeptVertex(Mysticeti):
    """Names a thousand vertices to replica 1 that nobody made, then keeps one from it that all others have."""

    def emit(self, *effects: Effect) -> None:
        for effect in effects:
            said = effect.message if isinstance(effect, Broadcast) else None
            if self.me != LIAR or type(said) is not Vertex or said.name.round < 20:
                super().emit(effect)
            elif said.name.round == 20:
                super().emit(*(Send(ReplicaId(to), said) for to in (LIAR, 2, 3)))

    def on_start(self, recovered: Recovered) -> None:
        super().on_start(recovered)
        if self.me == LIAR:
            self.emit(SetTimer("lie", self.delta_ns))

    def on_timer(self, timer: str) -> None:
        if timer != "lie":
            super().on_timer(timer)
            return
        block = Block(GENESIS.id, Height(2), View(2), self.me, self.payload_for(GENESIS))
        for number in range(1000):
            named = (Reference(View(1), ReplicaId(i), bytes([i]) + number.to_bytes(31, "big")) for i in range(4))
            self.emit(Send(ReplicaId(1), Vertex(block, tuple(named))))

    def on_message(self, sender: ReplicaId, message: Message) -> None:
        if self.me != LIAR or type(message) is not FetchVertices:
            super().on_message(sender, message)


def far(replica: int, delay_ms: float) -> Any:
    """Everybody is near to everybody, but what others than the liar say takes long to one replica."""
    delay_ns = constant(4, 1)
    delay_ns[1:, replica] = delay_ms * MS
    np.fill_diagonal(delay_ns, 0)
    return delay_ns


@pytest.mark.validate
@pytest.mark.parametrize(
    ("attack", "delay_ns"),
    [
        (SecondNewView, far(3, 20)),
        (EarlyEnd, far(3, 40)),
        (KeptVote, constant(4, 20)),
        (KeptVertex, constant(4, 10)),
    ],
)
def test_one_liar_with_proofs_of_its_own_stops_nobody(attack, delay_ns):
    assert not without_progress(attack, delay_ns)
