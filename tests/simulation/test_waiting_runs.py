"""Runs in which messages wait for contacts: what a chain on few satellites does, and what its scenario leaves open."""

import tracemalloc
from pathlib import Path
from typing import Any

import numpy as np
import pytest

from quorbit.bounds.contact_arrivals import ContactArrivals
from quorbit.bounds.contact_timeouts import TIMEOUT_MARGIN, _search_longest_ns
from quorbit.bounds.prediction import scenario_bound
from quorbit.bounds.run_setup import setup_of
from quorbit.bounds.zero_load import FAR, Proposals, block_bounds, rank
from quorbit.consensus.pace import USUAL_NAMES
from quorbit.consensus.types import Committee
from quorbit.network.arrays import IntArray
from quorbit.network.routes.contacts import Contact, ContactFinder, ContactPlan
from quorbit.node.protocol_registry import PROTOCOLS, load_protocol
from quorbit.result.model import Result
from quorbit.scenario import ScenarioError, load_scenario
from quorbit.virtual.simulation import simulate
from quorbit.world.build import build_world
from tests.cases import quickly
from tests.few_satellites import HOUR_MS, HOUR_NS, POLAR, drawn_satellites, five_satellites
from tests.ideal import make_scenario

A_DAY = [
    ("fibre", "pbft", 1.20, 15),
    ("fibre", "tendermint", 1.46, 13),
    ("fibre", "simplex", 2.68, 13),
    ("fibre", "hotstuff", 7.14, 11),
    ("apart", "pbft", 2.88, 7),
    ("apart", "tendermint", 2.87, 8),
    ("apart", "simplex", 4.27, 9),
    ("apart", "hotstuff", 10.3, 7),
]
"""Hours until a quorum has a block, median over blocks, and blocks in a day: by a prototype with code of its own."""


def run(**tables: Any) -> Result:
    return simulate(five_satellites(**tables))


def one_fault(**fault: object) -> dict[str, object]:
    return {"network": {"hybrid": True}, "fault": [fault]}


@pytest.mark.quick_cases(3)
@pytest.mark.parametrize(("stations", "protocol", "hours", "blocks"), A_DAY)
def test_a_quorum_has_blocks_after_hours(stations: str, protocol: str, hours: float, blocks: int) -> None:
    result = run(network={"hybrid": stations == "fibre"}, consensus={"protocol": protocol})
    assert result.ok
    assert result.bound.ok
    assert result.consensus.committed_blocks == blocks
    assert result.consensus.finality_quorum_ms is not None
    assert result.consensus.finality_quorum_ms.p50 / HOUR_MS == pytest.approx(hours, abs=0.01 + 0.005 * hours)


@pytest.mark.validate
@pytest.mark.parametrize(("n", "hours"), quickly([(7, 3.91), (10, 2.59), (16, 2.03)], lambda case: case[0] == 7))
@pytest.mark.ci_cases("7-*")
def test_random_satellites_decide_after_the_hours_that_were_found_before(tmp_path: Path, n: int, hours: float) -> None:
    """The first decision of PBFT, proposed at the start: the median of ten draws, which belong to the values."""
    dice, committee, taken_h = np.random.default_rng(n), Committee.of(n), []
    for _ in range(10):
        world = build_world(drawn_satellites(tmp_path, dice, n))
        arrive = ContactArrivals(world.delays.contacts(48 * HOUR_NS))
        proposals = Proposals(np.zeros(1, np.int64), np.zeros((1, 1), np.int64), np.ones((1, n), np.bool_))
        commits_ns = block_bounds(load_protocol("pbft").facts, arrive, proposals, committee, None)
        final_ns = rank(commits_ns, proposals.up, committee.quorum / n)[0]
        taken_h.append(final_ns / HOUR_NS if final_ns < FAR else np.inf)
    assert np.median(taken_h) == pytest.approx(hours, rel=0.01)


@pytest.mark.parametrize("seed", range(10))
def test_the_longest_decision_is_found_with_few_proposals(seed: int) -> None:
    """Contacts come in bursts, so that a few proposals wait much longer than the others."""
    dice, tried = np.random.default_rng(seed), 0
    starts_ns = np.unique(dice.integers(0, 10**6, 2_000))
    decided_ns = np.sort(dice.choice(2 * 10**6, (3, 60)), axis=1)
    decided_ns[:, -1] = 2 * 10**6

    def committed_ns(views: IntArray, begins_ns: IntArray) -> IntArray:
        nonlocal tried
        tried += len(views)
        return np.array([row[np.searchsorted(row, at)] for row, at in zip(decided_ns[views], begins_ns, strict=True)])

    slowest_ns = max((row[np.searchsorted(row, starts_ns)] - starts_ns).max() for row in decided_ns)
    assert slowest_ns / TIMEOUT_MARGIN <= _search_longest_ns(committed_ns, starts_ns, np.arange(3), 10**6) <= slowest_ns
    assert tried < len(starts_ns) / 10


def test_what_a_question_about_arrivals_takes_grows_no_faster_than_its_answer() -> None:
    n, proposals = 100, 200
    hub = [Contact(*ends, 0, HOUR_NS, 5, 0.0) for each in range(n) for ends in ((each, n), (n, each))]
    names = tuple(str(node) for node in range(n + 1))
    arrive = ContactArrivals(ContactPlan(names, tuple(range(n)), tuple(hub), (0,) * n, HOUR_NS))
    sent_ns, everybody = np.full((proposals, 1, n), 100), np.arange(n)
    tracemalloc.start()
    arrives_ns = arrive(sent_ns, everybody, everybody[:, None])
    most_bytes = tracemalloc.get_traced_memory()[1]
    tracemalloc.stop()
    np.testing.assert_array_equal(arrives_ns, np.broadcast_to(110 - 10 * np.eye(n, dtype=int), (proposals, n, n)))
    assert most_bytes < 2 * arrives_ns.nbytes


@pytest.mark.validate
def test_what_a_scenario_leaves_out_follows_from_its_contacts() -> None:
    result = run(network={"hybrid": True}, consensus={"parameters": {}})
    consensus = result.scenario.consensus
    assert consensus.delta_ms / HOUR_MS == pytest.approx(2.75, abs=0.01)
    assert consensus.timeout_ms is not None
    assert result.consensus.finality_quorum_ms is not None
    assert consensus.delta_ms < result.consensus.finality_quorum_ms.max < consensus.timeout_ms < 2 * consensus.delta_ms
    assert consensus.parameters == {"block_interval_ms": 480_000}  # half of the passes last longer
    assert result.consensus.view_changes == 0
    # Once written down, it is what the scenario says: the run repeats itself.
    assert simulate(result.scenario).digest == result.digest


@pytest.mark.quick_cases(5)
@pytest.mark.parametrize("protocol", PROTOCOLS)
def test_every_protocol_pauses_between_blocks(protocol: str) -> None:
    """Whoever is in touch with a quorum, or needs none for a batch, would make blocks as fast as light all day."""
    scenario = five_satellites(consensus={"protocol": protocol, "parameters": {}})
    paced = setup_of(build_world(scenario), load_protocol(protocol)).scenario.consensus
    if protocol == "longest_chain":
        assert paced.parameters == {"block_interval_s": paced.delta_ms / 1e3}
    elif protocol == "gasper":  # its slots follow from Δ
        assert (paced.parameters, paced.delta_ms > 480_000) == ({}, True)
    else:
        assert [paced.parameters[pace] for pace in USUAL_NAMES if pace in paced.parameters] == [480_000]


@pytest.mark.validate
def test_a_quorum_of_stakes_is_waited_for_like_one_of_replicas() -> None:
    def timeout_ms(*stakes: int) -> float:
        committee = [{"on": "s", "select": [f"sat/s/00/0{i}"], "weight": stake} for i, stake in enumerate(stakes)]
        scenario = five_satellites(committee=committee, consensus={"parameters": {}})
        return setup_of(build_world(scenario), load_protocol("pbft")).scenario.consensus.timeout_ms or 0.0

    assert timeout_ms(21, 20, 20, 20, 20) == timeout_ms(1, 1, 1, 1, 1), "either way four of five are a quorum"
    assert timeout_ms(40, 30, 10, 10, 10) > 4.9 * HOUR_MS, "the slowest leader has a tenth of the views"


@pytest.mark.validate
def test_the_first_view_outlasts_the_pause_before_a_block_also_where_nobody_waits() -> None:
    """Two stations linked by fibre have blocks in milliseconds, and make 24 in a pass of 480 s."""
    grounded = {"committee": [{"on": "ground", "select": "all"}], "network": {"hybrid": True}}
    result = run(**grounded, consensus={"parameters": {}})
    assert result.scenario.consensus.timeout_ms == 21_000
    assert result.consensus.view_changes == 0
    assert result.consensus.committed_blocks == 86_400 // 20 - 1  # the last would come at the end


def test_a_satellite_that_votes_alone_never_gives_up_a_view() -> None:
    """It waits for nobody, so that its view lasts no longer than the pause before a block."""
    result = run(committee=[{"on": "s", "count": 1}], consensus={"parameters": {}})
    assert result.consensus.committed_blocks > 100
    assert result.consensus.view_changes == 0


@pytest.mark.validate
@pytest.mark.parametrize("protocol", ["pbft", "longest_chain"])
def test_clients_change_no_bound(protocol: str) -> None:
    client = {"at": "gs/svalbard", "transactions_per_s": 0.01}
    consensus = {"protocol": protocol, "parameters": {}}
    if protocol == "longest_chain":
        consensus["parameters"] = {"block_interval_s": 3600}
    alone, served = (
        scenario_bound(five_satellites(consensus=consensus, **tables)).to_dict()
        for tables in ({}, {"client": [client], "workload": {}})
    )
    assert served == alone
    assert served["mean_delay_ms"] > HOUR_MS / 2


@pytest.mark.validate
def test_lanes_grow_by_a_batch_a_pass() -> None:
    result = run(consensus={"protocol": "autobahn", "parameters": {}}, duration_s=36_000)
    assert 5 < result.consensus.proposed_blocks <= 5 * (1 + 36_000 / 480)


@pytest.mark.validate
def test_who_is_out_of_reach_is_named() -> None:
    """A satellite above the equator never sees the stations at the poles, nor do those see it."""
    polar = {"planes": 1, "satellites_per_plane": 4, "phasing": 0, "altitude_km": 600, "isl": "none"}
    shells = [
        {"name": "polar", "inclination_deg": 90, **polar},
        {"name": "equator", "inclination_deg": 0, **polar, "satellites_per_plane": 1},
    ]
    committee = [{"on": name, "select": "all"} for name in ("polar", "equator")]
    apart = "no message gets from sat/equator/00/00 to any replica at another endpoint within a month"
    with pytest.raises(ScenarioError, match=f"consensus.delta_ms: must be given, as {apart}"):
        run(shell=shells, committee=committee)
    known = run(shell=shells, committee=committee, consensus={"delta_ms": 3 * HOUR_MS}, duration_s=36_000)
    assert any(each.startswith(apart) for each in known.warnings)
    assert known.consensus.committed_blocks > 0


def test_a_delta_of_its_own_that_is_too_short_is_pointed_out() -> None:
    result = run(duration_s=7200, consensus={"delta_ms": 500})
    assert any("messages may wait" in each or "a message may wait" in each for each in result.warnings)


@pytest.mark.validate
def test_a_run_that_is_shorter_than_messages_wait_is_pointed_out() -> None:
    told = "duration_s = 3600 is short for this network: a message may wait for 2.75 h, and a decision takes several"
    assert told in run(duration_s=3600, network={"hybrid": True}).warnings
    assert run(network={"hybrid": True}).warnings == []
    told = run(duration_s=14_400, network={"hybrid": True}).warnings
    assert any("the first view lasts" in each for each in told)


def test_a_longest_chain_with_hardly_a_final_block_is_pointed_out() -> None:
    """By default a block comes every 2.75 hours here, and six make the first one final."""
    for hours, warned in ((16, True), (17, False)):
        scenario = five_satellites(
            duration_s=hours * 3600, network={"hybrid": True}, consensus={"protocol": "longest_chain", "parameters": {}}
        )
        warnings = setup_of(build_world(scenario), load_protocol("longest_chain")).world.warnings
        assert any("short for this chain" in warning for warning in warnings) == warned


@pytest.mark.validate
def test_a_short_run_in_which_nothing_waits_looks_at_no_later_contacts(monkeypatch: pytest.MonkeyPatch) -> None:
    asked_ns, until = [], ContactFinder.until
    monkeypatch.setattr(ContactFinder, "until", lambda finder, at_ns: asked_ns.append(at_ns) or until(finder, at_ns))
    # With the cut-off, links come and go: at one block per pass the run would have none.
    settings = ["duration_s=1", "shell.0.polar_cutoff_deg=70"]
    routed, waiting = (
        simulate(load_scenario("smoke", [*settings, f"network.store_and_forward={key}"])) for key in ("false", "true")
    )
    assert asked_ns == [10**9]
    assert waiting.warnings == []
    assert waiting.network.storage is not None
    assert waiting.scenario.consensus == routed.scenario.consensus
    assert waiting.consensus.finality_ms.p50 == pytest.approx(routed.consensus.finality_ms.p50, rel=0.03)


@pytest.mark.parametrize("duration_s", [60, 3600])
def test_where_nothing_waits_delta_is_compared_with_the_routes(duration_s: int) -> None:
    def warnings(delta_ms: float) -> tuple[str, ...]:
        consensus = {"delta_ms": delta_ms, "timeout_ms": 900}
        grounded = {"committee": [{"on": "ground", "select": "all"}], "network": {"hybrid": True}}
        scenario = five_satellites(**grounded, consensus=consensus, duration_s=duration_s)
        return setup_of(build_world(scenario), load_protocol("pbft")).world.warnings

    assert warnings(500) == ()
    (told,) = warnings(5)
    assert "delta_ms = 5 is too short for this network: the slowest route takes" in told


@pytest.mark.validate
def test_without_the_key_messages_are_lost_as_before() -> None:
    result = run(duration_s=7200, network={"store_and_forward": False})
    assert result.consensus.committed_blocks == 0
    assert result.network.drops["no_route"] > 0
    assert result.network.storage is None


@pytest.mark.validate
def test_the_result_says_where_messages_waited() -> None:
    result = run(network={"hybrid": True})
    storage = result.network.storage
    assert storage is not None
    assert {place for place in storage if place.startswith("gs/")} == {f"gs/{name}" for name in POLAR}
    assert sum(name.startswith("sat/") for name in storage) == 5
    assert all(0 < each.mean_ms <= each.longest_ms < 2 * HOUR_MS for each in storage.values())
    copies = result.network.copies
    assert copies is not None
    assert copies.sent == copies.delivered + copies.under_way
    # Light would have no route for most of them when they are sent.
    assert result.network.link_transmissions > 2 * copies.delivered


def test_a_partition_acts_on_what_was_sent_before_it() -> None:
    hours = 3600.0, 36_000.0
    parted = run(**one_fault(kind="partition", target=["replica/0", "replica/1"], window_s=hours))
    assert parted.ok
    assert parted.faults is not None
    assert parted.faults[0].effect.count > 0
    # The three on the other side are no quorum, and nothing of the others comes to them before the end.
    committed_ns = parted.arrivals["committed_ns"].drop_null().to_numpy()
    before_ns = (committed_ns[committed_ns < 36_000 * 10**9]).max(initial=0)
    assert before_ns < 2 * HOUR_NS
    assert parted.consensus.committed_blocks >= 10


def test_a_replica_that_comes_back_is_told_what_it_missed() -> None:
    result = run(**one_fault(kind="crash", target="replica/2", window_s=(3600.0, 21_600.0)))
    assert result.ok
    assert result.network.drops == {}
    assert result.consensus.committed_blocks == 15
    committed_ns = result.arrivals["committed_ns"].to_numpy(zero_copy_only=False).reshape(-1, 5)[:, 2]
    assert committed_ns[0] >= 21_600 * 10**9


@pytest.mark.validate
def test_an_outage_of_a_station_sends_all_through_the_other() -> None:
    out, alone = run(**one_fault(kind="outage", target="gs/svalbard")), run(stations=["troll"])
    assert out.ok
    assert out.faults is not None
    assert out.faults[0].effect.count > 100
    assert out.faults[0].effect.unit == "one-way contacts missed or cut short"
    assert out.consensus.committed_blocks == pytest.approx(alone.consensus.committed_blocks, abs=1)


@pytest.mark.parametrize(
    ("tables", "mistake"),
    [
        ({"network": {"model": "links"}}, 'needs model = "latency"'),
        ({"network": {"store_and_forward": False, "storage_mb": 1}}, "needs store_and_forward = true"),
        ({"network": {"store_and_forward": False, "message_lifetime_s": 60}}, "needs store_and_forward = true"),
    ],
)
def test_what_does_not_go_together_is_a_mistake(tables: dict[str, Any], mistake: str) -> None:
    with pytest.raises(ScenarioError, match=mistake):
        five_satellites(**tables)


@pytest.mark.validate
def test_an_access_preset_adds_milliseconds_to_hours() -> None:
    plain, preset = (
        run(duration_s=14_400, network={"hybrid": True, **keys}) for keys in ({}, {"access_preset": "starlink_2025"})
    )
    assert preset.ok
    assert 1.33 < preset.consensus.finality_first_ms.mean - plain.consensus.finality_first_ms.mean < 200


def test_a_laboratory_has_no_contacts() -> None:
    with pytest.raises(ScenarioError, match="store_and_forward"):
        make_scenario(
            {"committee": [{"on": "laboratory", "count": 4}], "network": {"model": "fixed", "store_and_forward": True}}
        )
