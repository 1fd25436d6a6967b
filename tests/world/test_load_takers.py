"""A load without clients avoids the replicas that are down or cut off."""

import pytest

from quorbit import make_scenario, simulate
from quorbit.bounds.run_setup import setup_of
from quorbit.consensus.protocols.mysticeti import Mysticeti
from quorbit.network.arrays import NEVER_NS
from quorbit.node.downtimes import takers_in
from quorbit.report.run_tables import is_overloaded
from quorbit.world.build import build_world
from quorbit.world.load_takers import LoadTakers
from tests.launch.instant_nodes import InstantNodes
from tests.simulation.runs import crash, partition

LABORATORY = {
    "duration_s": 8,
    "committee": [{"on": "laboratory", "count": 4}],
    "consensus": {"protocol": "mysticeti", "delta_ms": 100},
    "compute": {"signatures": "modelled"},
    "network": {"model": "fixed", "delay_ms": 40},
    "workload": {"transactions_per_s": 100},
}
IRIDIUM = {
    "duration_s": 40,
    "constellation": "iridium",
    "committee": [{"on": "orbit", "count": 7, "select": "spread"}],
    "network": {"model": "latency"},
}
CUT = partition([3], 1, 5)


def scenario(*faults, **tables):
    return make_scenario(LABORATORY | {"fault": list(faults)} | tables)


def left_out(*faults, **tables):
    """Return the replicas that take no load in each period, with its end in seconds."""
    setup = setup_of(build_world(scenario(*faults, **tables), warn=False), Mysticeti)
    everybody = set(range(setup.committee.n))
    periods = LoadTakers(setup).list_all()
    return [(sorted(everybody - {*takers}), None if end == NEVER_NS else end / 1e9) for takers, end in periods]


@pytest.mark.parametrize(
    "fault",
    [
        CUT,
        crash(3, 1, 5),
        partition([0, 1, 2], 1, 5),
        *(CUT | {"kind": kind} for kind in ("one_way_partition", "outage")),
        *(CUT | {"kind": kind, "rate": 1} for kind in ("loss", "outgoing_loss", "incoming_loss")),
        CUT | {"kind": "blackhole", "target": [f"link/lab/{each}~lab/3" for each in range(3)]},
    ],
)
def test_a_replica_takes_no_load_while_it_is_away(fault):
    assert left_out(fault) == [([], 1), ([3], 5), ([], None)]


@pytest.mark.parametrize(
    "fault",
    [
        partition([2, 3], 1, 5),
        CUT | {"kind": "loss", "rate": 0.5},
        CUT | {"kind": "outage", "target": "link/lab/0~lab/3"},
        {"kind": "byzantine", "behaviour": "silent", "target": "replica/3"},
        {"kind": "crash", "target": "all", "window_s": [1, 5]},
    ],
    ids=["no side has a quorum", "some loss", "one link", "attacker", "all are down"],
)
def test_other_faults_move_no_load(fault):
    assert left_out(fault) == [([], None)]


@pytest.mark.parametrize(("dissemination", "absent"), [("unicast", [3]), ("gossip", [])])
def test_a_replica_that_reaches_a_quorum_only_through_others_needs_gossip(dissemination, absent):
    loss = {"kind": "loss", "rate": 1, "target": ["link/lab/0~lab/3", "link/lab/1~lab/3"]}
    assert left_out(loss, network=LABORATORY["network"] | {"dissemination": dissemination}) == [(absent, None)]


def test_takers_do_not_depend_on_the_times_that_were_asked_for_before():
    faults = partition([3], 1, 4), crash(0, 2, 3), partition([2], 5, 6)
    setup = setup_of(build_world(scenario(*faults), warn=False), Mysticeti)
    periods = LoadTakers(setup).list_all()
    for now_ns in range(0, 8 * 10**9, 5 * 10**8):
        assert LoadTakers(setup).at(now_ns).replicas == takers_in(periods, now_ns).replicas


def test_the_quorum_is_one_of_stake():
    committee = [{"on": "laboratory", "count": 5, "weight": [1, 1, 1, 10, 10]}]
    assert left_out(partition([3, 4], 1), committee=committee) == [([], 1), ([0, 1, 2], None)]


def test_a_cut_off_replica_gets_no_load_back_while_the_others_lack_a_quorum():
    assert left_out(partition([3], 1), crash(0, 2, 3)) == [([], 1), ([3], 2), ([0, 3], 3), ([3], None)]


def test_a_fault_that_repeats_is_avoided_each_time():
    assert left_out(partition([3], 1, 2) | {"every_s": 4}) == [([], 1), ([3], 2), ([], 5), ([3], 6), ([], None)]


def test_an_outage_lasts_until_the_lasers_are_back_unless_messages_wait_for_them():
    outage = {"kind": "outage", "target": ["replica/5", "replica/6"], "window_s": [2, 8]}
    assert left_out(outage, **IRIDIUM) == [([], 2), ([5, 6], 20), ([], None)]
    waiting = IRIDIUM | {"network": {"model": "latency", "store_and_forward": True}}
    assert left_out(outage, **waiting) == [([], 2), ([5, 6], 8), ([], None)]


def test_a_loss_on_lasers_cuts_off_the_replicas_behind_them():
    loss = {"kind": "loss", "rate": 1, "target": "link/plane/s1/4~plane/s1/5", "window_s": [2, 8]}
    assert left_out(loss, **IRIDIUM) == [([], 2), ([6], 8), ([], None)]


@pytest.mark.validate
def test_a_station_takes_no_load_in_its_gaps_of_coverage():
    stations = [{"name": name} for name in ("London", "Madrid", "Tokyo", "Sydney", "Chicago", "Nairobi")]
    stations.append({"name": "north", "latitude_deg": 61, "longitude_deg": 0})
    tables = {"duration_s": 300, "constellation": "starlink_shell1", "ground_station": stations}
    tables |= {"committee": [{"on": "ground"}], "network": {"model": "latency"}}
    periods, delays = left_out(**tables), build_world(scenario(**tables), warn=False).delays
    assert {tuple(absent) for absent, _ in periods} == {(), (6,)}
    for at_s in range(1, 300, 10):
        absent = next(absent for absent, end_s in periods if end_s is None or at_s < end_s)
        assert bool(absent) != delays.at(at_s * 10**9).reachable[6, 0]


@pytest.mark.validate
def test_a_run_looks_only_at_the_routes_that_its_load_needs(monkeypatch):
    looked_ns, find = [], LoadTakers._find_connected
    monkeypatch.setattr(LoadTakers, "_find_connected", lambda self, at: looked_ns.append(at) or find(self, at))
    result = simulate(scenario(**IRIDIUM | {"duration_s": 600, "duration_blocks": 10}))
    assert 0 <= max(looked_ns) <= result.engine.virtual_s * 1e9 < 60e9
    looked_ns.clear()
    paced = {"protocol": "jolteon", "parameters": {"block_interval_ms": 300_000}}
    sparse = {"transactions_per_s": 0.003, "batches": {"max_delay_ms": 2000}}
    result = simulate(scenario(**IRIDIUM | {"duration_s": 1800}, consensus=paced, workload=sparse))
    assert 0 < len(looked_ns) <= result.workload.submitted + 2


@pytest.mark.validate
@pytest.mark.parametrize("window_s", [[0], [1, 5], [1, 7.3]])
@pytest.mark.parametrize("protocol", ["mysticeti", "autobahn", "pbft"])
def test_the_load_does_not_wait_for_a_cut_to_end(protocol, window_s):
    workload = LABORATORY["workload"] | ({"batches": {"max_delay_ms": 100}} if protocol == "pbft" else {})
    tables = {"consensus": {"protocol": protocol, "delta_ms": 100}, "workload": workload}
    cut, crashed = (
        simulate(scenario(fault(*who, *window_s), **tables)) for fault, *who in ((partition, [3]), (crash, 3))
    )
    assert cut.workload.final == pytest.approx(crashed.workload.final, rel=0.05)
    assert cut.consensus.transaction_latency_ms.p99 < 1000, "a cut lasts 4 s or more"
    assert not is_overloaded(cut)


@pytest.mark.validate
def test_an_overload_beside_a_cut_is_named():
    workload = {"transactions_per_s": 1000, "block_max_bytes": 1000}
    assert is_overloaded(simulate(scenario(partition([3], 0), workload=workload)))


@pytest.mark.validate
async def test_real_nodes_divide_the_load_alike():
    made = scenario(partition([3], 0.5), duration_s=3)
    real, simulated = InstantNodes(made, [(0, 1), (2, 3)]).run(), simulate(made)
    assert real.workload.final == simulated.workload.final > 0.8 * real.workload.submitted
    assert real.consensus.transaction_latency_ms.mean == pytest.approx(
        simulated.consensus.transaction_latency_ms.mean, rel=0.01
    )
