"""An almost neutral change changes almost nothing, under every built-in protocol.

Each change takes a run just off a shortcut, such as that for equal stakes, or for a network without loss. Median
finality, throughput and median transaction latency must then move by under 10 %. Both runs have the same seed, and so
the same load, which leaves little sampling error.

A loss is neutral only if it would also have missed a warm connection's earlier messages. A higher one has shaped the
connection's window, whether or not it hits a packet of the run.
"""

from collections.abc import Callable
from dataclasses import dataclass, field
from math import inf

import numpy as np
import pytest

from quorbit import Result, simulate
from quorbit.consensus.replica import Dag, leaders_rotate
from quorbit.node.protocol_registry import BUILT_IN, load_protocol
from quorbit.protocol import Replica
from tests.laws.harness import Case

TOLERANCE, LEAST_BLOCKS = 0.1, 10
N, DELTA_MS = 6, 500
LONGER_DELTA = {"consensus.delta_ms": 8 * DELTA_MS}

EQUAL_DELAYS = {
    "shell": [],
    "duration_s": 3,
    "committee": [{"on": "laboratory", "count": N}],
    "network": {"model": "fixed", "delay_ms": 40},
    "workload": {"transactions_per_s": 100},
    "compute.signatures": "modelled",
}
CLIENTS = EQUAL_DELAYS | {"workload": {}, "client": [{"at": "lab/1", "transactions_per_s": 100}]}
LARGE_BLOCKS = EQUAL_DELAYS | {
    "duration_s": 5,
    "ground_stations": ["London", "New York", "Tokyo", "Sydney"],
    "committee": [{"on": "terrestrial"}],
    "network": {"model": "full", "transport": {"restart_after_idle": False}},
    "workload": {"block_bytes": 100_000},
}
UNLIMITED = LARGE_BLOCKS | {"network.terrestrial_rate_gbps": inf}
GOSSIP = UNLIMITED | {"network.model": "latency", "network.transport.kind": "tcp", "network.dissemination": "gossip"}
GOSSIP |= {"duration_s": 9, "network.transport.warm": True, "network.gossip": {"push": 0, "lazy": 3}}
# A block takes less time than the gap between two transactions, so leaders mostly wait.
WAITING = EQUAL_DELAYS | {"network.delay_ms": 1, "workload": {"transactions_per_s": 20}}
WAITING_FOR_CLIENTS = WAITING | {"workload": {}, "client": [{"at": "lab/1", "transactions_per_s": 20}]}
NO_EMPTY_BLOCKS, WINDOW = {"propose_empty": False}, {"window": 8}

SLOW_CHAINS = {
    "streamlet": ({}, 15),
    "alpenglow": ({}, 12),
    "longest_chain": ({"block_interval_s": 2, "confirmations": 3}, 120),
    "gasper": ({"slots_per_epoch": 4}, 45),
}
"""The parameters and the duration in seconds of the protocols that do not run at the speed of the network."""


def has_parameter(protocol, name):
    return name in load_protocol(protocol).Parameters.__struct_fields__


def case_of(protocol, settings, parameters):
    own, duration_s = SLOW_CHAINS.get(protocol, ({}, settings["duration_s"]))
    parameters = own | {name: value for name, value in parameters.items() if has_parameter(protocol, name)}
    consensus = {"protocol": protocol, "delta_ms": DELTA_MS, "parameters": parameters}
    return Case("smoke", {"consensus": consensus} | settings | {"duration_s": duration_s})


def nearly_equal_stakes(n):
    return {"committee.0.weight": [101] + [100] * (n - 1)}


def has_unequal_stakes(before, after):
    return [len(set(each.replicas["weight"].to_pylist())) for each in (before, after)] == [1, 2]


def lost_no_packet(before, after):
    transport = after.network.transport
    assert transport.large_added_ms is not None, "no message needed a congestion window"
    return after.scenario.network.loss > 0 and not transport.retransmitted_bytes and not after.network.drops


def has_finite_rate(before, after):
    return before.digest != after.digest


def used_uplinks(before, after):
    return before.network.uplink_utilisation is None and after.network.uplink_wait_ms is not None


def stayed_in_first_epoch(before, after):
    return before.epochs is None and after.epochs.handovers == 0 and after.epochs.schedule[0].blocks > 0


def has_idle_client(before, after):
    busy, idle = after.running.by_client.values()
    return busy.submitted > 0 and idle.submitted == 0


def met_no_timer(before, after):
    """A heartbeat would come after half of the timeout."""
    assert after.consensus.view_timeout_ms > before.consensus.view_timeout_ms
    longest_ms = max(np.diff(np.sort(each.blocks["proposed_ns"].to_numpy())).max() / 1e6 for each in (before, after))
    timeouts = before.consensus.view_changes + after.consensus.view_changes
    return not timeouts and longest_ms < before.consensus.view_timeout_ms / 2


def left_leaders_waiting(before, after):
    idle_ms = 1e3 * before.scenario.duration_s / before.consensus.committed_blocks
    return met_no_timer(before, after) and idle_ms > 3 * before.scenario.network.delay_ms


@dataclass(frozen=True)
class Change:
    base: dict
    change: dict
    saw_subject: Callable[[Result, Result], bool]
    parameters: dict = field(default_factory=dict)
    """Of both runs, as far as the protocol has them."""
    needs: str | None = None
    """A parameter without which this would repeat another change."""


RARE_LOSS = {"network.loss": 1e-9}
CHANGES = {
    "stakes": Change(EQUAL_DELAYS, nearly_equal_stakes(N), has_unequal_stakes),
    "loss_tcp": Change(LARGE_BLOCKS, RARE_LOSS, lost_no_packet, WINDOW),
    "loss_quic": Change(LARGE_BLOCKS | {"network.transport": {"kind": "quic"}}, RARE_LOSS, lost_no_packet, WINDOW),
    "loss_bbr": Change(LARGE_BLOCKS | {"network.transport.control": "bbr"}, RARE_LOSS, lost_no_packet, WINDOW),
    "loss_gossip": Change(GOSSIP, RARE_LOSS, lost_no_packet, WINDOW),
    "link_rate": Change(UNLIMITED, {"network.terrestrial_rate_gbps": 1e4}, has_finite_rate, WINDOW),
    "uplink": Change(UNLIMITED, {"committee.0.uplink_mbps": 1e7}, used_uplinks, WINDOW),
    "uplink_gossip": Change(GOSSIP, {"committee.0.uplink_mbps": 1e7}, used_uplinks, WINDOW),
    "epoch": Change(EQUAL_DELAYS, {"consensus.epochs": {"length_s": 1e5, "count": N}}, stayed_in_first_epoch),
    "idle_client": Change(CLIENTS, {"client.1": {"at": "lab/2", "transactions_per_s": 1e-6}}, has_idle_client),
    "delta": Change(EQUAL_DELAYS, LONGER_DELTA, met_no_timer),
    "delta_window": Change(EQUAL_DELAYS, LONGER_DELTA, met_no_timer, WINDOW, "window"),
    "delta_waiting": Change(WAITING, LONGER_DELTA, left_leaders_waiting, NO_EMPTY_BLOCKS, "propose_empty"),
    "delta_waiting_window": Change(WAITING, LONGER_DELTA, left_leaders_waiting, NO_EMPTY_BLOCKS | WINDOW, "window"),
    "delta_waiting_clients": Change(
        WAITING_FOR_CLIENTS, LONGER_DELTA, left_leaders_waiting, NO_EMPTY_BLOCKS, "propose_empty"
    ),
    "delta_waiting_batches": Change(
        WAITING | {"workload.batches.max_delay_ms": 5},
        LONGER_DELTA,
        left_leaders_waiting,
        NO_EMPTY_BLOCKS,
        "propose_empty",
    ),
}


def refuses_epochs(protocol):
    facts = load_protocol(protocol).facts
    return facts.forks or facts.by_plane or isinstance(facts.shape, Dag)


def applies(protocol, name):
    change = CHANGES[name]
    if change.change == LONGER_DELTA and not load_protocol(protocol).facts.responsive.startswith("yes"):
        return False  # its slots follow from Δ, or it has no Δ
    if name == "epoch":
        return not refuses_epochs(protocol)
    return change.needs is None or has_parameter(protocol, change.needs)


def figures_of(result):
    running = result.running
    assert result.ok
    assert running.finality_ms.count >= LEAST_BLOCKS
    found = {"finality": running.finality_ms.p50, "throughput": running.transactions_per_s}
    if not result.scenario.workload.block_bytes:  # otherwise a block's transactions arise with it
        found["latency"] = running.transaction_latency_ms.p50
    assert all(found.values())
    return found


@pytest.mark.validate
@pytest.mark.parametrize(
    ("protocol", "name"), [(protocol, name) for name in CHANGES for protocol in BUILT_IN if applies(protocol, name)]
)
@pytest.mark.ci_cases("raft-loss_tcp", "raft-delta_waiting")
@pytest.mark.ci_covers("protocol", "name")
def test_an_almost_neutral_change_moves_no_figure(protocol, name):
    change = CHANGES[name]
    base = case_of(protocol, change.base, change.parameters)
    changed = base.changed(change.change)
    before, after = simulate(base.load()), simulate(changed.load())
    commands = f"\n{base}\n{changed}"
    assert change.saw_subject(before, after), commands
    assert figures_of(after) == pytest.approx(figures_of(before), rel=TOLERANCE), commands


@pytest.mark.parametrize("protocol", [*filter(refuses_epochs, BUILT_IN)])
def test_the_protocols_without_a_case_for_epochs_refuse_them(protocol):
    base = case_of(protocol, EQUAL_DELAYS, {})
    assert base.try_load() is not None
    assert base.changed(CHANGES["epoch"].change).try_load() is None


def rotates(name):
    """Leaders that are drawn by lot are no rotation, and neither are miners."""
    protocol = load_protocol(name)
    return protocol.facts.has_leaders and leaders_rotate(protocol, protocol.Parameters())


def leaders_of_first_turns(case, n, monkeypatch):
    """Return the leaders that the replicas of a run look up for the first `n` turns."""
    look_up, asked = Replica.leader, {}

    def leader(replica, view):
        asked[view] = replica
        return look_up(replica, view)

    monkeypatch.setattr(Replica, "leader", leader)
    result = simulate(case.load())
    assert result.ok
    assert result.consensus.view_changes == 0
    replica = asked[min(asked)]
    assert len(set(replica.committee.stakes)) > 1
    first = replica.opening_view(replica.committee)
    # A stable leader has only one turn in a healthy run. Each change of leader would add one to the view.
    is_stable = replica.turn(replica.committee, first, None) is None
    views = range(first, first + n) if is_stable else sorted(view for view in asked if view >= first)
    by_turn = {replica.turn(replica.committee, view, 0): look_up(replica, view) for view in views}
    return [by_turn[turn] for turn in range(min(by_turn), min(by_turn) + n)]


SHORT_ROTATIONS = {("pbft", 7): 5, ("orbitbft", 7): 5}
"""The exceptions, with their numbers of leaders. Multiples of the golden ratio are only nearly even, and of all sizes
up to 200, they miss the law at this one, if views count from 0. Another rule would change the leaders of every released
scenario with stakes, although their shares are right."""


@pytest.mark.validate
@pytest.mark.parametrize("n", [4, 7, 10, 12, 20])
@pytest.mark.parametrize("protocol", [*filter(rotates, BUILT_IN)])
@pytest.mark.ci_cases("tendermint-10", "autobahn-10", "*-4")
def test_most_validators_with_nearly_equal_stakes_lead_in_the_first_rotation(protocol, n, monkeypatch):
    turn_s = {"streamlet": 1.0, "alpenglow": 3.0, "mysticeti": 0.05}.get(protocol, 0.13)
    settings = {"committee.0.count": n, "duration_s": round((n + 3) * turn_s, 2)} | nearly_equal_stakes(n)
    case = case_of(protocol, EQUAL_DELAYS, {}).changed(settings)
    leaders = leaders_of_first_turns(case, n, monkeypatch)
    if (protocol, n) in SHORT_ROTATIONS:
        assert len(set(leaders)) == SHORT_ROTATIONS[protocol, n]
    else:
        assert len(set(leaders)) >= 0.75 * n, f"{leaders}\n{case}"
