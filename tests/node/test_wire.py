"""The wire: every message of every protocol survives it, and weighs what it is."""

from copy import replace
from typing import Any

import msgspec
import pytest

from quorbit.consensus.checkpoints import ORIGIN, Attestation
from quorbit.consensus.messages import PeerTip, TimeoutVote, with_body
from quorbit.consensus.notarizing import Chain, Notarized, Nullification, Nullify, Propose
from quorbit.consensus.protocols.alpenglow import (
    Certificates,
    FallbackCertificate,
    NotarizeFallback,
    Skip,
    SkipCertificate,
    SlotBlock,
)
from quorbit.consensus.protocols.autobahn import (
    Acknowledge,
    Availability,
    Batches,
    Car,
    Commit,
    Confirm,
    Cuts,
    FetchBatches,
    FetchCuts,
    GiveUp,
    LaneCut,
    Prepare,
    Proven,
    Tip,
)
from quorbit.consensus.protocols.gasper_messages import (
    Aggregates,
    BeaconBlock,
    SignedAncestors,
    SignedVotes,
    encode_votes,
)
from quorbit.consensus.protocols.longest_chain import Mined
from quorbit.consensus.protocols.monadbft import (
    Advance,
    FreshProposal,
    Recovery,
    Reproposal,
    TipCertificate,
    TipTimeout,
)
from quorbit.consensus.protocols.mysticeti import FetchRounds, FetchVertices, Reference, Vertex, Vertices
from quorbit.consensus.protocols.orbitbft import InPlane
from quorbit.consensus.protocols.pbft import (
    FetchPrePrepare,
    NewView,
    Prepared,
    PrePrepare,
    StableCheckpoint,
    ViewChange,
)
from quorbit.consensus.protocols.raft import (
    AppendEntries,
    Behind,
    Granted,
    LeaderHeartbeat,
    Outdated,
    RequestVote,
    TimeoutNow,
    TransferVote,
)
from quorbit.consensus.protocols.streamlet import Echo
from quorbit.consensus.protocols.tendermint import NIL, RoundCertificate, Standing, TendermintProposal
from quorbit.consensus.reminders import Reminder
from quorbit.node.protocol_registry import PROTOCOLS, load_protocol
from quorbit.node.wire import Envelope, decoder, encode, signed_bytes
from quorbit.protocol import (
    GENESIS,
    Ancestors,
    Block,
    BlockId,
    Fetch,
    Height,
    Message,
    Payload,
    Proposal,
    QuorumCertificate,
    ReplicaId,
    Timeout,
    TimeoutCertificate,
    View,
    Vote,
    genesis_certificate,
)

BLOCK = Block(GENESIS.id, Height(1), View(3), ReplicaId(3), Payload(0, 4, 2048))
PREPREPARED = PrePrepare(View(3), BLOCK, signature=b"p" * 64)
CHILD = Block(BLOCK.id, Height(2), View(4), ReplicaId(0), Payload(4, 1, 512))
SIGNERS = (ReplicaId(0), ReplicaId(2), ReplicaId(3))
SIGNATURES = (b"a" * 64, b"b" * 64, b"c" * 64)
OTHERS = (b"d" * 64, b"e" * 64, b"f" * 64)
CERTIFICATE = QuorumCertificate(View(3), SIGNERS, SIGNATURES, "vote", Height(1), BLOCK.id)
GAVE_UP = TimeoutCertificate(View(4), SIGNERS, OTHERS, (View(1), View(3), View(2)))
CHANGE = ViewChange(
    View(4), ReplicaId(2), genesis_certificate("commit"), (Prepared(CERTIFICATE, BLOCK),), signature=b"v"
)
OVER = RoundCertificate(View(4), SIGNERS, OTHERS, Height(1), (BLOCK.id, NIL, BLOCK.id))
LONGER = Chain(CERTIFICATE, (Nullification(View(4), SIGNERS, OTHERS),))
TIP = FreshProposal(CHILD, CERTIFICATE, None, None, signature=b"t" * 64)
TIPS = TipCertificate(
    View(4), SIGNERS, OTHERS, (View(3), View(3), View(2)), (View(0), View(4), View(0)), CERTIFICATE, TIP
)
LATE = (False, True, True)
KNOWN = Certificates(
    (CERTIFICATE,),
    (CERTIFICATE,),
    (FallbackCertificate(View(3), SIGNERS, OTHERS, LATE, Height(1), BLOCK.id),),
    (SkipCertificate(View(4), SIGNERS, OTHERS, LATE),),
    signature=b"s" * 64,
)
VERTEX = Vertex(BLOCK, (Reference(View(2), ReplicaId(3), b"n" * 32),), signature=b"w" * 64)
BATCH = Tip(Height(1), BLOCK.id)
CAR = Car(CHILD, Availability(BATCH, SIGNERS, SIGNATURES), signature=b"r" * 64)
CUT = LaneCut(Height(1), GENESIS.id, (BATCH, BATCH))
GAVE_UP_SLOT = GiveUp(View(4), ReplicaId(2), Proven(CUT, CERTIFICATE), CUT, View(3), signature=b"g" * 64)
ATTESTED = Attestation("attestation", View(3), Height(1), BLOCK.id, ORIGIN, ORIGIN)
VOTES = SignedVotes(ATTESTED, SIGNERS, SIGNATURES)
BEACON = replace(CHILD, payload=with_body(CHILD.payload, encode_votes([VOTES])))
SAMPLES: dict[type[Message], tuple[Message, int, int]] = {
    Vote: (Vote("vote", View(3), Height(1), BLOCK.id, signature=b"s" * 64), 0, 1),
    Proposal: (Proposal(CHILD, CERTIFICATE, GAVE_UP, signature=b"s" * 64), 512, 7),
    Timeout: (Timeout(View(4), CERTIFICATE, None, signature=b"s" * 64), 0, 4),
    PeerTip: (PeerTip(BLOCK.id, Height(1)), 0, 1),
    Fetch: (Fetch(BLOCK.id, Height(1), Height(0)), 0, 1),
    Ancestors: (Ancestors((CHILD, BLOCK)), 2560, 1),
    PrePrepare: (PrePrepare(View(3), BLOCK), 2048, 1),
    FetchPrePrepare: (FetchPrePrepare(View(3), Height(1)), 0, 1),
    ViewChange: (CHANGE, 0, 4),
    StableCheckpoint: (StableCheckpoint(CERTIFICATE), 0, 4),
    InPlane: (InPlane(BLOCK.id, PREPREPARED, (), BLOCK.height, PREPREPARED, signature=b"s" * 64), 2048, 2),
    NewView: (NewView(View(4), (CHANGE, CHANGE)), 0, 5),
    Attestation: (ATTESTED, 0, 1),
    Aggregates: (Aggregates((VOTES,)), 0, 4),
    BeaconBlock: (BeaconBlock(BEACON), 512, 4),
    SignedAncestors: (SignedAncestors((BEACON, BLOCK), (b"p" * 64, b"q" * 64)), 2560, 6),
    Mined: (Mined(BLOCK), 2048, 1),
    TendermintProposal: (TendermintProposal(View(4), BLOCK, View(3), signature=b"s" * 64), 2048, 1),
    Standing: (Standing(CERTIFICATE, None, OVER, signature=b"s" * 64), 0, 7),
    Propose: (Propose(CHILD, LONGER, signature=b"s" * 64), 512, 7),
    Nullify: (Nullify(View(4), signature=b"s" * 64), 0, 1),
    Notarized: (Notarized(LONGER), 0, 7),
    Echo: (Echo(CERTIFICATE), 0, 4),
    FreshProposal: (FreshProposal(CHILD, CERTIFICATE, TIPS, None, signature=b"s" * 64), 512, 8),
    Reproposal: (Reproposal(View(5), TIPS, signature=b"s" * 64), 512, 8),
    Recovery: (Recovery(View(5), TIPS, signature=b"s" * 64), 0, 8),
    Advance: (Advance(CERTIFICATE, signature=b"s" * 64), 0, 4),
    SlotBlock: (SlotBlock(BLOCK, signature=b"s" * 64), 2048, 1),
    Skip: (Skip(View(4), True, signature=b"s" * 64), 0, 1),
    NotarizeFallback: (NotarizeFallback(View(3), Height(1), BLOCK.id, signature=b"s" * 64), 0, 1),
    Certificates: (KNOWN, 0, 7),
    TipTimeout: (TipTimeout(View(5), CERTIFICATE, TIPS, TIP, signature=b"s" * 64), 0, 8),
    Vertex: (VERTEX, 2048, 1),
    FetchVertices: (FetchVertices((b"n" * 32,), View(1), signature=b"s" * 64), 0, 1),
    Reminder: (Reminder(View(3), Height(1), BLOCK.id, signature=b"s" * 64), 0, 1),
    FetchRounds: (FetchRounds(((View(1), View(9)),), 32_000, signature=b"s" * 64), 0, 1),
    Vertices: (Vertices((VERTEX,), signature=b"s" * 64), 2048, 2),
    Car: (CAR, 512, 4),
    Acknowledge: (Acknowledge(ReplicaId(3), BATCH, signature=b"s" * 64), 0, 1),
    FetchBatches: (FetchBatches(BATCH, Height(0), signature=b"s" * 64), 0, 1),
    Batches: (Batches((CHILD, BLOCK), CAR, signature=b"s" * 64), 2560, 5),
    Prepare: (Prepare(View(5), CUT, (GAVE_UP_SLOT,), signature=b"s" * 64), 0, 5),
    Confirm: (Confirm(CUT, CERTIFICATE, signature=b"s" * 64), 0, 4),
    Commit: (Commit(CUT, CERTIFICATE, signature=b"s" * 64), 0, 4),
    GiveUp: (GAVE_UP_SLOT, 0, 4),
    FetchCuts: (FetchCuts(Height(0), Height(4), signature=b"s" * 64), 0, 1),
    Cuts: (Cuts((Proven(CUT, CERTIFICATE), Proven(CUT)), signature=b"s" * 64), 0, 4),
    AppendEntries: (AppendEntries(BLOCK, Height(0), signature=b"s" * 64), 2048, 1),
    LeaderHeartbeat: (LeaderHeartbeat(View(3), BLOCK.id, Height(1), Height(0), signature=b"s" * 64), 0, 1),
    RequestVote: (RequestVote(View(4), View(3), Height(1), True, signature=b"s" * 64), 0, 1),
    TimeoutNow: (TimeoutNow(View(3), signature=b"s" * 64), 0, 1),
    TransferVote: (TransferVote(View(4), View(3), Height(1), False, signature=b"s" * 64), 0, 1),
    Granted: (Granted(View(4), False, signature=b"s" * 64), 0, 1),
    Behind: (Behind(View(4), signature=b"s" * 64), 0, 1),
    Outdated: (Outdated(View(4), signature=b"s" * 64), 0, 1),
}
"""Each kind of message with the bytes of transactions beside it and the distinct signatures that it carries."""


@pytest.mark.parametrize("name", sorted(PROTOCOLS))
def test_every_message_of_every_protocol_survives_the_wire(name: str) -> None:
    protocol = load_protocol(name)
    decode = decoder(protocol.messages).decode
    for kind in protocol.messages:
        message, _, _ = SAMPLES[kind]
        received = decode(encode(message))
        assert type(received) is kind
        assert received == message


@pytest.mark.parametrize("kind", SAMPLES, ids=lambda kind: kind.__name__)
def test_an_envelope_weighs_its_encoding_and_its_transactions(kind: type[Message]) -> None:
    message, payload_bytes, signatures = SAMPLES[kind]
    envelope = Envelope(ReplicaId(3), message)
    assert envelope.size_bytes == len(encode(message)) + payload_bytes
    assert (message.payload_count > 0) == (payload_bytes > 0)
    assert len(envelope.signatures) == signatures
    assert envelope.valid is None


@pytest.mark.parametrize(("n", "bits"), [(4, 1), (8, 1), (9, 2), (4_000, 500)])
def test_an_aggregated_certificate_has_one_signature_and_a_bit_for_each_replica(n: int, bits: int) -> None:
    """Seen from outside: what is left of the message without its signers, plus what takes their place."""
    bare = replace(CERTIFICATE, signers=(), signatures=())
    rest = len(encode(Advance(bare, signature=b"s" * 96))) - 2  # two empty lists
    headers = 2 + (2 if bits < 256 else 3)
    one = Envelope(ReplicaId(3), Advance(CERTIFICATE, signature=b"s" * 64), aggregated=n)
    assert one.size_bytes == rest + headers + 96 + bits


def test_the_size_of_an_aggregated_certificate_does_not_depend_on_its_signers() -> None:
    signers = tuple(ReplicaId(i) for i in range(67))
    large = QuorumCertificate(View(3), signers, tuple(bytes([i]) * 64 for i in signers), "vote", Height(1), BLOCK.id)
    few, many = (Envelope(ReplicaId(0), Advance(each), aggregated=100) for each in (CERTIFICATE, large))
    assert few.size_bytes == many.size_bytes
    assert 15 * many.size_bytes < Envelope(ReplicaId(0), Advance(large)).size_bytes


@pytest.mark.parametrize("message", [SAMPLES[Vote][0], SAMPLES[SlotBlock][0]], ids=["vote", "block"])
def test_without_a_certificate_only_the_signature_is_longer(message: Message) -> None:
    alone, combined = (Envelope(ReplicaId(0), message, aggregated=n).size_bytes for n in (0, 4))
    assert combined - alone == 96 - 64


@pytest.mark.parametrize("other", ["hotstuff", "longest_chain"])
def test_a_decoder_refuses_what_its_protocol_does_not_know(other: str) -> None:
    with pytest.raises(msgspec.DecodeError):
        decoder(load_protocol(other).messages).decode(encode(SAMPLES[PrePrepare][0]))


@pytest.mark.parametrize("junk", [b"", b"\x00", b"\x93\xa4Vote\x01", b"\xc1" * 9])
def test_a_decoder_refuses_junk(junk: bytes) -> None:
    with pytest.raises(msgspec.DecodeError):
        decoder(load_protocol("pbft").messages).decode(junk)


def test_a_certificate_with_fewer_signatures_than_signers_cannot_be_decoded() -> None:
    good = encode(Proposal(CHILD, CERTIFICATE))
    bad = good.replace(b"\x93\xc4\x40" + b"a" * 64, b"\x92", 1)
    assert bad != good
    with pytest.raises(msgspec.DecodeError):
        decoder(load_protocol("hotstuff").messages).decode(bad)


def test_a_signature_covers_the_statement_and_the_domain_but_not_itself() -> None:
    vote: Any = SAMPLES[Vote][0]
    unsigned = replace(vote, signature=b"")
    assert signed_bytes(vote.statement(), b"d") == signed_bytes(unsigned.statement(), b"d")
    assert signed_bytes(vote.statement(), b"d") != signed_bytes(vote.statement(), b"e")
    other = replace(vote, block=BlockId(bytes(32)))
    assert signed_bytes(vote.statement(), b"d") != signed_bytes(other.statement(), b"d")


def test_statements_of_different_kinds_never_look_alike() -> None:
    statements = [signed_bytes(message.statement(), b"d") for message, _, _ in SAMPLES.values()]
    assert len(set(statements)) == len(statements)


def test_a_timeout_signs_its_view_and_that_of_its_certificate() -> None:
    timeout: Any = SAMPLES[Timeout][0]
    assert timeout.statement() == TimeoutVote(View(4), View(3))


def test_a_certificates_evidence_is_what_its_signers_signed() -> None:
    vote = Vote("vote", View(3), Height(1), BLOCK.id)
    assert list(CERTIFICATE.evidence()) == [(r, vote, s) for r, s in zip(SIGNERS, SIGNATURES, strict=True)]
    assert list(LONGER.dummies[0].evidence()) == [
        (r, Nullify(View(4)), s) for r, s in zip(SIGNERS, OTHERS, strict=True)
    ]
    assert [statement for _, statement, _ in GAVE_UP.evidence()] == [
        TimeoutVote(View(4), View(1)),
        TimeoutVote(View(4), View(3)),
        TimeoutVote(View(4), View(2)),
    ]
    assert [statement for _, statement, _ in OVER.evidence()] == [
        Vote("precommit", View(4), Height(1), block) for block in (BLOCK.id, NIL, BLOCK.id)
    ]
