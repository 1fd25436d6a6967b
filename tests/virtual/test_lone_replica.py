"""Committees of one replica, whose blocks nobody else delays."""

from pathlib import Path

import pytest

from quorbit import ScenarioError, load_scenario, simulate
from quorbit.virtual.assemble import Machine, assemble
from quorbit.virtual.run_limits import MIN_BLOCKS_TO_EXTRAPOLATE, check_pace
from quorbit.world.build import build_world
from quorbit.world.resource_estimate import LIMITS_VARIABLE
from tests.ideal import make_scenario

ALONE = ["committee.0.count=1", "duration_s=60", "compute.signatures=modelled"]
ISS = """\
ISS (ZARYA)
1 25544U 98067A   08264.51782528 -.00002182  00000-0 -11606-4 0  2927
2 25544  51.6416 247.4627 0006703 130.5360 325.0288 15.72125391563537
"""


@pytest.mark.validate
@pytest.mark.parametrize(("protocol", "interval"), [("pbft", "block_interval_ms"), ("mysticeti", "round_interval_ms")])
def test_a_replica_alone_that_nothing_delays_is_refused(protocol: str, interval: str) -> None:
    remedy = f"use 4 or more replicas, or set consensus.parameters.{interval};"
    told = rf"a single replica has no network delay, .* in 60 s; {remedy}"
    with pytest.raises(ScenarioError, match=rf"committee.0.count=1: {told}"):
        simulate(load_scenario("smoke", [*ALONE, f"consensus.protocol={protocol}"]))


@pytest.mark.parametrize("setting", ["consensus.parameters.block_interval_ms=500", "consensus.protocol=alpenglow"])
def test_a_replica_alone_that_takes_its_time_runs(setting: str) -> None:
    assert 100 < simulate(load_scenario("smoke", [*ALONE, setting])).consensus.committed_blocks < 200


@pytest.mark.validate
def test_a_file_with_one_satellite_is_refused_as_well(tmp_path: Path) -> None:
    (tmp_path / "one.tle").write_text(ISS)
    shell = {"pattern": "elements", "file": str(tmp_path / "one.tle")}
    with pytest.raises(ScenarioError, match=r"committee\[0\]: a single replica has no network delay"):
        simulate(make_scenario({"committee": [{"on": "s1"}], "shell": [shell], "compute": {"signatures": "modelled"}}))


def run_until_it_tells(*changes: str) -> Machine:
    machine = assemble(build_world(load_scenario("smoke", [*ALONE, *changes])))
    while len(machine.watch.block_log.blocks) < MIN_BLOCKS_TO_EXTRAPOLATE:
        assert machine.clock.run(10**9, 1)
    return machine


@pytest.mark.validate
def test_the_limit_can_be_lifted() -> None:
    machine = run_until_it_tells()
    with pytest.raises(ScenarioError):
        check_pace(machine.setup, machine.watch.block_log, {})
    check_pace(machine.setup, machine.watch.block_log, {LIMITS_VARIABLE: "off"})


@pytest.mark.validate
def test_a_pace_that_the_scenario_sets_is_kept() -> None:
    """As in the first release, however many blocks that makes."""
    machine = run_until_it_tells("consensus.parameters.block_interval_ms=0.1")
    check_pace(machine.setup, machine.watch.block_log, {})
