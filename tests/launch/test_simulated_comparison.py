"""A run in real time says so if its simulation gives another headline time, and only then."""

import re
from copy import replace

import pytest

from quorbit import Result, simulate
from quorbit.commands.cross_check import cross_checked
from quorbit.node.user_files.file_use import RefusedWriteError
from quorbit.report.answer.compose import other_warnings
from quorbit.scenario.load import changed_scenario
from quorbit.virtual.reruns import real_time_comparison
from quorbit.virtual.reruns.real_time_comparison import find_difference
from tests.ideal import make_scenario
from tests.launch.instant_nodes import InstantNodes

GOSSIP = {
    "duration_s": 3,
    "consensus": {"protocol": "tendermint", "delta_ms": 3000},
    "committee": [{"on": "laboratory", "count": 6, "uplink_mbps": 10}],
    "workload": {"block_bytes": 100_000},
    "compute": {"signatures": "modelled"},
    "network": {
        "model": "fixed",
        "delay_ms": 40,
        "transport": {"kind": "tcp", "warm": True, "restart_after_idle": False},
        "dissemination": "gossip",
        "gossip": {"peers": 3, "push": 0, "lazy": 3},
    },
}
SMALL = {
    "duration_s": 0.5,
    "consensus": {"protocol": "pbft"},
    "committee": [{"on": "laboratory", "count": 4}],
    "workload": {"block_bytes": 100},
    "compute": {"signatures": "modelled"},
    "network": {"model": "fixed", "delay_ms": 40, "transport": {"kind": "none"}},
}
CLIENT = {"workload": {}, "client": [{"at": "lab/1", "transactions_per_s": 50}], "duration_s": 1}
OPENING = "This run differs from its simulation: "


def on_nodes(tables, **settings):
    scenario = make_scenario(tables, set=settings)
    return InstantNodes(scenario, [tuple(range(scenario.committee[0].count))]).run()


def with_finality(result, time_ms):
    times = time_ms and replace(result.running.finality_ms, p50=time_ms)
    return replace(result, running=replace(result.running, finality_ms=times))


@pytest.fixture(scope="module")
def small():
    return simulate(make_scenario(SMALL))


@pytest.mark.parametrize(
    ("real_ms", "simulated_ms", "detail"),
    [
        (219, 200, None),
        (181, 200, None),
        (221, 200, "median finality is 221 ms here, and 200 ms in the simulation"),
        (179, 200, "median finality is 179 ms here, and 200 ms in the simulation"),
        (179, None, "median finality is 179 ms here, but nothing got that far in the simulation"),
        (None, 200, None),
    ],
)
def test_a_difference_of_over_a_tenth_is_told(small, real_ms, simulated_ms, detail):
    caveat = find_difference(with_finality(small, real_ms), with_finality(small, simulated_ms))
    assert (caveat and caveat.detail) == detail


def test_with_clients_their_wait_is_compared():
    near, far = (simulate(make_scenario(SMALL | CLIENT, [f"network.delay_ms={each}"])) for each in (20, 40))
    assert find_difference(near, far).detail.startswith("median transaction latency is ")


@pytest.mark.validate
@pytest.mark.parametrize(("uplink_mbps", "differs"), [(10, True), (10_000, False)])
async def test_the_simpler_rule_for_uplinks_is_in_the_answer_where_it_matters(uplink_mbps, differs, tmp_path):
    real = on_nodes(GOSSIP, **{"committee.0.uplink_mbps": uplink_mbps})
    ratio = real.running.finality_ms.p50 / simulate(real.scenario).running.finality_ms.p50
    assert (abs(ratio - 1) > 0.1) == differs
    cross_checked(real, None).write(tmp_path)
    stored = Result.read(tmp_path)
    assert stored.answer.count(OPENING) == stored.answer.count("--clock stepped") == len(stored.caveats) == differs
    assert (stored.digest, other_warnings(stored)) == (real.digest, other_warnings(real))


@pytest.mark.validate
async def test_the_simulation_has_the_network_of_a_simulated_run(monkeypatch):
    monkeypatch.setattr(real_time_comparison, "with_queues", lambda own: changed_scenario(own, ["network.delay_ms=80"]))
    real = on_nodes(SMALL)
    sentence = re.escape(OPENING) + r"median finality is 12\d ms here, and 24\d ms in the simulation\."
    assert re.search(sentence, cross_checked(real, None).answer)  # three delays
    assert cross_checked(real, False) is real
    stopped = replace(real, partial=True)
    assert cross_checked(stopped, None) is stopped


@pytest.mark.validate
@pytest.mark.parametrize(
    ("error", "words"),
    [(RefusedWriteError("log"), "because your code writes log"), (OverflowError(), "failed with OverflowError")],
)
async def test_a_simulation_that_is_refused_or_fails_is_one_warning(error, words, monkeypatch):
    def fail(*_):
        raise error

    monkeypatch.setattr(real_time_comparison, "rerun_until", fail)
    real = on_nodes(SMALL)
    checked = cross_checked(real, None)
    assert [words in each for each in checked.warnings[len(real.warnings) :]] == [True]
    assert checked.caveats == real.caveats
