"""A run stores the load of the hosts' uplinks, and shows the busiest where no link was busier."""

from functools import cache
from io import StringIO

import pytest
from rich.console import Console
from rich.table import Table

from quorbit import simulate
from quorbit.report.figures.link_bars import has_link_bars, links, links_summary
from quorbit.report.run_tables import _add_load
from tests.ideal import make_scenario

PACED = {
    "duration_s": 6,
    "constellation": "iridium",
    "consensus": {"protocol": "pbft", "delta_ms": 5000, "first_leader": 1, "parameters": {"block_interval_ms": 1000}},
    "committee": [{"on": "orbit", "count": 4, "uplink_mbps": [80, 8, 80, 80]}],
    "workload": {"block_bytes": 200_000},
    "network": {"model": "full", "transport": {"kind": "tcp", "warm": True, "restart_after_idle": False}},
    "compute": {"signatures": "modelled"},
}
"""Each second but the first, the three copies of a block fill the leader's uplink for 600 ms."""
WITHOUT_QUEUES = "network.model=latency"


@cache
def run(*settings):
    return simulate(make_scenario(PACED, settings))


def summary_of(result):
    table, printed = Table.grid(padding=(0, 1)), StringIO()
    _add_load(table, result.network)
    Console(file=printed, width=200).print(table)
    return printed.getvalue()


@pytest.mark.parametrize(
    ("setting", "blocks"), [("network.model=full", 5), ("network.model=links", 5), (WITHOUT_QUEUES, 5), ("at_s=100", 6)]
)
@pytest.mark.quick_cases(1)
def test_the_share_and_the_waits_are_those_computed_by_hand(setting, blocks):
    network = run(setting).network
    assert network.uplink_utilisation == pytest.approx(blocks * 0.6 / 6, abs=0.01)
    assert (network.busiest_uplink.replica, network.busiest_uplink.bytes) == (1, pytest.approx(blocks * 6e5, rel=0.01))
    assert (network.uplink_wait_ms.mean, network.uplink_wait_ms.max) == pytest.approx((600, 600), rel=0.01)


@pytest.mark.validate
def test_the_summary_and_the_figure_name_the_uplink():
    result = run("network.model=full")
    assert result.network.most_utilised_link.utilisation < 0.001
    assert summary_of(result).startswith("Busiest link the uplink of replica 1 at sat/s1/")
    assert summary_of(run(WITHOUT_QUEUES)).startswith("Busiest uplink replica 1 at sat/s1/")
    assert has_link_bars(result)
    assert links_summary(result).startswith("The uplink of replica 1")
    assert links(result).axes[0].get_yticklabels()[0].get_text() == "uplink of replica 1"


@pytest.mark.validate
@pytest.mark.parametrize("model", ["full", "latency"])
def test_a_slow_laser_does_not_make_the_uplink_busy(model):
    result = run("committee.0.uplink_mbps=800", "network.isl_rate_gbps=0.008", f"network.model={model}")
    assert result.network.uplink_utilisation == pytest.approx(0.005, rel=0.05)
    if model == "full":
        assert "uplink" not in summary_of(result)
        assert not has_link_bars(result)
    else:  # the lasers take a hundred times as long
        assert result.network.uplink_wait_ms.max < 10


@pytest.mark.validate
def test_a_run_without_uplinks_has_none_of_the_keys():
    result = run('committee=[{on="orbit", count=4}]', "network.terrestrial_rate_of=connection")
    assert not [key for key in result.to_dict()["network"] if "uplink" in key]


@pytest.mark.validate
@pytest.mark.parametrize("model", ["full", "latency"])
def test_large_certificates_are_no_blocks(model):
    simplex = 'consensus={protocol="simplex", delta_ms=5000}', "committee.0.uplink_mbps=40", "committee.0.count=31"
    network = run(*simplex, "duration_s=2", f"network.model={model}").network
    assert sum(kind.bytes / kind.messages > 1448 for kind in network.by_kind.values()) > 1
    assert network.uplink_wait_ms.mean == pytest.approx(30 * 200 / 5, rel=0.05)


@pytest.mark.validate
@pytest.mark.parametrize("model", ["full", "latency"])
@pytest.mark.parametrize(
    "setting",
    [
        'fault=[{kind="partition", target="replica/1", window_s=[0.5]}]',
        'fault=[{kind="crash", target="replica/1", window_s=[1.02]}]',
        "network.transport.buffer_mb=0.004",
    ],
    ids=["cut", "crash", "window"],
)
def test_what_never_leaves_is_no_load(model, setting):
    network = run(setting, "duration_s=2", f"network.model={model}").network
    assert network.uplink_utilisation < 0.15, "the whole block would be 0.3"
    assert network.uplink_wait_ms is None


@pytest.mark.validate
@pytest.mark.parametrize("model", ["full", "latency"])
@pytest.mark.parametrize(("replica", "at_s", "busy_s"), [(1, 1.5, 0.5), (2, 0, 0.4)], ids=["sender", "receiver"])
def test_what_leaves_despite_a_crash_is_load(model, replica, at_s, busy_s):
    crash = f'fault=[{{kind="crash", target="replica/{replica}", window_s=[{at_s}]}}]'
    assert run(crash, "duration_s=2", f"network.model={model}").network.uplink_utilisation == pytest.approx(
        busy_s / 2, rel=0.1
    )
