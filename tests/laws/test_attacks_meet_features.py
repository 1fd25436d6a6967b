"""An attack acts only through what it sends.

An attack that does nothing is an almost neutral change, beside every feature that lies outside the replica. And under
gossip, a proposal that reaches one honest replica spreads from there as an honest proposal would.
"""

from collections import Counter, defaultdict
from pathlib import Path

import pytest

from quorbit import Observer, simulate
from quorbit.consensus.byzantine import BEHAVIOURS
from quorbit.consensus.replica import Dag
from quorbit.node.protocol_registry import BUILT_IN, load_protocol
from quorbit.world.build import build_world
from tests.laws.harness import Case
from tests.laws.test_neutral_changes import (
    EQUAL_DELAYS,
    NO_EMPTY_BLOCKS,
    TOLERANCE,
    N,
    case_of,
    figures_of,
    has_parameter,
    refuses_epochs,
)
from tests.laws.test_stepped_nodes import assert_same_on_nodes

IDLE, ONLY_TO_VICTIMS = "attacks:Idle", "attacks:OnlyToVictims"
DELAY_NS = 40_000_000
COUNCIL = Path(__file__).parents[2] / "examples" / "groups" / "council.toml"


def attacked(case, behaviour, **keys):
    fault = {"kind": "byzantine", "behaviour": behaviour, "target": "replica/0"} | keys
    return case.changed({"fault": [fault], "consensus.protocol_folder": str(Path(__file__).parent)})


def gossip(**rules):
    return {"network.dissemination": "gossip", "network.gossip": rules}


# An attack that does nothing

CLIENTS = EQUAL_DELAYS | {"workload": {}, "client": [{"at": "lab/0", "transactions_per_s": 30}]}
LEDGER = CLIENTS | {"application": {"name": "ledger"}}
EPOCHS = {"consensus.epochs": {"length_s": 1.5, "lead_s": 0.5, "count": 4}, "committee.0.count": 8, "duration_s": 5}
SATELLITES = {
    "duration_s": 5,
    "shell": [{"name": "s", "planes": 4, "satellites_per_plane": 8, "altitude_km": 4000, "inclination_deg": 55}],
    "network": {"isl_max_range_km": 20_000},
    "workload": {"transactions_per_s": 100},
    "compute.signatures": "modelled",
}
LINKS = SATELLITES | {"committee": [{"on": "s", "count": N, "select": "spread"}], "network.model": "links"}
PLANES = SATELLITES | {"committee": [{"on": "s", "select": "all"}]}
COMPACT = {"network.compact": {"enabled": True, "misses": 0.5}}
FEATURES = {
    "clients": CLIENTS,
    "mempool": CLIENTS,
    "application": LEDGER,
    "batches": CLIENTS | {"workload.batches.max_delay_ms": 50},
    "unicast": EQUAL_DELAYS,
    "multicast": LINKS | {"network.dissemination": "multicast"},
    "flood": LINKS | {"network.dissemination": "flood"},
    "gossip": EQUAL_DELAYS | gossip(peers=3),
    "announcements": EQUAL_DELAYS | gossip(push=0) | {"duration_s": 6},
    "compact": EQUAL_DELAYS | gossip(peers=3) | COMPACT | {"duration_s": 7},
    "shreds": EQUAL_DELAYS | {"network.dissemination": "shreds", "network.shreds": {"data": 2, "parity": 2}},
    "groups": PLANES,
    "groups_gossip": PLANES | gossip(),
    "epochs": CLIENTS | EPOCHS,
    "epochs_application": LEDGER | EPOCHS,
    "epochs_quiet": CLIENTS | EPOCHS | {"client.0.transactions_per_s": 4},
}
LIMITED = ("mempool", "application", "batches", "epochs")
"""Their mempools have room for two thirds of the run's transactions."""


def applies(protocol, feature):
    facts = load_protocol(protocol).facts
    if feature.startswith("groups"):
        return facts.by_plane
    if feature == "epochs_quiet" and not has_parameter(protocol, "propose_empty"):
        return False
    if feature.startswith("epochs"):
        return not refuses_epochs(protocol)
    if feature == "batches":
        return not (facts.forks or isinstance(facts.shape, Dag))
    return not (feature == "application" and facts.reverts)


def healthy_case(protocol, feature):
    case = case_of(protocol, FEATURES[feature], NO_EMPTY_BLOCKS if feature == "epochs_quiet" else {})
    if protocol == "streamlet" and feature.startswith("epochs"):  # a block takes a second
        case = case.changed({"consensus.epochs.length_s": 5})
    if feature not in LIMITED:
        return case
    scenario = case.load()
    offered_bytes = scenario.client[0].transactions_per_s * scenario.duration_s * scenario.workload.transaction_bytes
    return case.changed({"workload.mempool_max_bytes": round(2 / 3 * offered_bytes)})


class HonestCommits(Observer):
    def __init__(self):
        self.times_ns = {}

    def committed(self, now_ns, replica, block):
        if replica != 0:
            self.times_ns[replica, block.height, block.proposer, block.payload.count] = now_ns


@pytest.mark.validate
@pytest.mark.parametrize(
    ("protocol", "feature"), [(each, feature) for feature in FEATURES for each in BUILT_IN if applies(each, feature)]
)
@pytest.mark.ci_cases("mysticeti-mempool", "hotstuff-epochs_application", "raft-epochs", "raft-epochs_quiet")
@pytest.mark.ci_covers("protocol", "feature")
def test_an_attack_that_does_nothing_moves_no_figure(protocol, feature):
    healthy = healthy_case(protocol, feature)
    idle = attacked(healthy, IDLE)
    expected, found = HonestCommits(), HonestCommits()
    before, after = simulate(healthy.load(), observers=[expected]), simulate(idle.load(), observers=[found])
    commands = f"\n{healthy}\n{idle}"
    assert [fault.behaviour for fault in after.faults] == [IDLE]
    assert feature.startswith("epochs") == bool(before.epochs and before.epochs.handovers)
    assert after.network.by_kind == before.network.by_kind, commands
    # An attack's messages follow its replica's other effects, which can reorder simultaneous events at a checkpoint.
    slack_ns = 1_000_000 if feature == "epochs_application" else 0
    assert found.times_ns == pytest.approx(expected.times_ns, rel=0, abs=slack_ns), commands
    # Figures leave out the attacker's commits. With compact blocks, the six replicas commit whole
    # delays apart, so that a quantile of the other five can differ by one delay.
    tolerance = {"abs": DELAY_NS / 1e6} if feature == "compact" else {}
    assert figures_of(after) == pytest.approx(figures_of(before), rel=TOLERANCE, **tolerance), commands


@pytest.mark.validate
@pytest.mark.parametrize("behaviour", [IDLE, "replay"])
def test_an_overload_drops_as_much_at_an_attacker(behaviour):
    limits = {"workload.mempool_max_bytes": 5000, "workload.block_max_bytes": 1000, "client.0.transactions_per_s": 100}
    healthy = case_of("pbft", CLIENTS | limits, {})
    cases = healthy, attacked(healthy, behaviour)
    before, after = (simulate(case.load()).workload.dropped["mempool_full"] for case in cases)
    assert after == before > 20


class Applied(Observer):
    def __init__(self):
        self.positions = {}

    def applied(self, now_ns, replica, execution):
        self.positions[replica] = execution.position


@pytest.mark.validate
def test_no_observer_sees_an_attackers_application_follow_the_chain():
    seen = Applied()
    simulate(attacked(case_of("pbft", LEDGER | {"duration_s": 0.5}, {}), IDLE).load(), observers=[seen])
    assert seen.positions[0] == 0 < seen.positions[1]


@pytest.mark.validate
def test_an_attack_that_does_nothing_keeps_a_councils_proposals_in_the_council():
    council = {"consensus.protocol": "elected:Elected", "consensus.parameters": {"seats": 4}, "duration_s": 1}
    healthy = Case(str(COUNCIL), EQUAL_DELAYS | gossip() | council | {"fault": []})
    # An attack's module would have to lie beside the protocol's, so this one is a behaviour that begins too late.
    before = simulate(healthy.load())
    leader = before.blocks["proposer"][0].as_py()
    fault = {"kind": "byzantine", "behaviour": "replay", "target": f"replica/{leader}", "window_s": [0.9999, 1]}
    after = simulate(healthy.changed({"fault": [fault]}).load())
    assert after.network.gossip == before.network.gossip
    assert after.consensus.committed_blocks == before.consensus.committed_blocks > 0


# Gossip

WAYS = {"push": gossip(), "announcements": gossip(push=0), "compact": gossip() | COMPACT}
"""All replicas are peers, so a proposal takes at most three delays from one to the next."""


class Proposals(Observer):
    """Records when each proposal of an attacker left, and when it first reached each other replica."""

    def __init__(self, attacker):
        self.attacker, self.sent_ns, self.arrived_ns = attacker, {}, defaultdict(dict)

    def sent(self, now_ns, envelope, due_ns, taken_ns):
        if envelope.sender == self.attacker and envelope.message.proposes() is not None:
            self.sent_ns.setdefault(envelope.message, now_ns)

    def received(self, now_ns, replica, envelope):
        if envelope.sender == self.attacker and envelope.message.proposes() is not None:
            self.arrived_ns[envelope.message].setdefault(replica, now_ns)

    def delays(self, before_ns):
        """Return for each early proposal after how many network delays it reached each replica."""
        return [
            {replica: round((at_ns - sent_ns) / DELAY_NS) for replica, at_ns in self.arrived_ns[message].items()}
            for message, sent_ns in self.sent_ns.items()
            if sent_ns < before_ns
        ]


def delays_of_proposals(case, attacker=0):
    scenario, proposals = case.load(), Proposals(attacker)
    result = simulate(scenario, observers=[proposals])
    assert result.safety.failures().keys() <= {"progress", "something happened"}, case
    delays = proposals.delays(scenario.duration_s * 1e9 - 8 * DELAY_NS)
    assert delays, f"the attacker proposed nothing\n{case}"
    return delays


@pytest.mark.validate
@pytest.mark.parametrize("way", WAYS)
@pytest.mark.parametrize("protocol", BUILT_IN)
@pytest.mark.ci_covers("protocol", "way")
def test_a_proposal_for_one_replica_reaches_all_one_hop_later(protocol, way):
    base = case_of(protocol, EQUAL_DELAYS | WAYS[way], {})
    attacker = simulate(base.load()).blocks["proposer"][0].as_py()
    victim = (attacker + 2) % N
    case = attacked(base, ONLY_TO_VICTIMS, target=f"replica/{attacker}", victims=f"replica/{victim}")
    # A compact block takes two more delays if its receiver lacks transactions.
    first, hop = {"push": ({1}, {1}), "announcements": ({1}, {3}), "compact": ({1, 3}, {1, 3})}[way]
    for delays in delays_of_proposals(case, attacker):
        assert delays.keys() == set(range(N)) - {attacker}, case
        assert (given := delays.pop(victim)) in first, case
        assert {each - given for each in delays.values()} <= hop, case


NO_PROPOSALS = ("silent", "silent_leader", "drip", "censor", "wrong_signature")
"""The first three send none, a censor needs clients and broadcasts its blocks, and the last has a test of its own."""


@pytest.mark.validate
@pytest.mark.parametrize("way", WAYS)
@pytest.mark.parametrize("behaviour", [name for name in BEHAVIOURS if name not in NO_PROPOSALS])
@pytest.mark.ci_cases("equivocate-*", "twins-push", "withhold_block-compact")
@pytest.mark.ci_covers("behaviour", "way")
def test_every_honest_replica_gets_each_proposal_of_a_behaviour(behaviour, way):
    protocol = "longest_chain" if BEHAVIOURS[behaviour].suits == "mining" else "hotstuff"
    base = case_of(protocol, EQUAL_DELAYS | WAYS[way], {})
    if protocol == "longest_chain":
        base = base.changed({"committee.0.weight": [N] + [1] * (N - 1)})
    base = base.changed({"consensus.delta_ms": 150, "duration_s": 2 * base.settings["duration_s"]})
    # With these manners, the assembler sends its proposals only to replicas 1 and 2.
    keys = {"habits": ["Timeout manners=8"]} if behaviour == "assembler" else {}
    case = attacked(base, behaviour, **keys)
    for delays in delays_of_proposals(case):
        assert delays.keys() == set(range(1, N)), case


SILENT_ENDS = {
    "unicast": ({}, {}),
    "accomplice": (gossip(), {"target": ["replica/0", "replica/2"]}),
}


@pytest.mark.parametrize(("settings", "keys"), SILENT_ENDS.values(), ids=SILENT_ENDS)
def test_only_an_honest_replica_under_gossip_passes_a_proposal_on(settings, keys):
    base = case_of("pbft", EQUAL_DELAYS | settings | {"committee.0.count": 7, "duration_s": 0.5}, {})
    assert delays_of_proposals(attacked(base, ONLY_TO_VICTIMS, victims="replica/2", **keys)) == [{2: 1}]


def test_a_replica_whose_own_attack_comes_later_passes_a_proposal_on():
    base = case_of("pbft", EQUAL_DELAYS | gossip() | {"committee.0.count": 7, "duration_s": 0.5}, {})
    first = {"kind": "byzantine", "behaviour": ONLY_TO_VICTIMS, "target": "replica/0", "victims": "replica/2"}
    later = {"kind": "byzantine", "behaviour": "replay", "target": "replica/2", "window_s": [0.49]}
    case = attacked(base, ONLY_TO_VICTIMS).changed({"fault": [first, later]})
    assert delays_of_proposals(case)[0].keys() == set(range(1, 7))


@pytest.mark.validate
def test_a_proposal_with_a_wrong_signature_is_not_passed_on():
    case = attacked(case_of("pbft", EQUAL_DELAYS | gossip() | {"duration_s": 0.5}, {}), "wrong_signature")
    result = simulate(case.load())
    assert result.network.gossip.bodies == result.network.by_kind["pre_prepare"].messages == N - 1


@pytest.mark.validate
@pytest.mark.parametrize(("settings", "least", "most"), [(gossip(), 0.9, 1), ({}, 0, 0.5)], ids=["gossip", "unicast"])
def test_withheld_blocks_harm_only_without_gossip(settings, least, most):
    healthy = case_of("tendermint", EQUAL_DELAYS | settings | {"duration_s": 5}, {})
    cases = healthy, attacked(healthy, "withhold_block")
    before, after = (simulate(case.load()).consensus.committed_blocks for case in cases)
    assert least * before <= after <= most * before


@pytest.mark.validate
def test_a_replayed_proposal_is_delivered_but_does_not_spread_again():
    healthy = case_of("pbft", EQUAL_DELAYS | gossip() | {"duration_s": 1}, {})
    before, after = (simulate(case.load()).network for case in (healthy, attacked(healthy, "replay")))
    assert after.by_kind["pre_prepare"].messages > before.by_kind["pre_prepare"].messages
    assert after.gossip == before.gossip


class CopiesOfFirstBlock(Observer):
    def __init__(self):
        self.copies = Counter()

    def received(self, now_ns, replica, envelope):
        if (block := envelope.message.proposes()) is not None and block.height == 1:
            self.copies[replica] += 1


@pytest.mark.validate
def test_an_attackers_own_copy_is_delivered_although_gossip_was_faster():
    case = attacked(case_of("pbft", EQUAL_DELAYS | gossip() | {"duration_s": 0.5}, {}), "attacks:LateForOne")
    seen = CopiesOfFirstBlock()
    simulate(case.load(), observers=[seen])
    assert seen.copies == {1: 1, 2: 2, 3: 1, 4: 1, 5: 1}


@pytest.mark.validate
def test_a_schedule_of_twins_holds_under_gossip():
    """The attacker leads the first round, in which replica 3 is cut off from both of its copies."""
    base = case_of("pbft", EQUAL_DELAYS | gossip() | {"committee.0.count": 4, "duration_s": 0.5}, {})
    case = attacked(base, "twins", leaders=[0], partitions=[[[0, 1, 2, 4], [3]]])
    assert delays_of_proposals(case)[0] == {1: 1, 2: 1}


# Engines


@pytest.mark.validate
@pytest.mark.parametrize(
    ("protocol", "duration_s", "reason"),
    [("hotstuff", 0.5, "batched votes do not support gossip"), ("longest_chain", 20, "Byzantine replicas")],
)
def test_the_batched_engines_leave_gossip_with_an_attacker_to_the_general_one(protocol, duration_s, reason):
    base = case_of(protocol, EQUAL_DELAYS | gossip(), {}).changed({"committee.0.count": 100, "duration_s": duration_s})
    result = simulate(attacked(base, "withhold_block").load())
    assert result.engine.name == "events"
    assert reason in result.engine.ruled_out


@pytest.mark.validate
@pytest.mark.falls_behind
@pytest.mark.parametrize(
    ("feature", "behaviour"),
    [
        ("compact", ONLY_TO_VICTIMS),
        ("announcements", "equivocate"),
        ("mempool", "replay"),
        ("epochs_application", "replay"),
    ],
)
@pytest.mark.ci_cases("compact-*", "epochs_application-*")
def test_stepped_nodes_agree(feature, behaviour):
    world = build_world(attacked(healthy_case("tendermint", feature), behaviour).load())
    stepped = assert_same_on_nodes(world, simulate(world.scenario, sky=world))
    assert not stepped.workload.dropped
