"""The effect `Measured`: what it accepts, how long a value holds, its statistics, and that it changes no run."""

import math
import sys
from fractions import Fraction
from pathlib import Path

import numpy as np
import pytest

from quorbit import Result, load_scenario, simulate
from quorbit.consensus.membership import Membership
from quorbit.fuzz.twins.arena import Arena
from quorbit.fuzz.twins.play import play_all
from quorbit.fuzz.twins.schedules import Round, Space
from quorbit.launch.launcher import Options
from quorbit.launch.stepped.run import simulate_stepped
from quorbit.measure.protocol_values import ValueLog
from quorbit.node import value_limit
from quorbit.node.contract import ProtocolError
from quorbit.node.value_limit import ValueLimit
from quorbit.protocol import Committee, Measured
from quorbit.world.build import build_world
from tests.consensus.test_groups import MEMBERS, few
from tests.external.programs import small_scenario
from tests.ideal import make_scenario
from tests.launch.instant_nodes import InstantNodes
from tests.measuring import LABORATORY, MS, Talkative, TalkativePbft, run_ticking, ticking

ROOT = Path(__file__).parents[2]
CRASH = {"kind": "crash", "target": "replica/1", "window_s": [0.1503, 0.3207]}
ON_NODES = {"protocol": "measuring:Talkative", "protocol_folder": str(ROOT / "tests"), "delta_ms": 40}


@pytest.mark.parametrize("value", [True, np.True_, 3, 2**256, -0.5, np.float32(0.5), np.int64(7), Fraction(1, 4)])
def test_any_real_number_becomes_a_float(value):
    stored = Measured("x", value).value
    assert (type(stored), stored) == (float, float(value))


@pytest.mark.parametrize("value", [math.nan, math.inf, -math.inf, 1e101, 10**400, "3", np.str_("3"), None, 1j, [1]])
def test_what_is_no_number_is_refused(value):
    with pytest.raises(ValueError, match="the value of 'x' must be"):
        Measured("x", value)


@pytest.mark.parametrize("name", ["", " ", "a\nb", "\x1b[2J", "\ud800", "x" * 101, b"x", 3])
def test_a_name_must_fit_on_a_line(name):
    with pytest.raises(ValueError, match="must be a str of 1 to 100 printable characters"):
        Measured(name, 1)


def test_a_wrong_value_is_traced_to_the_line_of_the_protocol():
    with pytest.raises(ProtocolError, match=r"replica 0, on_timer\('tick'\) at 0.1 s: .* not nan \(.*measuring.py:"):
        run_ticking(lambda me, ms: {"x": math.nan if ms else 0})


def test_a_value_holds_until_the_next_one_or_a_crash(tmp_path):
    run_ticking(lambda me, ms: {"x": ms - 100} if me == 1 else {}, fault=[CRASH]).write(tmp_path)
    result = Result.read(tmp_path)
    rows = [(row["at_ns"] / MS, row["until_ns"] / MS, row["value"]) for row in result.values.to_pylist()]
    assert rows == [(0, 100, -100), (100, 150.3, 0), (320.7, 420.7, 220), (420.7, 450, 320)]
    time_mean = pytest.approx((-100 * 100 + 220 * 100 + 320 * 29.3) / 279.6)
    expected = {"count": 4, "mean": 110, "p50": 0, "min": -100, "max": 320, "time_mean": time_mean, "last": 320}
    assert result.to_dict()["measured"] == {"x": expected}


def test_the_last_value_leaves_out_replicas_that_are_down():
    result = run_ticking(lambda me, ms: {"me": me, "constant": 0.1}, fault=[CRASH | {"window_s": [0.15]}])
    assert result.measured["me"].last == pytest.approx((0 + 2 + 3) / 3)
    assert result.measured["constant"].mean == result.measured["constant"].time_mean == 0.1


def test_a_value_ends_with_its_replicas_term():
    log = ValueLog({0, 1}, Membership(2, ((0,), (0,), (1,), (0,), (1,)), length_ns=100))
    for at_ns in (10, 205, 310):  # the second comes before a late handover
        log.measured(at_ns, 0, "x", 1.0)
    log.measured(410, 1, "x", 1.0)
    log.measured(501, 1, "x", 1.0)
    assert log.series(500)["x"].until_ns.tolist() == [200, 205, 400, 500]


@pytest.mark.validate
def test_a_lead_in_is_in_the_table_but_not_in_the_statistics():
    changes = {"at_s": 60, "duration_s": 0.3, "committee.0.count": 4, "consensus.protocol": "hotstuff"}
    protocol = ticking(lambda me, ms: {"time": ms} | ({} if ms else {"once": 7}))
    result = simulate(load_scenario("smoke", set=changes), protocol=protocol)
    assert result.measured["time"].min >= 1e3 * result.engine.lead_in_s > 0 == result.values["at_ns"][0].as_py()
    once = result.measured["once"]
    assert (once.count, once.mean, once.time_mean, once.last) == (0, None, 7, 7)


def test_a_protocol_that_reports_nothing_has_no_values():
    result = run_ticking(lambda me, ms: {})
    assert len(result.values) == 0
    assert "measured" not in result.to_dict()


def byzantine(behaviour):
    return {"fault": [{"kind": "byzantine", "behaviour": behaviour, "target": "replica/1"}]}


EPOCHS = {
    "committee": [{"on": "laboratory", "count": 8}],
    "consensus": LABORATORY["consensus"] | {"epochs": {"length_s": 0.3, "count": 4, "select": "random"}},
    "duration_s": 0.8,
}
SLOW_CPU = {"signatures": "modelled", "sign_us": 3000, "verify_us": 2000}
CASES = {
    "crash of a busy CPU": {"fault": [CRASH], "compute": SLOW_CPU},
    "twins": byzantine("twins"),
    "equivocation": byzantine("equivocate"),
    "epochs": EPOCHS,
    "twins in epochs": EPOCHS | byzantine("twins"),
}


@pytest.mark.quick_cases(1)
@pytest.mark.parametrize("case", CASES)
def test_values_change_nothing_and_come_from_honest_replicas(case):
    scenario = make_scenario(LABORATORY | CASES[case])
    silent, talkative = simulate(scenario), simulate(scenario, protocol=Talkative)
    assert (talkative.digest, talkative.compute) == (silent.digest, silent.compute)
    honest = {row["replica"] for row in talkative.replicas.to_pylist() if row["honest"]}
    assert set(talkative.values["replica"].to_pylist()) == honest & set(talkative.voters.ravel().tolist())


def test_batched_votes_keep_the_values(monkeypatch):
    scenario = make_scenario(LABORATORY | {"consensus": {"protocol": "pbft"}, "duration_s": 0.1})
    runs = [simulate(scenario, protocol=TalkativePbft)]
    monkeypatch.setattr(sys.modules["quorbit.virtual.assemble"], "BATCH_VOTES_FROM", 2)
    runs.append(simulate(scenario, protocol=TalkativePbft))
    assert [run.engine.name for run in runs] == ["events", "batched_votes"]
    assert runs[0].digest == runs[1].digest
    assert runs[0].measured["me"] == runs[1].measured["me"]


def test_twins_schedules_accept_values_and_leaders_that_the_protocol_allows():
    class Shifted(Talkative):
        def leader(self, view):
            return (super().leader(view) + 1) % 4

        @classmethod
        def proposers(cls, committee, view, lead):
            return range(4)

    arena = Arena(Shifted, Space(Committee.of(4), rounds=2))
    (outcome,) = play_all(arena, [(Round(0, ((0, 1, 2, 3, 4),)),) * 2])
    assert outcome.committed
    assert not outcome.violations


def test_values_leave_a_group():
    tables = {"committee": [{"on": "laboratory", "count": 12}], "duration_s": 0.05}
    result = simulate(make_scenario(LABORATORY | tables), protocol=few(Talkative))
    seen = {(row["replica"], row["value"]) for row in result.values.to_pylist() if row["name"] == "me"}
    assert seen == {(member, number) for number, member in enumerate(MEMBERS)}


@pytest.mark.parametrize(
    ("values_at", "message"),
    [
        (lambda me, ms: {"x": 1}, r"reached 11 values, which fill the 0 MB .* only when it changes"),
        (lambda me, ms: {f"x/{ms}": 1}, r"Measured\('x/100', …\) and so reached 2 names, .* no view, block or time"),
    ],
)
def test_a_flood_ends_the_run_with_a_remedy(values_at, message, monkeypatch):
    monkeypatch.delenv("QUORBIT_LIMITS", raising=False)
    monkeypatch.setattr(value_limit, "NAME_BYTES", 300)
    monkeypatch.setattr(value_limit, "MAX_BYTES", 300 + 10 * 32)
    with pytest.raises(ProtocolError, match=message):
        run_ticking(values_at)
    monkeypatch.setenv("QUORBIT_LIMITS", "off")
    assert len(run_ticking(values_at).values) == 20


def test_a_node_has_the_share_of_its_replicas(monkeypatch):
    monkeypatch.delenv("QUORBIT_LIMITS", raising=False)
    limit = ValueLimit.of_node(1, 100)
    told = [limit.count(f"reputation/{number % 100}") for number in range(8000)]
    assert told.count(None) == (256_000_000 - 100 * 20_000) // (100 * 320)
    assert "8,000 values, which fill this node's share of the 256 MB" in told[-1]


def test_a_program_reports_values(tmp_path):
    effects = [
        {"do": "measured", "name": f"x/{number}", "value": each} for number, each in enumerate((1.5, True, 10**30))
    ]
    result = simulate(small_scenario(tmp_path, f"return {effects}"))
    assert result.values["value"].to_pylist() == [1.5, 1.0, 1e30]
    with pytest.raises(ProtocolError, match="which is invalid: the value of 'x' must be finite"):
        simulate(small_scenario(tmp_path, 'return [{"do": "measured", "name": "x", "value": 1e200}]'))


@pytest.mark.validate
async def test_nodes_in_real_time_report_the_values_of_virtual_time():
    scenario = make_scenario(LABORATORY | {"consensus": ON_NODES, "fault": [CRASH]})
    real, ideal = InstantNodes(scenario, [(0, 1), (2, 3)]).run(), simulate(scenario)
    assert real.measured["me"].count > 100
    assert real.values.to_pylist() == ideal.values.to_pylist()


@pytest.mark.validate
def test_stepped_nodes_report_the_values_of_virtual_time():
    scenario = make_scenario(LABORATORY | {"consensus": ON_NODES, "duration_s": 0.15})
    stepped, ideal = simulate_stepped(build_world(scenario), Options(processes=1)), simulate(scenario)
    assert stepped.measured["me"].count > 100
    assert (stepped.digest, stepped.values.to_pylist()) == (ideal.digest, ideal.values.to_pylist())


@pytest.mark.validate
def test_the_example_spares_a_crashed_replica_its_turns_and_forgives_it():
    changes = {"duration_s": 12, "committee.0.count": 4, "fault.0.window_s": [1, 6]}
    file = ROOT / "examples/reputation/scenario.toml"
    reputed = simulate(load_scenario(file, set=changes))
    simplex = simulate(load_scenario(file, set=changes | {"consensus.protocol": "simplex"}))
    assert reputed.ok
    assert 0 < reputed.consensus.view_changes < simplex.consensus.view_changes
    crashed = reputed.measured["reputation/3"]
    assert crashed.min < crashed.last < 1 == reputed.measured["reputation/0"].last
    latest = {row["replica"]: row["value"] for row in reputed.values.to_pylist() if row["name"] == "reputation/3"}
    assert list(latest.values()) == pytest.approx([crashed.last] * 4, abs=0.006)
