"""The load of links and members, on accounts written down by hand."""

from typing import Any

import pytest

from quorbit.measure.block_log import BlockLog
from quorbit.measure.network_load import network_metrics
from quorbit.network.delivery.in_flight import Delays
from quorbit.network.spreading.gossip import GossipCounters
from quorbit.network.traffic_statistics import CopyCounts, LinkUse, NetworkUsage


def report_of(lasers: int | None = None, **carried: Any) -> dict[str, Any]:
    """Ten seconds in which four replicas sent 60 copies."""
    told = {"links": {}, "drops": {}, "copies": CopyCounts(60, 60, 0, 0), "sent_bytes": [0] * 4, **carried}
    told.setdefault("peak_bytes", told["sent_bytes"])
    return network_metrics(NetworkUsage(**told), BlockLog(4), 10.0, None, lasers=lasers).to_dict()


def test_peaks_are_beside_means() -> None:
    """10 MB in ten seconds are 8 Mbit/s, 5 MB of it in one of them 40."""
    report = report_of(sent_bytes=[10_000_000, 0, 0, 0], peak_bytes=[5_000_000, 0, 0, 0])
    assert report["egress_mbps"]["max"] == 8.0
    assert report["egress_peak_mbps"] == {"count": 4, "mean": 10.0, "p50": 0.0, "p90": 40.0, "p99": 40.0, "max": 40.0}


@pytest.mark.parametrize(("rumours", "bodies", "redundancy"), [(5, 15, 1.0), (5, 40, 2.666667), (0, 0, None)])
def test_redundancy_is_copies_for_each_who_needs_one(rumours: int, bodies: int, redundancy: float | None) -> None:
    """Five messages for three others each."""
    report = report_of(gossip=GossipCounters(rumours=rumours, bodies=bodies, duplicates=2))
    assert report["gossip"] == {
        "rumours": rumours,
        "bodies": bodies,
        "duplicates": 2,
        "announcements": 0,
        "requests": 0,
        "redundancy": redundancy,
    }


def test_the_busiest_link_of_a_class_transmits_longest() -> None:
    """A slow link with few bytes is busier than a fast one with many; of equals it is the one that carries more."""
    links = {
        ("a", "b"): LinkUse(5, 9_000, "gsl_up", 0.1),
        ("b", "c"): LinkUse(4, 100, "gsl_up", 0.7, waited_ns=8_000_000, longest_wait_ns=5_000_000),
        ("z", "c"): LinkUse(4, 50, "gsl_up", 0.7),
        ("c", "d"): LinkUse(1, 99_000, "gsl_down", 0.2),
    }
    report = report_of(links=links, delays=Delays())
    assert report["by_link_class"]["gsl_up"]["busiest"] == {
        "from": "b",
        "to": "c",
        "messages": 4,
        "bytes": 100,
        "utilisation": 0.7,
        "queueing_ms": 2.0,
        "longest_queueing_ms": 5.0,
    }
    assert report["by_link_class"]["gsl_down"]["busiest"]["from"] == "c"
    assert report["busiest_links"][0]["from"] == "c"


@pytest.mark.parametrize(("lasers", "share"), [(10, 0.8), (4, 0.5), (50, 1.0), (0, None), (None, None)])
def test_the_busiest_tenth_is_one_of_all_lasers_each_way(lasers: int | None, share: float | None) -> None:
    """Of ten lasers, 20 each way, two carry 800 of 1,000 bytes; links to the ground are none."""
    amounts = [300, 500, 150, 50]
    links = {(f"sat/s1/00/0{number}", "sat/s1/01/00"): LinkUse(1, amount) for number, amount in enumerate(amounts)}
    links["sat/s1/00/00", "gs/tokyo"] = LinkUse(1, 10**6)
    assert report_of(links=links, lasers=lasers).get("busiest_lasers_share") == share
    assert "busiest_lasers_share" not in report_of(links={("gs/oslo", "sat/s1/00/00"): LinkUse(1, 9)}, lasers=lasers)
