"""Sample blocks meet the connections that the blocks of a long run would meet."""

import pytest

from quorbit import simulate
from tests.ideal import make_scenario

pytestmark = pytest.mark.validate
OUTAGE = {"kind": "outage", "target": "replica/3", "window_s": [30, 90], "every_s": 300}


def mine(committee, transport, **more):
    tables = {
        "duration_s": 600,
        "consensus": {"protocol": "longest_chain", "parameters": {"block_interval_s": 20}},
        "committee": [{"on": "laboratory", **each} for each in committee],
        "network": {"model": "fixed", "delay_ms": 50, "transport": transport},
        "compute": {"signatures": "modelled"},
        "workload": {"block_bytes": 1000},
    }
    return simulate(make_scenario(tables | more)).consensus


def test_groups_of_identical_miners_lose_alike_whatever_their_size():
    groups = [{"name": "many", "count": 12}, {"name": "few", "count": 2}]
    cold, warm = (
        mine(groups, {"kind": "quic", "warm": each}, workload={"block_bytes": 200_000}) for each in (False, True)
    )
    many, few = (each.stale_rate.estimated for each in cold.by_committee.values())
    assert many == pytest.approx(few, rel=0.05)
    assert cold.stale_rate.estimated == pytest.approx(warm.stale_rate.estimated)


@pytest.mark.parametrize("kind", ["tcp", "quic"])
def test_samples_do_not_prolong_the_silence_after_a_repeated_outage(kind):
    counted = mine([{"count": 5}], {"kind": kind}, fault=[OUTAGE], duration_s=60_000).stale_rate
    unnamed = mine([{"count": 5}], {"kind": kind}, fault=[OUTAGE])
    named = mine([{"name": "all", "count": 5}], {"kind": kind}, fault=[OUTAGE]).by_committee["all"]
    assert counted.low < unnamed.stale_rate.estimated < counted.high
    assert counted.low < named.stale_rate.estimated < counted.high
