"""Censors: whose transactions they leave out, who waits for that, and what they leave as it is."""

import pytest

from quorbit.report.run_tables import cells, facts_table
from quorbit.scenario import ScenarioError
from quorbit.world.build import build_world
from tests.ideal import make_scenario
from tests.simulation.client_runs import Diary, run

HERE, THERE = 4, 5
"""The clients' numbers, after those of four replicas."""
CLIENTS = [{"at": f"lab/{place}", "to": "replica/0", "transactions_per_s": 100} for place in (2, 3)]
EVERY_50_MS = {"parameters": {"block_interval_ms": 50}}


def censor(*replicas, **keys):
    targets = [f"replica/{replica}" for replica in replicas]
    return {"kind": "byzantine", "behaviour": "censor", "target": targets, "victims": "lab/3", **keys}


def taken(diary: Diary, proposers):
    """Number of transactions that these replicas' blocks take from each client; 0 is for all who have no own lane."""
    found = {0: 0, HERE: 0, THERE: 0}
    for _, block in diary.proposals:
        for lane, _, count in block.payload.lanes if block.proposer in proposers else ():
            found[lane // 4] += count
    return found


@pytest.mark.parametrize("share", ["all", "none"])
def test_a_censor_leaves_out_one_client_and_votes_for_blocks_of_others_that_have_it(share):
    tables = {"workload": {"share": share}, "fault": [censor(1)], "duration_s": 2.0}
    result, diary = run(CLIENTS, protocol="simplex", consensus=EVERY_50_MS, **tables)
    assert result.ok
    theirs, others = taken(diary, [1]), taken(diary, [0, 2, 3])
    assert theirs[THERE] == 0
    assert others[0] > 50
    assert others[THERE] > 50
    assert (theirs[0] > 0) == (share == "all"), "what entered at replica 0 is proposed by it alone unless it is shared"


@pytest.mark.validate
def test_who_is_left_out_waits_for_the_next_honest_leader():
    """Three leaders of four in a row leave a transaction out: it waits for 0 to 3 more blocks, 1.5 on average."""
    near = {"network": {"model": "fixed", "delay_ms": 0.5}, "workload": {"share_interval_ms": 0.1}}
    result, _ = run(CLIENTS, protocol="simplex", consensus=EVERY_50_MS, fault=[censor(1, 2, 3)], **near)
    censored = result.workload.censored
    assert censored.at == ["lab/3"]
    more_ms = censored.latency_ms.mean - censored.others_ms.mean
    assert more_ms == pytest.approx(1.5 * result.consensus.block_interval_ms.mean, rel=0.1)
    assert censored.final_share > 0.9
    (row,) = (text for name, text in cells(facts_table(result)) if name == "Censored transactions")
    assert row.startswith(f"lab/3: {censored.latency_ms.mean:.0f}")


def test_the_room_of_those_left_out_goes_to_others():
    """Both clients together submit more than blocks of ten transactions can take."""
    crowd = [client | {"transactions_per_s": 300} for client in CLIENTS]
    tables = {"workload": {"block_max_bytes": 2_500}, "fault": [censor(0, 1, 2, 3)], "duration_s": 2.0}
    result, diary = run(crowd, protocol="simplex", consensus=EVERY_50_MS, **tables)
    full = [block for at_ns, block in diary.proposals if at_ns > 1e9]
    assert {block.payload.count for block in full} == {10}
    assert result.workload.censored.latency_ms is None
    assert result.workload.censored.final_share == 0


def test_a_censor_is_honest_outside_its_window():
    late = censor(1, window_s=[1.5, 2.0])
    _, diary = run(CLIENTS, protocol="simplex", consensus=EVERY_50_MS, duration_s=2.0, fault=[late])
    assert taken(diary, [1])[THERE] > 10


def test_victims_have_a_client_among_them():
    network = {"model": "fixed", "delay_ms": 10.0}
    tables = {
        "committee": [{"on": "laboratory", "count": 4}],
        "network": network,
        "client": CLIENTS,
        "fault": [censor(1, victims=["lab/3", "lab/1"])],
    }
    with pytest.raises(ScenarioError, match='"lab/1": names no client'):
        build_world(make_scenario(tables))
