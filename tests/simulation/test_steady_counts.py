"""When a run that counts blocks begins and ends its count. Law 13 compares many such runs with long ones."""

from math import inf, sqrt

import pytest

from quorbit import run_study, simulate
from quorbit.virtual import block_counter
from quorbit.virtual.block_counter import BUILD_UP_BLOCKS, LEAD_IN_BLOCKS
from tests.ideal import make_scenario
from tests.laws.harness import advice_on_timeouts, settings_in
from tests.simulation.test_block_counts import LABORATORY, EveryArrival, counting, notes, with_duration_s

WARM_TCP = {"kind": "tcp", "warm": True, "restart_after_idle": False}
BUSY = {"compute__execute_us": 1000, "consensus__delta_ms": 2000}
"""Processors that execute 1,000 transactions per second."""
BATCHES = {"max_bytes": 200_000, "max_delay_ms": 50}
STAKES = [100, 50, 33, 25, 20, 17, 9]
LEAST_CRASHED = [{"kind": "crash", "target": "replica/6"}]


def lead_in_blocks(result):
    return int((result.blocks["proposed_ns"].to_numpy() < result.engine.lead_in_s * 1e9).sum())


def latency_ms(result):
    return result.consensus.transaction_latency_ms.mean


# The beginning


@pytest.mark.validate
@pytest.mark.parametrize(("protocol", "per_s"), [("pbft", 900), ("hotstuff", 800), ("mysticeti", 800)])
def test_the_count_begins_when_the_load_has_built_up(protocol, per_s):
    scenario = counting(20, consensus__protocol=protocol, workload__transactions_per_s=per_s, **BUSY)
    result = simulate(scenario)
    long = simulate(with_duration_s(scenario, 3 * result.engine.virtual_s))
    sampling_error = 2 / sqrt(result.workload.final) * per_s / (1000 - per_s)  # as in law 13
    assert latency_ms(result) == pytest.approx(long.workload.steady_latency_ms, rel=0.1 + sampling_error)
    assert result.workload.stable is not False
    assert result.engine.counted_blocks == 20


@pytest.mark.validate
def test_a_count_that_begins_again_forgets_the_traffic_before():
    keys = {"workload__transactions_per_s": 900, "committee__count": 7} | BUSY
    again, once = simulate(counting(20, **keys)), simulate(counting(20, **keys | {"workload__transactions_per_s": 1}))
    assert lead_in_blocks(again) > 20 > lead_in_blocks(once)
    assert again.network.messages == pytest.approx(once.network.messages, rel=0.02)


@pytest.mark.validate
def test_the_lead_in_does_not_depend_on_the_length_of_the_count_or_on_the_engine():
    keys = {"workload__transactions_per_s": 900} | BUSY
    short, long = (simulate(counting(blocks, **keys)) for blocks in (20, 150))
    assert short.engine.lead_in_s == long.engine.lead_in_s
    assert simulate(counting(20, **keys), observers=[EveryArrival()]).digest == short.digest


@pytest.mark.validate
@pytest.mark.parametrize("protocol", ["pbft", "hotstuff", "tendermint"])
def test_a_light_load_keeps_its_three_blocks(protocol):
    network = {"model": "uniform", "delay_low_ms": 5, "delay_high_ms": 90}
    for seed, per_s in enumerate((1, 10, 100, 1000, 5000)):
        keys = {"seed": seed, "network": network, "workload__transactions_per_s": per_s}
        result = simulate(counting(20, consensus__protocol=protocol, **keys))
        assert lead_in_blocks(result) <= LEAD_IN_BLOCKS + 3  # with those in flight


@pytest.mark.validate
def test_the_count_leaves_out_a_backlog_from_cold_connections():
    """Default TCP starts slowly, and blocks stay full until that is made up for."""
    keys = {"network__transport": WARM_TCP | {"warm": False}, "workload__block_max_bytes": 200_000}
    scenario = counting(20, workload__transactions_per_s=4800, **keys)
    result, long = simulate(scenario), simulate(with_duration_s(scenario, 40))
    assert lead_in_blocks(result) > 20
    assert latency_ms(result) == pytest.approx(long.workload.steady_latency_ms, rel=0.1)


@pytest.mark.validate
@pytest.mark.parametrize("first_leader", range(7))
def test_a_light_load_keeps_its_lead_in_with_a_crashed_leader(first_leader):
    keys = {"consensus__protocol": "jolteon", "consensus__first_leader": first_leader, "committee__count": 7}
    result = simulate(counting(20, fault=[{"kind": "crash", "target": "replica/3"}], **keys))
    assert lead_in_blocks(result) <= LEAD_IN_BLOCKS + 4  # with those in flight, and a lost one


@pytest.mark.validate
def test_a_limit_during_the_build_up_leaves_the_run_its_blocks():
    result = simulate(counting(20, duration_s=36, workload__transactions_per_s=900, **BUSY))
    assert result.engine.counted_blocks >= 20
    (note,) = notes(result, "few_blocks")
    assert "do not yet show the steady chain" in note


@pytest.mark.validate
def test_unshared_mempools_get_their_rotations():
    clients = [{"at": f"lab/{number}", "transactions_per_s": 10} for number in range(30)]
    keys = {"consensus__protocol": "jolteon", "committee__count": 30, "client": clients, "workload": {"share": "none"}}
    result = simulate(counting(20, **keys))
    long = simulate(with_duration_s(counting(20, **keys), 15))
    assert latency_ms(result) == pytest.approx(long.workload.steady_latency_ms, rel=0.1)
    assert result.workload.stable


@pytest.mark.quick_cases(1)
@pytest.mark.parametrize(
    ("keys", "most_blocks"),
    [
        ({"workload": {"transactions_per_s": 200, "block_max_bytes": 5000}}, LEAD_IN_BLOCKS + 1),
        ({"workload": {"transactions_per_s": 1300, "block_max_bytes": 10**8}} | BUSY, LEAD_IN_BLOCKS + 1),
        ({"workload": {"share": "none"}, "client": [{"at": "lab/2", "transactions_per_s": 200}]}, BUILD_UP_BLOCKS + 4),
    ],
    ids=["full blocks", "ever larger blocks", "a client that no leader hears"],
)
def test_an_overload_ends_soon_and_warns(keys, most_blocks):
    result = simulate(counting(20, **keys))
    assert lead_in_blocks(result) <= most_blocks
    assert result.workload.stable is False


@pytest.mark.validate
def test_an_overload_shows_in_the_lead_in_if_the_count_has_too_few_commits():
    """Autobahn commits many rounds at once. Its load is dealt evenly, and one lane carries under half of its share."""
    keys = {"consensus__protocol": "autobahn", "network__transport": WARM_TCP}
    keys |= {"committee__uplink_mbps": [100, 100, 100, 0.5], "workload__block_max_bytes": 10_000}
    result = simulate(counting(20, workload__transactions_per_s=800, **keys))
    assert result.engine.lead_in_s > result.counted_s
    assert result.workload.stable is False


# The end


@pytest.mark.quick_cases(1)
@pytest.mark.parametrize(
    "committee",
    [
        [{"on": "laboratory", "count": 9, "uplink_mbps": [100] * 6 + [5] * 3}],
        [{"on": "laboratory", "count": 6}, {"on": "laboratory", "count": 3, "uplink_mbps": 5}],
        [{"on": "laboratory", "count": 6}, {"on": "laboratory", "count": 3, "compute": {"sign_us": 200_000}}],
    ],
    ids=["list of uplinks", "group's uplink", "group's processor"],
)
def test_unequal_hosts_are_met_in_whole_rotations(committee):
    keys = {"consensus__protocol": "jolteon", "network__transport": WARM_TCP, "workload": {"block_bytes": 25_000}}
    short, long = (simulate(counting(blocks, committee=committee, **keys)) for blocks in (2, 27))
    assert short.engine.counted_blocks == 9
    assert short.consensus.transactions_per_s == pytest.approx(long.consensus.transactions_per_s, rel=0.03)


@pytest.mark.validate
def test_shells_with_other_link_rates_are_unequal_hosts():
    shell = {"planes": 6, "satellites_per_plane": 11, "altitude_km": 780, "inclination_deg": 86}
    world = {"committee": [{"on": "orbit", "count": 6, "select": "random"}], "consensus__protocol": "simplex"}
    world["network"] = {"update_interval_s": inf, "reconfiguration_interval_s": inf}
    for rate_gbps, blocks in ((100, 2), (1, 6)):
        upper = {"name": "s2", "altitude_km": 900, "isl_rate_gbps": rate_gbps, "links_to": ["s1"]}
        shells = [shell | {"isl_rate_gbps": 100}, shell | upper]
        assert simulate(counting(2, shell=shells, **world)).engine.counted_blocks == blocks


@pytest.mark.validate
def test_a_view_that_times_out_without_a_fault_needs_whole_rotations(tmp_path):
    """One host of many is too far away for its views. Nothing in the scenario's keys tells it from the others."""
    names = [f"r{number}" for number in range(10)]
    rows = [",".join(["one way", *names])]
    for one in names:
        delays = [0 if one == other else 900 if "r4" in (one, other) else 10 for other in names]
        rows.append(",".join([one, *map(str, delays)]))
    (tmp_path / "delays.csv").write_text("\n".join(rows))
    network = {"model": "matrix", "file": str(tmp_path / "delays.csv")}
    keys = {"consensus__protocol": "simplex", "consensus__delta_ms": 100, "committee__count": 10, "network": network}
    result = simulate(counting(3, **keys))
    assert (result.engine.counted_blocks, result.consensus.view_changes) == (9, 1)


@pytest.mark.validate
def test_one_very_slow_uplink_does_not_cut_the_rotation_short():
    committee = [{"on": "laboratory", "count": 10, "uplink_mbps": [100] * 5 + [0.1] + [100] * 4}]
    keys = {"consensus__protocol": "simplex", "network__transport": WARM_TCP, "workload": {"block_bytes": 25_000}}
    result = simulate(counting(3, committee=committee, consensus__delta_ms=500, **keys))
    assert (result.engine.counted_blocks, result.consensus.view_changes) == (9, 1)


@pytest.mark.validate
@pytest.mark.parametrize(("protocol", "count", "mbps"), [("tendermint", 10, 3), ("hotstuff", 30, 12)])
def test_a_chain_whose_timeout_is_too_short_ends_within_its_rotation_and_gets_advice(protocol, count, mbps):
    keys = {"consensus__protocol": protocol, "committee__count": count, "committee__uplink_mbps": mbps}
    keys |= {"network__transport": {"kind": "tcp", "warm": False}, "workload": {"block_bytes": 200_000}}
    keys |= {"consensus__delta_ms": 500}
    result = simulate(counting(5, **keys))
    assert result.engine.counted_blocks == 5
    assert not notes(result, "missed_events")
    (advice,) = advice_on_timeouts(result)
    assert not simulate(counting(5, **keys | settings_in(advice))).consensus.view_changes


@pytest.mark.quick_cases(1)
@pytest.mark.parametrize(
    ("protocol", "first_leader"), [*(("jolteon", first) for first in range(8)), ("tendermint", 3), ("alpenglow", 1)]
)
def test_a_faulty_replica_leads_in_proportion_to_its_stake(protocol, first_leader):
    keys = {"consensus__protocol": protocol, "consensus__first_leader": first_leader, "fault": LEAST_CRASHED}
    keys |= {"committee__count": 7, "committee__weight": STAKES, "workload": {"block_bytes": 2500}}
    result = simulate(counting(5, **keys))
    timeouts = result.consensus.view_changes
    turns = result.engine.counted_blocks / (4 if protocol == "alpenglow" else 1) + timeouts
    faulty_turns = timeouts / (2 if protocol == "jolteon" else 1)  # the votes of the view before are lost too
    assert faulty_turns / turns == pytest.approx(STAKES[-1] / sum(STAKES), rel=0.08)
    assert not notes(result, "missed_events")


@pytest.mark.validate
@pytest.mark.parametrize("uplinks_mbps", [[100] * 6 + [1], [100] * 4 + [1, 100, 10]], ids=str)
def test_slow_hosts_lead_in_proportion_to_their_stake(uplinks_mbps):
    keys = {"consensus__protocol": "jolteon", "consensus__delta_ms": 3000, "network__transport": WARM_TCP}
    keys |= {"committee__count": 7, "committee__weight": STAKES, "committee__uplink_mbps": uplinks_mbps}
    scenario = counting(5, workload={"block_bytes": 50_000}, **keys)
    short, long = simulate(scenario), simulate(with_duration_s(scenario, 150))
    assert short.consensus.transactions_per_s == pytest.approx(long.workload.steady_transactions_per_s, rel=0.1)


def test_a_small_group_of_like_hosts_and_unused_uplinks_do_not_lengthen_the_count():
    groups = [{"on": "laboratory", "count": 3, "weight": 100}, {"on": "laboratory", "count": 1, "weight": 1}]
    result = simulate(counting(4, consensus__protocol="simplex", committee=groups))
    assert (result.engine.counted_blocks, result.warnings) == (4, [])
    unused = counting(2, consensus__protocol="simplex", committee__uplink_mbps=[1, 1, 1, 100])
    assert simulate(unused).engine.counted_blocks == 2


def test_a_chain_that_commits_once_per_rotation_has_seen_its_rotations():
    crash = [{"kind": "crash", "target": "replica/3"}]
    assert not notes(simulate(counting(3, consensus__protocol="jolteon", fault=crash)), "missed_events")


def test_a_stake_that_would_take_too_long_to_lead_gets_the_note_at_once():
    keys = {"committee__count": 7, "committee__weight": [1000] * 6 + [1], "fault": LEAST_CRASHED}
    result = simulate(counting(5, consensus__protocol="jolteon", **keys))
    assert result.engine.counted_blocks == 7
    (note,) = notes(result, "missed_events")
    assert "ends before its turns of small stakes can show" in note


@pytest.mark.validate
def test_the_count_covers_several_delays_of_a_batch():
    load = {"transactions_per_s": 4000, "batches": BATCHES}
    result = simulate(counting(20, consensus__protocol="jolteon", network__delay_ms=0.5, workload=load))
    assert result.counted_s == pytest.approx(0.25, rel=0.01)
    assert result.consensus.transactions_per_s == pytest.approx(4000, rel=0.07)
    assert latency_ms(result) == pytest.approx(25 + 5, rel=0.1)  # half a delay, and about ten messages


def test_batches_that_fill_early_do_not_wait_for_their_timer():
    load = {"transactions_per_s": 1000, "batches": {"max_bytes": 2500, "max_delay_ms": 10**6}}
    assert simulate(counting(5, workload=load)).engine.counted_blocks == 5


def test_beyond_its_bound_the_count_ends_with_one_note_whose_remedy_works(monkeypatch):
    monkeypatch.setattr(block_counter, "MOST_FURTHER_BLOCKS", 10)
    scenario = counting(5, workload={"transactions_per_s": 50, "batches": BATCHES | {"max_delay_ms": 2000}})
    result = simulate(scenario)
    assert (lead_in_blocks(result), result.engine.counted_blocks) == (LEAD_IN_BLOCKS + 10 + 1, 15)
    (note,) = notes(result, "missed_events")
    assert "ends before its batch delays can show" in note
    assert "set duration_s=10 instead" in note


@pytest.mark.validate
def test_a_rotation_beyond_the_bound_gets_the_note(monkeypatch):
    monkeypatch.setattr(block_counter, "MOST_FURTHER_BLOCKS", 5)
    groups = [{"on": "laboratory", "count": 11}, {"on": "laboratory", "count": 1}]
    result = simulate(counting(2, consensus__protocol="simplex", committee=groups))
    assert result.engine.counted_blocks == 2
    assert "ends before its rotations of leaders can show" in notes(result, "missed_events")[0]


FAR_CLIENT = {
    "constellation": "iridium",
    "committee": [{"on": "orbit", "select": "compact", "near": "London", "count": 4}],
    "network": {"update_interval_s": inf, "reconfiguration_interval_s": inf},
    "client": [{"at": "sat/s1/00/07", "transactions_per_s": 300}],
    "workload": {"share_interval_ms": 1},
}


@pytest.mark.validate
def test_a_study_compares_the_latencies_of_a_far_client(tmp_path):
    scenario = make_scenario(LABORATORY | FAR_CLIENT | {"duration_blocks": 3})
    result = simulate(scenario)
    assert result.counted_s * 1e3 >= 10 * result.workload.to_replica_ms.p50 > 300
    metric = "consensus.transaction_latency_ms.p50"
    study = run_study(scenario, vary={"committee.0.count": [4, 5]}, repeat=1, metrics=[metric], out=tmp_path, workers=1)
    assert study.table()["caveats"].to_pylist() == ["", ""]
