"""What a summary says about a fault agrees with the times at which replicas received and committed blocks."""

import numpy as np
import pytest

from quorbit import simulate
from quorbit.node.protocol_registry import BUILT_IN, load_protocol
from quorbit.report.answer.compose import answer
from quorbit.report.figures.block_times import block_times
from quorbit.report.number_format import format_precise_time
from quorbit.report.summary import count_checks
from tests.cases import SEED
from tests.laws.harness import SMALL_PRESETS, Case
from tests.result.test_outcome import printed

pytestmark = pytest.mark.validate

BITCOIN, CARDANO, HUB, ETHEREUM = SMALL_PRESETS
SMOKE = Case("smoke", {"network.model": "latency"})
PACED = [
    (BITCOIN, 600),
    (CARDANO, 20),
    (ETHEREUM, 12),
    (HUB, 6),
    (HUB.changed({"consensus.protocol": "jolteon"}), 6),
    *(
        (SMOKE.changed({"consensus.protocol": name, "committee.0.count": 7, "consensus.delta_ms": 100}), 0.3)
        for name in BUILT_IN
        if not (load_protocol(name).facts.forks or load_protocol(name).facts.by_plane)
    ),
]


def with_fault(base, duration_s, **fault):
    settings = {key: value for key, value in base.settings.items() if key != "duration_blocks"}
    more = {"seed": SEED, "duration_s": duration_s, "fault.0": fault}
    return Case(base.name, settings | more)


@pytest.mark.parametrize(("base", "interval_s"), PACED[:2], ids=str)
@pytest.mark.seeded
def test_reversed_blocks_lead_the_answer(base, interval_s):
    base = base.changed({"consensus.parameters.confirmations": 2, "committee.0.weight": 1})
    side = [f"replica/{each}" for each in range(5)]
    case = with_fault(base, 50 * interval_s, kind="partition", target=side, window_s=[interval_s, 35 * interval_s])
    result = simulate(case.load())
    committed = result.arrivals["committed_ns"].is_valid().to_numpy().reshape(result.voters.shape).any(axis=1)
    count = (committed & ~result.blocks["final"].to_numpy()).sum()
    assert count, case
    assert answer(result).headline.startswith(f"{count} final block"), case
    assert "reversals" in count_checks(result), case


@pytest.mark.parametrize(("base", "interval_s"), PACED, ids=str)
@pytest.mark.seeded
def test_the_time_to_receive_missed_blocks_does_not_wait_for_finality(base, interval_s):
    end_s = 10.4 * interval_s
    case = with_fault(base, 17 * interval_s, kind="crash", target="replica/5", window_s=[interval_s, end_s])
    result = simulate(case.load())
    proposed_ms = result.blocks["proposed_ns"].to_numpy() / 1e6 - 1e3 * end_s
    everywhere_ms = proposed_ms + block_times(result).held_ms.max(axis=1)
    received_ms = everywhere_ms[(proposed_ms < 0) & np.isfinite(everywhere_ms)].max()
    assert received_ms > 0, case
    assert f" {format_precise_time(received_ms)} after it, all replicas had the blocks" in printed(result), case
