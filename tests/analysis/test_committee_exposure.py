"""The exposure of committees to eclipses and to the loss of planes, against samples and a count by hand."""

import numpy as np
import pytest

from quorbit import load_scenario, simulate
from quorbit.analysis.committee_exposure import committee_exposure
from quorbit.network.space.conditions import Shadow
from quorbit.world.build import build_world

SECOND_NS = 10**9


def test_exposure_agrees_with_sampled_eclipses_and_counted_planes():
    chosen = ["02/00", "02/01", "02/02", "02/03", "03/00", "04/00", "05/00"]
    listed = [f"sat/star/{each}" for each in chosen]
    settings = ["shell.0.satellites_per_plane=22", f"committee=[{{on='star', select={listed}}}]"]
    world = build_world(load_scenario("smoke", settings))
    terms = [(0, [0, 1, 2, 3]), (6000 * SECOND_NS, [0, 4, 5, 6])]
    found = committee_exposure(world, terms, 3, 12_000 * SECOND_NS)
    satellites = np.array([world.constellation.endpoints.index(name) for name in world.hosts])
    in_eclipse = np.array(
        [
            Shadow().holds(world.constellation, satellites[terms[at_s >= 6000][1]], at_s).sum()
            for at_s in range(20, 12_000, 40)
        ]
    )
    assert 0 < found.all_in_eclipse_share < found.no_sunlit_quorum_share < 1
    assert found.all_in_eclipse_share == pytest.approx(np.mean(in_eclipse == 4), abs=0.007)
    assert found.no_sunlit_quorum_share == pytest.approx(np.mean(in_eclipse >= 2), abs=0.007)
    # One plane holds the first committee. The second has one voter in each of four planes, and tolerates one fault.
    assert (found.blocking_planes.mean, found.blocking_planes.max) == (1.5, 2)


def test_a_run_with_epochs_reports_exposure_and_confirmations():
    settings = [
        "duration_s=2",
        "workload={}",
        "committee.0.select=all",
        "committee.0.count=66",
        "consensus.epochs={length_s=1, count=4, select='sunlit'}",
        "compute.signatures=modelled",
        "client=[{at='sat/star/00/00', transactions_per_s=10}]",
    ]
    result = simulate(load_scenario("smoke", settings))
    assert result.epochs.exposure.no_sunlit_quorum_share == 0
    assert result.epochs.exposure.blocking_planes.count == 2
    assert result.workload.confirmation_ms.count > 0
