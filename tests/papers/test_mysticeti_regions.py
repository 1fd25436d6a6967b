"""Mysticeti's published latency on ten regions of AWS: Starfish, ePrint 2025/567, which compares with it."""

import csv

import numpy as np
import pytest

from tests.laboratory import MS, run_matrix
from tests.shared import shared

PUBLISHED_MS = 417.1
"""Median block latency of ten validators, one in each region, at low load."""
RTT_MS = [
    [0, 14, 104, 112, 198, 65, 68, 110, 201, 146],
    [14, 0, 106, 122, 196, 78, 67, 103, 189, 142],
    [104, 106, 0, 215, 281, 163, 29, 50, 143, 238],
    [112, 122, 215, 0, 309, 175, 176, 220, 299, 254],
    [198, 196, 281, 309, 0, 137, 254, 268, 150, 101],
    [65, 78, 163, 175, 137, 0, 127, 172, 226, 108],
    [68, 67, 29, 176, 254, 127, 0, 38, 125, 199],
    [110, 103, 50, 220, 268, 172, 38, 0, 148, 245],
    [201, 189, 143, 299, 150, 226, 125, 148, 0, 140],
    [146, 142, 238, 254, 101, 108, 199, 245, 140, 0],
]
"""Round-trip times between the ten regions, from the same source."""


def test_the_round_trip_times_are_those_of_the_reference_data() -> None:
    with shared("data/latency/starfish-10-regions-rtt-ms.csv").open() as file:
        rows = list(csv.DictReader(file))
    assert len(rows) == 90
    assert all(RTT_MS[int(row["source"][1:])][int(row["target"][1:])] == float(row["rtt_ms"]) for row in rows)


@pytest.mark.validate
def test_the_median_block_is_final_within_5_percent_of_what_was_measured() -> None:
    """Over all pairs of a block and a member that commits it."""
    result = run_matrix("mysticeti", np.array(RTT_MS) * MS // 2, 20.0, consensus={"delta_ms": 200})
    assert result.ok
    rows, committed = (result.arrivals[name].to_pylist() for name in ("row", "committed_ns"))
    proposed = result.blocks["proposed_ns"].to_pylist()
    took_ns = [at - proposed[row] for row, at in zip(rows, committed, strict=True) if at is not None]
    assert abs(float(np.median(took_ns)) / MS / PUBLISHED_MS - 1) < 0.05
