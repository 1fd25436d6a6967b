"""Miners with and without an event for each arrival make the same run."""

import random
import signal
from itertools import pairwise
from pathlib import Path
from typing import Any

import pytest

from quorbit.consensus import rival_branches
from quorbit.node.trace_observers import Observer
from quorbit.result.model import Result
from quorbit.scenario import Scenario
from quorbit.virtual import simulation
from quorbit.virtual.assemble import Machine, assemble
from quorbit.virtual.batched_mining import engine as mining
from quorbit.virtual.batched_mining import fixed_point
from quorbit.virtual.batched_mining.arrival_table import NeedsEventsError
from quorbit.virtual.event_loop import Progress
from quorbit.virtual.simulation import simulate
from quorbit.world.build import build_world
from tests.cases import RUNS, SEED, sized, validated
from tests.ideal import make_scenario
from tests.interrupted import interrupted_run

REGIONS = Path(__file__).parents[2] / "scenarios" / "data" / "internet_2019.csv"
NAMES = ("NORTH_AMERICA", "EUROPE", "JAPAN", "AUSTRALIA")


class Runs:
    """Counts the runs of lazy miners that came to their end."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self.ended = 0
        self._monkeypatch = monkeypatch
        mine = mining.mine

        def counted(*details: Any) -> None:
            mine(*details)
            self.ended += 1

        monkeypatch.setattr(simulation, "mine", counted)
        # Small runs and dense ones are faster with events.
        monkeypatch.setattr(mining, "MIN_ARRIVALS", 0)
        monkeypatch.setattr(fixed_point, "ROUND_COST", 0)

    def both(self, scenario: Scenario) -> tuple[Result, Result]:
        """A run with lazy miners, if it can have some, and one with events."""
        world = build_world(scenario)
        lazy = simulate(scenario, sky=world)
        with self._monkeypatch.context() as patch:
            patch.setattr(simulation, "why_mining_needs_events", lambda setup: "they are asked for")
            return lazy, simulate(scenario, sky=world)


@pytest.fixture
def runs(monkeypatch: pytest.MonkeyPatch) -> Runs:
    return Runs(monkeypatch)


def assert_same(lazy: Result, events: Result) -> None:
    """Everything is equal but what the engine says of itself, and it counts the same deliveries."""
    one, other = lazy.to_dict(), events.to_dict()
    assert one["engine"]["deliveries"] == other["engine"]["deliveries"]
    del one["engine"], other["engine"]
    assert one == other
    assert lazy.digest == events.digest
    assert lazy.arrivals.equals(events.arrivals)
    assert lazy.blocks.equals(events.blocks)
    assert lazy.messages.equals(events.messages)


def assert_same_until_batched(draw_tables, seed: int, runs: Runs) -> None:
    """Compare drawn scenarios until batched mining has finished one, since a fallback compares events with events."""
    rng, ended_before = random.Random(seed), runs.ended
    for _ in range(30):
        assert_same(*runs.both(make_scenario(draw_tables(rng))))
        if runs.ended > ended_before:
            return
    pytest.fail("batched mining never ran to the end")


def draw(rng: random.Random) -> dict[str, Any]:
    """Up to forty miners who find blocks faster or slower than these spread."""
    gossips = rng.random() < 0.5
    interval_s = rng.choice((1, 4, 30) if gossips else (0.05, 0.3, 4))
    n = rng.randint(2, 40)
    sign_us, verify_us = rng.choice(((0, 0), (50, 130), (0, 130), (50, 0), (3_000, 9_000)))
    tables: dict[str, Any] = {
        "duration_s": round(interval_s * rng.uniform(5, 150), 3),
        "seed": rng.randrange(1000),
        "consensus": {
            "protocol": "longest_chain",
            "delta_ms": rng.choice((50, 1_000, 60_000)),
            "parameters": {"block_interval_s": interval_s, "confirmations": rng.choice((1, 2, 3, 6))},
        },
        "committee": [{"on": "laboratory", "count": 1, "weight": float(rng.randint(0, 3) or 1)} for _ in range(n)],
        "workload": {"transactions_per_s": rng.choice((0, 20, 500)), "transaction_bytes": 250},
        "compute": {"signatures": "modelled", "sign_us": sign_us, "verify_us": verify_us},
    }
    return tables | (draw_gossip(rng, tables) if gossips else draw_direct(rng, tables))


def draw_direct(rng: random.Random, tables: dict[str, Any]) -> dict[str, Any]:
    """Copies to everybody."""
    networks: tuple[dict[str, Any], ...] = (
        {"model": "fixed", "delay_ms": rng.choice((0.5, 20, 50))},
        {"model": "normal", "delay_mean_ms": rng.choice((2, 40)), "delay_std_ms": rng.choice((1, 20))},
        {"model": "uniform", "delay_low_ms": 0, "delay_high_ms": 90},
    )
    return {"network": rng.choice(networks)}


def draw_gossip(rng: random.Random, tables: dict[str, Any]) -> dict[str, Any]:
    """Gossip between regions, with and without compact blocks, of which some receivers lack a part."""
    n = len(tables["committee"])
    committee = [member | {"region": rng.choice(NAMES)} for member in tables["committee"]]
    compact: dict[str, Any] = {"enabled": rng.random() < 0.7, "reference_bytes": 9}
    if compact["enabled"]:
        compact["receiver"] = [
            {"name": "some", "misses": 0.4, "missing": [0.001, 0.05, 0.3]},
            {"name": "few", "misses": 0.1, "missing": 0.1},
        ]
        committee = [member | {"receiver": rng.choice(("some", "few", "whole"))} for member in committee]
    return {
        "committee": committee,
        "network": {
            "model": "internet",
            "regions_file": str(REGIONS),
            "uplink": rng.choice(("until_sent", "until_arrival")),
            "small_message_ms": rng.choice((0, 8)),
            "processing_us_per_hop": rng.choice((0, 2_000)),
            "validation_us": rng.choice((0, 0, 2_000, 200_000)),
            "dissemination": "gossip",
            "gossip": {"peers": rng.choice((3, 4, 8)), "push": 0, "lazy": n, "retry_ms": 0},
            "compact": compact,
        },
    }


def draw_realistic(rng: random.Random) -> dict[str, Any]:
    """Any gossip or none, over any transport or none, in a network with equal, random or regional delays."""
    tables = draw(rng)
    network = tables["network"]
    interval_s = tables["consensus"]["parameters"]["block_interval_s"]
    tables["duration_s"] = min(tables["duration_s"], 40 * interval_s)
    tables["consensus"]["delta_ms"] = rng.choice((1_000, 60_000))
    if rng.random() < 0.75:
        timers = (
            {"retry_ms": 300},
            {"heartbeat_ms": 70},
            {"sleep_ms": 20, "flush_ms": 10},
            {"rounds": 2, "round_ms": 50},
        )
        gossip = {"peers": rng.choice((3, 8)), "push": rng.choice((0, 2, 8)), "lazy": rng.choice((3, 8))}
        network |= {"dissemination": "gossip", "gossip": gossip | {"retry_ms": 0} | rng.choice(({}, *timers))}
        network["validation_us"] = rng.choice((0, 2_000))
    transports = {"kind": "tcp"}, {"kind": "quic"}, {"kind": "tcp", "warm": True, "restart_after_idle": False}
    if rng.random() < 0.7:
        network["transport"] = rng.choice(transports) | {"lanes": rng.choice(("one", "by_type"))}
    return tables


def draw_flood(rng: random.Random) -> dict[str, Any]:
    """Miners in orbit and on the ground, over links that are slow, have little room, and come and go."""
    interval_s, seconds = rng.choice((0.05, 0.4, 4)), rng.choice((0.1, 0.7, 15))
    shell = {
        "name": "s",
        "pattern": rng.choice(("walker_star", "walker_delta")),
        "planes": rng.choice((5, 7)),
        "phasing": 1,
    }
    shell |= {"isl": rng.choice(("plus_grid", "nearest")), "satellites_per_plane": 11}
    shell |= {"altitude_km": rng.choice((780, 1_400)), "inclination_deg": 86.4}
    committee: list[dict[str, Any]] = [{"on": "s", "select": "spread", "count": rng.randint(2, 45)}]
    if rng.random() < 0.5:
        committee.append({"on": "s", "select": "spread", "count": rng.randint(1, 9)})  # two at one satellite
    if rng.random() < 0.5:
        committee.append({"on": "ground", "select": "all"})
    sign_us, verify_us = rng.choice(((0, 0), (50, 130), (2_000, 5_000)))
    places = ((67.9, 20.2), (-0.2, -78.5), (35.7, 139.7))
    return {
        "duration_s": round(interval_s * rng.uniform(5, 100), 3),
        "seed": rng.randrange(1000),
        "consensus": {
            "protocol": "longest_chain",
            "delta_ms": rng.choice((1_000, 60_000)),
            "parameters": {"block_interval_s": interval_s, "confirmations": rng.choice((1, 3))},
        },
        "committee": committee,
        "shell": [shell],
        "ground_station": [
            {"name": f"g{number}", "latitude_deg": latitude, "longitude_deg": longitude}
            for number, (latitude, longitude) in enumerate(places)
        ],
        "workload": {"transactions_per_s": rng.choice((0, 2_000)), "block_max_bytes": 200_000},
        "compute": {"signatures": "modelled", "sign_us": sign_us, "verify_us": verify_us},
        "network": {
            "model": "links",
            "dissemination": "flood",
            "validation_us": rng.choice((0, 0, 1_000, 70_000)),
            "update_interval_s": min(1.0, seconds),
            "reconfiguration_interval_s": seconds,
            "isl_acquisition_s": rng.choice((0, 0, 2)),
            "isl_rate_gbps": rng.choice((0.004, 0.2, 25, float("inf"))),
            "isl_buffer_mb": rng.choice((0.3, 1_000)),
            "isl_busy": rng.choice((0, 0, 0.5)),
            "isl_burst_mb": 0.1,
            "processing_us_per_hop": rng.choice((0, 300)),
            "gsl_policy": rng.choice(("all", "best")),
            "ground_relay": rng.random() < 0.3,
        },
    }


# The last two end while a block spreads, and extend a branch that contradicts the commits of others.
@pytest.mark.quick_cases(1)
@pytest.mark.parametrize("seed", [*range(16), 314, 318])
@pytest.mark.ci_cases("1", "2", "3", "314", "318")
def test_any_run_is_the_same(seed: int, runs: Runs) -> None:
    assert_same_until_batched(draw, seed, runs)


# Of these, one has two miners at one satellite, and most lose copies: to full buffers, or as links go away.
@pytest.mark.quick_cases(1)
@pytest.mark.parametrize("seed", [16, 21, 37, 50])
def test_any_flood_is_the_same(seed: int, runs: Runs) -> None:
    assert_same_until_batched(draw_flood, seed, runs)


# In the last two, a connection delivers a block and then its parent in the same nanosecond.
@pytest.mark.quick_cases(2)
@pytest.mark.parametrize("seed", [*range(12), 1010, 1021])
@pytest.mark.ci_cases("2", "3", "1010", "1021")
def test_any_gossip_and_any_transport_is_the_same(seed: int, runs: Runs) -> None:
    assert_same_until_batched(draw_realistic, seed, runs)


@pytest.mark.validate
@pytest.mark.parametrize("seed", range(SEED * RUNS, SEED * RUNS + sized(2, RUNS // 5)))
@pytest.mark.seeded
def test_many_more_runs_are_the_same(seed: int, runs: Runs) -> None:
    assert_same_until_batched(draw, seed, runs)
    assert_same_until_batched(draw_flood, seed, runs)
    assert_same_until_batched(draw_realistic, seed, runs)


GOSSIP = draw_gossip(random.Random(2), {"committee": [{"on": "laboratory", "count": 1}] * 30})
"""Thirty miners who gossip."""
FIXED = {"committee": [{"on": "laboratory", "count": 20}], "network": {"model": "fixed", "delay_ms": 300}}
"""Twenty who send each other copies."""
SHELL = {"name": "s", "pattern": "walker_star", "planes": 6, "satellites_per_plane": 11, "phasing": 2}
SHELL |= {"altitude_km": 780, "inclination_deg": 86.4}
ORBIT = {"shell": [SHELL], "committee": [{"on": "s", "select": "all"}]}
"""Sixty-six satellites."""
FLOOD = ORBIT | {"network": {"model": "links", "dissemination": "flood"}}
"""The same, over whose links blocks flood."""


def scenario_of(*more: dict[str, Any], interval_s: float = 20, **parameters: Any) -> Scenario:
    """Some fifty blocks."""
    tables: dict[str, Any] = {
        "duration_s": 50 * interval_s,
        "consensus": {"protocol": "longest_chain", "parameters": {"block_interval_s": interval_s, **parameters}},
        "compute": {"signatures": "modelled", "sign_us": 0, "verify_us": 0},
    }
    tables["consensus"]["delta_ms"] = 60_000
    for each in more:
        tables |= each
    return make_scenario(tables)


def test_blocks_that_are_smaller_than_an_announcement(runs: Runs) -> None:
    """Some blocks are empty, and others are larger than the announcement."""
    gossip = GOSSIP["network"]["gossip"] | {"announcement_bytes": 1_000}  # small enough for arrays
    network = GOSSIP["network"] | {"gossip": gossip}
    lazy, events = runs.both(scenario_of(GOSSIP, {"network": network, "workload": {"transactions_per_s": 0.2}}))
    assert runs.ended
    assert_same(lazy, events)


def test_satellites_whose_delays_move(runs: Runs) -> None:
    assert_same(*runs.both(scenario_of(ORBIT, {"compute": {"signatures": "modelled"}}, interval_s=0.5)))
    assert runs.ended == 1


def test_a_branch_that_wins_late_replaces_what_was_committed(runs: Runs) -> None:
    """With a block every 300 ms, as long as each of them travels."""
    lazy, events = runs.both(scenario_of(FIXED, interval_s=0.3, confirmations=2))
    assert_same(lazy, events)
    assert runs.ended == 1
    assert lazy.to_dict()["consensus"]["reversed_blocks"] > 0


BRANCHES = {
    "duration_s": 1500,
    "consensus": {"protocol": "longest_chain", "delta_ms": 20_000, "parameters": {"block_interval_s": 1}},
    "network": {"model": "fixed", "delay_ms": 5000},
    "workload": {"block_bytes": 100},
    "committee": [{"on": "laboratory", "count": 6}],
}
"""Five blocks are mined while one travels, so rival branches outlive many commits."""


@pytest.mark.validate
def test_no_block_waits_for_a_branch_that_its_receiver_once_had(runs: Runs) -> None:
    lazy, events = runs.both(make_scenario(BRANCHES))
    assert_same(lazy, events)
    assert runs.ended == 1
    found = events.to_dict()
    assert found["propagation"]["t100_ms"]["max"] == pytest.approx(5000, abs=1)
    assert found["consensus"]["max_reorg_depth"] == 17


@pytest.mark.validate
@pytest.mark.parametrize(("quota", "batched"), [(2, False), (40, True)])
def test_a_branch_beyond_its_quota_needs_events_only_if_it_may_grow(
    quota: int, batched: bool, runs: Runs, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(rival_branches, "RIVAL_LIMIT", 0)
    monkeypatch.setattr(rival_branches, "SPARE_BLOCKS", quota)
    assert_same(
        *runs.both(make_scenario(BRANCHES | {"duration_s": 600, "network": {"model": "fixed", "delay_ms": 1000}}))
    )
    assert runs.ended == batched


IN_STEP = {"committee": [{"on": "laboratory", "count": 3}], "network": {"model": "fixed", "delay_ms": 0}}
"""Three who hear of blocks at once, so that their CPUs are busy with the same."""


@pytest.mark.quick_cases(1)
@pytest.mark.parametrize(
    ("tables", "sign_us", "verify_us", "interval_s"), [(IN_STEP, 4_000, 11_000, 0.02), (GOSSIP, 0, 900_000, 2)]
)
def test_busy_cpus_that_do_two_things_at_once_need_events(
    tables: dict[str, Any], sign_us: int, verify_us: int, interval_s: float, runs: Runs
) -> None:
    """Miners find blocks as others come, or tell of their own and of the one that they have just checked."""
    compute = {"signatures": "modelled", "sign_us": sign_us, "verify_us": verify_us}
    assert_same(*runs.both(scenario_of(tables, {"compute": compute, "seed": 5}, interval_s=interval_s)))
    assert runs.ended == 0


RELAYED = {
    "committee": [{"on": "laboratory", "count": 4}],
    "network": {"model": "fixed", "delay_ms": 0, "dissemination": "gossip", "gossip": {"push": 2, "retry_ms": 0}},
}
"""Four who relay each other's blocks at once."""
PAIRED = {
    "shell": [SHELL],
    "committee": [{"on": "s", "select": "first", "count": 3}] * 2,
    "network": FLOOD["network"] | {"isl_rate_gbps": float("inf")},
}
"""Two miners on each of three satellites, between which every block takes equally long."""


@pytest.mark.parametrize(
    ("tables", "seed", "reason"),
    [(RELAYED, 35, "finds its next block while its CPU is busy"), (PAIRED, 6, "on its sender's node just as")],
)
def test_a_block_that_waited_for_the_cpu_and_ties_with_a_message_needs_events(
    tables: dict[str, Any], seed: int, reason: str, runs: Runs
) -> None:
    compute = {"signatures": "modelled", "sign_us": 0, "verify_us": 4_000}
    lazy, events = runs.both(scenario_of(tables, {"compute": compute, "seed": seed}, interval_s=0.01))
    assert_same(lazy, events)
    assert reason in lazy.engine.ruled_out


CRASH = {"fault": [{"kind": "crash", "target": "replica/3", "window_s": [20, 40]}]}
LOSSES = {"network": FIXED["network"] | {"loss": 0.01}}
JITTER = {
    "committee": [*FLOOD["committee"], {"on": "ground", "select": "all"}],
    "network": FLOOD["network"] | {"access_jitter_ms": 1},
    "ground_station": [{"name": "quito", "latitude_deg": -0.18, "longitude_deg": -78.47}],
}
PUSHED = {"network": GOSSIP["network"] | {"gossip": {"peers": 8}}}
TCP = {"network": FIXED["network"] | {"transport": {"kind": "tcp"}}}


@pytest.mark.quick_cases(2)
@pytest.mark.parametrize(
    ("more", "parameters", "lazy"),
    [
        ([FIXED], {}, True),
        ([GOSSIP], {}, True),
        ([FLOOD], {}, True),
        ([FIXED, CRASH], {}, False),
        ([FIXED, LOSSES], {}, False),
        ([FIXED], {"tie_break": "uniform"}, False),
        ([FIXED, {"compute": {"hash_us_per_mb": 100}}], {}, False),
        ([GOSSIP, PUSHED], {}, True),
        ([FIXED, TCP], {}, True),
        ([GOSSIP, {"compute": {"verify_us": 100}}], {}, True),
        ([FLOOD, JITTER], {}, False),
    ],
)
def test_what_needs_events_has_them(
    more: list[dict[str, Any]], parameters: dict[str, Any], lazy: bool, runs: Runs
) -> None:
    simulate(scenario_of(*more, **parameters))
    assert runs.ended == lazy


def test_gossip_that_misses_a_miner_needs_events_as_soon_as_that_miner_asks(runs: Runs) -> None:
    network = FIXED["network"] | {"dissemination": "gossip", "gossip": {"peers": 4, "push": 2, "lazy": 0}}
    told: list[Progress] = []
    engine = simulate(scenario_of(FIXED, {"network": network}), progress=told.append).engine
    assert (engine.name, engine.ruled_out) == ("events", "a miner requests a missing block")
    restarted = next(before for before, after in pairwise(told) if after.watch is not before.watch)
    assert restarted.virtual_s < 300


def test_who_observes_single_events_or_ends_a_run_by_them_gets_them(runs: Runs) -> None:
    class Holders(Observer):
        held_by = 0

        def held(self, *details: object) -> None:
            self.held_by += 1

    holders, scenario = Holders(), scenario_of(FIXED)
    simulate(scenario, observers=[holders])
    assert holders.held_by > 20
    simulate(scenario, enough=lambda: False)
    assert runs.ended == 0


@pytest.mark.quick_cases(1)
@pytest.mark.parametrize("tables", [FIXED, GOSSIP, FLOOD, GOSSIP | PUSHED])
def test_a_run_that_is_stopped_has_what_happened_until_then(
    tables: dict[str, Any], runs: Runs, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Ctrl-C after five minutes: all blocks, arrivals and commits up to a moment, and none after it."""
    monkeypatch.setattr(fixed_point, "MAX_BATCH_ARRIVALS", 1_000)
    scenario = scenario_of(tables)

    def stop(progress: Progress) -> None:
        if progress.virtual_s > 300 and not progress.over:
            signal.raise_signal(signal.SIGINT)

    stopped, whole = interrupted_run(scenario, progress=stop), simulate(scenario)
    assert runs.ended == 2
    reached_ns = round(stopped.to_dict()["engine"]["virtual_s"] * 1e9)
    assert stopped.partial
    assert 300e9 < reached_ns < 700e9
    count = len(stopped.blocks)
    assert stopped.blocks["block"].equals(whole.blocks["block"][:count])
    assert whole.blocks["proposed_ns"][count].as_py() > reached_ns
    for name in ("held_ns", "committed_ns"):
        times_ns = whole.arrivals[name].to_pylist()[: len(stopped.arrivals)]
        until_then = [at_ns if at_ns is not None and at_ns <= reached_ns else None for at_ns in times_ns]
        assert stopped.arrivals[name].to_pylist() == until_then


@pytest.mark.parametrize("tables", [FIXED, GOSSIP])
def test_progress_counts_blocks_before_the_run_is_over(tables: dict[str, Any], runs: Runs) -> None:
    told: list[Progress] = []
    result = simulate(scenario_of(tables), progress=told.append)
    assert runs.ended == 1
    assert told[-2].blocks == len(result.blocks)
    assert told[-2].virtual_s < told[-1].virtual_s
    assert told[-2].deliveries == len(result.blocks) * (len(result.arrivals) // len(result.blocks) - 1)


@pytest.mark.parametrize("tables", [FIXED, GOSSIP, FLOOD, GOSSIP | PUSHED])
def test_a_run_that_is_stopped_before_anything_spreads_has_no_blocks(tables: dict[str, Any]) -> None:
    machine = assemble(build_world(scenario_of(tables)))
    machine.clock.stop()
    mining.mine(machine, lambda now_ns, blocks: None)
    assert not machine.watch.block_log.blocks
    assert machine.clock.delivered == machine.clock.flying == 0


def test_a_run_that_is_stopped_before_it_turns_out_to_need_events_does_not_begin_anew(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    def mine(machine: Machine, tell: object) -> None:
        machine.clock.stop()
        raise NeedsEventsError("a miner requests a missing block")

    monkeypatch.setattr(simulation, "mine", mine)
    stopped = simulate(scenario_of(FIXED))
    assert stopped.partial
    assert len(stopped.blocks) == 0


def draw_slow_checks(rng):
    tables = rng.choice((draw, draw_realistic))(rng)
    interval_us = 1e6 * tables["consensus"]["parameters"]["block_interval_s"]
    tables["compute"]["verify_us"] = min(1e6, rng.choice((0.05, 0.3, 0.7)) * interval_us)
    tables["compute"]["sign_us"] = rng.choice((0, 50, tables["compute"]["verify_us"] / 2))
    return tables


@pytest.mark.validate
@pytest.mark.seeded
@pytest.mark.parametrize("number", range(sized(6, 80)))
def test_blocks_that_are_found_during_a_check_are_the_same(number, runs):
    assert_same_until_batched(draw_slow_checks, SEED + number, runs)


@pytest.mark.parametrize("interval_s", validated([0.3, 4]))
def test_direct_copies_through_shared_uplinks(interval_s: float, runs: Runs) -> None:
    tables = {
        "duration_s": 15 * interval_s,
        "consensus": {"protocol": "longest_chain", "parameters": {"block_interval_s": interval_s}},
        "committee": [{"on": "laboratory", "count": 6, "uplink_mbps": [20, 5, 20, 50, 20, 8]}],
        "workload": {"block_bytes": 50_000},
        "network": {"model": "pairs", "delay_low_ms": 5, "delay_high_ms": 60, "transport": {"kind": "tcp"}},
    }
    assert_same(*runs.both(make_scenario(tables)))
    assert runs.ended == 1
