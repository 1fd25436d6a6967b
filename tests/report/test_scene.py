"""The scene of a run: its columns say what the result and the geometry say, in few bytes."""

from typing import Any

import numpy as np
import numpy.typing as npt
import pytest
from matplotlib.path import Path as Outline

from quorbit import Result, load_scenario, simulate
from quorbit.network.arrays import SECOND_NS, FloatArray
from quorbit.report.figures import timeline
from quorbit.report.globe import drawn_network, scene
from quorbit.report.globe.packed_columns import PackedColumns
from quorbit.report.globe.scene import Scene, scene_of
from quorbit.world.build import build_world
from tests.report.columns import unpack

CITIES = [
    "duration_s=17",
    "consensus.parameters.block_interval_ms=250",
    "compute.signatures=modelled",
    "workload.transactions_per_s=0",
]


def column(made: Scene, name: str) -> npt.NDArray[Any]:
    return unpack(made.manifest["columns"], made.blob, name)


@pytest.fixture(scope="module")
def cities() -> Result:
    """Fifty cities that speak through satellites, whose links change after 15 s."""
    return simulate(load_scenario("ground_relay_pbft", CITIES))


def test_satellites_without_any_link_have_a_scene() -> None:
    made = scene_of(simulate(load_scenario("smoke", ["duration_s=0.1", "network.isl_max_range_km=10"])))
    assert made.blob


def test_every_continent_is_on_the_map() -> None:
    made = scene_of(simulate(load_scenario("smoke", ["duration_s=0.5"])))
    rings = np.split(column(made, "coast") / 10, np.cumsum(column(made, "coast_points"))[:-1])
    land = [(13, 52), (20, 0), (105, 35), (-175, 67), (-100, 40), (-60, -10), (135, -25), (0, -80)]
    inside = np.any([Outline(ring).contains_points([*land, (-30, 30), (-150, 0)]) for ring in rings], axis=0)
    assert inside.tolist() == [True] * len(land) + [False, False]


def test_columns_come_back_as_they_were() -> None:
    columns = PackedColumns()
    rows = np.array([[0.0, 1.5, np.nan], [np.nan, 40.0, 70_000.0], [np.nan, np.nan, np.nan]])
    columns.add_coded("place", np.array([-6900.0, np.nan, 6900.0]), "i2")
    columns.add_coded_rows("rows", rows)
    for name, counts in {"u1": [0, 255], "u2": [256], "i1": [-1, 127], "i2": [-1, 255], "i4": [-1, 40_000]}.items():
        columns.add_counts(name, np.array(counts))
        assert columns.manifest[name]["type"] == name
        assert unpack(columns.manifest, columns.blob(), name).tolist() == counts
    np.testing.assert_allclose(unpack(columns.manifest, columns.blob(), "place"), [-6900, np.nan, 6900], atol=0.2)
    np.testing.assert_allclose(unpack(columns.manifest, columns.blob(), "rows"), rows, rtol=1e-5, atol=1.1)


@pytest.mark.validate
def test_scene_and_figure_show_the_epochs() -> None:
    settings = ["duration_s=2.9", "committee.0.count=12", "consensus.epochs={length_s=1, count=4, lead_s=0.3}"]
    result = simulate(load_scenario("smoke", [*settings, "consensus.protocol=hotstuff", "compute.signatures=modelled"]))
    made, schedule = scene_of(result), result.epochs.schedule
    assert column(made, "epoch_s").tolist() == [epoch.began_s for epoch in schedule]
    assert column(made, "epoch_voters").tolist() == [epoch.voters for epoch in schedule]
    assert column(made, "voters").tolist() == result.voters.tolist()
    assert column(made, "held_ms").shape == (len(result.blocks), 4)
    (marks,) = (each for each in timeline.blocks(result).axes[0].collections if each.get_label() == "new epoch")
    assert [line[0, 0] for line in marks.get_segments()] == [epoch.began_s for epoch in schedule[1:]]
    discarded = sum(epoch.handover.discarded_blocks for epoch in schedule[1:])
    assert f" {discarded} discarded at the end of an epoch" in timeline.blocks_summary(result)


def test_uncommitted_blocks_of_a_dag_are_not_stale() -> None:
    made = scene_of(simulate(load_scenario("smoke", ["consensus.protocol=mysticeti", "duration_s=0.5"])))
    assert 0 < column(made, "final").sum() < len(column(made, "final"))
    assert not column(made, "stale").any()
    assert not column(made, "unsent").any()


@pytest.mark.parametrize(
    "settings",
    [
        ["duration_s=50"],
        ["duration_s=50", "network.update_interval_s=3000"],
        ["duration_s=50", "network.update_interval_s=inf", "network.reconfiguration_interval_s=inf"],
        ["duration_blocks=20", "at_s=97", "network.update_interval_s=10"],
        ["duration_blocks=20", "at_s=2990", "network.update_interval_s=3000"],
    ],
)
def test_the_front_has_the_delays_of_the_last_update_or_choice_of_links(settings: list[str]) -> None:
    world, times_ns = build_world(load_scenario("smoke", settings)), np.arange(0, 50 * SECOND_NS, SECOND_NS // 2)
    last_ns = np.array([max(0, world.delays._step(at_ns)[1]) for at_ns in times_ns.tolist()])
    assert drawn_network.DrawnNetwork(world, 50 * SECOND_NS).updated_s(times_ns) == pytest.approx(last_ns / SECOND_NS)


def test_blocks_say_what_their_protocol_calls_their_views() -> None:
    for protocol, name in (("tendermint", "height 2, round 0"), ("pbft", "view 0")):
        made = scene_of(simulate(load_scenario("smoke", [f"consensus.protocol={protocol}", "duration_s=0.5"])))
        assert column(made, "view_names").tobytes().decode().splitlines()[1] == name


@pytest.mark.validate
def test_links_stand_when_the_plan_has_them(cities: Result) -> None:
    made, world = scene_of(cities), build_world(cities.scenario)
    topology = world.topology
    assert topology is not None
    for at_s in (0.0, 16.0):
        standing = (column(made, "link_begin_s") <= at_s) & (at_s < column(made, "link_end_s"))
        links = topology.links_at(15.0 * (at_s // 15))
        assert np.count_nonzero(standing & (column(made, "link_kind") == drawn_network.LASER)) == len(links.isl)
        radio = column(made, "link")[standing & (column(made, "link_kind") == drawn_network.RADIO)]
        assert sorted((radio - [0, 1584])[:, ::-1].tolist()) == links.gsl.tolist()


@pytest.mark.validate
def test_loads_are_those_of_the_result(cities: Result) -> None:
    made = scene_of(cities)
    windows = np.repeat(np.arange(len(column(made, "loads"))), column(made, "loads"))
    first = np.diff(windows, prepend=-1) > 0
    steps = column(made, "load_link").astype(np.int64)
    link = np.cumsum(steps) - np.repeat((np.cumsum(steps) - steps)[first], column(made, "loads"))
    names = bytes(column(made, "names")).decode().split("\n")
    peak = made.manifest["columns"]["load"]["peak_mbps"]
    ends_of = [sorted((names[one], names[other])) for one, other in column(made, "link").tolist()]
    mbps = peak * 2.0 ** ((column(made, "load").astype(float) - 254) / scene.LOAD_STEPS)
    found = {
        (window, *ends_of[row]): load
        for window, row, load in zip(windows.tolist(), link.tolist(), mbps.tolist(), strict=True)
    }
    expected: dict[tuple[int, str, str], float] = {}
    ends = list(zip(cities.links["from"].to_pylist(), cities.links["to"].to_pylist(), strict=True))
    for load in cities.loads.to_pylist():
        one, other = sorted(ends[load["link"]])
        key = (load["begin_ns"] // SECOND_NS, one, other)
        expected[key] = max(expected.get(key, 0.0), load["bytes"] * 8 / 1e6)
    assert found.keys() == expected.keys()
    np.testing.assert_allclose([found[key] for key in expected], [*expected.values()], rtol=0.023)
    assert column(made, "busiest_mbps").max() == peak == max(expected.values())


def test_positions_between_keyframes_are_those_of_sgp4() -> None:
    result = simulate(load_scenario("iridium_forks", ["duration_s=600", "consensus.parameters.block_interval_s=60"]))
    made, constellation = scene_of(result), build_world(result.scenario).constellation
    assert constellation is not None
    times = column(made, "keyframe_s")
    assert times.tolist() == [0, 300, 600]
    middle = _halfway(column(made, "position"), column(made, "velocity"), 300.0)
    np.testing.assert_allclose(middle, constellation.positions_itrs_km(150.0), atol=0.5)


def _halfway(position: FloatArray, velocity: FloatArray, step_s: float) -> FloatArray:
    """A cubic Hermite curve halfway between the first two keyframes."""
    return np.asarray((position[0] + position[1]) / 2 + (velocity[0] - velocity[1]) * step_s / 8)


@pytest.mark.validate
def test_outages_and_crashes_are_told(cities: Result) -> None:
    faults = """fault=[{kind="outage", target=["gs/tokyo"], window_s=[1, 2]},
                       {kind="crash", target=["replica/3"], window_s=[2, 3]}]"""
    made = scene_of(simulate(load_scenario("ground_relay_pbft", [*CITIES, "duration_s=4", faults])))
    names = bytes(column(made, "names")).decode().split("\n")
    assert [names[place] for place in column(made, "down")] == ["gs/tokyo", cities.replicas["endpoint"][3].as_py()]
    assert column(made, "down_begin_s").tolist() == [1, 2]
    assert column(made, "down_end_s").tolist() == [2, 3]
    tokyo = (column(made, "link") == names.index("gs/tokyo")).any(axis=1)
    assert not (tokyo & (column(made, "link_begin_s") <= 1.5) & (column(made, "link_end_s") > 1.5)).any()


def test_of_too_many_satellites_whole_planes_are_drawn_without_links(monkeypatch: pytest.MonkeyPatch) -> None:
    result = simulate(load_scenario("smoke", ["duration_s=1"]))
    assert "link" in scene_of(result).manifest["columns"]
    monkeypatch.setattr(drawn_network, "MOST_LINKED", 60)
    monkeypatch.setattr(scene, "MOST_DRAWN", 40)
    made = scene_of(result)
    names = bytes(column(made, "names")).decode().split("\n")
    assert made.manifest["satellites"] == 66
    assert made.manifest["satellites_shown"] == len(names) < 40
    assert {f"sat/star/{plane:02d}/{index:02d}" for plane in (0, 2, 4) for index in range(11)} <= {*names}
    assert [names[place] for place in column(made, "member")] == result.replicas["endpoint"].to_pylist()
    assert "link" not in made.manifest["columns"]


def test_a_long_run_is_shown_from_its_start(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(scene, "MOST_ARRIVALS", 40)
    result = simulate(load_scenario("smoke", ["duration_s=2"]))
    made = scene_of(result)
    assert len(column(made, "height")) == 11
    assert made.manifest["shown_s"] == result.blocks["proposed_ns"][10].as_py() / SECOND_NS


@pytest.mark.validate
def test_a_long_run_is_shown_whole_with_its_links_at_some_times(monkeypatch: pytest.MonkeyPatch) -> None:
    """Stations choose their satellites every 15 s: of a run of days, that is more often than anybody can see."""
    monkeypatch.setattr(drawn_network, "MOST_CHOICES", 10)
    slow = """fault=[{kind="slow", target="all", delay_ms=20_000, window_s=[0]}]"""
    settings = ["duration_s=600", "consensus.delta_ms=25_000", "workload.transactions_per_s=0", slow]
    made = scene_of(simulate(load_scenario("ground_relay_pbft", [*CITIES, *settings])))
    begin_s, end_s = (column(made, name) for name in ("link_begin_s", "link_end_s"))
    assert (made.manifest["shown_s"], made.manifest["links_s"]) == (600, 60)
    assert np.unique(begin_s).tolist() == list(range(0, 600, 60))
    assert all(((begin_s <= at_s) & (at_s < end_s)).any() for at_s in range(0, 600, 15))
