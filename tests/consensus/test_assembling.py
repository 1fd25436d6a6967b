"""The assembler: what it makes of the signatures that it hears, in protocols that it does not know."""

from random import Random

import pytest

from quorbit.consensus.byzantine.message_assembler import Assembler, Habit
from quorbit.consensus.byzantine.signature_pool import SignaturePool
from quorbit.consensus.messages import Timeout, TimeoutCertificate, TimeoutVote
from quorbit.consensus.notarizing import NOTARIZE, Notarized, Nullification, Nullify
from quorbit.consensus.protocols.alpenglow import NOTARIZE as NOTARIZE_SLOT
from quorbit.consensus.protocols.alpenglow import (
    Alpenglow,
    FallbackCertificate,
    NotarizeFallback,
    Skip,
    SkipCertificate,
)
from quorbit.consensus.protocols.jolteon import Jolteon
from quorbit.consensus.protocols.monadbft import MonadBft, TipCertificate, TipTimeout
from quorbit.consensus.protocols.simplex import Simplex
from quorbit.consensus.types import Committee
from quorbit.protocol import (
    GENESIS,
    BlockId,
    Height,
    Message,
    QuorumCertificate,
    Replica,
    ReplicaId,
    Send,
    View,
    Vote,
    genesis_certificate,
)
from tests.consensus.test_byzantine import ME, Stage, to_others

NAMED = View(3), Height(2), BlockId(b"b" * 32)
GENESIS_QC = genesis_certificate("vote")


def signed(message: Message, signer: int) -> Message:
    return type(message)(
        **{name: getattr(message, name) for name in message.__struct_fields__} | {"signature": b"%d" % signer}
    )


def heard(protocol: type[Replica], *said: Message, n: int = 4) -> SignaturePool:
    """What a replica knows when each of the others has said one of these."""
    committee = Committee.of(n, resilience=protocol.facts.resilience, two_rounds=protocol.facts.two_rounds)
    found = SignaturePool(protocol.messages, committee, protocol.facts.certificate_size(committee))
    for signer, message in enumerate(said):
        found.learn(ReplicaId(signer), signed(message, signer))
    return found


@pytest.mark.parametrize(
    ("protocol", "said", "makes"),
    [
        (Simplex, [Nullify(View(3))] * 3, Nullification(View(3), (0, 1, 2), (b"0", b"1", b"2"))),
        (
            Simplex,
            [Vote(NOTARIZE, *NAMED)] * 3,
            QuorumCertificate(NAMED[0], (0, 1, 2), (b"0", b"1", b"2"), NOTARIZE, *NAMED[1:]),
        ),
        (
            Jolteon,
            [Timeout(View(3), GENESIS_QC)] * 3,
            TimeoutCertificate(View(3), (0, 1, 2), (b"0", b"1", b"2"), (View(0),) * 3),
        ),
        (
            MonadBft,
            [TipTimeout(View(3), GENESIS_QC)] * 3,
            TipCertificate(
                View(3),
                (0, 1, 2),
                (b"0", b"1", b"2"),
                (View(0),) * 3,
                tip_views=(View(0),) * 3,
                high=GENESIS_QC,
                tip=None,
            ),
        ),
        (
            Alpenglow,
            [Skip(View(3)), Skip(View(3), fallback=True), Skip(View(3)), Skip(View(3)), Skip(View(3))],
            SkipCertificate(View(3), (0, 1, 2, 3), (b"0", b"1", b"2", b"3"), (False, True, False, False)),
        ),
        (
            Alpenglow,
            [Vote(NOTARIZE_SLOT, *NAMED), *[NotarizeFallback(*NAMED)] * 4],
            FallbackCertificate(
                NAMED[0], (0, 1, 2, 3), (b"0", b"1", b"2", b"3"), (False, True, True, True), *NAMED[1:]
            ),
        ),
    ],
)
def test_statements_make_a_certificate_that_nobody_has_sent(protocol, said, makes) -> None:
    n = protocol.facts.resilience + 1
    enough = len(makes.signers)
    assert [*heard(protocol, *said[: enough - 1], n=n).proofs(type(makes))] == []
    proofs = [*heard(protocol, *said[:enough], n=n).proofs(type(makes))]
    assert {(proof.view, proof.make(Random(0))) for proof in proofs} == {(makes.view, makes)}


def test_a_certificate_gives_its_signatures_away() -> None:
    """Two of three signatures in a timeout certificate are enough, with a third that came alone, for another one."""
    votes = [TimeoutVote(View(3), View(high)) for high in (2, 0, 0, 0)]
    known = heard(Jolteon)
    whole = TimeoutCertificate(View(3), (0, 1, 2), (b"0", b"1", b"2"), (View(2), View(0), View(0)))
    known.learn(ReplicaId(0), signed(Timeout(View(4), GENESIS_QC, whole), 0))
    assert known.learn(ReplicaId(3), signed(Timeout(View(3), GENESIS_QC), 3))
    made = {proof.make(Random(seed)) for seed in range(30) for proof in known.proofs(TimeoutCertificate)}
    assert {max(each.high_views) for each in made if each.view == 3} == {0, 2}
    assert all(
        votes[signer] == statement for each in made if each.view == 3 for signer, statement, _ in each.evidence()
    )


def assembler(*habits: Habit) -> tuple[Stage, Assembler]:
    stage = Stage("assembler", protocol=Simplex)
    adversary = stage.adversary
    assert isinstance(adversary, Assembler)
    adversary.habits = [*habits]
    return stage, adversary


def test_it_adds_its_own_signature_and_then_has_a_proof_before_anybody_else() -> None:
    stage, _ = assembler(Habit(says="Notarized", coins=1))
    vote = Vote(NOTARIZE, View(1), Height(1), BlockId(b"b" * 32))
    (own,) = stage.hears(0, signed(vote, 0))
    assert own == Send(ME, vote)
    assert stage.hears(2, signed(vote, 2)) == []
    assert stage.hears(3, signed(vote, 3)) == []
    told = to_others(stage.hears(ME, signed(vote, ME)))
    assert told
    assert stage.misbehaviours[0] == 1
    (message,) = {message for _, message in told}
    assert isinstance(message, Notarized)
    assert all(sender != ME for sender, *_ in stage.puppet.heard)


def test_a_habit_is_the_same_each_time() -> None:
    stage, _ = assembler(Habit(says="Nullify", to="one", chance=1, coins=5))
    told = [to_others(stage.hears(0, signed(Nullify(View(view)), 0))) for view in range(1, 9)]
    assert len({to for each in told for to, _ in each}) == 1


def test_what_it_invents_names_nothing_twice() -> None:
    stage, _ = assembler(Habit(says="Vote", chance=1, copies=10, invents=True))
    told = to_others(stage.hears(0, signed(Vote(NOTARIZE, View(1), Height(1), GENESIS.id), 0)))
    assert len({message for _, message in told}) == 10
