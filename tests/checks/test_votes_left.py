"""Faults that leave fewer votes than a quorum for good: the outcome tells of them, or else a warning."""

import pytest

from quorbit import load_scenario, simulate
from quorbit.consensus.protocols.pbft import Pbft
from quorbit.diagnosis.stop_causes import lost_quorum_warning
from quorbit.world.build import build_world
from quorbit.world.run_settings import Setup

LEFT = "permanently: only 2 of 4 votes are left, fewer than the quorum of 3, and nothing becomes final after that"
TWO = '["replica/1", "replica/2"]'


@pytest.mark.parametrize(
    ("faults", "happens"),
    [
        ([f'{{kind="crash", target={TWO}, window_s=[0.5]}}'], "crash"),
        ([f'{{kind="outage", target={TWO}, window_s=[0.5]}}'], "are cut off"),
        (
            ['{kind="crash", target="replica/1", window_s=[0.5]}', '{kind="outage", target="replica/2", window_s=[0]}'],
            "crash or are cut off",
        ),
    ],
)
def test_faults_that_leave_no_quorum_are_told(faults: list[str], happens: str) -> None:
    settings = [f"fault.{number}={fault}" for number, fault in enumerate(faults)]
    scenario = load_scenario("smoke", ["duration_s=1", *settings])
    assert list(lost_quorum_warning(Setup(build_world(scenario), Pbft))) == [f"too many replicas {happens} {LEFT}"]
    result = simulate(scenario)
    assert (result.outcome.kind, result.outcome.detail) == ("stopped", "2 of 4 votes are left, and it needs 3")
    assert not [warning for warning in result.warnings if warning.startswith("too many")]


@pytest.mark.parametrize(
    "fault",
    [
        f'{{kind="outage", target={TWO}, window_s=[0.2, 0.4]}}',
        '{kind="outage", target="replica/1", window_s=[0.2]}',
        '{kind="outage", target="link/sat/star/00/00~sat/star/00/01", window_s=[0.2]}',
    ],
    ids=["for a time", "of one replica", "of a link"],
)
def test_outages_that_leave_a_quorum_or_end_are_not(fault: str) -> None:
    result = simulate(load_scenario("smoke", ["duration_s=1", f"fault.0={fault}"]))
    assert not [warning for warning in result.warnings if warning.startswith("too many")]


def test_replicas_on_one_satellite_are_cut_off_from_each_other_too() -> None:
    """Three of four are there, and commit nothing from its outage on."""
    same = '{on="star", select=["sat/star/00/00"]}'
    settings = [f"committee.{number}={same}" for number in range(3)]
    settings += ['committee.3={on="star", select=["sat/star/03/00"]}', "consensus.parameters.block_interval_ms=20"]
    settings += ['fault.0={kind="outage", target="sat/star/00/00", window_s=[0.3]}', "duration_s=1"]
    result = simulate(load_scenario("smoke", settings))
    assert result.consensus.committed_blocks < 20
    assert result.outcome.detail == "1 of 4 votes is left, and it needs 3"
