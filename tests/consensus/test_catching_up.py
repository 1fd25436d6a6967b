"""Whole runs in which a replica catches up: over thin links, and beside a Byzantine replica that hinders it."""

from itertools import pairwise

import pytest

from quorbit import Observer, simulate
from quorbit.consensus.protocols.orbitbft import InPlane, OrbitBft
from quorbit.consensus.protocols.pbft import PREPARE, Pbft, PrePrepare, StableCheckpoint
from quorbit.node.protocol_registry import PROTOCOLS, load_protocol
from quorbit.protocol import GENESIS, Ancestors, Block, Broadcast, ChainReplica, Payload, Send, SetTimer, Vote
from quorbit.starter.my_protocol import MyProtocol
from tests.consensus.broken_fetcher import count_unasked_answers
from tests.ideal import make_scenario
from tests.laboratory import constant, run_matrix

SLEEPER = 3
S = 10**9
REPLICAS = {"alpenglow": 6, "minimmit": 6, "hotstuff": 5}
"""The smallest committees that commit without one replica, where that is not four."""
CHAINS = [name for name in PROTOCOLS if issubclass(load_protocol(name), ChainReplica)]


class CatchUp(Observer):
    """The payload bytes that were proposed during a sleep and sent in answers, and the commits of each replica."""

    def __init__(self, sleep_s=(0, 0)):
        self.sleep_s, self.missed, self.fetched, self.commits = sleep_s, {}, 0, {}

    def proposed(self, now_ns, replica, block, message):
        if self.sleep_s[0] * S < now_ns < self.sleep_s[1] * S:
            self.missed[block.id] = block.payload.size_bytes

    def sent(self, now_ns, envelope, due_ns, taken_ns):
        if envelope.message.kind in ("ancestors", "vertices"):
            self.fetched += envelope.message.payload_bytes

    def committed(self, now_ns, replica, block):
        self.commits.setdefault(replica, []).append(now_ns)

    def longest_pause_s(self, begin_s, end_s):
        """The longest time without a commit that began in a period, at any replica but the sleeper."""
        pairs = (pair for replica, times in self.commits.items() if replica != SLEEPER for pair in pairwise(times))
        return max(after - before for before, after in pairs if begin_s * S < before < end_s * S) / S


def over_thin_links(protocol, sleeps_s, duration_s):
    """Satellites with links of 10 Mbit/s, a load of 0.6 Mbit/s, and Δ = 250 ms."""
    seen = CatchUp(sleeps_s[0])
    shell = {"name": "star", "pattern": "walker_star", "planes": 6, "satellites_per_plane": 11, "phasing": 2}
    scenario = {
        "duration_s": duration_s,
        "consensus": {"protocol": protocol, "delta_ms": 250},
        "committee": [{"on": "star", "select": "spread", "count": REPLICAS.get(protocol, 4)}],
        "shell": [shell | {"altitude_km": 780, "inclination_deg": 86.4}],
        "network": {"model": "links", "isl_rate_gbps": 0.01},
        # A DAG's sleeper would put its own 40 s of transactions into one block, which no link carries within Δ.
        # So would Gasper's, which proposes on its old head.
        "workload": {
            "transactions_per_s": 300,
            "block_max_bytes": 100_000 if protocol in ("mysticeti", "gasper") else 1_000_000,
        },
        "compute": {"signatures": "modelled"},
        "fault": [{"kind": "crash", "target": f"replica/{SLEEPER}", "window_s": each} for each in sleeps_s],
        "expect": {"progress_after_s": duration_s - 8},
    }
    if protocol == "mysticeti":  # as in the other protocols, a sleeper that leads then costs a timeout
        scenario["consensus"]["parameters"] = {"disconnect_ms": 1000 * duration_s}
    result = simulate(make_scenario(scenario), observers=[seen])
    assert result.ok, result.safety.violations
    return seen


@pytest.mark.validate
@pytest.mark.parametrize("protocol", [*CHAINS, "mysticeti"])
@pytest.mark.ci_cases("pbft", "hotstuff", "tendermint", "raft", "longest_chain", "gasper")
def test_a_sleeper_fetches_what_it_missed_once_and_does_not_hold_the_others_up(protocol):
    seen = over_thin_links(protocol, [[2, 42]], 64)
    assert 0.7 < seen.fetched / sum(seen.missed.values()) < 2
    if timeout_deltas := load_protocol(protocol).facts.timeout_deltas:
        # A sleeper that leads costs the others its views, asleep or catching up.
        assert seen.longest_pause_s(42, 64) < seen.longest_pause_s(3, 38) + timeout_deltas * 0.25


@pytest.mark.validate
def test_a_replica_that_is_never_awake_for_long_enough_still_catches_up():
    seen = over_thin_links("pbft", [[2, 42], [44.5, 45], [47.5, 48]], 64)
    assert seen.fetched < 1.2 * sum(seen.missed.values())


def naming_wrong_heights(protocol):
    """The protocol, in which the sleeper hears each block named under a wrong height by replica 0 before all else."""

    class Misled(protocol):
        def want(self, block_id, height, source):
            if self.me == SLEEPER:
                super().want(block_id, height + 1000, 0)
            return super().want(block_id, height, 1 if source == 0 else source)

    return Misled


@pytest.mark.quick_cases(4)
@pytest.mark.parametrize("protocol", [*CHAINS, "starter"])
def test_a_wrong_height_keeps_no_replica_from_catching_up(protocol):
    made = MyProtocol if protocol == "starter" else load_protocol(protocol)
    pace = {"longest_chain": {"block_interval_s": 0.1}, "gasper": {"slots_per_epoch": 4}}.get(protocol, {})
    result = run_matrix(
        "pbft" if protocol == "starter" else protocol,
        constant(REPLICAS.get(protocol, 4), 20),
        2.0,
        protocol_class=naming_wrong_heights(made),
        consensus={"delta_ms": 25, "parameters": pace},
        fault=[{"kind": "crash", "target": f"replica/{SLEEPER}", "window_s": [0.1, 0.8]}],
        expect={"progress_after_s": 1.3},
    )
    assert result.ok, result.safety.violations
    assert result.network.by_kind["ancestors"].messages > 0


def far_proposal(replica):
    view = next(view for view in range(10**6, 10**6 + 100) if replica.leader(view) == replica.me)
    return [Send(4, PrePrepare(view, Block(GENESIS.id, 1, view, replica.me, Payload(0, 0, 0))))]


def far_block_in_this_view(replica):
    return [Send(4, PrePrepare(0, Block(GENESIS.id, 1, 10**6, replica.me, Payload(0, 0, 0))))]


def invented_block_in_the_plane(replica):
    block = Block(GENESIS.id, 1, 10**6, replica.me, Payload(0, 0, 0))
    vote = InPlane(block.id, Vote(PREPARE, 0, 1, block.id), (), 1)
    return [Send(12, PrePrepare(block.view, block)), Broadcast(vote, (4,)), Send(4, Ancestors((block,)))]


@pytest.mark.parametrize(
    ("liar", "lie"), [(12, far_proposal), (0, far_block_in_this_view), (5, invented_block_in_the_plane)]
)
def test_a_far_view_does_not_keep_a_plane_from_agreeing_after_a_restart(liar, lie):
    """One plane of four has lost its representative, so that of replica 4 is needed."""

    class FarView(OrbitBft):
        def on_start(self, recovered):
            if self.me == liar:
                self.emit(*lie(self))
            else:
                super().on_start(recovered)

        def on_message(self, sender, message):
            if self.me != liar:
                super().on_message(sender, message)

    faults = [
        {"kind": "byzantine", "behaviour": "slow", "delay_ms": 0.001, "target": f"replica/{liar}", "window_s": [0]},
        {"kind": "crash", "target": "replica/4", "window_s": [0.3, 0.4]},
        *([{"kind": "crash", "target": "replica/12", "window_s": [0]}] if liar == 5 else []),
    ]
    consensus = {"delta_ms": 25, "parameters": {"plane_size": 4, "block_interval_ms": 200}}
    tables = {"consensus": consensus, "fault": faults, "expect": {"progress_after_s": 1.5}}
    result = run_matrix("orbitbft", constant(16, 20), 2.5, protocol_class=FarView, **tables)
    assert result.ok, result.safety.violations


def with_a_ground_follower(rates_mbps, block_bytes, faults, duration_s):
    """Four satellites that make a block every 250 ms, and a follower at a ground station."""
    shell = {"name": "star", "pattern": "walker_star", "planes": 6, "satellites_per_plane": 11, "phasing": 2}
    scenario = {
        "duration_s": duration_s,
        "consensus": {"protocol": "pbft", "delta_ms": 250, "parameters": {"block_interval_ms": 250}},
        "committee": [{"on": "star", "select": "spread", "count": 4}],
        "follower": [{"on": "ground"}],
        "ground_station": [{"name": "svalbard", "latitude_deg": 78.2, "longitude_deg": 15.4}],
        "shell": [shell | {"altitude_km": 780, "inclination_deg": 86.4}],
        "network": {"model": "links"} | ({"gsl_rate_mbps": rates_mbps} if rates_mbps else {}),
        "workload": {"block_bytes": block_bytes, "block_max_bytes": block_bytes},
        "compute": {"signatures": "modelled"},
        "fault": [{"kind": "crash", "target": target, "window_s": window_s} for target, window_s in faults.items()],
    }
    return simulate(make_scenario(scenario))


@pytest.mark.quick_cases(1)
@pytest.mark.parametrize("down_mbps", [100, 4])
def test_a_follower_catches_up_over_its_downlink_even_if_the_chain_fills_half_of_it(down_mbps):
    result = with_a_ground_follower({"up": 1, "down": down_mbps}, 62_500, {"gs/svalbard": [1, 4]}, 15)
    assert result.followers.most_behind <= 2


def test_a_ground_link_that_no_answer_crosses_does_not_slow_a_satellite_down():
    result = with_a_ground_follower({"up": 0.1, "down": 100}, 62_500, {"replica/3": [1, 6], "replica/2": [7]}, 10)
    assert result.consensus.longest_pause_ms < 1000


@pytest.mark.validate
def test_a_follower_that_was_down_for_three_seconds_catches_up_at_the_default_rates():
    """The chain's 96 Mbit/s are nearly the whole default uplink, which no answer crosses."""
    result = with_a_ground_follower(None, 3_000_000, {"gs/svalbard": [3, 6]}, 12)
    assert result.followers.most_behind <= 1


class LureAndDrip(Pbft):
    """Replica 4 shows replica 6 its newest commit and never answers. Replica 5 sends a block unasked every 1.8 Δ."""

    block = None

    def on_start(self, recovered):
        super().on_start(recovered)
        if self.me in (4, 5):
            self.emit(SetTimer("stop", 9_500_000_000), SetTimer("attack", 10 * S + (self.me == 5) * S * 9 // 10))

    def on_message(self, sender, message):
        if self.block is None:
            super().on_message(sender, message)

    def on_timer(self, timer):
        if timer == "stop":
            self.block = self.tree.final
        elif self.block is None:
            super().on_timer(timer)
        elif timer == "attack" and self.me == 4:
            self.emit(Send(6, StableCheckpoint(self.committed)))
        elif timer == "attack" and self.block.height:
            self.emit(Send(6, Ancestors((self.block,))), SetTimer("attack", self.delta_ns * 18 // 10))
            self.block = self.tree.parent(self.block)


@pytest.mark.validate
@pytest.mark.falls_behind
@pytest.mark.parametrize("unasked_answers_count", [False, True])
def test_two_liars_among_seven_hold_a_replica_only_if_unasked_answers_count(monkeypatch, unasked_answers_count):
    if unasked_answers_count:
        count_unasked_answers(monkeypatch)
    faults = [
        {"kind": "byzantine", "behaviour": "slow", "delay_ms": 0.001, "target": ["replica/4", "replica/5"]},
        {"kind": "crash", "target": "replica/6", "window_s": [1, 10]},
    ]
    tables = {"consensus": {"delta_ms": 500, "parameters": {"block_interval_ms": 200}}, "fault": faults}
    tables["workload"] = {"block_bytes": 40_000}
    result = run_matrix("pbft", constant(7, 20), 30, protocol_class=LureAndDrip, **tables)
    pause_ms = result.consensus.longest_pause_ms
    assert pause_ms > 20_000 if unasked_answers_count else pause_ms < 5000


@pytest.mark.validate
def test_a_dag_replica_stays_with_the_peer_whose_connection_is_warm():
    """A vertex takes over 2Δ on a cold connection, so each turn of another peer costs a timeout."""
    shell = {"name": "star", "pattern": "walker_star", "planes": 6, "satellites_per_plane": 11, "phasing": 2}
    scenario = {
        "duration_s": 15,
        "consensus": {"protocol": "mysticeti", "delta_ms": 500, "parameters": {"round_interval_ms": 250}},
        "committee": [{"on": "star", "select": "spread", "count": 4}],
        "shell": [shell | {"altitude_km": 780, "inclination_deg": 86.4}],
        "network": {"model": "links", "isl_rate_gbps": 1, "dissemination": "gossip", "transport": {"kind": "quic"}},
        "workload": {"block_bytes": 3_000_000, "block_max_bytes": 3_000_000, "transaction_bytes": 500},
        "compute": {"signatures": "modelled"},
        "fault": [{"kind": "crash", "target": "replica/1", "window_s": [3, 7]}],
    }
    seen = CatchUp()
    simulate(make_scenario(scenario | {"seed": 23}), observers=[seen])
    assert len(seen.commits[1]) > 0.9 * len(seen.commits[0])
