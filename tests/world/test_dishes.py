"""Faults that repeat, the link of a real dish, and the two models of Starlink."""

import tomllib
from math import inf

import pytest

from quorbit import ScenarioError, load_scenario, simulate
from quorbit.cli import main
from quorbit.network.delivery.faults import Phases, Strike
from quorbit.network.routes.orbit_delays import OrbitDelays
from quorbit.scenario.assumptions import list_assumptions
from quorbit.study.design.repetition import OVER, repetition
from quorbit.study.metrics.defaults import choose_metrics
from quorbit.world.build import build_world
from quorbit.world.host_rates import host_limits_of
from tests.ideal import make_scenario
from tests.laboratory import constant, run_matrix

SHELL = {"planes": 12, "satellites_per_plane": 12, "altitude_km": 1600, "inclination_deg": 53}
CITIES = ["Perth", "Sydney", "Tokyo", "London"]


def with_dish(dish="starlink", **settings):
    tables = {
        "duration_s": 31,
        "shell": [SHELL],
        "consensus": {"protocol": "pbft", "parameters": {"block_interval_ms": 1000}},
        "ground_station": [{"name": name, "elevation_mask_deg": 10} for name in CITIES],
        "committee": [{"on": "ground"}],
        "network": {"update_interval_s": 15},
        "compute": {"signatures": "modelled"},
    }
    return make_scenario(tables, set={**({"ground_station.0.dish": dish} if dish else {}), **settings})


@pytest.mark.parametrize("kind", [{"kind": "slow", "delay_ms": 30}, {"kind": "partition"}, {"kind": "crash"}])
def test_a_repeated_fault_is_the_same_as_its_windows_written_out(kind):
    fault = kind | {"target": "replica/2"}
    written = [fault | {"window_s": [begin_s, begin_s + 0.125]} for begin_s in (0.25, 0.75, 1.25)]
    once, each = (
        run_matrix("pbft", constant(4, 10), 1.7, fault=faults) for faults in ([written[0] | {"every_s": 0.5}], written)
    )
    assert once.digest == each.digest
    assert list(once.faults[0].struck_s) == [tuple(one["window_s"]) for one in written]
    assert once.faults[0].effect.count == sum(one.effect.count for one in each.faults) > 0


def test_phases_find_the_active_intervals_in_any_order():
    spans = [(50, 60), (0, 100), (10, 20), (15, None), (70, 80)]
    phases = Phases([Strike(begin, end, ()) for begin, end in spans], lambda on: [each.begin_ns for each in on])
    for now in range(0, 120, 5):
        assert (phases.at(now)[1] or []) == [begin for begin, end in spans if begin <= now < (end or 999)]


@pytest.mark.parametrize(
    ("keys", "said"),
    [
        ({}, "needs window_s"),
        ({"window_s": [1, 3]}, "must be longer than window_s, which lasts 2 s"),
        ({"window_s": [1, 1.5], "during": "shadow"}, "cannot be combined with during"),
        ({"window_s": [0, 1e-9], "every_s": 2e-9}, "windows would need"),
    ],
)
def test_mistakes_in_a_period(keys, said):
    with pytest.raises(ScenarioError, match=said):
        build_world(with_dish(None, fault=[{"kind": "crash", "target": "all", "every_s": 2} | keys]))


def test_a_dish_stands_for_keys_and_faults_and_the_stations_own_keys_win():
    own = {"kind": "crash", "target": "replica/1", "window_s": [1, 2]}
    scenario = with_dish(**{"ground_station.0.gsl_rate_mbps.up": 10, "fault": [own]})
    perth, sydney = scenario.ground_station[:2]
    assert (perth.antennas, perth.fibre, perth.access_delay_ms, perth.access_jitter_ms) == (1, False, 1.33, 2.5)
    assert (perth.gsl_rate_mbps.up, perth.gsl_rate_mbps.down, sydney.antennas) == (10, 300, None)
    crash, pause = scenario.fault
    assert (crash.kind, pause.kind, pause.window_s, pause.every_s) == ("crash", "slow", (15, 15.075), 15)
    gap, pause = with_dish("starlink_poor", **{"network.reconfiguration_offset_s": 12}).fault
    assert (gap.rate, gap.window_s, pause.window_s) == (1, (11.82, 12.32), (12.32, 12.49))


def test_a_stored_scenario_keeps_its_dish_and_can_change_it(tmp_path):
    (tmp_path / "stored.toml").write_text(with_dish().toml())
    assert load_scenario(tmp_path / "stored.toml") == with_dish()
    poor = load_scenario(tmp_path / "stored.toml", ["ground_station.0.dish=starlink_poor"])
    assert poor == with_dish("starlink_poor")


def test_a_dish_needs_satellites():
    tables = {"committee": [{"on": "terrestrial"}], "ground_station": [{"name": c, "dish": "starlink"} for c in CITIES]}
    with pytest.raises(ScenarioError, match="needs satellites"):
        make_scenario(tables | {"consensus": {"protocol": "pbft"}})


def test_a_run_that_ends_before_the_first_pause_has_no_complaint():
    result = simulate(with_dish(duration_s=2))
    assert result.ok
    assert result.warnings == simulate(with_dish(None, duration_s=2)).warnings


@pytest.mark.validate
def test_pauses_cost_no_routes(monkeypatch):
    snapshots, at = {}, OrbitDelays.at

    def noted(self, at_ns):
        found = at(self, at_ns)
        return snapshots.setdefault(id(found), found)

    monkeypatch.setattr(OrbitDelays, "at", noted)
    day = {"duration_s": 86_400, "consensus.parameters.block_interval_ms": 1_500_000, "workload.transactions_per_s": 0}
    day |= {"network.update_interval_s": 43_200, "network.reconfiguration_interval_s": 43_200}
    result = simulate(with_dish("starlink_poor", **day, **{"network.transport.kind": "tcp"}))
    assert [len(fault.struck_s) for fault in result.faults] == [5760, 5759]
    assert result.faults[0].effect.count > 0
    assert len(snapshots) <= 6


def alternatives(scenario):
    return {each.name: each.settings for found in list_assumptions(scenario) for each in found.alternatives}


def test_sensitivity_tries_a_poor_link_and_other_loss(tmp_path):
    (tmp_path / "dish.toml").write_text(with_dish().toml())
    found = alternatives(with_dish())
    names = ("a poor dish link", "0.1 % loss at dishes")
    poor, lossy = (load_scenario(tmp_path / "dish.toml", found[f"{name} over tuned TCP"]) for name in names)
    assert [(each.kind, each.rate) for each in poor.fault] == [("loss", 1), ("slow", None)]
    assert [(each.kind, each.rate) for each in lossy.fault] == [("loss", 0.001), ("slow", None)]
    assert (poor.network.transport.kind, lossy.network.transport.kind, poor.duration_s) == ("tcp", "tcp", 31)
    over_quic = alternatives(with_dish(**{"network.transport.kind": "quic"}))
    assert [len(over_quic[name]) for name in names] == [1, 1]


@pytest.mark.parametrize("offset_s", [0, 0.18, 12])
def test_sensitivity_lengthens_a_run_that_would_miss_the_gap(tmp_path, offset_s):
    short = with_dish(duration_s=3, **{"network.transport.kind": "tcp", "network.reconfiguration_offset_s": offset_s})
    (tmp_path / "dish.toml").write_text(short.toml())
    poor = load_scenario(tmp_path / "dish.toml", alternatives(short)["a poor dish link"])
    assert poor.fault[-1].end_s < poor.duration_s == 16


@pytest.mark.parametrize(
    ("settings", "said"),
    [
        ({}, "and lose nothing."),
        ({"ground_station.1.dish": "starlink_poor"}, "the poor ones lose half a second each time."),
        ({"duration_s": 15}, "This run ends before the first pause."),
    ],
)
def test_the_assumption_describes_the_dishes_of_this_run(settings, said):
    (text,) = (each.text for each in list_assumptions(with_dish(**settings)) if each.topic == "Dishes")
    assert text.endswith(said)


def test_a_study_of_a_preset_with_a_dish_compares_the_predicted_losses():
    tables = {
        "chain": "bitcoin",
        "shell": [SHELL],
        "ground_station": [{"name": "Sydney"}, {"name": "Perth", "dish": "starlink"}],
        "committee": [{"name": "mine", "on": "ground", "select": ["gs/Perth"]}],
    }
    assert choose_metrics([make_scenario(tables)])[0] == "consensus.by_committee.mine.stale_rate.predicted"
    crashed = make_scenario(tables | {"fault": [{"kind": "crash", "target": "replica/1"}]})
    assert choose_metrics([crashed])[0] == "consensus.stale_rate.value"


def test_a_laser_delay_leaves_ground_links_alone():
    plain, slow = (build_world(with_dish(None, **{"network.isl_delay_us": us})).delays.at(0) for us in (0, 1))
    lasers = (plain.hops - 2).clip(0)
    assert lasers.max() > 0
    assert (slow.delay_ns - plain.delay_ns == 1000 * lasers).all()


@pytest.mark.validate
def test_each_model_of_starlink_leads_to_the_other(tmp_path):
    flown = load_scenario("orbit_pbft", alternatives(load_scenario("orbit_pbft"))["Starlink as flown in 2026"])
    world = build_world(flown)
    assert (len(world.constellation.endpoints), world.warnings) == (10_742, ())
    assert (f"{flown.start:%F}", flown.network.isl_delay_us) == ("2026-08-22", 900)
    (tmp_path / "flown.toml").write_text(flown.toml())
    filed = load_scenario(tmp_path / "flown.toml", alternatives(flown)["Starlink as filed"])
    assert (len(filed.shell), filed.network.isl_delay_us) == (5, 0)
    assert "Starlink as flown in 2026" in alternatives(filed)
    assert "Starlink as flown in 2026" not in alternatives(with_dish())


@pytest.mark.validate
def test_a_dish_under_the_flown_model_takes_the_best_route_and_keeps_its_rate(tmp_path):
    flown = {"constellation": "starlink_2026", "network.transport.kind": "tcp"}
    best = with_dish(**flown)
    worlds = [build_world(each) for each in (best, with_dish(**flown, **{"ground_station.0.antennas": 1}))]
    best_ns, nearest_ns = (each.delays.at(0).delay_ns[0, 1:] for each in worlds)
    assert (best_ns <= nearest_ns).all()
    assert best_ns.sum() < nearest_ns.sum()
    assert host_limits_of(worlds[0]).uplink_ns_per_byte == (pytest.approx(8e3 / 45), 0, 0, 0)
    assert host_limits_of(worlds[1]) is None
    (tmp_path / "flown.toml").write_text(best.toml())
    stored = (load_scenario(tmp_path / "flown.toml", [each]) for each in ("seed=2", "constellation=starlink"))
    assert [each.ground_station[0].antennas for each in stored] == [None, 1]


def repeated(scenario, number, over=tuple(OVER)):
    return repetition(scenario, number, scenario.start, over, seed=1)


def test_repetitions_draw_the_phase_of_a_dish():
    scenario = with_dish(fault=[{"kind": "crash", "target": "replica/1"}])
    faults = [repeated(scenario, number).fault for number in range(1, 31)]
    assert all(own == scenario.fault[0] for own, _ in faults)
    assert {int(pause.begin_s / 5) for _, pause in faults} == {0, 1, 2}
    assert repeated(scenario, 1, ("chance",)).fault == scenario.fault


@pytest.mark.parametrize("offset_s", [0, 4])
def test_repetitions_keep_a_written_phase(offset_s):
    scenario = with_dish(**{"network.reconfiguration_offset_s": offset_s})
    for each in (scenario, make_scenario(tomllib.loads(scenario.toml()))):
        assert repeated(each, 1).fault == scenario.fault


def test_a_stored_scenario_has_its_phase_drawn():
    scenario = with_dish()
    tables = tomllib.loads(scenario.toml())
    assert repeated(make_scenario(tables), 1).fault == repeated(scenario, 1).fault != scenario.fault


@pytest.mark.parametrize("interval_s", [15, 2, inf])
def test_a_drawn_phase_is_stored_whenever_links_change(interval_s):
    drawn = repeated(with_dish(**{"network.reconfiguration_interval_s": interval_s}), 1)
    assert drawn.network.reconfiguration_offset_s == drawn.fault[0].begin_s > 2
    assert drawn.network.grid_offset_s < min(interval_s, 15)
    assert make_scenario(tomllib.loads(drawn.toml())).fault == drawn.fault


def test_sky_says_that_its_delays_leave_out_the_jitter(tmp_path, capsys):
    (tmp_path / "dish.toml").write_text(with_dish(duration_s=1).toml())
    for source, said in (("gs/Perth", True), ("gs/Tokyo", False)):
        assert main(["sky", str(tmp_path / "dish.toml"), "--between", source, "gs/Sydney"]) == 0
        assert ("jitter adds 2.5 ms on average" in " ".join(capsys.readouterr().out.split())) == said
