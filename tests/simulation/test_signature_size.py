"""`compute.signature_bytes`: every signature is sent at that size, in every engine and on both kinds of node."""

import asyncio

import pytest

from quorbit import simulate
from quorbit.consensus.messages import Vote, genesis_certificate
from quorbit.consensus.protocols.pbft import NewView, ViewChange
from quorbit.consensus.tally import Tally
from quorbit.node.trace_observers import Observer
from quorbit.node.wire import Envelope
from quorbit.scenario.unused.keys import unused_key_warnings
from tests.ideal import make_scenario
from tests.launch.instant_nodes import InstantNodes
from tests.laws import test_irrelevant_changes as engines
from tests.laws import test_stepped_nodes as stepped

ML_DSA = 2420
MORE = ML_DSA - 64


def tables(protocol="hotstuff", **compute):
    return {
        "duration_s": 0.2,
        "consensus": {"protocol": protocol},
        "committee": [{"on": "laboratory", "count": 4}],
        "network": {"model": "fixed", "delay_ms": 20},
        "workload": {"transactions_per_s": 0},
        "compute": {"signatures": "modelled", **compute},
    }


class Sizes(Observer):
    """Keeps the size of the last message of each kind."""

    def __init__(self):
        self.of = {}

    def sent(self, now_ns, envelope, due_ns, taken_ns):
        self.of[envelope.message.kind] = envelope.size_bytes


def sizes(**compute):
    seen = Sizes()
    simulate(make_scenario(tables(**compute)), observers=[seen])
    return seen.of


def test_a_vote_has_one_signature_and_a_proposal_also_those_of_its_certificate():
    usual, large = sizes(), sizes(signature_bytes=ML_DSA)
    assert sorted(large[kind] - usual[kind] for kind in usual) == [MORE, (1 + 3) * MORE]


def test_a_certificate_that_is_sent_twice_counts_twice():
    tally, block = Tally(3), genesis_certificate("commit").block
    *_, proof = (tally.add(at, Vote("commit", 1, 1, block, signature=bytes([at]) * 64)) for at in range(3))
    changes = tuple(ViewChange(2, at, proof, (), signature=bytes([10 + at]) * 64) for at in range(2))
    message = NewView(2, changes, signature=b"s" * 64)
    grown = Envelope(0, message, signature_bytes=ML_DSA).size_bytes - Envelope(0, message).size_bytes
    assert grown == (1 + 2 * (1 + 3)) * MORE


def test_aggregates_keep_their_size_and_the_key_is_named_as_unused():
    assert sizes(verification="aggregate", signature_bytes=ML_DSA) == sizes(verification="aggregate")
    (warning,) = unused_key_warnings(make_scenario(tables("alpenglow", signature_bytes=ML_DSA)))
    assert "compute.signature_bytes" in warning
    assert 'verification = "aggregate"' in warning


def test_the_predicted_stale_rate_knows_that_an_empty_block_is_large():
    def predicted(signature_bytes):
        chain = tables("longest_chain", signature_bytes=signature_bytes) | {"duration_s": 40}
        chain["consensus"]["parameters"] = {"block_interval_s": 2}
        chain["shell"] = [{"planes": 1, "satellites_per_plane": 12, "altitude_km": 2000, "inclination_deg": 53}]
        chain |= {"committee": [{"on": "orbit", "count": 4}], "network": {"isl_rate_gbps": 0.001}}
        return simulate(make_scenario(chain)).consensus.stale_rate.predicted

    assert predicted(17_088) > 2 * predicted(64)


@pytest.mark.validate
@pytest.mark.parametrize("name", ["votes over TCP", "mining", "gossip in arrays"])
def test_the_fast_engines_agree(name):
    case, expected = engines.SHORTCUTS[name]
    case = case.changed({"compute.signature_bytes": ML_DSA})
    fast, shortcuts = engines.run_fast(case)
    assert shortcuts == expected
    engines.compare_with_general_engine(case, fast)


HASHED = {"signature_bytes": ML_DSA, "hash_us_per_mb": 500_000}


@pytest.mark.validate
@pytest.mark.falls_behind
def test_stepped_nodes_agree():
    stepped.assert_same_on_nodes(*stepped.at_full_length(tables("simplex", **HASHED)))


def test_nodes_in_real_time_send_and_hash_the_same_sizes():
    scenario = make_scenario(tables("pbft", **HASHED))

    async def run():
        return InstantNodes(scenario, [(0,), (1,), (2,), (3,)]).run()

    on_nodes, virtual = asyncio.run(run()), simulate(scenario)
    assert on_nodes.consensus.finality_ms.p50 == pytest.approx(virtual.consensus.finality_ms.p50, abs=0.1)
    assert on_nodes.network.by_kind == virtual.network.by_kind
