"""A protocol keeps its minimum time between blocks, even if a block arrives after the votes for it, or is fetched."""

import numpy as np
import pytest

from quorbit.node.protocol_registry import PROTOCOLS, load_protocol
from tests.laboratory import MS, constant, run_matrix
from tests.simulation.runs import SAFETY, failed

INTERVAL_MS, DELTA_MS, N = 200, 100, 6
PACED = [
    (protocol, key)
    for protocol in PROTOCOLS
    for key in ("block_interval_ms", "round_interval_ms", "batch_interval_ms")
    if key in load_protocol(protocol).Parameters.__struct_fields__
]


@pytest.mark.parametrize("late_ms", [pytest.param(60, id="after_its_votes"), pytest.param(400, id="fetched")])
@pytest.mark.parametrize(("protocol", "key"), PACED)
def test_blocks_are_an_interval_apart_when_one_reaches_the_next_leader_late(protocol, key, late_ms):
    delay_ns = constant(N, 5)
    delay_ns[1, 2] = delay_ns[2, 3] = late_ms * MS
    consensus = {"delta_ms": DELTA_MS, "parameters": {key: INTERVAL_MS}}
    result = run_matrix(protocol, delay_ns, 2.5, consensus=consensus, workload={"block_bytes": 100})
    assert not failed(result) & SAFETY
    proposed_ns, proposers = (result.blocks[name].to_numpy() for name in ("proposed_ns", "proposer"))
    chains = [proposed_ns] if key == "block_interval_ms" else [proposed_ns[proposers == each] for each in range(N)]
    for times_ns in chains:
        assert len(times_ns) >= 5
        assert np.diff(np.sort(times_ns)).min() >= INTERVAL_MS * MS
