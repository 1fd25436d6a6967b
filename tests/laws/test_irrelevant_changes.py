"""What is irrelevant changes nothing, also under faults: unused satellites, faults that strike nobody or come too late,
the table in which a parameter stands, and every shortcut or fast engine."""

import sys
from unittest import mock

import pytest

from quorbit import ScenarioError, simulate
from quorbit.node.protocol_registry import BUILT_IN, load_protocol
from quorbit.protocol import Lockstep
from quorbit.scenario.assumptions.protocol import pacing
from quorbit.scenario.fault_kinds import FAULTS
from quorbit.virtual.batched_mining import engine as mining
from quorbit.virtual.batched_mining import fixed_point
from quorbit.world import network_objects
from quorbit.world.build import build_world
from tests.cases import quickly, sample, sized
from tests.laws.harness import (
    BASES,
    SMALL_EXAMPLES,
    SMALL_PRESETS,
    Case,
    Tally,
    declared_keys,
    draw_fault,
    other_values,
    rng_for,
)

SHELL = {"planes": 6, "satellites_per_plane": 8, "altitude_km": 1400, "inclination_deg": 55}
GATEWAY = {"name": "gateway", "latitude_deg": 50, "longitude_deg": 8}
CITIES = Case(
    "cosmos_hub",
    {
        "committee": [{"on": "terrestrial", "cities": {"Tokyo": 1, "Frankfurt": 2, "London": 1}}],
        "consensus.parameters.timeout_commit_ms": 100,
        "network.dissemination": "unicast",
        "duration_s": 3,
    },
)


def run(case, **options):
    """Return None if the scenario is refused."""
    try:
        return simulate(case.load(), **options)
    except ScenarioError:
        return None


def flatten(value, key=""):
    if not isinstance(value, dict):
        return {key: value}
    return {leaf: found for name, item in value.items() for leaf, found in flatten(item, f"{key}.{name}").items()}


def answer_of(result):
    """Return what a user reads off a run: everything except the scenario, the warnings and the simulator's own work."""
    found = result.to_dict()
    parts = ("digest", "consensus", "propagation", "workload", "outcome", "timers", "bound", "safety")
    effects = [fault.effect.count for fault in result.active_faults]
    return flatten({part: found.get(part) for part in parts} | {"faults": effects, "ok": result.ok})


def with_caveats(result):
    return answer_of(result) | {"caveats": sorted(caveat.kind for caveat in result.caveats)}


def compare(tally, one, other, commands, read=answer_of):
    assert (one is None) == (other is None), f"only one is refused:\n{commands}"
    if one is None:
        tally["refused"] += 1
        return
    first, second = read(one), read(other)
    differences = {
        key: (first.get(key), second.get(key)) for key in first | second if first.get(key) != second.get(key)
    }
    assert not differences, f"{commands}\n{differences}"
    tally["compared"] += 1


def under_faults(base, kind, rng):
    """Yield `base` with a fault of `kind`, for each way to name a target on fibre."""
    scenario = base.load()
    one, other = rng.sample([f"net/{each.name}" for each in scenario.ground_station if each.fibre_only], 2)
    links = [f"link/{one}~{other}", f"link/{one}~ground"] if FAULTS[kind].on_links else []
    for target in ("replica/1", one, *links):
        yield base.changed(draw_fault(rng, scenario, kind, target))


def fibre_cases(kind, rng):
    yield from under_faults(CITIES, kind, rng)
    for base in rng.sample(SMALL_PRESETS, sample(1, 4)):
        yield rng.choice([*under_faults(base, kind, rng)])


@pytest.mark.validate
@pytest.mark.parametrize("kind", FAULTS)
@pytest.mark.seeded
@pytest.mark.ci_cases("crash", "outage", "partition", "slow")
def test_satellites_that_no_route_uses(kind):
    rng, tally = rng_for("satellites", kind), Tally()
    for case in fibre_cases(kind, rng):
        plain = run(case)
        for change in ({"shell": [SHELL], "network.hybrid": True}, {"shell": [SHELL]}, {"network.hybrid": True}):
            other = case.changed(change)
            compare(tally, plain, run(other), f"{case}\n{other}")
    tally.check()


@pytest.mark.parametrize("kind", quickly(FAULTS, lambda kind: kind == "outage"))
@pytest.mark.seeded
def test_the_shortcut_for_hosts_on_fibre(kind, monkeypatch):
    rng, tally = rng_for("shortcut", kind), Tally()
    for plain in under_faults(CITIES, kind, rng):
        case = plain.changed({"shell": [SHELL], "ground_station": [GATEWAY], "network.hybrid": True})
        case = case.changed({"network.model": "latency"})
        with monkeypatch.context() as patch:
            patch.setattr(network_objects, "_use_fibre_alone", lambda *_: False)
            general = run(case)
        with mock.patch.object(network_objects, "_fibre_delay_map", wraps=network_objects._fibre_delay_map) as shortcut:
            fast = run(case)
        if shortcut.called or fast is None:
            compare(tally, fast, general, f"{case}\nwith and without the shortcut")
    tally.check()


@pytest.mark.validate
@pytest.mark.parametrize("base", BASES, ids=lambda base: base.name)
@pytest.mark.seeded
@pytest.mark.ci_cases("cardano", "cosmos_hub", "clients_hotstuff", "orbit_forks")
def test_a_fault_that_strikes_nobody(base):
    rng, tally, plain = rng_for("nobody", base), Tally(), run(base)
    for kind in rng.sample(list(FAULTS), sample(3, len(FAULTS))):
        [(key, fault)] = draw_fault(rng, base.load(), kind, "all").items()
        case = base.changed({key: fault | {"count": 0}})
        compare(tally, plain, run(case), f"{base}\n{case}", with_caveats)
    tally.check()


@pytest.mark.validate
@pytest.mark.parametrize("base", BASES, ids=lambda base: base.name)
@pytest.mark.seeded
@pytest.mark.ci_cases("bitcoin", "ethereum", "smoke")
def test_a_fault_changes_nothing_before_it_begins(base):
    """A window after the end is refused, so this one begins in the last microsecond."""
    rng, tally, plain = rng_for("late", base), Tally(), run(base)

    def arrivals(result):
        # The fault's own replica is left out, since the metrics ignore one that is ever Byzantine.
        return dict(enumerate(row for row in result.arrivals.to_pylist() if row["replica"] != 1))

    for kind in rng.sample(list(FAULTS), sample(3, len(FAULTS))):
        [(key, fault)] = draw_fault(rng, base.load(), kind).items()
        case = base.changed({key: fault | {"window_s": [plain.scenario.duration_s - 1e-6]}})
        compare(tally, plain, run(case), f"{base}\n{case}", arrivals)
    assert arrivals(plain)
    tally.check()


def test_cut_cables_lead_through_a_gateway_and_a_cut_host_is_gone():
    base = CITIES.changed({"shell": [SHELL], "ground_station": [GATEWAY], "network.hybrid": True})

    def route_under(target):
        world = build_world(base.changed({"fault.0": {"kind": "outage", "target": target}}).load())
        return world.delays_between(["net/Tokyo 1", "net/London 1"]).at(0).routes.path(0, 1)

    assert route_under("link/net/Tokyo 1~net/London 1")[1:-1] == ("gs/gateway",)
    assert route_under("net/Tokyo 1") == ()


def own_keys(protocol):
    """Replicas in lock step must share all parameters."""
    replica = load_protocol(protocol)
    return () if isinstance(replica.facts.shape, Lockstep) else getattr(replica.Parameters, "per_replica", ())


def laboratory(protocol):
    tables = [{"name": name, "on": "laboratory", "count": 3} for name in ("one", "other")]
    parameters = {"block_interval_s": 0.2} if protocol == "longest_chain" else {}
    return Case(
        "smoke",
        {
            "shell": [],
            "committee": tables,
            "consensus": {"protocol": protocol, "delta_ms": 60, "parameters": parameters},
            "network": {"model": "fixed", "delay_ms": 30},
            "compute.signatures": "modelled",
            "duration_s": 2,
        },
    )


@pytest.mark.validate
@pytest.mark.parametrize("protocol", [name for name in BUILT_IN if own_keys(name)])
@pytest.mark.seeded
def test_a_parameter_in_every_table_instead_of_once(protocol):
    rng, tally, base = rng_for("tables", protocol), Tally(), laboratory(protocol)
    for name in own_keys(protocol):
        key = f"consensus.parameters.{name}"
        default = getattr(load_protocol(protocol).Parameters(), name)
        value = other_values(declared_keys(protocol)[key], default, factor=100)[0]
        for case in rng.sample([base, base.changed(draw_fault(rng, base.load()))], sample(1, 2)):
            once = case.changed({key: value})
            each = case.changed({f"committee.{table}.parameters.{name}": value for table in (0, 1)})
            compare(tally, run(once), run(each), f"{once}\n{each}", with_caveats)
    tally.check()


def test_sensitivity_varies_a_pace_that_stands_in_every_table():
    keys = [f"committee.{table.name}.parameters.block_interval_ms" for table in laboratory("hotstuff").load().committee]
    [alternative] = pacing(laboratory("hotstuff").changed(dict.fromkeys(keys, 100)).load()).alternatives
    assert list(alternative.settings) == [f"{key}=0" for key in keys]


def run_fast(case):
    """Run with every shortcut, however small the scenario. Returns the result, and the shortcuts that ran."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(sys.modules["quorbit.virtual.assemble"], "BATCH_VOTES_FROM", 1)
        patch.setattr(network_objects, "LAZY_ROUTES_FROM", 1)
        patch.setattr(network_objects, "_SENDER_COST", 0)
        patch.setattr(mining, "MIN_ARRIVALS", 0)
        patch.setattr(fixed_point, "ROUND_COST", 0)
        patch.setattr(mining, "BatchedGossip", in_arrays := mock.Mock(wraps=mining.BatchedGossip))
        result = run(case)
        if result is None:
            return None, set()
        is_lazy = isinstance(build_world(result.scenario).delays, network_objects.LazyOrbitDelays)
    ran = {
        result.engine.name: result.engine.name != "events",
        "routes on demand": is_lazy,
        "gossip in arrays": in_arrays.called and result.engine.name == "batched_mining",
    }
    return result, {name for name, did in ran.items() if did}


def compare_with_general_engine(case, fast):
    general = run(case, enough=lambda: False)
    assert general.engine.name == "events"
    compare(Tally(), general, fast, f"{case}\nwith and without the fast engines")


BITCOIN, *_ = SMALL_PRESETS
SMOKE, FIBRE, CLIENTS, MINERS = SMALL_EXAMPLES
FEW_ON_THE_INTERNET = {
    "committee": [{"on": "laboratory", "count": 6, "region": region} for region in ("EUROPE", "JAPAN")],
    "duration_s": 9000,
    "network.gossip.peers": 3,  # so that blocks are relayed
    "compute.verify_us": 500,
}
SHORTCUTS = {
    "votes in orbit": (SMOKE.changed({"consensus.protocol": "pbft"}), {"batched_votes"}),
    "votes on fibre": (FIBRE, {"batched_votes"}),
    "votes over TCP": (FIBRE.changed({"network.transport.kind": "tcp"}), {"batched_votes"}),
    "votes with clients": (CLIENTS.changed({"consensus.protocol": "pbft"}), {"batched_votes"}),
    "mining": (MINERS, {"batched_mining", "routes on demand"}),
    "flood": (MINERS.changed({"network": {"model": "links", "dissemination": "flood"}}), {"batched_mining"}),
    "gossip": (BITCOIN.changed({"consensus.parameters.build_ms": 0}), {"batched_mining"}),
    "gossip in arrays": (Case("internet_gossip", FEW_ON_THE_INTERNET), {"batched_mining", "gossip in arrays"}),
}


@pytest.mark.validate
@pytest.mark.parametrize("name", SHORTCUTS)
def test_fast_engines_and_routes_on_demand(name):
    case, expected = SHORTCUTS[name]
    fast, shortcuts = run_fast(case)
    assert shortcuts == expected, case
    assert fast.consensus.committed_blocks, case
    compare_with_general_engine(case, fast)


@pytest.mark.validate
@pytest.mark.seeded
@pytest.mark.parametrize("kind", [None, *FAULTS])
def test_fast_engines_under_faults(kind):
    """Most of the bases need the general engine today. They are compared as soon as a shortcut accepts them."""
    rng, compared = rng_for("engines", kind), 0
    in_orbit, _ = SHORTCUTS["votes in orbit"]
    others = [(base, "replica/1") for base in (laboratory("pbft"), *rng.sample(BASES, sized(1, len(BASES))))]
    for base, target in [(in_orbit, "plane/star/2" if kind == "blackhole" else "replica/1"), *others]:
        case = base.changed(draw_fault(rng, base.load(), kind, target)) if kind else base
        fast, shortcuts = run_fast(case)
        if shortcuts:
            compare_with_general_engine(case, fast)
            compared += all(fault.effect.count for fault in fast.faults)
    assert bool(compared) == (kind != "duplicate"), "a fast engine must meet each fault, but none supports duplicates"


@pytest.mark.validate
@pytest.mark.seeded
@pytest.mark.parametrize("kind", ["crash", "partition", "loss", "handovers"])
@pytest.mark.ci_cases("partition")
def test_batched_votes_behind_narrow_uplinks(kind):
    narrow = {"network.model": "full", "committee.0.uplink_mbps": 10, "workload.block_bytes": 10_000, "duration_s": 5}
    base = SHORTCUTS["votes in orbit"][0].changed(narrow | {"committee.0.count": 20})  # fewer get no arrays
    stations = {
        "ground_stations": ["London", "Paris", "Tokyo"],
        "committee.1": {"on": "ground", "uplink_mbps": 5},
        "network": {"model": "full", "gsl_max_range_km": 3000, "gsl_policy": "best"},
        "consensus.parameters.block_interval_ms": 2000,
        "consensus.delta_ms": 2000,
        "duration_s": 62,
    }
    case = base.changed(stations if kind == "handovers" else draw_fault(rng_for("uplinks", kind), base.load(), kind))
    fast, shortcuts = run_fast(case)
    assert "batched_votes" in shortcuts, case
    assert fast.network.handovers if kind == "handovers" else fast.faults[0].effect.count, case
    compare_with_general_engine(case, fast)
