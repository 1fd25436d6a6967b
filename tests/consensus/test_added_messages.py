"""Code that lists a protocol's messages as an earlier release had them works unchanged."""

import operator
from functools import reduce
from typing import TypeVar, get_args

import msgspec
import pytest

from quorbit import simulate
from quorbit.consensus.added_messages import with_added
from quorbit.consensus.epochs.messages import wire_messages, wrapper_type
from quorbit.consensus.protocols.raft import Behind, Raft, RequestVote
from quorbit.consensus.reminders import Reminder
from quorbit.node.protocol_registry import BUILT_IN, load_protocol
from quorbit.node.wire import decoder, encode
from quorbit.protocol import Message, Within
from tests.ideal import make_scenario

FIRST_MESSAGES = {
    "alpenglow": "Ancestors Certificates Fetch NotarizeFallback Skip SlotBlock Vote",
    "autobahn": "Acknowledge Batches Car Commit Confirm Cuts FetchBatches FetchCuts GiveUp Prepare Vote",
    "gasper": "Aggregates Attestation BeaconBlock Fetch SignedAncestors",
    "hotstuff": "Ancestors Fetch Proposal Timeout Vote",
    "hotstuff2": "Ancestors Fetch Proposal Timeout Vote",
    "jolteon": "Ancestors Fetch Proposal Timeout Vote",
    "longest_chain": "Ancestors Fetch Mined",
    "mahi_mahi": "FetchRounds FetchVertices Vertex Vertices",
    "minimmit": "Ancestors Fetch Notarized Nullify Propose Vote",
    "monadbft": "Advance Ancestors Fetch FreshProposal Recovery Reproposal TipTimeout Vote",
    "mysticeti": "FetchVertices Vertex Vertices",
    "orbitbft": "Ancestors Fetch InPlane NewView PrePrepare StableCheckpoint ViewChange Vote",
    "pbft": "Ancestors Fetch NewView PrePrepare StableCheckpoint ViewChange Vote",
    "raft": "Ancestors AppendEntries Fetch Granted LeaderHeartbeat Outdated RequestVote Vote",
    "simplex": "Ancestors Fetch Notarized Nullify Propose Vote",
    "streamlet": "Ancestors Echo Fetch Proposal Vote",
    "tendermint": "Ancestors Fetch Standing TendermintProposal Vote",
}
"""The messages of each protocol in its first release. Never extend a list: give a new type to `declare_added`."""


def first_messages(name):
    return tuple(kind for kind in load_protocol(name).messages if kind.__name__ in FIRST_MESSAGES[name].split())


def group_wrapper(listed):
    class Said(Within[reduce(operator.or_, listed)], frozen=True, array_like=True, tag=True):
        pass

    return Said


def carried_by(wrapper):
    (field,) = (each for each in msgspec.structs.fields(wrapper) if each.name == "message")
    return set(get_args(field.type))


@pytest.mark.parametrize("name", BUILT_IN)
def test_the_first_list_of_messages_carries_those_of_today(name):
    first, today = first_messages(name), load_protocol(name).messages
    assert set(wire_messages(first, None)) == set(today), "a new type needs declare_added"
    assert carried_by(group_wrapper(first)) == set(today)
    assert carried_by(wrapper_type(first, ())) == set(today)
    assert with_added(today) == today


@pytest.mark.parametrize("message", [Reminder(1, 1, b"block"), Behind(1)])
def test_a_node_decodes_an_added_message_in_an_old_wrapper(message):
    wrapper = group_wrapper(first_messages("raft"))
    sent = wrapper(b"all", message)
    assert decoder([wrapper]).decode(encode(sent)) == sent


def test_a_wrapper_may_stay_generic():
    Inner = TypeVar("Inner")

    class Mine(Within[Inner], frozen=True, array_like=True, tag=True):
        pass

    assert Reminder in carried_by(Mine[RequestVote])


def test_a_message_of_the_user_keeps_its_name():
    class Behind(Message, frozen=True, array_like=True, tag=True):
        pass

    assert decoder(with_added((RequestVote, Behind))).decode(encode(Behind())) == Behind()


def test_a_variant_with_the_first_list_sends_an_added_message():
    class Listing(Raft):
        messages = first_messages("raft")

    tables = {
        "duration_s": 2,
        "consensus": {"protocol": "raft", "delta_ms": 30},
        "committee": [{"on": "laboratory", "count": 3}],
        "network": {"model": "fixed", "delay_ms": 20, "loss": 0.3},
    }
    result = simulate(make_scenario(tables), protocol=Listing)
    assert result.safety.ok
    assert result.network.by_kind["behind"].messages
