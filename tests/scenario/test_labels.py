"""Every scenario key has a label, and values are written as people read them."""

from datetime import UTC, datetime
from math import inf

import pytest

from quorbit.scenario import Scenario
from quorbit.scenario.labels import declared_labels
from quorbit.scenario.models import label_of


def test_every_key_declares_a_label():
    """Declare one as `name: Annotated[Type, Label("Block size")]`."""
    labels = list(declared_labels(Scenario))
    assert len(labels) > 150
    assert [key for key, label in labels if label is None or "_" in label.text or not label.text[0].isupper()] == []


@pytest.mark.parametrize(
    ("key", "value", "heading", "cell", "phrase"),
    [
        ("workload.block_max_bytes", 10_000_000, "Block size limit", "10 MB", "10 MB"),
        ("workload.transaction_bytes", 250, "Transaction size", "250 B", "250 B"),
        ("workload.transactions_per_s", 16000.0, "Offered load (tx/s)", "16,000 tx/s", "16,000 tx/s"),
        ("consensus.parameters.block_interval_s", 0.5, "Block interval (s)", "0.5 s", "0.5 s"),
        ("consensus.parameters.my_window", 4, "My window", "4", "my window 4"),
        ("consensus.parameters.quorum", 4, "Quorum", "4", "quorum 4"),
        ("consensus.parameters.fast_path", False, "Fast path", "no", "no fast path"),
        ("consensus.protocol", "pbft", "Protocol", "PBFT", "PBFT"),
        ("committee.count", 16, "Committee size", "16", "16 replicas"),
        ("committee[1].count", 1, "Committee size", "1", "1 replica"),
        ("shell.s1.isl", "none", "Inter-satellite links", "no ISLs", "no ISLs"),
        ("shell.0.inclination_deg", 53.0, "Inclination (°)", "53°", "53°"),
        ("shell.0.cross_plane_strides", [1, 5], "Cross-plane strides", "1, 5", "cross-plane strides 1, 5"),
        ("network.loss", 0.07, "Message loss (%)", "7 %", "message loss 7 %"),
        ("network.isl_rate_gbps", inf, "ISL rate (Gbit/s)", "unlimited", "unlimited ISL rate"),
        ("network.gossip.retry_ms", 20, "Retry timeout (ms)", "20 ms", "20 ms"),
        ("network.file", "/data/round_trips.csv", "Delay table", "round_trips.csv", "round_trips.csv"),
        ("fault.0.rate", 0.5, "Messages affected (%)", "50 %", "messages affected 50 %"),
        ("start", datetime(2026, 3, 1, tzinfo=UTC), "Start date", "2026-03-01", "start date 2026-03-01"),
    ],
)
def test_values_are_written_with_their_units(key, value, heading, cell, phrase):
    label = label_of(key)
    assert (label.heading, label.value(value), label.phrase(value)) == (heading, cell, phrase)
