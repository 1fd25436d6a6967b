"""Alpenglow's published latency on the places and stakes of Solana's validators: the histogram of its authors' own
simulation (github.com/qkniep/alpenglow, May 2025), with Rotor.

That simulation took a whole ping for the delay of one message, and halves it only since October 2025 (#228); so this
test does the same, and real blocks are final in half the time. Two things differ: the authors' pings are measured, and
those here are fibre along great circles; and Rotor draws its relays by stake, while `shreds` draws them evenly.
"""

import csv
from collections import Counter

import numpy as np
import pytest

from quorbit.network.space.ground import GroundStation
from quorbit.network.space.terrestrial import fibre_delays_ns
from tests.laboratory import MS, run_matrix
from tests.shared import shared

PUBLISHED_MS = {0.0: 142, 0.6: 151, 0.8: 207, 1.0: 301}
"""Time after which a block is final for this share of the stake, as a mean over leaders drawn by stake."""
STAKE_SOL = {
    (50, 9): 87583387, (52, 5): 69194893, (52, 15): 22379447, (51, 0): 16952903, (52, 0): 25949253, (39, -77): 14426843,
    (50, 6): 13242684, (41, -74): 20077852, (55, 25): 12483117, (36, 140): 16859652, (55, 24): 8231416,
    (28, 77): 7670803, (38, -98): 10632015, (59, 18): 7328499, (48, 12): 7615789, (1, 104): 9566966, (51, 9): 4152847,
    (46, -120): 3344485, (22, 114): 3527920, (53, -6): 2589010, (49, 2): 5587242, (52, 4): 2272353, (49, 8): 2256446,
    (41, -112): 2691797, (45, -74): 1841639, (49, -123): 1835125, (42, -88): 4253785, (60, 11): 3191967,
    (21, -100): 1531763, (-34, 26): 1344061, (40, -80): 1305322, (45, 25): 1174473, (50, 14): 1548953,
    (56, 23): 1041560, (26, -80): 966099, (48, 17): 882338, (52, 21): 844350, (19, -99): 785651, (56, 38): 1967823,
    (30, -91): 641555, (51, 3): 638018, (47, 8): 662456, (41, -4): 534815, (-24, -47): 811763, (41, 20): 472722,
    (33, -97): 773050, (-26, 28): 707208, (34, -118): 619255, (44, -79): 422970, (50, 8): 633215, (-33, -71): 341260,
    (56, -3): 328532, (47, -122): 305901, (36, -81): 296547, (24, 54): 276098, (53, -2): 472042, (34, -84): 258854,
    (48, 18): 233128, (37, -6): 227575, (48, 16): 217977, (52, -1): 215232, (52, -2): 345191, (46, -74): 203466,
    (38, -121): 200590, (61, -150): 191939, (36, -115): 164775, (32, 35): 158744, (50, 12): 120610, (40, -4): 111783,
    (40, -112): 109683, (-5, 56): 94941, (37, -122): 111989, (35, -81): 88142, (46, 25): 139087, (35, 33): 76343,
    (60, 30): 72744, (-34, 19): 65922, (60, 25): 122091, (57, 24): 97433, (-36, -60): 56429, (5, -74): 45803,
    (44, 26): 39811, (42, -71): 28252, (57, 25): 23414, (50, 31): 9743, (51, 4): 6306, (51, 7): 5346, (40, -83): 1710,
    (39, -90): 954,
}  # fmt: skip
"""Solana's active stake in epoch 860, by the latitude and longitude of its validators' data centres."""


def test_the_stakes_are_those_of_the_reference_data() -> None:
    stakes = Counter[tuple[int, int]]()
    with shared("data/latency/solana-epoch860-by-datacenter.csv").open() as file:
        for row in csv.DictReader(file):
            if row["lat"]:  # 0.1 % of the stake has no place
                stakes[round(float(row["lat"])), round(float(row["lon"]))] += int(row["active_stake_sol"])
    assert stakes == STAKE_SOL


@pytest.mark.validate
def test_blocks_are_final_for_each_share_of_the_stake_within_10_percent_of_what_was_published() -> None:
    stakes = Counter(STAKE_SOL)
    round_trip_ns = 2 * fibre_delays_ns([GroundStation("", *place) for place in stakes])
    np.fill_diagonal(round_trip_ns, 0)
    result = run_matrix(
        "alpenglow",
        round_trip_ns,
        21.0,
        committee=[{"on": "laboratory", "count": 1, "weight": stake} for stake in stakes.values()],
        consensus={"delta_ms": 400, "parameters": {"block_interval_ms": 1000}},
        # Blocks go in shreds, certificates and votes do not.
        network={
            "model": "fixed",
            "delay_ms": 1.0,
            "dissemination": "shreds",
            "shreds": {"whole_below_bytes": 50_000},
        },
        workload={"transactions_per_s": 400, "transaction_bytes": 250},
    )
    assert result.ok
    committed_ns = result.arrivals["committed_ns"].to_numpy(zero_copy_only=False).reshape(-1, len(stakes))
    took_ms = (committed_ns - result.blocks["proposed_ns"].to_numpy()[:, None])[:-1] / MS
    order = took_ms.argsort(axis=1)
    reached = np.array(list(stakes.values()))[order].cumsum(axis=1) / stakes.total()
    for share, published_ms in PUBLISHED_MS.items():
        nth = (reached >= share).argmax(axis=1)
        measured_ms = float(took_ms[np.arange(len(order)), order[np.arange(len(order)), nth]].mean())
        assert abs(measured_ms / published_ms - 1) < 0.1, (share, measured_ms)
