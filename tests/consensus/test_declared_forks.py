"""A protocol declares leaders, forks and reversals apart, and may put data of its own into blocks."""

from copy import replace

import pytest

from quorbit.consensus.messages import LanePayload
from quorbit.node.wire import Envelope, decoder, encode
from quorbit.protocol import GENESIS, Ancestors, Block, Lottery, Payload, ProtocolFacts, body_of, with_body


@pytest.mark.parametrize(
    ("declared", "leaders", "forks", "reverts"),
    [
        ({}, True, False, False),
        ({"shape": Lottery()}, False, True, True),
        ({"leaderless": True}, False, False, False),
        ({"ordinary_forks": True}, True, True, False),
        ({"reversible_commits": True}, True, True, True),
    ],
)
def test_each_property_can_be_declared_alone(declared, leaders, forks, reverts):
    facts = ProtocolFacts(name="mine", **declared)
    assert (facts.has_leaders, facts.forks, facts.reverts) == (leaders, forks, reverts)
    assert facts.forks_until_final == (forks and not reverts)


@pytest.mark.parametrize("payload", [Payload(0, 2, 500), LanePayload(0, 2, 500, ((1, 0, 2),))])
def test_a_body_is_hashed_sent_and_counted_with_its_block(payload):
    plain, one, other = (
        Block(GENESIS.id, 1, 1, 0, each) for each in (payload, with_body(payload, bytes(99)), with_body(payload, b"x"))
    )
    assert len({plain.id, one.id, other.id}) == 3
    (received,) = decoder([Ancestors]).decode(encode(Ancestors((one,)))).blocks
    assert (received.id, body_of(received), received.payload.lanes) == (one.id, bytes(99), payload.lanes)
    assert Envelope(0, Ancestors((one,))).size_bytes > Envelope(0, Ancestors((plain,))).size_bytes + 99
    assert body_of(replace(one, payload=one.payload.emptied())) == bytes(99)
    assert body_of(plain) == b""
    assert b"body" not in encode(Ancestors((plain,)))
