"""A window (`at_s`) begins with a leader that is up, and shows only the stalls that the flight has."""

import pytest

from quorbit import load_scenario, simulate
from quorbit.consensus.protocols.pbft import Pbft
from quorbit.consensus.replica import Dag
from quorbit.node.protocol_registry import BUILT_IN, load_protocol
from quorbit.study.design.repetition import repetition
from quorbit.world.build import build_world
from quorbit.world.run_settings import Setup
from tests.ideal import make_scenario

LABORATORY = {
    "at_s": 100,
    "duration_s": 4,
    "consensus": {"protocol": "pbft", "delta_ms": 200, "parameters": {"block_interval_ms": 500}},
    "network": {"model": "fixed", "delay_ms": 20},
    "committee": [{"on": "laboratory", "count": 7}],
    "compute": {"signatures": "modelled"},
}
"""Its lead-in begins at 75 s."""
BATTERIES = {
    "duration_s": 15,
    "consensus": {"protocol": "pbft", "parameters": {"block_interval_ms": 1000}},
    "compute": {"signatures": "modelled"},
    "shell": [{"planes": 1, "satellites_per_plane": 22, "altitude_km": 1400, "inclination_deg": 30}],
    "committee": [{"on": "orbit", "count": 13}],
    "fault": [{"kind": "crash", "target": "all", "during": "shadow", "after_s": 300}],
}
"""The whole flight stalls once, from 1,166 to 1,227 s, and replica 4 leads from then on."""


def down(replica, *window_s, kind="crash"):
    fault = {"kind": kind, "target": f"replica/{replica}"}
    return fault | {"window_s": list(window_s), "every_s": 900} if window_s else fault


def window(*faults, **settings):
    return make_scenario(LABORATORY | {"fault": list(faults)}, set=settings)


def leader_of(scenario, protocol=None):
    setup = Setup(build_world(scenario, warn=False), protocol or load_protocol(scenario.consensus.protocol))
    return setup.first_leader.leader_with(setup.config.first_leader)


def is_warned(result):
    return any("may have brought another" in each for each in result.warnings)


@pytest.mark.validate
@pytest.mark.parametrize("at_s", range(1320, 1921, 120))
@pytest.mark.ci_cases("1320", "1680")
def test_eclipses_before_a_window_cause_no_stall(at_s):
    result = simulate(make_scenario(BATTERIES | {"at_s": at_s}))
    assert result.ok
    assert result.consensus.longest_pause_ms == pytest.approx(1000, rel=0.01)
    assert set(result.blocks["proposer"].to_pylist()) == {4}
    assert not is_warned(result)


@pytest.mark.validate
def test_a_stall_inside_a_window_shows():
    result = simulate(make_scenario(BATTERIES | {"at_s": 1160, "duration_s": 80}))
    assert result.consensus.longest_pause_ms == pytest.approx(61_000, rel=0.02)


@pytest.mark.validate
def test_a_window_inside_an_earlier_stall_is_warned():
    assert is_warned(simulate(make_scenario(BATTERIES | {"at_s": 1200})))


@pytest.mark.validate
@pytest.mark.parametrize(("at_s", "is_told"), [(1166.5, True), (1400, False)])
def test_a_window_in_blocks_names_a_stall_of_its_lead_in(at_s, is_told):
    counting = {"at_s": at_s, "duration_blocks": 5, "consensus.parameters.block_interval_ms": 0}
    caveats = simulate(make_scenario(BATTERIES, set=counting)).caveats
    details = [each.detail for each in caveats if each.kind == "stalled_lead_in"]
    assert details == (["it lasted 61 s, and they begin at 1,227 s of flight"] if is_told else [])


@pytest.mark.validate
def test_an_earlier_outage_of_relays_may_have_brought_another_leader():
    hosts = [{"on": "orbit", "select": ["sat/s1/00/00", "sat/s1/02/03", "sat/s1/02/04", "sat/s1/03/03"]}]
    outage = down(0, 10, 30, kind="outage") | {"target": "plane/s1/1"}
    assert is_warned(simulate(window(outage, network={}, constellation="iridium", committee=hosts)))


WITH_LEADERS = [name for name in BUILT_IN if load_protocol(name).facts.has_leaders]


@pytest.mark.validate
@pytest.mark.parametrize(
    "protocol", [each for each in WITH_LEADERS if not isinstance(load_protocol(each).facts.shape, Dag)]
)
def test_every_protocol_begins_with_a_leader_that_is_up(protocol):
    stakes = {"weight": [3, 2, 2, 2, 2, 2, 2]} if load_protocol(protocol).facts.by_stake else {}
    tables = {key: LABORATORY[key] for key in ("at_s", "compute")} | {"duration_s": 1.5}
    tables |= {"consensus": {"protocol": protocol, "delta_ms": 200}, "constellation": "iridium"}
    tables |= {"committee": [{"on": "orbit", "count": 7} | stakes]}
    tables |= {"network": dict.fromkeys(("update_interval_s", "reconfiguration_interval_s"), float("inf"))}
    usual = simulate(make_scenario(tables)).blocks[:1].to_pylist()[0]
    assert leader_of(make_scenario(tables)) == usual["proposer"]
    first = simulate(make_scenario(tables | {"fault": [down(usual["proposer"])]})).blocks[:1].to_pylist()[0]
    assert first["proposed_ns"] == pytest.approx(usual["proposed_ns"], abs=1e8)


FAULTS = {
    "crashes": ([down(0), down(1, 70, 200)], 2),
    "outage": ([down(0, kind="outage")], 1),
    "silent": ([down(0, kind="byzantine") | {"behaviour": "silent"}], 1),
    "replaced, and back": ([down(0, 10, 20)], 1),
    "back before its turn": ([down(1, 10, 20), down(0, 30, 40)], 1),
    "perhaps not replaced": ([down(0, 10, 10.1)], 0),
    "down in the window": ([down(0, 101, 200)], 0),
    "the flight's leader goes down in the lead-in": ([down(0, 90, 200)], 0),
    "a guessed one would": ([down(0, 10, 10.1), down(0, 90, 200)], 1),
    "all": ([{"kind": "crash", "target": "all", "window_s": [70, 80], "every_s": 900}], 0),
}


@pytest.mark.parametrize(("faults", "leader"), FAULTS.values(), ids=FAULTS)
def test_who_leads_first(faults, leader):
    assert leader_of(window(*faults)) == leader


@pytest.mark.parametrize("protocol", ["raft", "tendermint"])
def test_a_leader_that_is_back_stays_if_the_flights_is_not_known(protocol):
    assert leader_of(window(down(1, 10, 20), **{"consensus.protocol": protocol})) == 1


def test_a_window_that_begins_at_time_0_is_the_flight_itself():
    assert leader_of(window(down(0), at_s=10)) == 0


def test_a_protocols_own_order_of_leaders_is_followed():
    class Backwards(Pbft):
        @classmethod
        def choose_leaders(cls, committee, forecast, parameters):
            return lambda turn: committee.n - 1 - turn % committee.n

    assert leader_of(window(down(6)), Backwards) == 5


def stored(scenario, folder, *settings):
    (folder / "scenario.toml").write_text(scenario.toml())
    return load_scenario(folder / "scenario.toml", settings)


@pytest.mark.parametrize("settings", [(), ("at_s=200",)], ids=["repeated", "changed"])
@pytest.mark.parametrize(("written", "leader"), [(None, 2), (0, 0), (1, 1)])
def test_only_a_written_first_leader_stays_also_when_stored(written, leader, settings, tmp_path):
    scenario = window(down(0), down(1), **({} if written is None else {"consensus.first_leader": written}))
    assert leader_of(scenario) == leader_of(stored(scenario, tmp_path, *settings)) == leader


@pytest.mark.parametrize("settings", [(), ("at_s=200",)], ids=["repeated", "changed"])
def test_a_drawn_first_leader_moves_on_also_when_stored(settings, tmp_path):
    number = repetition(window(), 1, None, ("leader",), 1).consensus.first_leader
    drawn = repetition(window(down(number % 7)), 1, None, ("leader",), 1)
    assert leader_of(drawn) == leader_of(stored(drawn, tmp_path, *settings)) == (number + 1) % 7
    assert leader_of(stored(drawn, tmp_path, f"consensus.first_leader={number}")) == number % 7


def test_only_the_windows_part_of_a_stall_counts():
    result = simulate(window(down(0, 98, 200), **{"consensus.timeout_ms": 3000}))
    commits_ns = result.arrivals["committed_ns"].drop_null().to_numpy()
    resumed_ms = commits_ns[commits_ns > 25e9].min() / 1e6 - 25_000
    assert 550 < resumed_ms < 2000, "the stall begins in the lead-in, and outlasts a block interval in the window"
    assert result.consensus.longest_pause_ms == pytest.approx(resumed_ms)


@pytest.mark.validate
@pytest.mark.parametrize(
    ("protocol", "fault", "is_told"),
    [
        ("pbft", down(0, 10, 30), False),
        ("pbft", down(0, 10, 10.1, kind="outage"), True),
        ("raft", down(1, 10, 30), True),
        ("raft", down(3, 10, 30), False),
        ("pbft", down(0, 10, 30, kind="loss") | {"rate": 1.0}, True),
        ("pbft", down(0, 10, 200), False),
        ("pbft", down(3, 10, 30), False),
        ("pbft", down(0, 200, 220), False),
        ("tendermint", down(0, 10, 30), False),
        ("pbft", down(3, 10, 30) | {"target": ["replica/4", "replica/5", "replica/6"]}, True),
    ],
)
def test_a_stable_leader_may_have_been_replaced_before_the_window(protocol, fault, is_told):
    assert is_warned(simulate(window(fault, **{"consensus.protocol": protocol}))) == is_told
