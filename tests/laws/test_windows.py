"""A window (`at_s`) agrees with the same seconds of a run from time 0, given a stable leader or whole rotations."""

import numpy as np
import pytest

from quorbit import simulate
from tests.cases import sized
from tests.ideal import make_scenario

pytestmark = pytest.mark.validate

LENGTH_S = 16
PACED = {
    "consensus": {"protocol": "pbft", "delta_ms": 1000, "parameters": {"block_interval_ms": 1000}},
    "workload": {"block_bytes": 1000},
    "compute": {"signatures": "modelled"},
}
SEAM = PACED | {
    "constellation": "iridium",
    "committee": [{"on": "orbit", "select": [f"sat/s1/{each}" for each in ("00/00", "00/01", "05/00", "05/01")]}],
}
STATIONS = PACED | {
    "constellation": "telesat_shell1",
    "ground_station": [{"name": name, "antennas": 1} for name in ("London", "Chicago", "Tokyo", "Madrid")],
    "committee": [{"on": "ground"}],
}
KEPT_LASERS = PACED | {
    "shell": [{"planes": 8, "satellites_per_plane": 12, "altitude_km": 1400, "inclination_deg": 60, "isl": "nearest"}],
    "network": {"isl_terminals": 4},
    "committee": [{"on": "orbit", "count": 4, "select": "random"}],
}
LARGE = {"workload.block_bytes": 100_000}
CASES = {
    "seam": (SEAM, {}),
    "polar cut-off": (SEAM, {"shell.s1.polar_cutoff_deg": 60, "network.reconfiguration_offset_s": 12}),
    "rotation under full": (SEAM, {"consensus.protocol": "tendermint", "network.model": "full"} | LARGE),
    "single antennas and cold TCP": (STATIONS, {"network.transport.kind": "tcp"} | LARGE),
    "single antennas under full": (STATIONS, {"network.model": "full"} | LARGE),
    "slow handovers": (STATIONS, {"network.model": "full", "network.gsl_acquisition_s": 3}),
    "kept lasers": (KEPT_LASERS, {}),
    "compact hosts": (SEAM | {"committee": [{"on": "orbit", "count": 4, "select": "compact", "near": "Paris"}]}, {}),
}


@pytest.mark.parametrize(("tables", "settings"), CASES.values(), ids=CASES)
@pytest.mark.ci_cases("rotation under full", "single antennas and cold TCP")
def test_a_windows_median_is_that_of_the_same_seconds(tables, settings):
    times_s = sized((0, 97, 180), (0, 7, 187, 300, 520, 735, 960, 1203))
    whole = simulate(make_scenario(tables, set=settings | {"duration_s": times_s[-1] + LENGTH_S + 5}))
    proposed_s, took_ms = whole.blocks["proposed_ns"].to_numpy() / 1e9, whole.blocks["finality_ns"].to_numpy() / 1e6
    found, expected = [], []
    for at_s in times_s:
        window = simulate(make_scenario(tables, set=settings | {"at_s": at_s, "duration_s": LENGTH_S}))
        assert window.replicas["endpoint"] == whole.replicas["endpoint"]
        assert window.consensus.finality_ms.count >= 12
        same_ms = took_ms[(at_s <= proposed_s) & (proposed_s < at_s + LENGTH_S)]
        found.append(window.consensus.finality_ms.p50)
        expected.append(float(np.quantile(same_ms, 0.5, method="inverted_cdf")))
    assert found == pytest.approx(expected, rel=0.05), f"at {times_s} s"
    assert max(expected) > 1.02 * min(expected), "the network must move"


@pytest.mark.parametrize(("tables", "settings"), CASES.values(), ids=CASES)
@pytest.mark.ci_cases("slow handovers")
def test_the_median_of_a_window_in_blocks_is_that_of_the_same_seconds(tables, settings):
    """The times lie between reconfigurations, just before one, and in the gap of a handover."""
    times_s = sized((7.3, 59.5, 121), (7.3, 59.5, 121, 136, 187.7, 226.5, 300))
    settings = settings | {"consensus.parameters.block_interval_ms": 0}
    whole = simulate(make_scenario(tables, set=settings | {"duration_s": times_s[-1] + 30}))
    proposed_s, took_ms = whole.blocks["proposed_ns"].to_numpy() / 1e9, whole.blocks["finality_ns"].to_numpy() / 1e6
    found, expected = [], []
    for at_s in times_s:
        window = simulate(make_scenario(tables, set=settings | {"at_s": at_s, "duration_blocks": 20}))
        assert window.engine.counted_blocks >= 20
        assert len(window.blocks) < 30, "the lead-in has only a few blocks"
        begin_s, end_s = at_s + window.engine.lead_in_s, at_s + window.engine.virtual_s
        same_ms = took_ms[(begin_s <= proposed_s) & (proposed_s < end_s)]
        found.append(window.consensus.finality_ms.p50)
        expected.append(float(np.quantile(same_ms, 0.5, method="inverted_cdf")))
    assert found == pytest.approx(expected, rel=0.05), f"at {times_s} s"
    assert max(expected) > 1.01 * min(expected), "the network must move"


def test_a_window_in_blocks_that_begins_in_a_gap_names_it():
    settings = {"network.gsl_acquisition_s": 3, "consensus.parameters.block_interval_ms": 0}
    window = simulate(make_scenario(STATIONS, set=settings | {"at_s": 121, "duration_blocks": 5}))
    assert window.engine.lead_in_s > 2
    assert any("window of the flight is too short to show what handovers cost" in each for each in window.warnings)


def test_a_long_rotation_has_warmed_all_its_connections():
    """A lead-in has only four of the ten leaders."""
    tables = SEAM | {"committee": [{"on": "orbit", "count": 10, "select": "random"}]}
    settings = {"consensus.protocol": "tendermint", "consensus.parameters.block_interval_ms": 3500} | LARGE
    settings |= {"network.transport": {"kind": "tcp", "restart_after_idle": False}, "consensus.delta_ms": 4000}
    whole = simulate(make_scenario(tables, set=settings | {"duration_s": 160}))
    window = simulate(make_scenario(tables, set=settings | {"at_s": 120, "duration_s": 40}))
    same = whole.blocks.filter(whole.blocks["proposed_ns"].to_numpy() >= 120e9)["finality_ns"].drop_null()
    assert window.consensus.finality_ms.mean == pytest.approx(same.to_numpy().mean() / 1e6, rel=0.05)
    assert not window.warnings
