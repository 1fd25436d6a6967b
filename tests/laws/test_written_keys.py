"""What the user wrote acts, or is named.

A key that is reported as unused never changes the result. One that is not reported changes it at some extreme value,
or has a reason in `MAY_IDLE`. Those keys too must act somewhere, which `test_acting_keys.py` checks.
"""

from fnmatch import fnmatchcase

import pytest

from quorbit import ScenarioError, simulate
from quorbit.scenario.unused.keys import unused_keys
from quorbit.scenario.unused.missing_load import gives_no_load
from tests.cases import quickly, sample, sized
from tests.laws.harness import (
    BASES,
    Case,
    Tally,
    declared_keys,
    draw_fault,
    draw_protocol,
    keys_of,
    other_values,
    rng_for,
    value_of,
)

CARDANO = next(case for case in BASES if case.name == "cardano")
CITIES = ["London", "Tokyo", "Chicago", "Sydney"]
STATIONS = [{"name": name, "elevation_mask_deg": 5} for name in CITIES]
SMALL = Case("smoke", {"duration_s": 1, "constellation": "iridium", "network": {}})
IN_ORBIT = SMALL.changed({"committee": [{"on": "orbit", "count": 5}]})
LABORATORY = Case("smoke", {"duration_s": 0.5, "shell": [], "committee": [{"on": "laboratory", "count": 5}]})
SHELL = {"planes": 6, "satellites_per_plane": 11, "altitude_km": 1400, "inclination_deg": 55}
UNLIKE_TABLES = {
    "duration_s": 0.6,
    "shell": [SHELL | {"name": "a"}, SHELL | {"name": "b", "altitude_km": 900, "isl": "none", "isl_rate_gbps": 1}],
    "ground_station": [
        STATIONS[2],
        STATIONS[1] | {"access_delay_ms": 2, "weight": 2},
        {"name": "Paris", "fibre_only": True},
    ],
    "committee": [{"on": "a", "count": 2}, {"on": "ground", "count": 2, "compute": {"sign_us": 500}}],
    "client": [{"at": at, "transactions_per_s": 20} for at in ("gs/Tokyo", "sat/a/01/01")],
    "fault": [
        {"kind": "slow", "target": "replica/1", "delay_ms": 5},
        {"kind": "outage", "target": "plane/a/1", "window_s": [0.2, 0.3]},
    ],
}
CASES = {case.name: case for case in BASES} | {
    "fibre_pbft": Case("fibre_pbft", {"duration_s": 1, "committee.0.select": "spread", "committee.0.count": 7}),
    "ground links": SMALL.changed({"ground_station": STATIONS, "committee": [{"on": "ground"}]}),
    "idle stations": IN_ORBIT.changed({"ground_station": STATIONS}),
    "idle satellites": CARDANO.changed({"constellation": "iridium"}),
    "flood": IN_ORBIT.changed({"network": {"model": "links", "dissemination": "flood"}}),
    "full model": IN_ORBIT.changed({"network.model": "full"}),
    "shreds": IN_ORBIT.changed({"network.dissemination": "shreds"}),
    "quic": LABORATORY.changed({"network": {"model": "fixed", "delay_ms": 10, "transport": {"kind": "quic"}}}),
    "random delays": LABORATORY.changed({"network": {"model": "uniform", "delay_low_ms": 5, "delay_high_ms": 20}}),
}

MAY_IDLE = {
    "it judges or describes a run": "expect.* real_chain.nodes real_chain.preset",
    "it is slow to try, and has tests of its own": "network.store_and_forward",
    "it is for real processes": "mqtt.* times_from",
    "it stands for other keys, which are tried": "chain constellation",
    "a timeout need not expire": "consensus.delta_ms consensus.timeout_ms *.timeout_pre*_ms *.timeout_growth_ms"
    " *.gossip.replace_ms *.transport.give_up_s",
    "a limit need not be reached": "workload.block_max_bytes *buffer_mb *.initial_window network.gsl_terminals"
    " *.gossip.lazy *.shreds.fanout *.transport.control network.mtu_bytes network.terrestrial_rate_of"
    " *.block_interval_ms *.transport.restart_after_idle real_chain.mesh_peers",
    "a list may be in order already": "committee.0.keep_order",
    "only the slowest link of a route counts": "*.isl_rate_gbps *.gsl_rate_mbps.down",
    "messages need not meet on a connection": "*.transport.lanes *.transport.nagle",
    "links need not change": "network.*_acquisition_s network.vanished_links",
    "no shortest route need take these links": "*.seam *.ground_links *.fibre network.ground_relay network.hybrid"
    " network.terrestrial",
    "turning a lone shell changes no distance within it": "*.first_raan_deg *.first_longitude_deg",
    "it is relative to other tables or endpoints": "committee.0.weight committee.0.offset",
    "it decides only between rival blocks": "*.tie_break *.boost_percent *.overrule_late_blocks",
}
"""The reasons why a key that applies may still change nothing in a short run, each with patterns of such keys."""


def may_idle(key):
    return any(fnmatchcase(key, pattern) for patterns in MAY_IDLE.values() for pattern in patterns.split())


def outcome(scenario):
    """Return the digest, and the numbers that it does not cover."""
    found = simulate(scenario).to_dict()
    found["consensus"].pop("view_timeout_ms", None)  # it repeats a setting
    return [found.get(part) for part in ("digest", "consensus", "propagation", "workload", "network", "compute")]


def reports(scenario, keys):
    """Return True if each of the dotted `keys`, or a table around it, is reported as unused."""
    unused = tuple(".".join(map(str, path)) + "." for path in unused_keys(scenario))
    return all(f"{key}.".startswith(unused) for key in keys)


def extremes(case, base, key, factors):
    """Yield a key's other values with their scenarios, if accepted. Small numbers come first, since most run faster."""
    node, present = declared_keys(base.consensus.protocol)[key], value_of(base, key)
    values = [each for factor in factors for each in reversed(other_values(node, present, factor))]
    if key == "at_s":  # the lead-in of an earlier window contains no block of a slow chain
        values.append(40)
    for value in dict.fromkeys(values):
        scenario = case.changed({key: value}).try_load()
        if scenario is not None and gives_no_load(scenario) == gives_no_load(base):  # a limit may replace `block_bytes`
            yield value, scenario


def sort_keys(case):
    """Return the reported keys and those that must act, each with a value far from the present one."""
    base, reported, silent = case.load(), {}, {}
    for key, node in keys_of(base).items():
        for value, scenario in extremes(case, base, key, factors=(30, 2)):
            if reports(scenario, [key]):
                reported[key] = value
                break
            if value != node.get("default"):  # a default is never reported
                silent[key] = value
                break
    return reported, {key: value for key, value in silent.items() if not may_idle(key)}


def check_reported_keys(case, reported):
    """Run the reported keys together, as far as none of them switches another on."""
    assert len(reported) >= 10
    before = outcome(case.load())
    while reported:
        batch = {}
        for key, value in reported.items():
            scenario = case.changed(batch | {key: value}).try_load()
            if scenario is not None and reports(scenario, [*batch, key]):
                batch[key] = value
        if outcome(case.changed(batch).load()) != before:
            singles = (case.changed({key: value}) for key, value in batch.items())
            culprit = next((each for each in singles if outcome(each.load()) != before), case.changed(batch))
            pytest.fail(f"a key that is reported as unused changes the result:\n{case}\n{culprit}")
        reported = {key: value for key, value in reported.items() if key not in batch}


def acts(scenario, before):
    try:
        return outcome(scenario) != before
    except ScenarioError:  # the refusal is a word too
        return True


@pytest.mark.seeded
@pytest.mark.ci_cases("idle stations")
@pytest.mark.parametrize("name", quickly(CASES, lambda name: name == "random delays"))
def test_a_key_is_reported_if_and_only_if_it_cannot_act(name):
    case = CASES[name]
    reported, silent = sort_keys(case)
    check_reported_keys(case, reported)
    base = case.load()
    before = outcome(base)
    for key in rng_for(name).sample(sorted(silent), sample(5, len(silent))):
        tried = (scenario for _, scenario in extremes(case, base, key, factors=(2, 30)))
        changed = case.changed({key: silent[key]})
        assert any(acts(each, before) for each in tried), f"no effect, and no word:\n{case}\n{changed}"


@pytest.mark.validate
def test_reported_keys_change_nothing_among_unlike_tables():
    case = Case("smoke", UNLIKE_TABLES)
    assert simulate(case.load()).consensus.committed_blocks
    check_reported_keys(case, sort_keys(case)[0])


@pytest.mark.validate
@pytest.mark.seeded
def test_reported_keys_change_nothing_under_other_protocols_and_faults():
    tally = Tally()
    for number in range(sized(2, 16)):
        rng = rng_for("reported keys", number)
        case = rng.choice(list(CASES.values()))
        # A preset's run is too long for a protocol without its pace.
        if case.load().real_chain is None:
            case = case.changed(draw_protocol(rng, case.load()))
        case = case.try_load() and case.changed(draw_fault(rng, case.load()))
        if case is None or case.try_load() is None:
            tally["refused"] += 1
            continue
        check_reported_keys(case, sort_keys(case)[0])
        tally["compared"] += 1
    tally.check()
