"""Votes that are counted and votes that are brought one by one make the same run."""

import random
from typing import Any
from unittest.mock import Mock

import pytest

from quorbit.consensus.protocols.minimmit import Minimmit
from quorbit.consensus.protocols.pbft import Pbft
from quorbit.consensus.protocols.simplex import Simplex
from quorbit.consensus.protocols.streamlet import Streamlet
from quorbit.consensus.protocols.tendermint import Tendermint
from quorbit.protocol import Broadcast, Effect, Reason, Replica, ReplicaId, Seat, Vote
from quorbit.result.model import Result
from quorbit.scenario import ScenarioError
from quorbit.virtual import assemble
from quorbit.virtual.batched_votes.vote_table import Poll
from quorbit.virtual.simulation import simulate
from quorbit.world.build import build_world
from tests.cases import RUNS, SEED, quickly, sample, sized, validated
from tests.ideal import make_scenario


class CountedSimplex(Simplex):
    """Simplex with its votes from the table, which it does without: the chains that all send on cost more."""

    def __init__(self, seat: Seat) -> None:
        super().__init__(seat)
        self._notarizing = seat.tally(self._certificate_size, seat.committee.stakes)
        self._finalizing = seat.tally(seat.committee.quorum, seat.committee.stakes)


class CountedMinimmit(Minimmit):
    """Minimmit too: two quorums over one vote."""

    def __init__(self, seat: Seat) -> None:
        super().__init__(seat)
        self._notarizing = seat.tally(self._certificate_size, seat.committee.stakes)
        self._finalizing = seat.tally(seat.committee.quorum, seat.committee.stakes)


class Milestones(Streamlet):
    """Streamlet that also says when a third of all votes is reached, and each of the next three."""

    def __init__(self, seat: Seat) -> None:
        super().__init__(seat)
        third, stakes = seat.committee.total // 3, seat.committee.stakes
        self._milestones = [seat.tally(third + more, stakes) for more in range(4)]

    def _on_vote(self, sender: ReplicaId, vote: Vote) -> None:
        for milestone in self._milestones:
            if milestone.add(sender, vote) is not None:
                self.reject(sender, Reason.UNKNOWN)
        super()._on_vote(sender, vote)


class Heads(Milestones):
    """The same, but one of its tallies counts replicas and not their stakes."""

    def __init__(self, seat: Seat) -> None:
        super().__init__(seat)
        self._milestones.append(seat.tally(seat.committee.n // 2))


PROTOCOLS: tuple[type[Replica], ...] = (Pbft, Streamlet, CountedSimplex, Pbft, CountedMinimmit, Tendermint)

LIES = (
    *("silent", "silent_leader", "slow", "withhold_block", "withhold_commit", "equivocate", "double_vote", "fork"),
    *("amnesia", "twins", "clock_skew", "replay", "wrong_signature", "inflate_view", "flood"),
)


@pytest.fixture
def polls(monkeypatch: pytest.MonkeyPatch) -> Mock:
    """Is called whenever votes begin to be counted."""
    poll = Mock(wraps=Poll)
    monkeypatch.setattr("quorbit.virtual.batched_votes.ballots.Poll", poll)
    return poll


def both(
    tables: dict[str, Any], monkeypatch: pytest.MonkeyPatch, protocol: type[Replica] | None = None
) -> tuple[Result, Result]:
    """A run with its votes brought, and with its votes counted."""
    scenario = make_scenario(tables)
    world = build_world(scenario)
    monkeypatch.setattr(assemble, "BATCH_VOTES_FROM", 10_000)
    brought = simulate(scenario, sky=world, protocol=protocol)
    monkeypatch.setattr(assemble, "BATCH_VOTES_FROM", 2)
    return brought, simulate(scenario, sky=world, protocol=protocol)


def assert_same(brought: Result, counted: Result) -> None:
    """Everything is equal but what the engine says of itself."""
    one, other = brought.to_dict(), counted.to_dict()
    del one["engine"], other["engine"]
    assert one == other
    assert brought.digest == counted.digest


def stakes(dice: random.Random, n: int) -> list[dict[str, Any]]:
    """A committee in which some have more votes than others, and none a quorum alone."""
    return [{"on": "laboratory", "count": 1, "weight": float(dice.randint(1, 5))} for _ in range(n)]


def draw(dice: random.Random, protocol: type[Replica]) -> dict[str, Any]:
    """A committee with any delays, losses and CPU costs, and up to three faults."""
    n, faults = dice.randint(4, sample(12, 31)), []
    for _ in range(dice.choice((0, 0, 1, 2, 3))):
        begin = round(dice.uniform(0, 3), 3)
        window = [begin, round(begin + dice.uniform(0.1, 0.95), 3)][: dice.choice((1, 2, 2, 2))]
        # Minimmit looks at single votes where honest replicas may have voted for different blocks.
        kinds = ("crash", "partition", "loss", "slow", "byzantine")
        kind = dice.choice(kinds[:4] if protocol is CountedMinimmit else kinds)
        target = [f"replica/{each}" for each in dice.sample(range(n), dice.randint(1, max(1, n // 3)))]
        more: dict[str, dict[str, Any]] = {
            "loss": {"rate": 0.3},
            "slow": {"delay_ms": 70},
            "byzantine": {"behaviour": dice.choice(LIES)},
        }
        faults.append({"kind": kind, "window_s": window, "target": target, **more.get(kind, {})})
    networks: tuple[dict[str, Any], ...] = (
        {"model": "fixed", "delay_ms": dice.choice((0.5, 20, 50))},
        {"model": "normal", "delay_mean_ms": dice.choice((2, 40)), "delay_std_ms": dice.choice((1, 20))},
        {"model": "uniform", "delay_low_ms": 0, "delay_high_ms": 90},
    )
    sign_us, verify_us = dice.choice(((0, 0), (50, 130), (50, 130), (0, 130), (50, 0), (1000, 4000)))
    compute: dict[str, Any] = {"signatures": "modelled", "sign_us": sign_us, "verify_us": verify_us}
    compute["hash_us_per_mb"] = dice.choice((0, 0, 1300))
    compute["execute_us"] = dice.choice((0, 0, 10))
    verification = dice.choice(("single", "single", "batch", "aggregate"))
    if verification != "single" and verify_us:
        compute |= {"verification": verification, f"{verification}_base_us": 200, f"{verification}_us": 7}
    # Over delays far below a millisecond there would be thousands of blocks.
    network = dice.choice(networks) | {"loss": dice.choice((0, 0, 0.01, 0.1))}
    pace = {"block_interval_ms": 40} if network.get("delay_ms") == 0.5 or network.get("delay_mean_ms") == 2 else {}
    return {
        "duration_s": 4,
        "seed": dice.randrange(1000),
        "consensus": {"protocol": protocol.facts.name, "delta_ms": dice.choice((30, 100, 300)), "parameters": pace},
        "committee": [{"on": "laboratory", "count": n}],
        "network": network,
        "compute": compute,
        "fault": faults,
        "workload": {"transactions_per_s": dice.choice((0, 100))},
    }


def assert_same_by_chance(seed: int, staked: bool, monkeypatch: pytest.MonkeyPatch) -> None:
    """Compare a run that is drawn from a seed; a few of them no scenario may have."""
    dice = random.Random(seed)
    protocol = PROTOCOLS[seed % len(PROTOCOLS)]
    tables = draw(dice, protocol)
    if staked:
        tables["committee"] = stakes(random.Random(seed), tables["committee"][0]["count"])
    # So few signatures are remembered that small committees forget some too.
    monkeypatch.setattr("quorbit.node.cpu.SIGNATURE_CACHE_SIZE", dice.choice((20, 100, 4096)))
    try:
        runs = both(tables, monkeypatch, protocol)
    except ScenarioError as error:
        pytest.skip(str(error))
    assert runs[1].engine.name == "batched_votes", runs[1].engine.ruled_out
    assert_same(*runs)


@pytest.mark.validate
@pytest.mark.parametrize(
    ("protocol", "staked"), [("streamlet", False), ("pbft", True), *validated([("pbft", False), ("tendermint", True)])]
)
@pytest.mark.ci_cases("streamlet-*")
def test_delays_that_move(protocol: str, staked: bool, monkeypatch: pytest.MonkeyPatch) -> None:
    """Satellites, whose delays change every second and whose routes do after five."""
    shell = {"name": "s", "pattern": "walker_delta", "planes": 6, "satellites_per_plane": 8, "phasing": 1}
    shell |= {"altitude_km": 1_200, "inclination_deg": 60}
    tables = {
        "duration_s": 6,
        "consensus": {"protocol": protocol},
        "shell": [shell],
        "committee": [{"on": "s", "select": f"plane:{i}", "weight": 1.0 + i * staked} for i in range(6)],
        "network": {"reconfiguration_interval_s": 5, "isl_max_range_km": 8_000},
    }
    brought, counted = both(tables, monkeypatch)
    assert_same(brought, counted)
    assert brought.to_dict()["consensus"]["committed_blocks"] > 0
    assert counted.to_dict()["engine"]["signatures_verified"] < brought.to_dict()["engine"]["signatures_verified"]


@pytest.mark.quick_cases(1)
@pytest.mark.parametrize(
    ("protocol", "transport", "fault"),
    [
        ("pbft", "none", {"kind": "blackhole"}),
        ("pbft", "tcp", {"kind": "blackhole"}),
        ("tendermint", "none", {"kind": "blackhole", "rate": 0.3}),
        ("streamlet", "quic", {"kind": "blackhole", "rate": 0.3}),
        ("pbft", "tcp", {"kind": "blackhole", "avoid_after_s": 0.5}),
        ("tendermint", "none", {"kind": "byzantine", "behaviour": "silent", "relay_loss": 1.0}),
    ],
)
@pytest.mark.ci_cases("*-fault2", "*-fault3")
def test_relays_that_drop_votes(
    protocol: str, transport: str, fault: dict[str, Any], monkeypatch: pytest.MonkeyPatch
) -> None:
    shell = {"name": "s", "pattern": "walker_delta", "planes": 6, "satellites_per_plane": 8, "phasing": 1}
    tables = {
        "duration_s": 2.5,
        "consensus": {"protocol": protocol, "delta_ms": 300},
        "shell": [shell | {"altitude_km": 1_200, "inclination_deg": 60}],
        "committee": [{"on": "s", "count": 10}],
        "network": {"isl_max_range_km": 8_000, "transport": {"kind": transport}},
        "compute": {"signatures": "modelled"},
        "fault": [fault | {"target": "shell/s", "among": "satellites", "count": 4, "window_s": [0.4, 1.8]}],
    }
    brought, counted = both(tables, monkeypatch)
    assert_same(brought, counted)
    assert counted.engine.name == "batched_votes"
    assert counted.to_dict()["consensus"]["committed_blocks"] > 0
    assert counted.digest != simulate(make_scenario(tables | {"fault": []})).digest


@pytest.mark.quick_cases(1)
@pytest.mark.parametrize(
    ("protocol", "most", "counts"),
    [(Milestones, 1.0, True), (Milestones, 5.0, True), (Heads, 1.0, True), (Heads, 5.0, False)],
)
def test_several_quorums(
    protocol: type[Replica], most: float, counts: bool, monkeypatch: pytest.MonkeyPatch, polls: Mock
) -> None:
    """By stake one vote may complete several. If tallies disagree on stakes, all votes are brought."""
    tables = {
        "duration_s": 2,
        "consensus": {"protocol": "streamlet", "delta_ms": 100},
        "committee": [{"on": "laboratory", "count": 1, "weight": most if i % 3 else 1.0} for i in range(10)],
        "network": {"model": "uniform", "delay_low_ms": 0, "delay_high_ms": 90},
    }
    assert_same(*both(tables, monkeypatch, protocol))
    assert polls.called == counts


class Repeating(Milestones):
    """The same, but each vote is said a second time."""

    def emit(self, *effects: Effect) -> None:
        again = (each for each in effects if isinstance(each, Broadcast) and isinstance(each.message, Vote))
        super().emit(*effects, *again)


@pytest.mark.validate
def test_a_vote_that_is_said_again_completes_no_second_quorum(monkeypatch: pytest.MonkeyPatch) -> None:
    tables = {
        "duration_s": 2,
        "consensus": {"protocol": "streamlet", "delta_ms": 100},
        "committee": [{"on": "laboratory", "count": 10}],
        "network": {"model": "uniform", "delay_low_ms": 0, "delay_high_ms": 90},
    }
    assert_same(*both(tables, monkeypatch, Repeating))


def test_a_quorum_that_votes_before_all_others(monkeypatch: pytest.MonkeyPatch) -> None:
    """Votes of Byzantine replicas are brought. If a quorum of them has come before the first honest vote, none of the
    table completes it."""
    liars = [f"replica/{i}" for i in range(10) if i not in (7, 9)]
    tables = {
        "duration_s": 2,
        "seed": 12,
        "consensus": {"protocol": "tendermint", "delta_ms": 100},
        "committee": [{"on": "laboratory", "count": 10}],
        "network": {"model": "uniform", "delay_low_ms": 0, "delay_high_ms": 120},
        "compute": {"signatures": "modelled", "sign_us": 50, "verify_us": 130},
        "fault": [{"kind": "byzantine", "behaviour": "amnesia", "target": liars, "window_s": [0]}],
    }
    assert_same(*both(tables, monkeypatch))


@pytest.mark.parametrize(
    ("seed", "staked"),
    quickly(
        [*((seed, False) for seed in range(18)), *((seed, True) for seed in range(11, 20))],
        lambda case: case[0] in (3, 13, 17),  # small committees
    ),
)
@pytest.mark.ci_cases("2-*", "4-*", "12-True")
def test_any_run_is_the_same(seed: int, staked: bool, monkeypatch: pytest.MonkeyPatch, polls: Mock) -> None:
    assert_same_by_chance(seed, staked, monkeypatch)
    assert polls.called


@pytest.mark.validate
@pytest.mark.parametrize("seed", range(SEED * RUNS, SEED * RUNS + sized(2, RUNS // 5)))
@pytest.mark.seeded
def test_many_more_runs_are_the_same(seed: int, monkeypatch: pytest.MonkeyPatch) -> None:
    assert_same_by_chance(seed, staked=bool(seed % 2), monkeypatch=monkeypatch)


@pytest.mark.parametrize(("protocol", "batches"), [("simplex", False), ("pbft", True)])
def test_only_a_protocol_that_batches_votes_gets_the_slower_cpu_model(protocol, batches, monkeypatch):
    monkeypatch.setattr(assemble, "BATCH_VOTES_FROM", 2)
    tables = {"consensus": {"protocol": protocol}, "committee": [{"on": "laboratory", "count": 4}]}
    tables |= {"compute": {"verify_us": 50}, "network": {"model": "fixed", "delay_ms": 10}}
    machine = assemble.assemble(build_world(make_scenario(tables)))
    machine.clock.run(1, 100)
    assert {type(host.processor).__name__ for host in machine.hosts} == {"BatchedCpu" if batches else "Processor"}


class Listening(Pbft):
    def on_message(self, sender, message):
        super().on_message(sender, message)


@pytest.mark.parametrize(("protocol", "batches"), [(Listening, False), (Milestones, True)])
def test_a_variant_that_handles_messages_sees_every_vote(protocol, batches, monkeypatch):
    monkeypatch.setattr(assemble, "BATCH_VOTES_FROM", 2)
    tables = {"committee": [{"on": "laboratory", "count": 4}], "network": {"model": "fixed", "delay_ms": 10}}
    assert (assemble.assemble(build_world(make_scenario(tables)), protocol).ballots is not None) == batches


@pytest.mark.parametrize(
    ("protocol", "rate_mbps", "fault"),
    quickly(
        [
            (protocol, rate_mbps, fault)
            for protocol in ("pbft", "tendermint")
            for rate_mbps in (30, 1000, 8)
            for fault in ("blocks", "crash", "partition", "outage")
        ],
        lambda case: case == ("pbft", 30, "blocks"),
    ),
)
@pytest.mark.ci_covers("protocol", "rate_mbps", "fault")
def test_the_full_model_batches_its_light_votes(protocol, rate_mbps, fault, monkeypatch, polls):
    """Some copies of a vote cross the links one by one: behind a block, at a fault, or because votes fill the links."""
    tables = {
        "duration_s": 0.6 if fault == "blocks" else 2,
        "constellation": "iridium",
        "consensus": {"protocol": protocol, "delta_ms": 100 if fault == "partition" else 1000},
        "committee": [{"on": "s1", "select": "random", "count": 19}],
        "network": {"model": "full", "isl_rate_gbps": rate_mbps / 1e3},
        "workload": {"block_bytes": 10_000},
        "compute": {"signatures": "modelled"},
    }
    if fault != "blocks":
        tables["fault"] = [{"kind": fault, "target": ["replica/3", "replica/7"], "window_s": [0.3, 0.8]}]
    brought, counted = both(tables, monkeypatch)
    assert polls.called
    assert counted.consensus.committed_blocks
    assert_same(brought, counted)
    assert counted.messages == brought.messages


@pytest.mark.validate
@pytest.mark.ci_covers("protocol", "model", "count")
@pytest.mark.parametrize("count", [9, 33])
@pytest.mark.parametrize("model", ["latency", "full"])
@pytest.mark.parametrize("protocol", ["pbft", "tendermint", "streamlet"])
def test_the_held_votes_of_busy_replicas_are_batched(protocol, model, count, monkeypatch, polls):
    """Two host groups make the run count missed signatures, and over 60 replicas make it sample its messages."""
    tables = {
        "duration_s": 1.5,
        "constellation": "iridium",
        "ground_stations": ["London"],
        "consensus": {"protocol": protocol, "delta_ms": 150},
        "committee": [{"on": "s1", "select": "random", "count": count, "name": name} for name in ("one", "other")],
        "network": {"model": model, "transport": {"kind": "tcp", "warm": True}},
        "client": [{"at": "gs/London", "transactions_per_s": 50}],
        "compute": {"signatures": "modelled", "sign_us": 2000, "execute_us": 500},
        "fault": [{"kind": "crash", "target": "replica/5", "window_s": [0.5, 0.9]}],
    }
    brought, counted = both(tables, monkeypatch)
    assert polls.called
    assert counted.consensus.committed_blocks
    assert_same(brought, counted)
    assert counted.messages == brought.messages


@pytest.mark.validate
def test_no_poll_is_opened_while_most_votes_cross_links_one_by_one(monkeypatch, polls):
    monkeypatch.setattr(assemble, "BATCH_VOTES_FROM", 2)
    tables = {
        "duration_s": 1.5,
        "constellation": "iridium",
        "consensus": {"protocol": "pbft", "delta_ms": 5000},
        "committee": [{"on": "s1", "select": "random", "count": 17}],
        "network": {"model": "full", "isl_rate_gbps": 0.001},
        "workload": {"transactions_per_s": 0},
    }
    result = simulate(make_scenario(tables))
    assert 0 < polls.call_count < result.consensus.committed_blocks


@pytest.mark.parametrize("block_bytes", validated([20_000, 200_000]))
def test_votes_behind_a_block_at_a_shared_uplink(
    block_bytes: int, monkeypatch: pytest.MonkeyPatch, polls: Mock
) -> None:
    tables = {
        "duration_blocks": 4,
        "consensus": {"protocol": "pbft", "delta_ms": 5000},
        "committee": [{"on": "laboratory", "count": 17, "uplink_mbps": 20}],
        "workload": {"block_bytes": block_bytes},
        "network": {"model": "pairs", "delay_low_ms": 5, "delay_high_ms": 60, "transport": {"kind": "tcp"}},
    }
    brought, counted = both(tables, monkeypatch)
    assert polls.called
    assert_same(brought, counted)
