"""Progress during and after a fault, on a block log told by hand and in a run with constant delays."""

from typing import Any

import numpy as np
import pytest

from quorbit import simulate
from quorbit.measure.recovery import FaultRecovery, recovery
from quorbit.protocol import ReplicaId
from quorbit.result.model import Result
from tests.checks.test_catching_up_check import other_voters_in, tables
from tests.ideal import make_scenario
from tests.laboratory import MS, constant, run_matrix
from tests.measure.test_metrics import Story
from tests.simulation.runs import crash, failed, partition


def recovered(story: Story, begin_ms: int, end_ms: int, honest: tuple[int, ...] = (0, 1, 2, 3)) -> FaultRecovery:
    trusted = np.isin(np.arange(story.n), honest)
    return recovery(story.metrics(honest=honest), trusted, begin_ms * MS, end_ms * MS)


def test_replica_3_is_cut_off_from_100_to_200_ms() -> None:
    """The others go on, and it makes up for what it has missed.

    | block | on    | proposed    | committed by 0, 1, 2 | by 3   |
    | old   |       | 20 ms, by 3 | nobody: stale before the fault |
    | a     |       | 50 ms       | 80 ms                | 90 ms  |
    | way   | a     | 95 ms       | nobody: lost on its way        |
    | b     | a     | 120 ms      | 150 ms               | 230 ms |
    | own   | a     | 130 ms, by 3| nobody: lost                   |
    | c     | b     | 190 ms      | 210 ms               | 230 ms |
    | d     | c     | 205 ms      | 240 ms               | 260 ms |
    """
    story = Story()
    story.proposed(20, by=3)
    a = story.proposed(50, by=0)
    story.proposed(95, by=2, parent=a)
    b = story.proposed(120, by=1, parent=a)
    story.proposed(130, by=3, parent=a)
    c = story.proposed(190, by=0, parent=b)
    d = story.proposed(205, by=1, parent=c)
    for block, others_ms, late_ms in ((a, 80, 90), (b, 150, 230), (c, 210, 230), (d, 240, 260)):
        story.committed(block, {0: others_ms, 1: others_ms, 2: others_ms, 3: late_ms})
    found = recovered(story, 100, 200)
    assert found == FaultRecovery(
        committed_blocks=1, lost_blocks=2, resumed_ms=10, level_ms=60, missed_blocks=2, received_ms=30
    )
    # Nobody minds a liar's blocks, nor when it is level.
    without_3 = recovered(story, 100, 200, honest=(0, 1, 2))
    assert without_3 == FaultRecovery(
        committed_blocks=1, lost_blocks=1, resumed_ms=10, level_ms=40, missed_blocks=1, received_ms=10
    )


def test_who_is_down_when_the_fault_ends_is_not_waited_for() -> None:
    story = Story()
    story.block_log.stopped(150 * MS, ReplicaId(3))
    a = story.proposed(220, by=0)
    story.committed(a, {0: 250, 1: 250, 2: 260})
    assert recovered(story, 100, 200).level_ms == 60


def test_missed_blocks_count_before_they_are_final() -> None:
    story = Story()
    a = story.proposed(120, by=0)
    story.held(a, {1: 130, 2: 130})
    story.adopted(0, a)
    found = recovered(story, 100, 200)
    assert (found.missed_blocks, found.to_dict()["received_ms"]) == (1, None)
    story.held(a, {3: 225})
    found = recovered(story, 100, 200)
    assert (found.received_ms, found.level_ms) == (25, None)


def test_without_any_block_nothing_recovers() -> None:
    assert recovered(Story(), 0, 50) == FaultRecovery(
        committed_blocks=0, lost_blocks=0, resumed_ms=None, level_ms=None, missed_blocks=0, received_ms=0
    )


def streamlet(*faults: dict[str, Any]) -> Result:
    """Four replicas, δ = 10 ms, and an epoch of 2Δ = 40 ms."""
    consensus = {"delta_ms": 20.0, "timeout_ms": 40.0}
    return run_matrix("streamlet", constant(4, 10), 2.0, consensus=consensus, fault=list(faults))


def test_streamlet_after_a_split_in_the_middle() -> None:
    """Nobody has a quorum in the ten epochs from 400 to 800 ms, so their blocks are lost. The next three have one, and
    with the third of them, 2 epochs + 2δ later, a block is final for everybody."""
    result = streamlet(partition([0, 1], 0.4, 0.8))
    assert not failed(result)
    expected = FaultRecovery(
        committed_blocks=0, lost_blocks=10, resumed_ms=100, level_ms=100, missed_blocks=0, received_ms=0
    )
    assert result.faults[0].recovery == expected


def test_only_faults_that_end_have_a_recovery() -> None:
    result = streamlet(crash(3, 0.4), crash(2, 0.4, 0.6), partition([0], 1.5, 2.0))
    assert ["recovery" in fault for fault in result.to_dict()["faults"]] == [False, True, False]


def test_what_nobody_has_decided_yet_is_not_lost() -> None:
    """Blocks above the final chain may still become final, however soon after the fault the run ends."""
    story = Story()
    a = story.proposed(50, by=0)
    b = story.proposed(120, by=1, parent=a)
    story.proposed(190, by=2, parent=b)
    story.proposed(195, by=3, parent=a)
    story.committed(a, {0: 80, 1: 80, 2: 80, 3: 80})
    assert recovered(story, 100, 200).lost_blocks == 0
    story.committed(b, {0: 210, 1: 210, 2: 210, 3: 210})
    assert recovered(story, 100, 200).lost_blocks == 1


def test_a_block_of_the_losing_side_is_no_recovery() -> None:
    story = Story()
    own, a = story.proposed(205, by=3), story.proposed(210, by=0)
    story.committed(own, {3: 220})
    story.committed(a, {0: 230, 1: 230, 2: 230})
    story.committed(story.proposed(240, by=1, parent=a), {0: 250, 1: 250, 2: 250})
    assert recovered(story, 100, 200).level_ms is None
    story.committed(a, {3: 290})
    assert recovered(story, 100, 200).level_ms == 90


def recovery_with_epochs(folder, *faults):
    """Replicas 4 to 7 vote from 2 to 3 s, and replicas 0 to 3 at all other times."""
    changes = other_voters_in(2, folder) | {"follower": [], "fault": list(faults)}
    return simulate(make_scenario(tables(**changes))).faults[0].recovery


def test_a_voter_that_has_left_misses_no_blocks(tmp_path):
    found = recovery_with_epochs(tmp_path, crash(5, 1.5, 4.2))
    assert (found.missed_blocks, found.received_ms) == (0, 0)


def test_a_voter_that_returns_in_a_later_epoch_catches_up(tmp_path):
    found = recovery_with_epochs(tmp_path, crash(1, 3.5, 4.5))
    assert found.missed_blocks == pytest.approx(10, abs=2)
    assert 0 < found.received_ms <= found.level_ms


def test_a_voter_that_stays_cut_off_still_misses_the_blocks_of_past_epochs(tmp_path):
    found = recovery_with_epochs(tmp_path, crash(1, 3.5, 4.5), partition([1], 4.5))
    assert found.missed_blocks == pytest.approx(10, abs=2)
    assert found.received_ms is None
