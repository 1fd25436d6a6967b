"""Connections on a path that is cut: when they give up, what they record, and what counts as their own delay."""

from types import SimpleNamespace

import msgspec
import numpy as np
import pytest

from quorbit import load_scenario
from quorbit.network.clock import VirtualClock
from quorbit.network.delay_map import Outage
from quorbit.network.delivery.channel import Drop
from quorbit.network.delivery.faults import FaultSpec, Strike
from quorbit.network.transport.over_links import LinkTransport
from quorbit.network.transport.silences import Silence
from quorbit.node.process.node_counters import NodeCounters, total
from quorbit.scenario.assumptions.network import connections as assumption
from tests.laboratory import MS
from tests.simulation.test_transport_runs import S, fault, stack

CUT = fault("partition", 31 * S)
"""Member 1 is cut off from 1 s to 31 s."""


def silences(connections):
    return list(connections.counters.silences.among(100, 100 * S))


@pytest.mark.parametrize("kind", ["tcp", "quic"])
def test_a_connection_gives_up_after_its_silence_and_dials_again(kind):
    channel, _, connections = stack(faults=CUT, kind=kind, give_up_ns=5 * S, handshake_trips=1, warm=True)
    sent_ns = range(S // 2, 34 * S, S // 2)
    due_ns = {at_ns: channel.carry_one(0, 1, 100, at_ns) for at_ns in sent_ns}
    assert connections.counters.silences.gave_up_ns == [at_s * S for at_s in (6, 11, 16, 21, 26, 31)]
    assert {due_ns[at_ns] for at_ns in sent_ns if S <= at_ns < 31 * S} == {Drop.PARTITION}
    assert due_ns[31 * S] == 31 * S + 150 * MS, "a handshake, also where connections start warm"


def test_a_cut_that_is_shorter_than_the_limit_loses_nothing():
    plain, limited = (stack(faults=fault("partition", 3 * S), **rules) for rules in ({}, {"give_up_ns": 5 * S}))
    assert limited.channel.carry_one(0, 1, 100, S) == plain.channel.carry_one(0, 1, 100, S) > 3 * S
    assert not limited.connections.counters.silences.gave_up_ns


def test_a_connection_whose_timer_expires_too_late_gives_up_although_its_path_is_back():
    channel, _, connections = stack(faults=CUT, give_up_ns=32 * S)
    assert [channel.carry_one(0, 1, 100, at_s * S) for at_s in (1, 32)] == [Drop.PARTITION, Drop.RESET]
    assert silences(connections) == [Silence(0, 1, S, 31 * S, 33 * S, 33 * S)]


def test_votes_to_many_need_the_same_handshake_after_giving_up():
    many, few = (stack(20, faults=CUT, give_up_ns=5 * S, handshake_trips=1, warm=True).channel for _ in range(2))
    targets = np.arange(1, 20)
    for at_ns in (0, 2 * S, 40 * S):
        due_ns = many.carry(0, targets, 100, at_ns).tolist()
        assert due_ns == few.carry_few(0, targets.tolist(), 100, at_ns)
    assert due_ns[:2] == [40 * S + 150 * MS, 40 * S + 50 * MS]


@pytest.mark.parametrize("cut", [{"faults": CUT}, {"outages": [Outage(S, 31 * S, frozenset({"lab/1"}))]}])
def test_the_silence_lasts_from_the_return_of_the_path_to_the_retransmission(cut):
    channel, _, connections = stack(**cut)
    due_ns = channel.carry_one(0, 1, 100, 2 * S)
    assert due_ns > 35 * S
    times_ns = (pytest.approx(at_ns, abs=1) for at_ns in (due_ns - 50 * MS, due_ns))
    assert silences(connections) == [(0, 1, 2 * S, 31 * S, *times_ns)]


@pytest.mark.parametrize("members", [2, 20], ids=["loop", "arrays"])
def test_neither_a_cut_nor_its_backlog_counts_as_a_cost_per_message(members):
    channel, _, connections = stack(members, faults=CUT)
    targets = np.arange(1, members)
    first_ns = channel.carry_one(0, 1, 1_000_000, 2 * S)
    last_ns = channel.carry(0, targets, 100, first_ns - 100 * MS)[0]
    assert connections.counters.messages == [members - 2, 0]
    channel.carry(0, targets, 100, last_ns + S)
    assert connections.counters.messages == [2 * members - 3, 0]
    (silence,) = silences(connections)
    assert silence.until_ns + S < silence.behind_until_ns == pytest.approx(last_ns, abs=1)


def test_a_path_that_returns_between_two_retransmissions_is_recorded():
    twice = FaultSpec(1, "partition", (Strike(33 * S, None, (1,)),), {})
    channel, _, connections = stack(faults=(*CUT, twice))
    assert channel.carry_one(0, 1, 100, 2 * S) == Drop.PARTITION
    assert silences(connections) == [Silence(0, 1, 2 * S, 31 * S, 33 * S, 33 * S)]


def test_a_crash_or_a_new_connection_ends_a_silence():
    crashing, reopened = stack(faults=CUT, down=((), ((33 * S, None),))), stack(faults=CUT)
    for each in (crashing, reopened):
        each.channel.carry_one(0, 1, 100, 2 * S)
    reopened.connections.reopen(0, [1], 31 * S)
    assert [each.until_ns for each in silences(crashing.connections)] == [33 * S]
    assert not silences(reopened.connections)


def test_a_reopened_connection_has_lost_only_what_was_sent_before():
    connections = stack().connections
    connections.watch_stalls()
    connections.reopen(0, [1], 31 * S)
    assert not connections.is_flowing(0, 1, 30 * S, 32 * S)
    assert connections.is_flowing(0, 1, 31 * S, 32 * S)
    assert connections.is_flowing(1, 0, 30 * S, 32 * S)


@pytest.mark.parametrize("give_up_s", [5, np.inf])
def test_a_burst_that_the_links_drop_waits_or_gives_up_in_the_same_way(give_up_s):
    clock, delivered_ns, lost_ns = VirtualClock(), [], []
    connections = stack(faults=CUT, give_up_ns=give_up_s * S).connections

    def make_fabric(on_drop):
        def send(source, target, size_bytes, burst, actions, now_ns):
            is_cut = S <= now_ns + 50 * MS < 31 * S
            arrive = (lambda burst, at_ns: on_drop(burst, "link_lost", at_ns)) if is_cut else actions[target]
            clock.at(now_ns + 50 * MS, arrive, burst)

        return SimpleNamespace(send=send)

    links = LinkTransport(clock, make_fabric, connections, 1e6, None, lambda *drop: lost_ns.append(drop[2]))
    for at_ns in (S - 10 * MS, 32 * S):
        links.carry(0, np.array([1]), 100, "vote", [lambda _, now_ns: delivered_ns.append(now_ns)] * 2, at_ns)
    clock.run(100 * S, 1000)
    if give_up_s == 5:
        assert lost_ns == connections.counters.silences.gave_up_ns == [6 * S - 10 * MS]
        assert delivered_ns == [32 * S + 50 * MS]
    else:
        (silence,) = silences(connections)
        assert delivered_ns == [pytest.approx(silence.until_ns + 50 * MS, abs=1)] * 2
        assert connections.counters.added_ns[False] < 100 * MS


def test_nodes_report_their_silences():
    channel, _, connections = stack(faults=CUT, give_up_ns=32 * S)
    channel.carry_one(0, 1, 100, S)
    saved = msgspec.msgpack.encode(NodeCounters(transport=connections.counters))
    log = total([msgspec.msgpack.decode(saved, type=NodeCounters)] * 2).transport.silences
    assert list(log.among(2, 100 * S)) == 2 * silences(connections) != []
    assert log.gave_up_ns == [33 * S] * 2


@pytest.mark.parametrize(
    ("kind", "give_up_s", "expected"),
    [
        ("'partition'", "inf", ["5"]),
        ("'outage'", "5", ["inf"]),
        ("'loss',rate=1.0", "45", ["5", "inf"]),
        ("'loss',rate=0.5", "inf", ["5"]),
        ("'loss',rate=0.4", "inf", []),
        ("'crash'", "inf", []),
    ],
)
def test_sensitivity_varies_the_limit_where_a_fault_cuts_links(kind, give_up_s, expected):
    key = "network.transport.give_up_s="
    settings = ["network.transport.kind=quic", key + give_up_s, f"fault.0={{kind={kind},target='replica/1'}}"]
    changes = (each.settings[0] for each in assumption(load_scenario("smoke", settings)).alternatives)
    assert [each.removeprefix(key) for each in changes if each.startswith(key)] == expected
