"""A fork rate is predicted only where its formula holds."""

import math
from copy import replace

import msgspec
import pytest

from quorbit import simulate
from quorbit.bounds.prediction import scenario_bound
from quorbit.cli import main
from quorbit.consensus.protocols.longest_chain import LongestChain, LongestChainParameters
from tests.ideal import make_scenario
from tests.laboratory import ZERO_LOAD

SLOT_NS = 1_000_000_000


class InSlots(LongestChain):
    def draw_instant(self):
        self._instant_ns += SLOT_NS * math.ceil(self.random.expovariate(1.0) * self._mean_gap_ns / SLOT_NS)
        self._instants += 1
        return self._instant_ns


class Renamed(LongestChain):
    facts = replace(LongestChain.facts, name="renamed")


class WithoutInterval(LongestChain):
    class Parameters(msgspec.Struct, frozen=True):
        confirmations: int = 2

    def __init__(self, seat):
        super().__init__(replace(seat, parameters=LongestChainParameters(confirmations=2)))


def mining(miners=10, delay_ms=100, protocol="longest_chain", **more):
    tables = {
        **ZERO_LOAD,
        "duration_s": 60,
        "consensus": {"protocol": protocol, "delta_ms": 5000},
        "committee": [{"on": "laboratory", "count": miners}],
        "network": {"model": "fixed", "delay_ms": delay_ms},
    }
    return make_scenario(tables | more)


def one_far_miner(tmp_path, far_ms):
    delays = [[0 if a == b else far_ms if 9 in (a, b) else 100 for b in range(10)] for a in range(10)]
    (tmp_path / "delays.csv").write_text("\n".join(",".join(map(str, row)) for row in delays))
    return mining(network={"model": "matrix", "file": str(tmp_path / "delays.csv"), "round_trips": False})


def predictions(scenario):
    """The predicted fork rates of a run and of `quorbit bound`, and the latter's warnings."""
    result, bound = simulate(scenario), scenario_bound(scenario)
    assert result.consensus.fork_rate.of > 0
    assert (result.bound.stale_rate is None) == (result.consensus.fork_rate.predicted is None)
    return result.consensus.fork_rate.predicted, bound.fork_rate, " ".join(bound.warnings)


@pytest.mark.parametrize("protocol", ["longest_chain", f"{__name__}:Renamed"])
def test_equal_delays_have_a_prediction(protocol):
    of_run, of_bound, _ = predictions(mining(protocol=protocol))
    assert of_run == of_bound == pytest.approx(1 - math.exp(-0.09 / 2))


def test_one_miner_whose_delay_is_long_against_the_interval_leaves_none(tmp_path):
    assert None not in predictions(one_far_miner(tmp_path, 300))
    of_run, of_bound, warnings = predictions(one_far_miner(tmp_path, 6000))
    assert of_run is of_bound is None
    assert "no fork rate is predicted: the delays differ too much" in warnings


@pytest.mark.parametrize(
    ("changes", "why"),
    [
        ({"protocol": f"{__name__}:InSlots"}, "in its own way"),
        ({"protocol": f"{__name__}:WithoutInterval"}, "in its own way"),
        ({"fault": [{"kind": "partition", "target": ["replica/0", "replica/1"], "window_s": [20]}]}, "partition"),
        ({"fault": [{"kind": "crash", "target": "all", "count": 5}]}, "crash"),
    ],
)
def test_other_lotteries_and_faults_leave_none(changes, why):
    of_run, of_bound, warnings = predictions(mining(**changes))
    assert of_run is of_bound is None
    assert why in warnings


@pytest.mark.validate
@pytest.mark.parametrize("miners", [2, 4, 10])
@pytest.mark.parametrize("intervals", [0.3, 1, 3])
@pytest.mark.ci_cases("0.3-2", "1-4", "3-10")
def test_a_prediction_that_is_made_is_right_to_a_sixth(miners, intervals):
    consensus = {"protocol": "longest_chain", "delta_ms": 9000, "parameters": {"confirmations": 30}}
    found = simulate(mining(miners, 2000 * intervals, duration_s=3000, consensus=consensus)).consensus
    assert (found.fork_rate.predicted is None) == (miners < 10 and intervals >= 1)
    for rate in (found.fork_rate, found.stale_rate):
        assert rate.predicted is None or rate.low / 1.17 <= rate.predicted <= 1.17 * rate.high


@pytest.mark.validate
def test_commands_take_a_lottery_without_a_block_interval(tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "own.toml").write_text(mining(4, protocol=f"{__name__}:WithoutInterval").toml())
    assert main(["run", "own.toml", "--verbose", "--out", "run"]) == 0
    assert "Fork rate" in capsys.readouterr().out
    for command in ("bound own.toml", "report run --run-protocol", "sweep own.toml --repeat 2 --workers 1"):
        assert main(command.split()) == 0


@pytest.mark.parametrize(
    ("tables", "is_warned"),
    [
        ({}, False),
        ({"network": {"model": "fixed", "delay_ms": 100, "dissemination": "gossip"}}, True),
        ({"fault": [{"kind": "byzantine", "behaviour": "selfish_mining", "target": "replica/0"}]}, True),
    ],
)
def test_a_prediction_says_that_it_leaves_out_gossip_and_attackers(tables, is_warned):
    found = scenario_bound(mining(**tables))
    assert found.stale_rate > 0
    assert sum("gossip and attackers" in warning for warning in found.warnings) == is_warned
