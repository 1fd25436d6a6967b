"""From a scenario to its world: who sits where, what the plan is, what a fault strikes, what geometry refuses."""

import csv
import json
import re
from datetime import UTC, datetime
from itertools import pairwise
from math import inf

import numpy as np
import pytest

from quorbit.analysis.handover_counts import turns_until
from quorbit.analysis.link_graph import link_graph
from quorbit.analysis.network_statistics import survey
from quorbit.commands.sky_exports import delay_rows, write_delays
from quorbit.network.arrays import NO_PLANE, SECOND_NS, UNREACHABLE
from quorbit.network.delay_map import MatrixDelays
from quorbit.network.routes.handover import Handover
from quorbit.network.routes.orbit_delays import OrbitDelays
from quorbit.network.space.constellation import Constellation
from quorbit.network.space.gsl import GslPolicy
from quorbit.scenario import ScenarioError, load_scenario
from quorbit.virtual.simulation import simulate
from quorbit.world.build import World, build_world, world_for
from quorbit.world.fault_targets import Target
from tests.ideal import make_scenario
from tests.network.element_files import element_file, orbits

SHELL = {"name": "s1", "planes": 12, "satellites_per_plane": 10, "altitude_km": 1200, "inclination_deg": 60}
QUITO = {"name": "quito", "latitude_deg": -0.18, "longitude_deg": -78.47, "elevation_mask_deg": 10}
TOKYO = {"name": "tokyo", "latitude_deg": 35.68, "longitude_deg": 139.77, "elevation_mask_deg": 10}
POLE = {"name": "pole", "latitude_deg": 90, "longitude_deg": 0, "elevation_mask_deg": 40}


def scenario(*committee, **tables):
    found = {"committee": list(committee), "consensus": {"protocol": "pbft"}, "shell": [SHELL]} | tables
    return make_scenario({key: value for key, value in found.items() if value is not None})


def members(*committee, **tables):
    return build_world(scenario(*committee, **tables)).delays.endpoints


def laboratory(count, **network):
    return scenario({"on": "laboratory", "count": count}, shell=None, network=network)


def in_orbit(world: World) -> Constellation:
    assert world.constellation is not None
    return world.constellation


def handover_of(world: World) -> Handover:
    assert isinstance(world.delays, OrbitDelays)
    return world.delays.handover


def problems(*committee, **tables):
    with pytest.raises(ScenarioError) as caught:
        build_world(scenario(*committee, **tables))
    return caught.value.problems


def test_selections():
    plane_major = [f"sat/s1/{number // 10:02d}/{number % 10:02d}" for number in range(120)]
    assert members({"on": "s1", "select": "all"}) == tuple(plane_major)
    assert members({"on": "s1", "select": "first", "count": 3}) == tuple(plane_major[:3])
    assert members({"on": "s1", "count": 7}) == tuple(plane_major[k * 120 // 7] for k in range(7))
    assert members({"on": "s1", "select": "plane:4"}) == tuple(plane_major[40:50])
    assert members({"on": "s1", "select": ["sat/s1/05/01", "sat/s1/00/09"]}) == ("sat/s1/00/09", "sat/s1/05/01")


@pytest.mark.parametrize("count", [1, 4, 7, 120])
def test_stratified_selection_draws_one_endpoint_from_each_part(count):
    block = {"on": "s1", "select": "stratified", "count": count}
    one, again, other = members(block, seed=1), members(block | {"offset": 1}, seed=2), members(block, seed=2)
    numbers = [int(name[7:9]) * 10 + int(name[10:]) for name in one]
    assert len(numbers) == count
    assert all(k * 120 // count <= number < (k + 1) * 120 // count for k, number in enumerate(numbers))
    assert one == again
    assert (one == other) == (count == 120)


def test_random_selection_hangs_on_the_seed_and_the_block_alone():
    block = {"on": "s1", "select": "random", "count": 20}
    one, again, other = (members(block, seed=seed) for seed in (1, 1, 2))
    assert one == again == tuple(sorted(set(one)))
    assert one != other
    assert members(block, {"on": "s1", "count": 3}, seed=1)[:20] == one


def test_replicas_follow_the_blocks():
    world = build_world(
        scenario(
            {"on": "ground", "select": "all", "weight": 3},
            {"on": "s1", "count": 2},
            {"on": "terrestrial", "select": ["net/tokyo"]},
            ground_station=[QUITO, TOKYO | {"weight": 5}],
        )
    )
    assert world.delays.endpoints == ("gs/quito", "gs/tokyo", "sat/s1/00/00", "sat/s1/06/00", "net/tokyo")
    assert world.weights == (3, 5, 1, 1, 5)
    assert isinstance(world.delays, OrbitDelays)
    reachable = world.delays.at(0).reachable
    assert reachable[:4, :4].all()
    assert not reachable[4, :4].any()


def test_laboratory_networks():
    fixed = build_world(laboratory(3, model="fixed", delay_ms=1.5))
    assert fixed.delays.endpoints == ("lab/0", "lab/1", "lab/2")
    assert fixed.delays.at(0).delay_ns.tolist() == (1_500_000 * (1 - np.eye(3))).tolist()
    assert fixed.delays.constant
    normal = build_world(laboratory(2, model="normal", delay_mean_ms=250, delay_std_ms=50))
    uniform = build_world(laboratory(2, model="uniform", delay_low_ms=1, delay_high_ms=4))
    assert normal.delays.at(0).delay_ns[0, 1] == 250_000_000
    assert uniform.delays.at(0).delay_ns[0, 1] == 2_500_000
    assert (normal.constellation, normal.topology) == (None, None)


def test_fibre_alone_is_a_matrix():
    stations = [QUITO, TOKYO]
    both = {"on": "terrestrial", "select": "all"}
    world = build_world(
        scenario(both, both, ground_station=stations, shell=None, network={"terrestrial_rate_gbps": 8.0})
    )
    snapshot = world.delays.at(0)
    assert isinstance(world.delays, MatrixDelays)
    assert snapshot.delay_ns[0, 2] == 2_625_000  # two hosts in one place
    assert snapshot.delay_ns[0, 1] == snapshot.delay_ns[1, 2] > 100_000_000
    assert snapshot.ns_per_byte[0, 1] == 1
    assert snapshot.routes is not None
    assert snapshot.routes.path(0, 1) == ("net/quito", "net/tokyo")


def test_fibre_from_a_table_of_round_trips(tmp_path):
    file = tmp_path / "rtt.csv"
    file.write_text("source,target,rtt_ms\nquito,tokyo,300\nquito,quito,2\n")
    world = build_world(
        scenario(
            {"on": "terrestrial", "select": "all"},
            ground_station=[TOKYO, QUITO],
            shell=None,
            network={"terrestrial": str(file)},
        )
    )
    assert world.delays.at(0).delay_ns.tolist() == [[0, 150_000_000], [150_000_000, 0]]


def test_hybrid_is_never_slower_than_either():
    stations = [QUITO, TOKYO, POLE]
    ground, wired = {"on": "ground", "select": "all"}, {"on": "terrestrial", "select": "all"}
    space = build_world(scenario(ground, ground_station=stations)).delays.at(0).delay_ns
    fibre = build_world(scenario(wired, ground_station=stations)).delays.at(0).delay_ns
    both = build_world(scenario(wired, ground_station=stations, network={"hybrid": True})).delays.at(0).delay_ns
    assert (both <= fibre).all()
    assert (both <= np.where(space == UNREACHABLE, fibre, space)).all()
    assert (both < fibre).any()


def test_infinite_intervals_freeze_the_plan():
    network = {"update_interval_s": inf, "reconfiguration_interval_s": inf}
    plan = build_world(scenario({"on": "s1", "count": 4}, network=network)).delays
    assert plan.constant
    assert plan.at(10**12) is plan.at(0)


def frozen_table(world, at_s, folder):
    """The delays of a plan as `quorbit sky --delays` writes them."""
    write_delays(folder / "delays.csv", delay_rows(world.delays, [at_s]))
    return folder / "delays.csv"


def test_written_delays_replay_to_the_nanosecond(tmp_path):
    world = build_world(scenario({"on": "s1", "count": 9}, {"on": "ground"}, ground_station=[QUITO, POLE]))
    file = frozen_table(world, 47, tmp_path)
    with file.open() as lines:
        assert next(csv.reader(lines)) == ["source", "target", "at_s", "one_way_ms", "hops", "path"]
    replayed = build_world(laboratory(11, model="matrix", file=str(file)))
    assert np.array_equal(replayed.delays.at(0).delay_ns, world.delays.at(47 * SECOND_NS).delay_ns)
    assert (world.delays.at(47 * SECOND_NS).delay_ns == UNREACHABLE).any()


def test_targets():
    world = build_world(
        scenario({"on": "s1", "count": 12}, {"on": "ground"}, {"on": "ground"}, ground_station=[QUITO, TOKYO])
    )
    satellites = frozenset(in_orbit(world).endpoints)
    assert world.target(["replica/3"]) == Target(frozenset({3}), frozenset({"sat/s1/03/00"}))
    assert world.target(["gs/quito"]) == Target(frozenset({12, 14}), frozenset({"gs/quito"}))
    assert world.target(["replica/14"]).replicas == {14}
    assert world.target(["plane/s1/4"]).replicas == {4}
    assert len(world.target(["plane/s1/4"]).endpoints) == 10
    assert world.target(["shell/s1"]) == Target(frozenset(range(12)), satellites)
    assert world.target(["all"]) == Target(frozenset(range(16)), satellites | {"gs/quito", "gs/tokyo"})
    assert world.target(["ground"]) == world.target(["gs/quito", "gs/tokyo"])
    link = world.target(["link/sat/s1/01/00~gs/tokyo"])
    assert link.links == {("sat/s1/01/00", "gs/tokyo")}
    assert link.pairs == {(1, 13), (1, 15)}
    assert not link.replicas
    between = world.target(["link/plane/s1/0~plane/s1/9"])
    assert len(between.links) == 100
    assert ("sat/s1/00/03", "sat/s1/09/07") in between.links
    assert between.pairs == {(0, 9)}
    assert world.target(["replica/1", "gs/tokyo"]).replicas == {1, 13, 15}


def test_targets_in_a_hybrid_network_have_two_names():
    world = build_world(
        scenario({"on": "terrestrial"}, {"on": "ground"}, ground_station=[QUITO, TOKYO], network={"hybrid": True})
    )
    assert world.target(["gs/quito"]) == world.target(["net/quito"])
    assert world.target(["net/quito"]).replicas == {0, 2}
    assert world.target(["ground"]) == world.target(["gs/quito", "net/tokyo"])


def test_outages_reach_the_plan():
    outage = {"kind": "outage", "target": ["plane/s1/4", "link/sat/s1/00/00~sat/s1/00/01"], "window_s": [2, 5]}
    found = scenario({"on": "s1", "count": 12}, fault=[outage])
    world = build_world(found)
    assert world.delays.at(1 * SECOND_NS).reachable.all()
    during = world.delays.at(3 * SECOND_NS).reachable
    assert np.flatnonzero(~during[0]).tolist() == [4]
    # The plane's lasers, and the ones to it, are acquired again before they carry: 12 s by default.
    assert world.delays.at(17 * SECOND_NS - 1).reachable.tolist() == during.tolist()
    assert world.delays.at(17 * SECOND_NS).reachable.all()
    cut = int((~during).sum())
    assert world.outage_effect(0) > cut > 0  # others go round the plane


def test_an_outage_of_all_links_between_two_planes():
    """Without lasers across the seam, who sits beside it is reached the long way round, over all other planes."""
    outage = {"kind": "outage", "target": "link/plane/s1/0~plane/s1/11", "window_s": [2, 5]}
    world = build_world(scenario({"on": "s1", "count": 12}, fault=[outage]))
    assert world.delays.at(1 * SECOND_NS).hops[0, 11] == 1
    assert world.delays.at(3 * SECOND_NS).hops[0, 11] == 11


@pytest.mark.parametrize("begin_s", [2, 2.3])
def test_an_outage_that_nobody_notices_has_no_effect(begin_s):
    """A satellite that is on no member's way. Delays are measured anew each second, and when an outage begins."""
    outage = {"kind": "outage", "target": "sat/s1/00/06", "window_s": [begin_s, 5]}
    found = scenario({"on": "s1", "select": ["sat/s1/00/00", "sat/s1/00/01"]}, fault=[outage])
    assert build_world(found).outage_effect(0) == 0


@pytest.mark.validate
def test_an_outage_counts_pairs_that_do_better_in_a_world_without_it():
    """They begin alone, with the grid, as another begins or ends, and as lasers are ready again."""
    windows = [[0, 3], [2, 5], [5, 9], [7.3, 8], [15, 20], [17, 21], [17, 19], [20.5, 22]]
    outages = [
        {"kind": "outage", "target": f"plane/s1/{number}", "window_s": window} for number, window in enumerate(windows)
    ]
    world = build_world(scenario({"on": "s1", "count": 12}, duration_s=30, fault=outages))
    changes = []
    for number, (begin_s, _) in enumerate(windows):
        others = outages[:number] + outages[number + 1 :]
        without = build_world(scenario({"on": "s1", "count": 12}, duration_s=30, fault=others))
        before, now = (each.delays.measured(round(begin_s * SECOND_NS)) for each in (without, world))
        changes.append(np.sum((before.delay_ns != now.delay_ns) | (before.hops != now.hops)))
    assert [world.outage_effect(number) for number in range(len(outages))] == changes


def test_an_outage_of_a_link_that_never_was_can_have_no_effect():
    outage = {"kind": "outage", "target": "link/sat/s1/00/00~sat/s1/05/05"}
    found = scenario({"on": "s1", "count": 12}, fault=[outage])
    assert build_world(found).outage_effect(0) is None


def test_faults_that_strike_nothing():
    faults = [
        {"kind": "crash", "target": "sat/s1/00/01"},
        {"kind": "slow", "target": "link/sat/s1/00/00~sat/s1/00/02", "delay_ms": 5.0},
        {"kind": "outage", "target": "gs/quito"},
        {"kind": "outage", "target": "sat/s1/00/01"},
    ]
    assert problems({"on": "s1", "count": 12}, ground_station=[QUITO], fault=faults) == (
        'scenario: fault[0].target = "sat/s1/00/01": affects no replica, and crash needs one',
        'scenario: fault[1].target = "link/sat/s1/00/00~sat/s1/00/02": affects no replica, and slow needs one',
        'scenario: fault[2].target = "gs/quito": affects nothing: it has no replica and relays no traffic',
    )


def elements(file, **keys):
    return [{"name": "x", "pattern": "elements", "file": str(file)} | keys]


def test_what_only_the_geometry_finds_is_told_at_once(tmp_path, decaying_file):
    pairs = tmp_path / "pairs.csv"
    pairs.write_text("0,1\n0,99999\n")
    told = problems(
        {"on": "x", "count": 26}, {"on": "x", "select": ["sat/x/101"]}, shell=elements(decaying_file, isl=str(pairs))
    )
    assert told == (
        f"scenario: shell[0].isl: {pairs}:2: '99999' must be a satellite's endpoint or its index",
        "scenario: committee[0].count = 26: must be at most 25, "
        'the satellites of shell "x" that have usable element sets at the start',
    )


def on_planes(world):
    return [each for each in world.warnings if "orbital plane" in each]


@pytest.mark.parametrize(("keys", "also"), [({}, ""), ({"select": "all"}, ' and select = "spread"')])
def test_taking_all_satellites_names_those_that_are_left_out(decaying_file, keys, also):
    world = build_world(scenario({"on": "x"} | keys, shell=elements(decaying_file)))
    assert len(world.delays.endpoints) == 24
    assert on_planes(world) == [
        f"committee[0] leaves out 1 of 25 satellites, those in no orbital plane; to include them, give it count = 25"
        f'{also}, and for all their lasers, give shell "x" isl = "nearest"'
    ]


@pytest.mark.parametrize(
    ("count", "isl", "outside", "notes"), [(24, "planes", 0, 0), (25, "planes", 1, 1), (25, "nearest", 1, 0)]
)
def test_only_a_count_beyond_the_planes_draws_from_all_satellites(decaying_file, count, isl, outside, notes):
    world = build_world(scenario({"on": "x", "count": count}, shell=elements(decaying_file, isl=isl)))
    planes = [world.constellation.plane_of[world.constellation.endpoints.index(at)] for at in world.delays.endpoints]
    assert (len(planes), planes.count(NO_PLANE)) == (count, outside)
    assert ["one laser each" in each for each in on_planes(world)] == [True] * notes


def test_a_count_within_the_few_planes_of_a_mixed_fleet_names_the_rest(tmp_path):
    start = datetime(2026, 11, 22, tzinfo=UTC)
    bunched = [each for km in (300, 340, 380) for each in orbits(start, 1, 120, altitude_km=km)[:5]]
    file = element_file(tmp_path, start, [*bunched, *orbits(start, 1, 12)])
    shell = {"name": "x", "pattern": "elements", "file": str(file), "isl": "nearest"}
    within, beyond = (build_world(scenario({"on": "x", "count": count}, shell=[shell])) for count in (12, 13))
    assert on_planes(within) == [
        "committee[0] leaves out 15 of 27 satellites, those in no orbital plane;"
        " to include them, give it a count above 12"
    ]
    assert on_planes(beyond) == []


def test_a_member_that_cannot_be_flown(decaying_file):
    constellation = in_orbit(build_world(scenario({"on": "x", "count": 4}, shell=elements(decaying_file))))
    lost = next(name for name in sorted(constellation.left_out[0]) if name.startswith("sat/"))
    told = problems({"on": "x", "select": [lost, constellation.endpoints[0]]}, shell=elements(decaying_file))
    assert told == (
        f'scenario: committee[0].select[0] = "{lost}": was left out: its element set is unusable at the start time',
    )


def test_satellites_in_no_plane_are_left_out_unless_named(tmp_path):
    """A launch that is still bunched up, beside two planes; alone, anybody is chosen."""
    start = datetime(2026, 11, 22, tzinfo=UTC)
    bunched, planes = orbits(start, 1, 120, altitude_km=350)[:5], orbits(start, 2, 12)

    def flying(*committee, models):
        file = element_file(tmp_path, start, models)
        shell = {"name": "x", "pattern": "elements", "file": str(file)}
        return build_world(scenario(*committee, shell=[shell]))

    every = {"on": "x", "select": "all"}
    both = flying(every, {"on": "x", "select": ["sat/x/3"]}, models=[*bunched, *planes])
    assert both.delays.endpoints == (*(f"sat/x/{number}" for number in range(6, 30)), "sat/x/3")
    (warning,) = both.warnings
    assert "leaves out 5 of 29 satellites" in warning
    alone = flying(every, models=bunched)
    assert alone.delays.endpoints == tuple(f"sat/x/{number}" for number in range(1, 6))
    assert "needs orbital planes" in alone.warnings[0]


def test_planes_of_element_sets_have_names(tmp_path):
    """For faults and committees, in what `quorbit sky` says, and in graphs."""
    start = datetime(2026, 11, 22, tzinfo=UTC)
    low, high = orbits(start, 3, 10), orbits(start, 2, 12, altitude_km=700)
    file = element_file(tmp_path, start, [*low, *orbits(start, 1, 1, altitude_km=900), *high])
    flying = {"name": "x", "pattern": "elements", "file": str(file)}
    fault = {"kind": "outage", "target": "plane/x/4"}
    world = build_world(scenario({"on": "x", "select": "plane:1"}, shell=[flying], fault=[fault]))
    assert len(world.delays.endpoints) == 10
    fourth = world.target(["plane/x/4"]).endpoints
    assert fourth in ({f"sat/x/{number}" for number in range(first, first + 12)} for first in (32, 44))
    assert [
        (row["first"], row["last"], row["satellites"]) for row in survey(world.scenario, [0.0], world)["planes"]
    ] == [
        ("plane/x/0", "plane/x/2", 30),
        ("plane/x/3", "plane/x/4", 24),
    ]
    assert world.topology is not None
    named = link_graph(world.topology, 0.0).nodes(data="plane")
    assert {name for name, plane in named if plane == "plane/x/4"} == fourth
    assert named["sat/x/31"] is None
    with pytest.raises(ScenarioError, match=r"there are plane/x/0 to plane/x/4"):
        scenario({"on": "x"}, shell=[flying], fault=[fault | {"target": "plane/x/5"}])


def test_warnings(decaying_file):
    lone = scenario({"on": "s1", "count": 4}, shell=[SHELL | {"isl": "none"}])
    assert build_world(lone).warnings == (
        "at the start 12 of 12 routes between replicas do not exist: sat/s1/00/00 to sat/s1/03/00, sat/s1/00/00 to"
        " sat/s1/06/00, sat/s1/00/00 to sat/s1/09/00 and 9 more; no two replicas are connected;"
        ' the shell has no inter-satellite links, so set shell.0.isl = "plus_grid" to add such links',
    )
    assert build_world(scenario({"on": "s1", "count": 4})).warnings == ()
    polar = {"name": "pole", "latitude_deg": 90, "longitude_deg": 0}
    blind = scenario({"on": "ground"}, {"on": "s1", "count": 4}, ground_station=[polar])
    assert build_world(blind).warnings[0].endswith("; no satellite is above the elevation_mask_deg of gs/pole")
    unserved = [
        SHELL | {"inclination_deg": 86, "ground_links": False},
        SHELL | {"name": "equator", "planes": 1, "inclination_deg": 0},
    ]
    seeing = [polar | {"elevation_mask_deg": 0}]
    served = scenario({"on": "ground"}, {"on": "s1", "count": 4}, ground_station=seeing, shell=unserved)
    assert build_world(served).warnings[0].endswith("4 of 5 replicas are connected to each other")
    near = {"gsl_max_range_km": 600}
    masked = scenario(
        {"on": "ground"}, {"on": "s1", "count": 4}, ground_station=[polar | {"elevation_mask_deg": 8}], network=near
    )
    replaced, missing = build_world(masked).warnings
    assert replaced.startswith("ground_station.elevation_mask_deg (of pole) has no effect with network.gsl_max_range")
    assert missing.endswith("; no satellite is within network.gsl_max_range_km = 600 of gs/pole")
    decaying = build_world(scenario({"on": "x", "count": 2}, shell=elements(decaying_file)))
    assert "2 of 27 satellites left out" in decaying.warnings[0]


@pytest.mark.parametrize(
    ("shell", "told"),
    [
        ({"planes": 6, "satellites_per_plane": 4, "altitude_km": 20_180}, "isl_max_range_km = 5016 forbids 48 of 48"),
        ({"planes": 1, "satellites_per_plane": 8, "altitude_km": 35_786}, "isl_max_range_km = 5016 forbids 8 of 8"),
        ({"planes": 5, "satellites_per_plane": 8}, "isl_max_range_km = 5016 forbids"),
        (
            {"planes": 5, "satellites_per_plane": 8, "altitude_km": 550},
            "pass below network.isl_grazing_altitude_km = 80",
        ),
    ],
)
def test_what_forbids_lasers_is_told(shell, told):
    shells, eight = [SHELL | {"inclination_deg": 55} | shell], {"on": "s1", "count": 8}
    found = build_world(scenario(eight, shell=shells, network={"isl_max_range_km": 5016})).warnings
    assert told in found[-1]
    if longer := re.search(r"; (\d+) allows them all", found[-1]):
        free = scenario(eight, shell=shells, network={"isl_max_range_km": float(longer[1])})
        assert build_world(free).warnings == ()


def test_a_shell_without_lasers_is_told_without_a_committee():
    high = scenario({"on": "s1"}, shell=[SHELL | {"altitude_km": 20_180}], network={"isl_max_range_km": 5016})
    (told,) = build_world(high.model_copy(update={"committee": ()}), to_run=False).warnings
    assert told.startswith("network.isl_max_range_km = 5016 forbids")
    assert build_world(scenario({"on": "s1"}).model_copy(update={"committee": ()}), to_run=False).warnings == ()


def test_members_that_can_all_talk(tmp_path):
    """Each of them reaches somebody, but not all reach all."""
    delays = tmp_path / "delays.csv"
    pairs = [(a, b) for a in "abcd" for b in "abcd" if a != b and {a, b} != {"a", "b"}]
    delays.write_text("source,target,one_way_ms\n" + "".join(f"{a},{b},10\n" for a, b in pairs))
    (told,) = build_world(laboratory(4, model="matrix", file=str(delays))).warnings
    assert told.endswith("3 of 4 replicas are connected to each other")


THREE = ", and a broadcast may take 3 such delays; use more than 150"


@pytest.mark.parametrize(
    ("delta_ms", "network", "told"),
    [
        (0.1, {}, "; use more than 50"),
        (50, {}, None),
        (149, {"dissemination": "gossip"}, THREE),
        (150, {"dissemination": "gossip"}, None),
        (149, {"compact": {"enabled": True, "misses": 0.5}}, THREE),
        (50, {"compact": {"enabled": True}}, None),
    ],
)
def test_a_delta_below_what_a_broadcast_takes_gets_a_warning(delta_ms, network, told):
    """Every message takes 50 ms; gossip, and whoever lacks a part of a compact block, needs three of them."""
    network = {"model": "fixed", "delay_ms": 50, **network}
    consensus = {"protocol": "pbft", "delta_ms": delta_ms}
    found = build_world(scenario({"on": "laboratory", "count": 4}, shell=None, network=network, consensus=consensus))
    sentence = f"consensus.delta_ms = {delta_ms:g} is too short for this network: the slowest route takes 50 ms{told}"
    assert found.warnings == (() if told is None else (sentence,))


def test_the_delta_of_miners_must_only_cover_one_route_even_in_a_shared_world():
    def gossiping(protocol, delta_ms):
        network = {"model": "fixed", "delay_ms": 50, "dissemination": "gossip"}
        consensus = {"protocol": protocol, "delta_ms": delta_ms}
        return scenario({"on": "laboratory", "count": 4}, shell=None, network=network, consensus=consensus)

    (warning,) = build_world(gossiping("longest_chain", 49)).warnings
    assert warning.endswith("takes 50 ms; use more than 50")
    mined, voted = (build_world(gossiping(protocol, 50)) for protocol in ("longest_chain", "pbft"))
    assert world_for(voted.scenario, mined).warnings == voted.warnings != ()
    assert world_for(mined.scenario, voted).warnings == mined.warnings == ()


@pytest.mark.parametrize("network", [{}, {"ground_relay": True}])
def test_routes_wait_until_somebody_needs_them(network, monkeypatch):
    """That all members reach each other, and within what time, shows without them."""
    blocks = [{"on": "s1", "count": 9}, {"on": "ground", "count": 2}]
    tables = {"ground_station": [QUITO, TOKYO], "network": network}
    plan = build_world(scenario(*blocks, **tables)).delays
    assert isinstance(plan, OrbitDelays)
    detour_ns, slowest_ns = plan.detour_ns(), plan.at(0).delay_ns.max()
    assert detour_ns is not None
    assert slowest_ns <= detour_ns < 3 * slowest_ns
    monkeypatch.setattr("quorbit.network.routes.route_cache.find_routes", None)
    assert not build_world(scenario(*blocks, **tables)).warnings
    between_ms = (slowest_ns + 1e6) / 1e6
    with pytest.raises(TypeError, match="not callable"):  # this Δ may be too short, and only routes can tell
        build_world(scenario(*blocks, **tables, consensus={"protocol": "pbft", "delta_ms": between_ms}))


def test_survey():
    found = scenario({"on": "s1", "count": 5}, {"on": "ground"}, ground_station=[QUITO, POLE])
    shown = survey(found, [0.0, 30.0])
    assert json.loads(json.dumps(shown, allow_nan=False)) == shown
    assert (shown["satellites"], shown["ground_stations"], shown["members"]) == (120, 2, 7)
    assert [(row["at_s"], row["kind"]) for row in shown["links"]] == [(0, "ISL"), (0, "GSL"), (30, "ISL"), (30, "GSL")]
    assert [row["routes"] + row["missing"] for row in shown["routes"]] == [42, 42]
    assert shown["routes"][0]["missing"] == 12
    assert shown["links"][0]["min_km"] < shown["links"][0]["mean_km"] < shown["links"][0]["max_km"] < 5016
    empty = survey(laboratory(2, model="fixed", delay_ms=5.0), [0.0])
    assert (empty["satellites"], empty["links"], empty["routes"][0]["p50_ms"]) == (0, [], 5.0)


def test_handover_reaches_the_plan():
    """Starlink's grid from a start at a full minute, and every key of handover."""
    network = {"reconfiguration_offset_s": 12, "isl_acquisition_s": 7.5, "isl_terminals": 3, "gsl_terminals": 2}
    found = scenario(
        {"on": "s1", "count": 4},
        {"on": "ground"},
        ground_station=[QUITO],
        network=network | {"gsl_policy": "elevation", "gsl_best": 3},
    )
    world = build_world(found)
    assert world.topology is not None
    handover, rules = handover_of(world), world.topology.rules
    assert sorted(handover.choices.until_ns(60 * SECOND_NS)) == [at_s * SECOND_NS for at_s in (12, 27, 42, 57)]
    assert handover.acquisition_ns == 7_500_000_000
    assert (rules.isl_terminals, rules.gsl) == (3, GslPolicy("elevation", 3, terminals=2))
    assert handover_of(build_world(scenario({"on": "s1", "count": 4}))).acquisition_ns == 12 * SECOND_NS


@pytest.mark.validate
def test_a_larger_committee_flies_on_the_same_satellites():
    four, seven = (load_scenario("smoke", [f"committee.0.count={count}"]) for count in (4, 7))
    first = build_world(four)
    second = build_world(seven, before=first)
    assert second.constellation is first.constellation
    assert second.topology is first.topology
    assert simulate(seven, sky=second).digest == simulate(seven).digest
    later = build_world(load_scenario("smoke", ["start=2026-02-01T00:00:00Z"]), before=first)
    assert later.constellation is not first.constellation
    closer = build_world(load_scenario("smoke", ["network.isl_max_range_km=4000"]), before=first)
    assert closer.constellation is first.constellation
    assert closer.topology is not first.topology


@pytest.mark.validate
def test_handovers_in_a_survey():
    """Half an hour of the grid at most, and counts for all stations, also those without a member."""
    shell = SHELL | {"polar_cutoff_deg": 40.0}
    stations = [QUITO, TOKYO, {"name": "Madrid", "customer": True}]  # a customer has no antenna
    tables = {"shell": [shell], "ground_station": stations, "network": {"hybrid": True}}
    found = scenario({"on": "s1", "count": 4}, **tables, duration_s=7200.0)
    (row,) = survey(found, [0.0])["handovers"]
    topology = build_world(found).topology
    assert topology is not None
    times_s = range(0, 1801, 15)
    links = [topology.links_at(at_s) for at_s in times_s]
    gsl, isl = ([set(map(tuple, getattr(one, kind).tolist())) for one in links] for kind in ("gsl", "isl"))
    permanent = set(map(tuple, topology.permanent.tolist()))
    handovers = sum(len(now - before) for before, now in pairwise(gsl))
    acquisitions = sum(len(now - before - permanent) for before, now in pairwise(isl))
    assert (row["until_s"], row["choices"], row["handovers"], row["acquisitions"]) == (
        1800,
        120,
        handovers,
        acquisitions,
    )
    assert row["per_station_per_minute"] == pytest.approx(handovers / 2 / 30)
    assert row["per_hour"] == pytest.approx(2 * acquisitions)
    assert row["per_satellite_per_hour"] == pytest.approx(2 * 2 * acquisitions / 120)
    assert row["mean_hold_s"] == pytest.approx(sum(map(len, isl[1:])) * 15 / acquisitions)
    assert min(handovers, acquisitions) > 20
    frozen = scenario({"on": "s1", "count": 4}, network={"reconfiguration_interval_s": inf})
    assert (
        survey(frozen, [0.0])["handovers"]
        == survey(laboratory(2, model="fixed", delay_ms=5.0), [0.0])["handovers"]
        == []
    )


@pytest.mark.validate
def test_handovers_in_a_result(monkeypatch):
    """Those of the run's own choices; none where nobody moves, no number where too many would have to be made again."""
    shell = SHELL | {"polar_cutoff_deg": 55.0}
    slow = {"protocol": "pbft", "parameters": {"block_interval_ms": 5000}}
    places = {"shell": [shell], "ground_station": [QUITO, TOKYO]}
    found = scenario({"on": "s1", "count": 4}, {"on": "ground"}, **places, consensus=slow, duration_s=95.0)
    world = build_world(found)
    counts = simulate(found, sky=world).to_dict()["network"]
    turns = handover_of(build_world(found)).turns(95 * SECOND_NS)
    assert len(turns) == 6
    assert counts["handovers"] == sum(turn.handovers for turn in turns) > 0
    assert counts["acquisitions"] == sum(turn.acquisitions for turn in turns) > 0
    assert turns_until(build_world(laboratory(2, model="fixed", delay_ms=5.0)).network, 10**12) is None
    still = scenario({"on": "s1", "count": 4}, network={"reconfiguration_interval_s": inf})
    assert turns_until(build_world(still).network, 10**12) == {}
    monkeypatch.setattr("quorbit.analysis.handover_counts.MOST_UNSEEN", 3)
    assert turns_until(build_world(found).network, 95 * SECOND_NS) is None
    assert turns_until(world.network, 95 * SECOND_NS) == {
        (15 + 15 * i) * SECOND_NS: turn for i, turn in enumerate(turns)
    }


def test_places_can_be_moved_on_and_drawn_again():
    def places(**keys):
        return build_world(scenario({"on": "s1", "count": 4, **keys})).delays.endpoints

    order = build_world(scenario({"on": "s1", "select": "all"})).delays.endpoints
    spread, moved = places(), places(offset=3)
    assert {order[(order.index(place) + 3) % len(order)] for place in spread} == set(moved)
    assert places(offset=len(order)) == spread
    random = places(select="random", offset=5)
    assert random != places(select="random", offset=6)
    assert set(random) < set(places(select="random", offset=5, count=9))


def test_a_fault_can_strike_some_of_its_target():
    fault = {"kind": "crash", "target": "all", "window_s": [1.0]}

    def struck(count, seed=1):
        found = scenario({"on": "s1", "count": 9}, fault=[fault | {"count": count}], seed=seed)
        world = build_world(found)
        assert world_for(found, world) is world
        return set(world.scenario.fault[0].targets)

    assert len(struck(3)) == 3
    assert struck(3) < struck(5)
    assert len({frozenset(struck(3, seed)) for seed in range(5)}) > 1
    with pytest.raises(ScenarioError, match=r"fault\[0\].count = 10: must be at most 9, the replicas of its target"):
        struck(10)
