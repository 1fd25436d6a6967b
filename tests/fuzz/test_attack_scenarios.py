"""The scenarios with two attackers, large blocks and slow uplinks are within the fault bound, and take effect."""

import random

import pytest

from quorbit import make_scenario, simulate
from quorbit.consensus.messages import MIN_ANSWER_BYTES, Ancestors, Fetch
from quorbit.fuzz.attack_scenarios import ATTACKS, BY_TWO, draw_attack
from quorbit.fuzz.draw import SLEEPERS, draw_for_campaign, faulty_replicas, is_within_fault_bound
from quorbit.node.protocol_registry import load_protocol
from quorbit.node.trace_observers import Observer


@pytest.mark.parametrize("name", ["pbft", "minimmit", "autobahn"])
@pytest.mark.parametrize("attack", ATTACKS)
def test_an_attack_is_valid_and_within_the_fault_bound(name, attack):
    tables = draw_attack(random.Random(1), name, attack)
    make_scenario(tables)
    assert is_within_fault_bound(tables, load_protocol(name).facts)
    assert len(faulty_replicas(tables)) == (2 if attack.endswith(BY_TWO) else 1)


class Fetches(Observer):
    def __init__(self):
        self.asked, self.answers = [], []

    def sent(self, now_ns, envelope, due_ns, taken_ns):
        if type(envelope.message) is Fetch and envelope.sender == 6:
            self.asked.append(envelope.to)
        elif type(envelope.message) is Ancestors:
            self.answers.append((envelope.sender, envelope.message.payload_bytes))


@pytest.mark.validate
def test_the_victim_asks_the_lure_first_and_gets_full_answers_from_the_other_attacker():
    tables, fetches = draw_attack(random.Random(2), "tendermint", "drip" + BY_TWO), Fetches()
    assert simulate(make_scenario(tables), observers=[fetches]).ok
    assert fetches.asked[0] == 4
    assert 4 not in dict(fetches.answers)
    assert dict(fetches.answers)[5] >= MIN_ANSWER_BYTES


def test_every_second_sleeper_has_a_follower_whose_uplink_is_slower_than_the_chain():
    plain, tables = (draw_for_campaign("pbft", 1, 4 + number) for number in (0, SLEEPERS))
    assert "follower" not in plain
    scenario = make_scenario(tables)
    chain_mbps = scenario.workload.transactions_per_s * scenario.workload.transaction_bytes * 8 / 1e6
    assert scenario.network.gsl_rate_mbps.up < chain_mbps < scenario.network.gsl_rate_mbps.down
    assert len(scenario.follower) == 1
