"""A window (`at_s`): its place in the flight, what its metrics leave out, and what it refuses."""

import json
from datetime import timedelta
from itertools import combinations

import numpy as np
import pytest

from quorbit import Result, ScenarioError, simulate
from quorbit.bounds.prediction import scenario_bound
from quorbit.cli import main
from quorbit.measure.cpu_load import compute_metrics
from quorbit.measure.result_structs import flat_numbers
from quorbit.node.cpu import Work
from quorbit.report.answer.compose import answer
from quorbit.report.exports.czml import czml_packets
from quorbit.report.figures.latency_curves import finality_curves
from quorbit.virtual.reruns.cross_check import with_cross_check
from quorbit.world.build import build_world, world_for
from tests.ideal import make_scenario

SHORT = {"network.reconfiguration_interval_s": 2, "network.isl_acquisition_s": 1}
LABORATORY = {
    "duration_s": 2,
    "consensus": {"protocol": "tendermint", "delta_ms": 200, "parameters": {"block_interval_ms": 250}},
    "network": {"model": "fixed", "delay_ms": 20},
    "committee": [{"on": "laboratory", "count": 4}],
    "compute": {"signatures": "modelled"},
}
IRIDIUM = LABORATORY | {"constellation": "iridium", "network": {}, "committee": [{"on": "orbit", "count": 4}]}
IRIDIUM |= {"consensus": {"protocol": "pbft", "parameters": {"block_interval_ms": 250}}}


def world(tables=IRIDIUM, **settings):
    return build_world(make_scenario(tables, set=settings), warn=False)


@pytest.mark.parametrize(
    ("at_s", "network", "flown_s"),
    [
        (240, {}, 225),
        (254, {}, 225),
        (14, {}, 0),
        (240, {"reconfiguration_offset_s": 12}, 222),
        (20, {"reconfiguration_offset_s": 12}, 0),
        (240, {"isl_acquisition_s": 50}, 180),
        (240, {"reconfiguration_interval_s": "inf", "update_interval_s": "inf"}, 240),
    ],
)
def test_the_lead_in_begins_at_a_reconfiguration(at_s, network, flown_s):
    scenario = make_scenario(IRIDIUM | {"at_s": at_s}, [f"network.{key}={each}" for key, each in network.items()])
    assert (scenario.flown_s, scenario.lead_in_s, scenario.run_s) == (flown_s, at_s - flown_s, at_s - flown_s + 2)


def test_a_window_at_0_is_the_run_without_one():
    plain, window = (simulate(make_scenario(LABORATORY | more)) for more in ({}, {"at_s": 0}))
    assert (window.digest, window.consensus, window.engine.lead_in_s) == (plain.digest, plain.consensus, None)


SHELL = {"planes": 6, "satellites_per_plane": 11, "altitude_km": 1400, "inclination_deg": 60}
OWN = {key: value for key, value in IRIDIUM.items() if key != "constellation"}
NETWORKS = {
    "stations": IRIDIUM | {"ground_station": [{"name": "Paris", "antennas": 1}], "network": {"ground_relay": True}},
    "offset": OWN | {"shell": [SHELL | {"isl": "nearest"}], "network": {"reconfiguration_offset_s": 12}},
    "kept lasers": OWN | {"shell": [SHELL | {"isl": "nearest"}], "network": {"isl_terminals": 3}},
    "brick wall": OWN | {"shell": [SHELL], "network": {"isl_terminals": 3}},
    "altitudes": OWN | {"shell": [SHELL | {"altitude_km": [1200, 1400], "isl": "strides", "altitude_strides": [1]}]},
    "element sets": OWN
    | {"shell": [{"pattern": "elements", "file": "tests/releases/0.1.0/scenarios/data/flying.tle"}]},
    "compact": IRIDIUM | {"committee": [{"on": "orbit", "count": 4, "select": "compact", "near": "Paris"}]},
}


@pytest.mark.validate
@pytest.mark.parametrize("tables", NETWORKS.values(), ids=NETWORKS)
def test_a_window_has_the_hosts_links_and_delays_of_the_flight(tables, request):
    whole, window = (
        build_world(make_scenario(tables | more, folder=request.config.rootpath), warn=False)
        for more in ({}, {"at_s": 1500})
    )
    assert window.hosts == whole.hosts
    for at_s in (1500, 1505, 1513, 1530):
        own_s = at_s - window.scenario.flown_s
        assert np.array_equal(window.links_at(own_s).isl, whole.links_at(at_s).isl)
        delays_ns = (each.delays.at(round(time_s * 1e9)).delay_ns for each, time_s in ((window, own_s), (whole, at_s)))
        assert np.allclose(*delays_ns, rtol=0, atol=10)


DISHES = {"ground_station": [{"name": name, "antennas": 1} for name in ("Paris", "Tokyo")]}
DISHES |= {"committee": [{"on": "orbit", "count": 4}, {"on": "ground"}]}
SLOW = {"network.gsl_acquisition_s": 4, "network.isl_acquisition_s": 20}
NEAREST = OWN | DISHES | {"shell": [SHELL | {"isl": "nearest"}]}
OUTAGE = {"kind": "outage", "target": ["plane/s1/1", "gs/Paris"], "window_s": [11.2, 17.5], "every_s": 41}
JOINED = {
    "slow handovers": (NEAREST, SLOW),
    "odd phases": (NEAREST, SLOW | {"network.reconfiguration_offset_s": 12.3, "network.update_interval_s": 0.7}),
    "no updates": (NEAREST, {"network.update_interval_s": float("inf")}),
    "outages": (NEAREST, SLOW | {"fault.0": OUTAGE}),
    "kept lasers and outages": (NEAREST, SLOW | {"network.isl_terminals": 3, "fault.0": OUTAGE}),
    "a noticed blackhole": (
        NEAREST,
        {"fault.0": OUTAGE | {"kind": "blackhole", "target": "plane/s1/1", "avoid_after_s": 3}},
    ),
    "eclipses": (
        NEAREST,
        SLOW | {"fault.0": {"kind": "outage", "target": ["plane/s1/0", "plane/s1/3"], "during": "shadow"}},
    ),
    "element sets": (NETWORKS["element sets"], {}),
}


@pytest.mark.validate
@pytest.mark.parametrize(("tables", "settings"), JOINED.values(), ids=JOINED)
@pytest.mark.ci_cases("odd phases", "kept lasers and outages")
def test_a_window_in_blocks_joins_the_network_of_the_flight_at_any_time(tables, settings, request):
    def build(**more):
        more["consensus"] = {"protocol": "pbft"}
        return build_world(make_scenario(tables | more, set=settings, folder=request.config.rootpath), warn=False)

    whole, waiting = build(duration_s=400), 0
    handovers_s = [each / 1e9 for each in whole.delays.choices_ns(370 * 10**9) if whole.delays.acquired_ns(each) > each]
    in_gap_s = [max(handovers_s) + later_s for later_s in (0, 1.25)] if handovers_s else []
    for at_s in (0.4, 13, 16.5, 300, 303, 305, 313.9, *in_gap_s):
        window, at_ns = build(at_s=at_s, duration_blocks=5, duration_s=30), round(at_s * 1e9)
        assert (window.scenario.flown_s, window.scenario.lead_in_s) == (at_s, 0)
        changes_ns = window.delays.changes_ns(20 * 10**9)
        assert changes_ns == [each - at_ns for each in whole.delays.changes_ns(at_ns + 20 * 10**9) if each > at_ns]
        for own_ns in (0, changes_ns[0] - 1, *changes_ns[::2]):
            found, expected = window.delays.at(own_ns), whole.delays.at(at_ns + own_ns)
            assert np.allclose(found.delay_ns, expected.delay_ns, rtol=0, atol=10), (at_s, own_ns)
            assert np.array_equal(window.delays.mesh(own_ns).link_class, whole.delays.mesh(at_ns + own_ns).link_class)
        own, of_flight = window.links_at(0), whole.links_at(at_s)
        assert np.array_equal(own.isl, of_flight.isl)
        assert np.array_equal(own.gsl, of_flight.gsl)
        assert window.delays.acquired_ns(0) == whole.delays.acquired_ns(at_ns) - at_ns
        waiting += window.delays.acquired_ns(0) > 0
    assert waiting or "network.gsl_acquisition_s" not in settings, "some window must begin in a handover's gap"


BLOCKS = {key: value for key, value in IRIDIUM.items() if key != "duration_s"}
BLOCKS |= {"consensus": {"protocol": "pbft"}, "duration_blocks": 5}


def test_a_window_in_blocks_simulates_only_its_blocks():
    result = simulate(make_scenario(BLOCKS | {"at_s": 607.5}))
    assert result.engine.counted_blocks == 5
    assert len(result.blocks) <= 10
    assert result.sky.date == result.scenario.start + timedelta(seconds=607.5)


def test_a_window_in_blocks_needs_another_world_than_one_in_seconds():
    with pytest.raises(ValueError, match="differs in duration_blocks"):
        world_for(make_scenario(BLOCKS | {"at_s": 100}), world(at_s=100))


def test_dishes_pause_at_their_times_of_flight():
    def pauses_s(found):
        windows = (each.window for episodes in found.episodes for each in episodes)
        ends_s = (round(each.end_ns / 1e9 + found.scenario.flown_s, 6) for each in windows)
        return sorted(each for each in ends_s if 105.1 < each < 160)

    tables = BLOCKS | {"ground_station": [{"name": "Paris", "dish": "starlink_poor"}], "committee": DISHES["committee"]}
    assert pauses_s(world(tables, at_s=105.1)) == pauses_s(world(tables, duration_s=200)) != []


@pytest.mark.validate
@pytest.mark.parametrize("length", [{}, {"duration_blocks": 5}], ids=["seconds", "blocks"])
@pytest.mark.parametrize(
    "fault",
    [
        {"kind": "crash", "target": "all", "during": "shadow", "after_s": 60},
        {"kind": "crash", "target": "all", "crashes_per_day": 300},
        {"kind": "loss", "target": "all", "rate": 0.5, "window_s": [400, 430], "every_s": 70},
        {"kind": "crash", "target": "replica/1"},
    ],
    ids=["eclipses", "random crashes", "repeated", "all the time"],
)
def test_faults_follow_the_time_of_flight(fault, length):
    def active(found, at_s):
        now_ns = round((at_s - found.scenario.flown_s) * 1e9)
        return {replica for each in found.episodes[0] if now_ns in each.window for replica in each.target.replicas}

    tables = BLOCKS | {"fault": [fault]}
    whole, window = world(tables, duration_s=3000), world(tables, at_s=1000, duration_s=2000, **length)
    times_s = np.arange(1000.5, 3000, 7)
    assert [active(window, at_s) for at_s in times_s] == [active(whole, at_s) for at_s in times_s]
    assert any(active(whole, at_s) for at_s in times_s)


def test_a_repeated_fault_must_begin_before_it_ends():
    fault = {"kind": "crash", "target": "replica/1", "window_s": [5, 2], "every_s": 10}
    with pytest.raises(ScenarioError, match="must begin before it ends"):
        make_scenario(LABORATORY | {"fault": [fault], "at_s": 5})


def test_a_repeated_fault_may_miss_a_window():
    fault = {"kind": "loss", "target": "all", "rate": 1.0, "window_s": [50, 51], "every_s": 100}
    result = simulate(make_scenario(LABORATORY | {"fault": [fault], "at_s": 1}))
    assert result.ok
    assert not result.network.drops
    assert not [each for each in result.warnings if "changed nothing" in each]


@pytest.mark.validate
def test_a_stall_in_the_lead_in_is_not_the_windows():
    fault = {"kind": "crash", "target": ["replica/0", "replica/1"], "window_s": [2, 8], "every_s": 900}
    result = simulate(make_scenario(LABORATORY | {"fault": [fault], "at_s": 14}))
    assert result.consensus.longest_pause_ms < 500
    assert answer(result).details == ("The cost of the crash of replicas 0 and 1 was not measured.",)
    assert [each.claim.stance for each in answer(with_cross_check(result, forced=False)).others] == ["clears"]


@pytest.mark.validate
def test_the_bound_is_that_of_the_window():
    tables = IRIDIUM | {"committee": [{"on": "orbit", "select": [f"sat/s1/0{a}/0{b}" for a in "05" for b in "01"]}]}
    bounds_ms = []
    for at_s in (180, 205):
        scenario = make_scenario(tables | {"at_s": at_s}, set={"shell.s1.polar_cutoff_deg": 60})
        bounds_ms.append(scenario_bound(scenario).finality_ms.p50)
        assert bounds_ms[-1] == pytest.approx(simulate(scenario).bound.finality_ms, rel=0.03)
    assert bounds_ms[1] > 1.2 * bounds_ms[0]


STEADY = {
    "tendermint": {},
    "pbft under full": {"consensus.protocol": "pbft", "network.model": "full", "compute.verify_us": 300},
    "links with gossip": {"network.model": "links", "network.dissemination": "gossip"},
    "clients": {"client.0": {"at": "sat/s1/00/00", "transactions_per_s": 200}, "application": {}},
    "a censor": {
        "client.0": {"at": "sat/s1/00/00", "transactions_per_s": 200},
        "fault.0": {"kind": "byzantine", "target": "replica/3", "behaviour": "censor", "victims": "sat/s1/00/00"},
    },
    "a crash": {"consensus.protocol": "pbft", "fault.0": {"kind": "crash", "target": "replica/2"}},
}
RATES = (
    *("consensus.proposed_blocks", "consensus.committed_blocks", "consensus.transactions_per_s"),
    *("consensus.chain_growth_per_s", "propagation.t90_ms.count", "workload.submitted", "workload.submitted_per_s"),
    *("workload.goodput_bytes_per_s", "workload.goodput_share", "network.messages", "network.sent_bytes"),
    *("network.link_bytes", "network.copies.sent", "network.egress_mbps.mean", "network.ingress_mbps.mean"),
    *("network.leader_egress_kb.count", "network.most_utilised_link.utilisation", "network.gossip.bodies"),
    *("network.drops.receiver_down", "compute.utilisation.mean", "compute.work_ms.verify", "running.bytes_per_block"),
    *("running.transactions_per_s", "running.messages_per_block", "running.finality_ms.count", "bound.blocks"),
    *("application.succeeded", "workload.censored.final_share"),
)


@pytest.mark.validate
@pytest.mark.parametrize("settings", STEADY.values(), ids=STEADY)
def test_no_metric_counts_the_lead_in(settings):
    """The lead-in is three times as long as the window, so anything that counted it would be far off."""
    settings = {"consensus.protocol": "tendermint", "duration_s": 5, "workload.transactions_per_s": 400} | settings
    if "client.0" in settings:
        del settings["workload.transactions_per_s"]
    plain, window = (simulate(make_scenario(IRIDIUM | more, set=settings)) for more in ({}, {"at_s": 15}))
    expected, found = (dict(flat_numbers(each.to_dict())) for each in (plain, window))
    keys = expected.keys() & RATES
    assert len(keys) >= len(RATES) - 6
    assert {key: found[key] for key in keys} == pytest.approx({key: expected[key] for key in keys}, rel=0.25)
    copies = window.network.copies
    assert copies.sent == copies.delivered + copies.dropped + copies.under_way
    assert (window.engine.virtual_s, window.counted_s) == (20, 5)
    assert len(finality_curves(window)["median"]) == window.consensus.finality_ms.count < len(window.blocks) / 3


@pytest.mark.validate
def test_what_a_cold_start_costs_stays_in_the_lead_in():
    settings = {"network.model": "links", "network.transport.kind": "tcp", "workload.block_bytes": 100_000}
    settings |= {"fault.0": {"kind": "crash", "target": "replica/0"}, "consensus.delta_ms": 600, "duration_s": 6}
    plain, window = (simulate(make_scenario(IRIDIUM | more, set=settings)) for more in ({}, {"at_s": 15}))
    assert (plain.consensus.view_changes, window.consensus.view_changes) == (1, 0)
    assert window.consensus.finality_ms.max < 0.7 * plain.consensus.finality_ms.max
    assert window.consensus.longest_pause_ms < 0.5 * plain.consensus.longest_pause_ms
    assert (window.consensus.downtime.at_once, window.consensus.views_per_block) == (1, 0)


@pytest.mark.validate
@pytest.mark.parametrize(
    "consensus",
    [
        {"protocol": "longest_chain", "parameters": {"block_interval_s": 0.1, "confirmations": 1}},
        {"protocol": "gasper", "delta_ms": 50, "parameters": {"slots_per_epoch": 4}},
    ],
    ids=["mining", "gasper"],
)
def test_forks_of_the_lead_in_and_of_the_window_add_up(consensus):
    """The laboratory does not move, so the window is the end of the same run."""
    tables = LABORATORY | {"consensus": consensus, "network": {"model": "fixed", "delay_ms": 170}}
    whole, window = (
        simulate(make_scenario(tables | more)) for more in ({"duration_s": 20}, {"at_s": 15, "duration_s": 5})
    )
    assert window.blocks["block"] == whole.blocks["block"]
    late = whole.blocks.filter(whole.blocks["proposed_ns"].to_numpy() >= 15e9)
    found = window.consensus
    assert found.proposed_blocks == len(late)
    assert 0 < found.stale_blocks == pytest.approx(sum(late["stale"].to_pylist()), abs=3)
    assert found.fork_rate.of == pytest.approx(whole.consensus.fork_rate.of / 4, rel=0.3)
    if found.heads is not None:
        assert found.heads.votes == pytest.approx(whole.consensus.heads.votes / 4, rel=0.1)
    else:
        assert found.reversals[0].rate.of == pytest.approx(whole.consensus.reversals[0].rate.of / 4, rel=0.3)


@pytest.mark.validate
def test_a_stored_window_keeps_its_period_and_dates(tmp_path, capsys):
    (file := tmp_path / "window.toml").write_text(make_scenario(IRIDIUM | {"at_s": 601}, set=SHORT).toml())
    assert main(["run", str(file), "--out", str(tmp_path / "run"), "--no-cross-check"]) == 0
    assert "replicas, 2 s after 601 s of flight" in capsys.readouterr().out
    result = Result.read(tmp_path / "run")
    begin = (result.scenario.start + timedelta(seconds=598)).isoformat().replace("+00:00", "Z")
    document, satellite, *_ = czml_packets(result)
    assert (document["clock"]["currentTime"], satellite["position"]["epoch"]) == (begin, begin)
    assert main(["report", str(tmp_path / "run")]) == 0
    assert "Time since 598 s of flight" in (tmp_path / "run/report.html").read_text(encoding="utf-8")
    capsys.readouterr()
    delays = []
    for options in ([], ["--set", "at_s=0", "--at", "601"], ["--set", "at_s=0"]):
        assert main(["sky", str(file), "--json", *options]) == 0
        delays.append(json.loads(capsys.readouterr().out)["delays"])
    assert delays[0] == delays[1] != delays[2]


@pytest.mark.parametrize(
    ("settings", "words"),
    [
        ({"fault.0": {"kind": "crash", "target": "replica/0", "window_s": [1]}}, "window_s.*starts a new chain"),
        ({"network.store_and_forward": True}, "messages that have waited"),
        ({"consensus.epochs": {"length_s": 1, "lead_s": 0.1}}, "voters of time 0"),
        ({"expect.progress_after_s": 1}, "starts a new chain"),
        ({"network.reconfiguration_interval_s": float("inf")}, "cannot keep the links of time 0"),
        ({"network.bookings": "bookings.csv"}, "booked passes"),
        ({"client.0": {"at": "sat/s1/00/00", "trace": "trace.csv"}}, "transactions from before it"),
    ],
)
def test_what_needs_the_whole_run_is_refused(settings, words, tmp_path):
    (tmp_path / "bookings.csv").write_text("station,satellite,start,end\nParis,sat/s1/00/00,0,100\n")
    (tmp_path / "trace.csv").write_text("time_s\n0.5\n")
    with pytest.raises(ScenarioError, match=f"(?s)at_s.*{words}|{words}.*at_s|{words.replace('.*', '.*at_s.*')}"):
        make_scenario(IRIDIUM | {"at_s": 100, "ground_stations": ["Paris"]}, folder=tmp_path, set=settings)


def test_years_of_kept_links_are_refused_before_they_are_computed():
    with pytest.raises(ScenarioError, match=r"at_s.*earlier reconfigurations"):
        world(at_s=1e9, **{"network.isl_terminals": 4, "constellation": "starlink"})


def test_a_cpu_that_caught_up_after_the_lead_in_leaves_no_work_undone():
    caught_up, behind = Work(verify_ns=10**6, undone_ns=-(10**6)), Work(verify_ns=10**7, undone_ns=2 * 10**6)
    assert compute_metrics([caught_up, behind], 10**9).work_ms.undone == 2


@pytest.mark.validate
def test_delays_from_a_file_are_refused_only_if_they_change(tmp_path):
    def window(times_s):
        rows = (f"{at_s},{one},{other},{20 + at_s}" for at_s in times_s for one, other in combinations("abcd", 2))
        (tmp_path / "delays.csv").write_text("\n".join(["at_s,from,to,rtt_ms", *rows]))
        network = {"model": "matrix", "file": "delays.csv"}
        return make_scenario(LABORATORY | {"network": network, "at_s": 6}, folder=tmp_path)

    assert window([0]).at_s == 6
    with pytest.raises(ScenarioError, match="its delays count their times from the start of the run"):
        window([0, 5])
