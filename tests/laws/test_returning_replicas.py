"""A replica that returns takes part again: soon after a partition, loss or crash, it votes as the others do.

There is one exception. As in PBFT's paper, a replica that asked for a new view alone stays out until the others follow.
"""

from collections import defaultdict

import pytest

from quorbit import Observer, simulate
from quorbit.consensus.protocols.pbft import Pbft
from quorbit.consensus.protocols.raft import Raft
from quorbit.node.protocol_registry import BUILT_IN, load_protocol
from quorbit.result.stable_leader import replicas_with
from tests.laws.harness import Case, Tally, rng_for

CITIES = ["London", "Paris", "New York", "Tokyo", "Sydney", "Mumbai"]
FAULTS = {"partition": {}, "crash": {}, "loss": {"rate": 1.0}, "incoming_loss": {"rate": 1.0}}
SOON_S, WATCHED_S = 4, 3
ALONE = "asked for a new view alone"
PIPELINED = {"window": 4, "block_interval_ms": 100}


class SentKinds(Observer):
    """Records who sent each kind of message from `begin_s` on."""

    def __init__(self, begin_s):
        self.begin_ns, self.senders, self.proposals = begin_s * 1e9, defaultdict(set), set()

    def sent(self, now_ns, envelope, due_ns, taken_ns):
        if now_ns > self.begin_ns:
            self.senders[envelope.message.kind].add(envelope.sender)
            if envelope.message.proposes() is not None:
                self.proposals.add(envelope.message.kind)


def with_fault(protocol, kind, replica, window_s, parameters):
    count = 6 if load_protocol(protocol).facts.resilience == 5 else 4
    settings = {
        "ground_stations": CITIES[:count],
        "committee": [{"on": "terrestrial", "count": count}],
        "duration_s": window_s[1] + SOON_S + WATCHED_S,
        "workload.transactions_per_s": 0,
        "consensus": {"protocol": protocol, "delta_ms": 200, "parameters": parameters},
        "fault.0": {"kind": kind, "target": f"replica/{replica}", "window_s": window_s, **FAULTS[kind]},
    }
    return Case("smoke", settings)


def check_return(case, replica):
    """Assert that `replica` votes at the end of the run. Return "compared", or the reason of the exception."""
    scenario = case.load()
    protocol = load_protocol(scenario.consensus.protocol)
    kinds = SentKinds(scenario.duration_s - WATCHED_S)
    result = simulate(scenario, observers=[kinds])
    assert result.faults[0].effect.count, case
    if issubclass(protocol, Pbft) and replicas_with(result, "view change") == {replica}:
        return ALONE
    if any(kinds.senders[kind] == {replica} for kind in kinds.proposals) and protocol is Raft:
        return "compared"  # it has won an election, and a leader acknowledges nothing
    usual = {kind for kind, senders in kinds.senders.items() if len(senders - {replica}) > 1}
    votes = usual - kinds.proposals - {"fetch", "ancestors"} or usual  # in a DAG or a longest chain, blocks are votes
    assert votes, case
    assert not [kind for kind in votes if replica not in kinds.senders[kind]], case
    return "compared"


def draw_parameters(rng, protocol):
    if protocol == "longest_chain":
        return {"block_interval_s": 0.05}  # so that every miner finds a block while it is watched
    has_window = PIPELINED.keys() <= set(load_protocol(protocol).Parameters.__struct_fields__)
    return rng.choice([{}, PIPELINED]) if has_window else {}


@pytest.mark.quick_cases(1)
@pytest.mark.parametrize(
    ("kind", "replica", "window_s", "parameters", "expected"),
    [
        pytest.param("partition", 0, [0.5, 4], {"block_interval_ms": 500}, "compared", id="leader"),
        pytest.param("loss", 1, [0.5, 1.2], PIPELINED, "compared", id="pipelined"),
        pytest.param("partition", 1, [0.5, 3], {"block_interval_ms": 1000}, ALONE, id="follower"),
    ],
)
def test_a_pbft_replica_votes_again_unless_it_asked_for_a_view_alone(kind, replica, window_s, parameters, expected):
    assert check_return(with_fault("pbft", kind, replica, window_s, parameters), replica) == expected


@pytest.mark.validate
def test_the_representative_of_a_plane_votes_again_after_it_lost_the_lead():
    case = with_fault("orbitbft", "partition", 0, [0.5, 5], {"block_interval_ms": 500})
    in_planes = {"committee": [{"on": "star", "select": "spread", "count": 12}], "duration_s": 12}
    assert check_return(case.changed(in_planes), 0) == "compared"


@pytest.mark.validate
@pytest.mark.seeded
@pytest.mark.ci_cases("raft")
@pytest.mark.parametrize("protocol", BUILT_IN)
def test_a_replica_that_returns_votes_again(protocol):
    rng, tally = rng_for("returning", protocol), Tally()
    replicas = rng.sample([0, 0, 0, rng.randint(1, 3)], len(FAULTS))  # replica 0 leads first
    for kind, replica in zip(FAULTS, replicas, strict=True):
        begin_s = round(rng.uniform(0.5, 1), 2)
        end_s = round(begin_s + rng.uniform(1, 4), 2)
        case = with_fault(protocol, kind, replica, [begin_s, end_s], draw_parameters(rng, protocol))
        tally[check_return(case, replica)] += 1
    tally.check()


BEHIND_UPLINKS = {
    "direct": {"model": "full"},
    "announced": {"transport": {"kind": "tcp"}, "dissemination": "gossip", "gossip": {"push": 0}},
}


@pytest.mark.validate
@pytest.mark.ci_cases("hotstuff-*")
@pytest.mark.parametrize("way", BEHIND_UPLINKS)
@pytest.mark.parametrize("protocol", BUILT_IN)
def test_a_replica_behind_a_narrow_uplink_votes_again(protocol, way):
    tally = Tally()
    parameters = draw_parameters(None, protocol) if protocol == "longest_chain" else {}
    narrow = {"network": BEHIND_UPLINKS[way], "committee.0.uplink_mbps": 4, "workload": {"block_bytes": 10_000}}
    longer = {"consensus.delta_ms": 600, "duration_s": 20}  # for announcements, and for TCP's backoff
    for kind in FAULTS:
        case = with_fault(protocol, kind, 1, [1.7, 4.5], parameters).changed(narrow | longer)
        tally[check_return(case, 1)] += 1
    tally.check()
