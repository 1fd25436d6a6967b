"""When to give up a view, and when to propose."""

import pytest

from quorbit import simulate
from quorbit.consensus.messages import Payload
from quorbit.consensus.pacemaker import ViewTimer, WindowPace
from quorbit.consensus.protocols.pbft import PbftParameters
from quorbit.node.protocol_registry import BUILT_IN, load_protocol
from quorbit.protocol import BftParameters, ProposalPace, timeout_ns
from tests.consensus.stage import DELTA_NS, seat
from tests.ideal import make_scenario


def pace(**parameters: object) -> ProposalPace:
    return ProposalPace.of(seat(0, BftParameters(**parameters)), 800)


def test_a_timeout_is_what_the_scenario_says_or_a_multiple_of_delta() -> None:
    assert timeout_ns(seat(0, BftParameters()), 8.0) == 8 * DELTA_NS
    assert timeout_ns(seat(0, BftParameters()), 2.5) == 250
    assert timeout_ns(seat(0, BftParameters(), timeout_ns=7), 8.0) == 7


def test_by_default_a_leader_proposes_at_once() -> None:
    assert pace().wait_ns(1000, 1000, 999, anything_to_say=False) == 0


def test_a_block_interval_is_kept_from_block_to_block() -> None:
    slow = pace(block_interval_ms=1e-3)
    assert slow.wait_ns(1400, 1400, 1000, anything_to_say=True) == 600
    assert slow.wait_ns(2000, 1400, 1000, anything_to_say=True) == 0


def test_an_idle_leader_waits_but_shows_itself_alive_at_half_time() -> None:
    idle = pace(propose_empty=False)
    assert idle.wait_ns(1000, 1000, 0, anything_to_say=True) == 0
    waits = idle.wait_ns(1000, 1000, 0, anything_to_say=False)
    assert 0 < waits <= DELTA_NS
    assert idle.wait_ns(1399, 1000, 0, anything_to_say=False) > 0
    assert idle.wait_ns(1400, 1000, 0, anything_to_say=False) == 0


@pytest.mark.quick_cases(1)
@pytest.mark.parametrize(
    "protocol", [name for name in BUILT_IN if "propose_empty" in load_protocol(name).Parameters.__struct_fields__]
)
def test_idle_leaders_wait_before_every_block(protocol: str) -> None:
    """They wait for half a timeout, which is at least Δ."""

    def count_blocks(propose_empty: bool) -> int:
        tables = {
            "duration_s": 1,
            "consensus": {"protocol": protocol, "delta_ms": 50, "parameters": {"propose_empty": propose_empty}},
            "committee": [{"on": "laboratory", "count": 4}],
            "network": {"model": "fixed", "delay_ms": 8},
            "workload": {"transactions_per_s": 0},
        }
        return simulate(make_scenario(tables)).consensus.proposed_blocks

    assert count_blocks(False) <= min(1000 / 50, count_blocks(True) / 2)


def run_at_50_ms(protocol, duration_s, workload, *, faults=(), **consensus):
    tables = {
        "duration_s": duration_s,
        "consensus": {"protocol": protocol, **consensus},
        "committee": [{"on": "laboratory", "count": 4}],
        "network": {"model": "fixed", "delay_ms": 50},
        "workload": workload,
        "compute": {"signatures": "modelled", "sign_us": 0, "verify_us": 0},
        "fault": list(faults),
    }
    return simulate(make_scenario(tables))


@pytest.mark.quick_cases(1)
@pytest.mark.parametrize(("protocol", "delays"), [("jolteon", 5), ("hotstuff", 7), ("hotstuff2", 5), ("monadbft", 4)])
def test_an_idle_leader_does_not_keep_a_commit_to_itself(protocol, delays):
    """A transaction takes the protocol's delays, and at most one view to reach a leader.

    In MonadBFT, half of the four replicas collect the votes themselves, which saves them the fifth delay.
    """
    result = run_at_50_ms(protocol, 20, {"transactions_per_s": 0.3}, parameters={"propose_empty": False})
    latency_ms = result.consensus.transaction_latency_ms
    assert latency_ms.count >= 3
    assert delays * 50 <= latency_ms.p50 <= latency_ms.max <= (delays + 2) * 50
    assert result.consensus.proposed_blocks <= 10 + 5 * result.workload.submitted, "the chain rests again"


@pytest.mark.quick_cases(1)
@pytest.mark.parametrize("timeout_ms", [1000, 200])
def test_the_wait_of_hotstuff2_after_a_timeout_ends_within_the_view(timeout_ms):
    """Twice the default Δ is 1,000 ms."""
    crash = {"kind": "crash", "target": "replica/1", "window_s": [0.3, 0.8]}
    result = run_at_50_ms("hotstuff2", 5, {"transactions_per_s": 10}, faults=[crash], timeout_ms=timeout_ms)
    assert result.consensus.view_changes
    assert result.consensus.committed_blocks > 20


@pytest.mark.quick_cases(1)
@pytest.mark.parametrize(("per_s", "delta_ms"), [(20, 500), (500, 500), (500, 5000)])
@pytest.mark.parametrize("protocol", ["raft", "pbft", "orbitbft"])
def test_a_window_is_kept_for_transactions(protocol, per_s, delta_ms):
    """A commit takes 150 ms. With a window of 1, a transaction first waits for 50 ms in Raft, and 75 in PBFT."""
    result = run_at_50_ms(protocol, 2, {"transactions_per_s": per_s}, delta_ms=delta_ms, parameters={"window": 8})
    assert 150 <= result.consensus.transaction_latency_ms.p50 <= 150 + 150 / 8


@pytest.mark.quick_cases(1)
@pytest.mark.parametrize(("per_s", "interval_ms", "blocks"), [(0, 0, 4 * 11), (5, 50, 21)])
def test_empty_blocks_use_the_window_without_a_load_or_at_a_block_interval(per_s, interval_ms, blocks):
    """Raft's leader commits after 100 ms, so the blocks that it proposes from 0 to 1,000 ms count."""
    parameters = {"window": 4, "block_interval_ms": interval_ms}
    result = run_at_50_ms("raft", 1.12, {"transactions_per_s": per_s}, parameters=parameters)
    assert result.consensus.committed_blocks == blocks


def test_a_leader_polls_once_per_place_in_its_window_and_less_often_during_a_stall() -> None:
    window = WindowPace(seat(0, PbftParameters(window=4), delta_ns=1600), ViewTimer(8000))
    some, empty = Payload(0, 1, 1), Payload(1, 0, 0)
    assert window.wait_ns(0, 0, 0, some, range(1, 1)) == 0
    assert window.wait_ns(0, 0, 0, empty, range(1, 2)) == 1600 // 16, "no commit has been timed"
    assert window.wait_ns(40, 0, 0, empty, range(2, 2)) == 0
    assert [window.wait_ns(now_ns, 40, 40, empty, range(2, 3)) for now_ns in (40, 240, 4000)] == [10, 50, 100]


def test_parameters_are_checked() -> None:
    with pytest.raises(ValueError, match="block_interval_ms"):
        BftParameters(block_interval_ms=-1)
