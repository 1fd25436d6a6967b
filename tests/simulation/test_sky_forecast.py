"""Positions, sunlight and distances in a protocol's forecast, and a variant of Raft that hands over by them."""

import math
import re
import textwrap
from copy import replace
from datetime import UTC, datetime
from pathlib import Path

import msgspec
import numpy as np
import pytest

from quorbit import ScenarioError, load_scenario, simulate
from quorbit.bounds.run_setup import setup_of
from quorbit.consensus.protocols.raft import Raft
from quorbit.network.space.conditions import Shadow, windows
from quorbit.network.space.constellation import Propagator
from quorbit.node.forecast_table import ForecastTable
from quorbit.node.protocol_registry import load_protocol
from quorbit.protocol import Endpoint, Forecast, Group, SetTimer
from quorbit.world.build import build_world
from tests.consensus.stage import seat
from tests.ideal import make_scenario
from tests.launch.instant_nodes import InstantNodes
from tests.simulation.test_variants import FREE, LABORATORY, ORBIT, Central

S = 10**9
ROOT = Path(__file__).parents[2]
EXAMPLE = ROOT / "examples/sunlit_leader"
NOON = datetime(2026, 3, 20, 12, tzinfo=UTC)
STATIONS = [
    {"name": "Null Island", "latitude_deg": 0, "longitude_deg": 0},
    {"name": "pacific", "latitude_deg": 0, "longitude_deg": 180},
]
GROUND = {
    "duration_s": 1,
    "start": NOON,
    "ground_station": STATIONS,
    "committee": [{"on": "terrestrial", "select": ["net/Null Island", "net/pacific"]}],
    "consensus": {"protocol": "raft", "delta_ms": 500},
    "compute": FREE,
}


class Seeing(Raft):
    facts = replace(Raft.facts, name="seeing", forecast_interval_s=60, forecast_horizon_s=7200)


class Restless(Raft):
    """Hands over all the time, to a peer that depends on the last digits of every answer."""

    facts = replace(Raft.facts, name="restless", forecast_interval_s=0.5, forecast_horizon_s=5)

    def on_start(self, recovered):
        super().on_start(recovered)
        self.emit(SetTimer("look", self.delta_ns))

    def on_timer(self, timer):
        if timer != "look":
            return super().on_timer(timer)
        forecast, at_ns = self._seat.forecast, self.now_ns + 4 * S
        metres = 1e3 * (forecast.position_km(self.me, at_ns)[0] + forecast.distance_km(self.me, "Tokyo", at_ns))
        step = (round(metres) + forecast.sunlit(self.me, at_ns)) % (self.committee.n - 1)
        self.transfer_leadership((self.me + 1 + step) % self.committee.n)
        return self.emit(SetTimer("look", self.delta_ns))


class Backward(Raft):
    facts = replace(Seeing.facts, forecast_horizon_s=-1)


def setup(tables=ORBIT, protocol=Seeing, **changes):
    return setup_of(build_world(make_scenario(tables, set=changes)), protocol)


def forecast_of(tables=ORBIT, **changes):
    return setup(tables, **changes).terms(0).forecast


def answers(forecast, replica, at_ns=None):
    place = (10, 20)
    return (
        forecast.position_km(replica, at_ns),
        forecast.sunlit(replica, at_ns),
        forecast.distance_km(replica, place, at_ns),
    )


def test_satellites_are_where_they_fly_and_dark_when_a_shadow_fault_would_strike():
    made = setup()
    sky, forecast = made.world.constellation, made.terms(0).forecast
    satellites = np.array([sky.endpoints.index(name) for name in made.world.hosts])
    eclipses, seen = windows(Shadow(), sky, satellites, 0, 7201 * S), set()
    for at_s in range(0, 7201, 600):
        for replica, satellite in enumerate(satellites):
            position_km, sunlit, _ = answers(forecast, replica, at_s * S)
            assert position_km == pytest.approx(sky.positions_itrs_km(at_s)[satellite], abs=0.00051)
            assert sunlit != any(begin <= at_s * S < end for begin, end in eclipses[replica])
            seen.add(sunlit)
    assert seen == {True, False}


def test_times_are_rounded_down_to_a_prediction_within_the_horizon():
    forecast = forecast_of()
    assert answers(forecast, 0) == answers(forecast, 0, -S) == answers(forecast, 0, 60 * S - 1)
    assert answers(forecast, 0) != answers(forecast, 0, 60 * S)
    assert answers(forecast, 0, 7199 * S) != answers(forecast, 0, 7200 * S) == answers(forecast, 0, 10**30)


def test_nodes_get_the_same_answers_to_the_last_bit():
    made = setup()
    sent = msgspec.msgpack.decode(msgspec.msgpack.encode(made.forecaster.table), type=ForecastTable).forecast()
    questions = [(replica, at_s * S) for replica in range(7) for at_s in range(0, 8000, 500)]
    assert [answers(sent, *each) for each in questions] == [
        answers(made.terms(0).forecast, *each) for each in questions
    ]


def test_a_window_begins_where_the_whole_run_would_be():
    window = setup(at_s=3000, **{"network.reconfiguration_interval_s": 60})
    flown_ns = round(window.scenario.flown_s * S)
    assert flown_ns > 0
    whole = forecast_of()
    for replica in range(7):
        position_km, sunlit, _ = answers(window.terms(0).forecast, replica)
        assert position_km == pytest.approx(whole.position_km(replica, flown_ns), abs=0.002)
        assert sunlit == whole.sunlit(replica, flown_ns)


def test_replicas_on_the_ground_stay_in_place_and_are_sunlit_by_day():
    forecast = forecast_of(GROUND, duration_s=43_200)
    assert forecast.position_km(0) == forecast.position_km(0, 3600 * S) == (6378.137, 0, 0)
    assert [forecast.sunlit(each, at_s * S) for at_s in (0, 43_200) for each in (0, 1)] == [True, False, False, True]


def test_a_place_is_a_station_a_city_or_coordinates():
    forecast = forecast_of(GROUND)
    assert {forecast.distance_km(1, each) for each in ("Null Island", "gs/null_island", (0, 0), [0, 360])} == {
        12756.274
    }
    assert forecast.distance_km(0, (90, 0)) == pytest.approx(math.hypot(6378.137, 6356.752), abs=0.001)
    assert forecast.distance_km(0, "Amsterdam") == forecast.distance_km(0, (52.37, 4.90))
    assert forecast.distance_km(0, "São Paulo") == forecast.distance_km(0, "city/sao-paulo")


def test_a_station_takes_precedence_over_the_city_of_its_name():
    moved = {"name": "Tokyo", "latitude_deg": 0, "longitude_deg": 0}
    assert forecast_of(GROUND | {"ground_station": [*STATIONS, moved]}).distance_km(0, "tokyo") == 0


@pytest.mark.parametrize(
    ("place", "why"), [("Atlantis", "no place is"), ((1, 2, 3), "no place is"), ((91, 0), "-90 to 90")]
)
def test_a_place_that_does_not_exist_is_refused(place, why):
    with pytest.raises(ValueError, match=why):
        forecast_of(GROUND).distance_km(0, place)


def test_a_laboratory_has_no_positions_and_no_shadow():
    for forecast in (forecast_of(LABORATORY), Forecast.uniform(4, 1), Forecast.uniform(4, 1).among([3, 1])):
        assert answers(forecast, 1) == (None, True, math.inf)


def test_a_decayed_satellite_has_no_position_and_no_sunlight(monkeypatch):
    forecast = forecast_of()
    monkeypatch.setattr(Propagator, "positions_itrs_km", lambda self, at_s: np.full((7, 3), np.nan))
    assert answers(forecast, 1) == (None, False, math.inf)


def test_groups_and_epochs_number_their_replicas_from_0():
    made = setup(duration_s=200, **{"committee.0.count": 20, "consensus.epochs": {"length_s": 60, "count": 7}})
    whole, voters, epoch = made.forecaster.forecast, made.config.membership.committees[2], made.terms(2).forecast
    assert [answers(epoch, each) for each in range(7)] == [answers(whole, each, 120 * S) for each in voters]
    group = Group(Seeing, (1, 4, 6), b"g", seat(4, Raft.Parameters(), 7, forecast=epoch), None)
    assert answers(group.replica._seat.forecast, 2) == answers(whole, voters[6], 120 * S)


def test_a_protocol_that_asks_only_for_delays_is_sent_nothing_more():
    made = setup(protocol=Central)
    assert set(msgspec.to_builtins(made.forecaster.table)) == {"endpoints", "interval_ns", "steps", "delay_ns"}
    with pytest.raises(ValueError, match="facts do not set forecast_horizon_s"):
        made.terms(0).forecast.sunlit(0)


def test_a_forecast_that_a_user_made_for_delays_still_serves_a_group():
    class Fake(Forecast):
        def __init__(self):
            super().__init__([Endpoint(f"sat/s/00/0{each}", "orbit") for each in range(3)], lambda a, b, _: a + b)

    assert Fake().among([2, 1]).delay_ns(0, 1) == 3


def test_an_endless_horizon_works_in_virtual_time_and_nodes_refuse_it():
    class Farsighted(Raft):
        facts = replace(Seeing.facts, forecast_horizon_s=math.inf)

    made = setup(protocol=Farsighted)
    assert made.terms(0).forecast.position_km(0, 10**6 * S) is not None
    with pytest.raises(ScenarioError, match=r"positions, and real nodes take 200,000.*lower forecast_horizon_s"):
        made.forecaster.table  # noqa: B018


def test_a_horizon_cannot_be_negative():
    with pytest.raises(LookupError, match="forecast_horizon_s -1, which must be a number from 0"):
        load_protocol(f"{__name__}:Backward")


RESTLESS = {"consensus.protocol": f"{__name__}:Restless", "consensus.delta_ms": 400, "duration_s": 6}


@pytest.mark.validate
async def test_real_nodes_hand_over_to_the_same_peers():
    scenario = make_scenario(ORBIT, set=RESTLESS)
    real, virtual = InstantNodes(scenario, [(0, 1, 2), (3, 4, 5, 6)]).run(), simulate(scenario)
    assert real.ok
    assert len(set(virtual.blocks["proposer"].to_pylist())) > 3
    assert real.arrivals.equals(virtual.arrivals)


@pytest.mark.validate
@pytest.mark.parametrize("epochs", [{}, {"committee.0.count": 12, "consensus.epochs": {"length_s": 10, "count": 7}}])
def test_transfers_are_not_blamed_on_the_timeout(epochs):
    result = simulate(make_scenario(ORBIT, set=RESTLESS | {"duration_s": 20} | epochs))
    assert result.ok, result.safety.violations
    assert result.consensus.view_changes > 20
    assert not [each for each in result.warnings if "timed out" in each]


def test_the_manual_shows_the_example_which_uses_nothing_private():
    source = (EXAMPLE / "sunward.py").read_text(encoding="utf-8")
    section = (ROOT / "docs/variants.md").read_text("utf-8").partition("\n### Example")[2].partition("\n## ")[0]
    beginning, method = re.findall(r"^```py\n(.*?)^```$", section, re.DOTALL | re.MULTILINE)
    assert beginning in source
    assert textwrap.indent(method, "    ") in source
    assert not re.search(r"\._[a-z]", source)


@pytest.mark.validate
def test_the_example_avoids_the_stall_of_raft():
    """In both runs replica 0 leads first, and enters the shadow after 885 s."""

    def run(protocol, first):
        changes = {"duration_s": 920, "consensus.first_leader": first, "consensus.protocol": protocol}
        return simulate(load_scenario(EXAMPLE / "scenario.toml", set=changes))

    raft, sunward = run("raft", 6), run("sunward:Sunward", 3)
    assert raft.ok
    assert sunward.ok
    assert len(set(sunward.blocks["proposer"].to_pylist())) == 2
    assert sunward.consensus.longest_pause_ms < 2500 < 8000 < raft.consensus.longest_pause_ms
