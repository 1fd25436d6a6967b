"""A message that only passes on certificates costs no signature of its own."""

from copy import replace

import pytest

from quorbit.consensus.epochs.messages import BlockRange, FinalBlocks, FinalityProof, InEpoch, Proven, StateSnapshot
from quorbit.consensus.groups import Within
from quorbit.consensus.messages import GENESIS, QuorumCertificate, Timeout
from quorbit.consensus.notarizing import Chain, Notarized
from quorbit.consensus.protocols import autobahn_messages as autobahn
from quorbit.consensus.protocols.alpenglow import Certificates
from quorbit.consensus.protocols.monadbft import Advance
from quorbit.consensus.protocols.pbft import NewView, StableCheckpoint, ViewChange
from quorbit.consensus.protocols.streamlet import Echo
from quorbit.consensus.protocols.tendermint import Standing
from quorbit.node.cpu import Cpu, Processor, UncachedProcessor
from quorbit.node.wire import Envelope
from tests.laboratory import constant, run_matrix

SIGNERS, SIGNATURES = (0, 1, 2), tuple(bytes([at]) * 64 for at in range(3))
PROOF = QuorumCertificate(1, SIGNERS, SIGNATURES, "commit", 1, GENESIS.id)
FINAL = FinalityProof(0, 1, b"", SIGNERS, SIGNATURES)
CUT = autobahn.LaneCut(1, GENESIS.id, ())
CPU = Cpu(sign_ns=1, verify_ns=10)


def signed(message, letter=b"s"):
    return replace(message, signature=letter * 64)


NEW_VIEW = NewView(2, (signed(ViewChange(2, 0, PROOF, ()), b"v"),))
RELAYS = [
    *(Notarized(Chain(PROOF)), Certificates((PROOF,)), Advance(PROOF), StableCheckpoint(PROOF), Standing(PROOF)),
    *(Echo(PROOF, GENESIS), autobahn.Commit(CUT, PROOF), autobahn.Cuts((autobahn.Proven(CUT, PROOF),))),
    signed(NEW_VIEW, b"l").passed_on(2),
    *(Proven(FINAL), *(kind(FINAL, b"", ()) for kind in (FinalBlocks, BlockRange, StateSnapshot))),
    *(InEpoch(0, Advance(PROOF)), Within(b"group", Advance(PROOF), SIGNERS)),
]
STATEMENTS = [Timeout(2, PROOF), autobahn.Confirm(CUT, PROOF), NEW_VIEW, InEpoch(0, Timeout(2, PROOF))]
"""Their receivers rely on who has sent them."""


@pytest.mark.parametrize("message", [*RELAYS, *STATEMENTS], ids=lambda message: type(message).__name__)
def test_only_a_statement_of_the_sender_pays_for_its_signature(message):
    own, carried = message in STATEMENTS, len(list(message.evidence()))
    envelope = Envelope(0, signed(message)).addressed(1)
    assert Processor(CPU).seal(envelope, 0) == own
    assert Processor(CPU).check(envelope, 0, 0) == UncachedProcessor(CPU).check(envelope, 0, 0) == 10 * (carried + own)
    assert Envelope(0, signed(message), signature_bytes=65).size_bytes - envelope.size_bytes == carried + own


def test_a_subclass_of_a_relay_may_add_a_statement_and_so_pays():
    class Claim(Notarized, frozen=True, array_like=True, tag=True):
        claimed: int

    assert Processor(CPU).seal(Envelope(0, signed(Claim(Chain(PROOF), 1))), 0) == 1


def test_observers_still_see_all_signatures_of_a_relay():
    assert Envelope(0, signed(Advance(PROOF))).signatures == {b"s" * 64, *SIGNATURES}


@pytest.mark.parametrize(("protocol", "phases"), [("minimmit", 1), ("simplex", 2), ("pbft", 2)])
def test_a_replica_verifies_one_proposal_and_one_vote_of_each_peer_in_each_phase(protocol, phases):
    n, compute = 6, {"signatures": "modelled", "sign_us": 0, "verify_us": 1}
    result = run_matrix(protocol, constant(n, 10), 0.6, compute=compute)
    verified = 1e3 * result.compute.work_ms.verify / n / len(result.blocks)
    assert verified == pytest.approx(1 + phases * (n - 1), rel=0.1)
