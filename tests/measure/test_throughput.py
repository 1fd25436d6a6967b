"""What becomes of transactions, on block logs told by hand; and whether a backlog that is given grows."""

import math
from typing import Any

import numpy as np
import pytest

from quorbit import load_scenario, simulate
from quorbit.consensus.protocols.longest_chain import Mined
from quorbit.measure.backlog import STUDENT
from quorbit.measure.block_log import BlockLog
from quorbit.measure.metrics import BlockMetrics
from quorbit.measure.throughput import WorkloadMetrics, workload_metrics, workload_warnings
from quorbit.node.transactions.mempool import Mempool
from quorbit.protocol import GENESIS, Block, Height, Payload, ReplicaId, View
from tests.ideal import make_scenario
from tests.laboratory import MS


def told(
    counts: list[int], *, gap_ms: int, every_ms: int = 100, end_ms: int = 2000, takes_ms: int = 50
) -> WorkloadMetrics:
    """A transaction every `gap_ms`; a block of `counts[k]` at (k + 1) `every_ms`, final `takes_ms` later at both."""
    block_log, parent = BlockLog(2), GENESIS
    pool = Mempool(lambda count: [gap_ms * MS] * count, 100)
    for number, count in enumerate(counts, start=1):
        payload = Payload(parent.payload.end, count, 100 * count)
        parent = Block(parent.id, Height(number), View(number), ReplicaId(0), payload)
        block_log.proposed(number * every_ms * MS, ReplicaId(0), parent, Mined(block=parent))
        for replica in (0, 1):
            block_log.committed((number * every_ms + takes_ms) * MS, ReplicaId(replica), parent)
    metrics = BlockMetrics(block_log, np.ones(2, dtype=bool), np.ones(2), end_ms * MS)
    return workload_metrics(metrics, pool, end_ms * MS, bytes_sent=100_000)


def test_a_stable_load_by_hand() -> None:
    """100 a second in blocks of ten, but for the first, which sees ten too: 10 .. 100 ms."""
    report = told([10] * 19, gap_ms=10)
    assert {key: value for key, value in report.to_dict().items() if not key.endswith("_ms")} == {
        "submitted": 200,
        "submitted_per_s": 100.0,
        "dropped": {},
        "final": 190,
        "final_share": 0.95,
        "goodput_bytes_per_s": 9500.0,
        "goodput_share": 0.19,
        "backlog": 10,
        "backlog_growth_per_s": 0.0,
        "backlog_growth_se": 0.0,
        "stable": True,
        "backlog_growth_segments": 10,
        "steady_transactions_per_s": 100.0,
    }
    assert report.to_replica_ms is not None
    assert report.in_mempool_ms is not None
    assert report.in_consensus_ms is not None
    assert (report.to_replica_ms.max, report.in_consensus_ms.mean) == (0.0, 50.0)
    assert report.in_mempool_ms.mean == pytest.approx(45.0)
    assert not list(workload_warnings(report))


def test_an_unstable_load_is_said_to_be() -> None:
    """100 a second, of which blocks take 70."""
    report = told([7] * 19, gap_ms=10)
    assert (report.backlog_growth_per_s, report.backlog_growth_se, report.stable) == (30.0, 0.0, False)
    assert list(workload_warnings(report)) == [
        "the protocol cannot keep up with the load: the number of waiting transactions grows by 30 per second (95 % "
        "interval 30 to 30), and has reached 67; transaction_latency_ms covers only the 66.5 % that became final"
    ]


@pytest.mark.parametrize(
    ("told_of", "stable"),
    [
        ({"counts": [10] * 10}, False),  # nothing from the middle on
        ({"counts": [10] * 19, "takes_ms": 1000}, None),  # the first is final when half of the run is over
        ({"counts": []}, None),
        ({"counts": [10, 90], "every_ms": 900}, None),  # one block in the second half shows nothing
        ({"counts": [10, 0] * 9}, True),  # a block of ten every 200 ms for 50 in a second
    ],
)
def test_what_a_run_can_tell(told_of: dict[str, Any], stable: bool | None) -> None:
    gap_ms = 20 if told_of["counts"][1:2] == [0] else 10
    assert told(gap_ms=gap_ms, **told_of).stable is stable


@pytest.mark.parametrize("every_ms", [93, 99, 100, 107])
def test_the_rise_of_the_backlog_between_two_commits_is_no_growth(every_ms):
    """With blocks about as frequent as the ten periods of the second half, all periods can have the same growth."""
    blocks = 1950 // every_ms
    assert told([every_ms] * blocks, gap_ms=1, every_ms=every_ms).stable is True
    assert told([every_ms // 2] * blocks, gap_ms=1, every_ms=every_ms).stable is False


def test_a_backlog_that_grows_by_less_than_a_block_is_still_unstable():
    assert told([95] * 19, gap_ms=1).stable is False


def mine(share, seed, **changed):
    """Sixty blocks of 200 transactions each, at `share` of that capacity."""
    tables = {
        "seed": seed,
        "duration_blocks": 60,
        "consensus": {"protocol": "longest_chain", "parameters": {"block_interval_s": 10}},
        "committee": [{"on": "laboratory", "count": 3}],
        "network": {"model": "fixed", "delay_ms": 50},
        "compute": {"signatures": "modelled"},
        "workload": {"block_max_bytes": 50_000, "transactions_per_s": 20 * share},
    }
    return simulate(make_scenario(tables | changed))


@pytest.mark.validate
def test_miners_are_overloaded_beyond_what_blocks_hold():
    below, above = ([mine(share, seed).workload.stable is False for seed in range(10)] for share in (0.9, 1.2))
    assert all(above)
    assert sum(below) <= 1  # the t-test errs in one run of forty


def of_six_miners(share, seed, delay_ms, kind, *window_s):
    """Three of them have a fault of `kind`, if there is one."""
    fault = {"kind": kind, "target": ["replica/3", "replica/4", "replica/5"], "window_s": window_s}
    changed = {"committee": [{"on": "laboratory", "count": 6}], "network": {"model": "fixed", "delay_ms": delay_ms}}
    attack = {"behaviour": "replay"} if kind == "byzantine" else {}
    return mine(share, seed, fault=[fault | attack] if kind else [], **changed).workload


SLOWER_CHAINS = {  # the share of 20 tx/s that a run of 3,000 blocks carries; the delay; the fault
    "crashes": (0.5, 50, "crash", 0),
    "stale blocks": (0.72, 5000, None),
    "both": (0.42, 5000, "crash", 0),
    "past crashes": (1, 50, "crash", 0, 200),
    "harmless attackers": (1, 50, "byzantine", 0),
}


@pytest.mark.validate
@pytest.mark.parametrize("case", SLOWER_CHAINS)
def test_the_capacity_of_miners_is_what_their_chain_carries(case):
    capacity, *conditions = SLOWER_CHAINS[case]
    below, above = ([of_six_miners(share * capacity, seed, *conditions) for seed in range(5)] for share in (0.8, 1.25))
    assert [each.stable for each in above] == [False] * 5
    assert sum(each.stable is False for each in below) <= (case == "crashes")  # there the t-test errs once


@pytest.mark.validate
@pytest.mark.parametrize(("slot_ms", "delay_ms", "capacity"), [(100, 5000, 0.71), (10_000, 50, 1 - 1 / math.e)])
def test_the_capacity_of_miners_with_slots_is_what_their_chain_carries(slot_ms, delay_ms, capacity):
    """The first capacity is that of 1,500 blocks. In the second case, a slot without a leader adds no block."""
    tables = {
        "consensus": {"protocol": "longest_chain", "parameters": {"block_interval_s": 10, "slot_ms": slot_ms}},
        "committee": [{"on": "laboratory", "count": 10}],
        "network": {"model": "fixed", "delay_ms": delay_ms},
    }
    below, above = ([mine(share * capacity, seed, **tables) for seed in range(4)] for share in (0.8, 1.25))
    assert [each.workload.stable for each in above] == [False] * 4
    assert [each.workload.stable for each in below].count(False) == 0


def test_the_excess_of_a_load_is_over_what_the_running_miners_carry():
    found = of_six_miners(0.75, 5, 50, "crash", 0)
    assert found.stable is False
    assert found.backlog_growth_per_s == pytest.approx(15 - 10, abs=0.5)


def test_a_mined_block_holds_only_whole_transactions():
    workload = {"block_max_bytes": 50_000, "transaction_bytes": 26_000, "transactions_per_s": 0.18}
    assert mine(0, seed=5, workload=workload).workload.stable is False


@pytest.mark.parametrize(("later_per_s", "is_overload"), [(7, False), (13, True)])
def test_the_load_of_miners_counts_in_bytes_if_sizes_change(later_per_s, is_overload, tmp_path):
    """Blocks hold 5,000 B/s. The first half offers 4,000 B/s in large transactions, and the second has small ones."""
    large = [f"{5 * each},20000" for each in range(60)]
    small = [f"{300 + each / later_per_s},500" for each in range(300 * later_per_s)]
    trace = tmp_path / "trace.csv"
    trace.write_text("\n".join(["time_s,bytes", *large, *small]))
    result = mine(0, seed=5, workload={"block_max_bytes": 50_000}, client=[{"at": "lab/0", "trace": str(trace)}])
    assert (result.workload.stable is False) == is_overload


def test_lucky_miners_who_kept_up_are_overloaded_by_the_excess_of_their_load():
    result = mine(1.2, seed=5)
    assert result.consensus.proposed_blocks > 1.2 * 60
    assert result.workload.backlog_growth_per_s == pytest.approx(4, abs=1)
    assert result.workload.backlog_at_clients is False
    assert any("cannot keep up with the load" in warning for warning in result.warnings)


@pytest.mark.validate
@pytest.mark.parametrize(("seed", "block_max_bytes", "stable"), [(14, 1_000_000, True), (12, 10_000, False)])
def test_a_drift_in_the_wait_for_confirmations_is_no_overload_unless_blocks_are_full(seed, block_max_bytes, stable):
    """With these seeds, the later blocks are mined more slowly. The load is 25 kB per block."""
    mining = ["consensus.protocol=longest_chain", "consensus.parameters.block_interval_s=1", "duration_blocks=20"]
    found = simulate(
        load_scenario("smoke", [*mining, f"seed={seed}", f"workload.block_max_bytes={block_max_bytes}"])
    ).workload
    assert found.backlog_growth_per_s > STUDENT[found.backlog_growth_segments] * found.backlog_growth_se
    assert found.stable is stable


def test_without_transactions_nothing_is_stable_or_not() -> None:
    metrics = BlockMetrics(BlockLog(2), np.ones(2, dtype=bool), np.ones(2), 0)
    report = workload_metrics(metrics, Mempool(None, 100), 0, 0).to_dict()
    assert report == {
        **dict.fromkeys(report),
        **dict.fromkeys(("submitted", "final", "backlog"), 0),
        "dropped": {},
    }
