"""A kind of verification that a protocol cannot use is reported."""

import pytest

from quorbit.node.protocol_registry import PROTOCOLS, load_protocol
from quorbit.node.wire import can_aggregate
from tests.laboratory import constant, run_matrix


def test_only_three_protocols_have_nothing_to_aggregate():
    without = {name for name in PROTOCOLS if not can_aggregate(load_protocol(name).messages)}
    assert without == {"mysticeti", "raft", "longest_chain"}


@pytest.mark.parametrize(
    ("protocol", "verification", "warns"),
    [
        ("mysticeti", "aggregate", True),
        ("autobahn", "aggregate", False),
        ("raft", "batch", True),
        ("jolteon", "batch", False),
    ],
)
def test_a_verification_that_no_message_can_use_is_reported(protocol, verification, warns):
    compute = {"signatures": "modelled", "preset": "server", "verification": verification}
    warnings = run_matrix(protocol, constant(4, 10), 0.1, compute=compute).warnings
    assert any(each.startswith(f'compute.verification = "{verification}"') for each in warnings) == warns
