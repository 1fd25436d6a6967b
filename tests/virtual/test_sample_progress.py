"""The sample blocks after a run report their progress, and Ctrl-C stops them."""

import signal
from io import StringIO

import pytest

from quorbit import Result, simulate
from quorbit.commands.progress import ProgressLine
from quorbit.commands.run import print_and_store
from quorbit.launch.launcher import Options
from quorbit.launch.stepped.run import simulate_stepped
from quorbit.world.build import build_world
from tests.ideal import make_scenario
from tests.interrupted import interrupted_run

POOLS = {
    "duration_blocks": 8,
    "consensus": {"protocol": "longest_chain", "parameters": {"block_interval_s": 10, "confirmations": 1}},
    "committee": [{"on": "laboratory", "count": 2, "name": name} for name in "ab"],
    "network": {"model": "fixed", "delay_ms": 10},
    "compute": {"signatures": "modelled"},
}


class CtrlC:
    """A progress callback that presses Ctrl-C at each report, once a sample block has passed `stage`."""

    def __init__(self, stage="sent"):
        self.stage, self.presses = stage, 0

    def __call__(self, progress):
        if progress.samples and progress.samples.stage == self.stage and progress.samples.done:
            self.presses += 1
            signal.raise_signal(signal.SIGINT)


@pytest.fixture(scope="module")
def whole():
    reports = []
    return simulate(make_scenario(POOLS), progress=reports.append), reports


def assert_only_the_estimates_are_missing(stopped, whole):
    assert (stopped.partial, whole.partial, stopped.digest) == (True, False, whole.digest)
    assert whole.consensus.by_committee["a"].stale_rate.estimated
    assert stopped.consensus.by_committee["a"].stale_rate.estimated is None
    assert stopped.consensus.stale_rate.estimated is None
    assert stopped.warnings[-1].endswith("stopped after its own blocks, during the sample blocks")


def test_the_line_counts_sample_blocks(whole):
    line, shown = ProgressLine("", StringIO()), []
    for report in whole[1]:
        if report.samples:
            assert report.over
            line(report)
            shown.append(line.text())
    assert shown[0] == "0 / 64 sample blocks sent"
    assert " / 64 sample blocks sent   ETA " in shown[1]
    assert " / 64 sample blocks evaluated" in shown[-1]


@pytest.mark.parametrize(("engine", "stage"), [("events", "sent"), ("batched_mining", "evaluated")])
def test_ctrl_c_ends_them_at_once(engine, stage, whole):
    ctrl_c = CtrlC(stage)
    enough = (lambda: False) if engine == "events" else None
    stopped = interrupted_run(make_scenario(POOLS), progress=ctrl_c, enough=enough)
    assert (stopped.engine.name, ctrl_c.presses) == (engine, 1)
    assert_only_the_estimates_are_missing(stopped, whole[0])


@pytest.mark.validate
def test_a_stepped_run_is_stored_as_partial(whole, tmp_path):
    scenario = make_scenario(POOLS, set={"mqtt.clock": "stepped"})
    stopped = simulate_stepped(build_world(scenario), Options(processes=1), progress=CtrlC())
    assert print_and_store(stopped, tmp_path, tmp_path, False, report=False, verbose=False) == 130
    assert_only_the_estimates_are_missing(Result.read(tmp_path), whole[0])
