"""OrbitBFT: what a decision costs, how soon it is there, and which faulty replicas it bears."""

from itertools import combinations

import numpy as np
import pytest

from quorbit.consensus.protocols.orbitbft import InPlane, OrbitBft, OrbitBftParameters
from quorbit.consensus.protocols.pbft import COMMIT, PREPARE, PrePrepare, StableCheckpoint
from quorbit.protocol import GENESIS, Broadcast, Committed, Committee, Reason, Rejected, ReplicaId, Send, View, Vote
from quorbit.result.model import Result
from quorbit.virtual.simulation import simulate
from tests.consensus.stage import certificate, child, seat, tell, vote
from tests.ideal import make_scenario
from tests.laboratory import constant, run_matrix

PLANES = tuple(tuple(ReplicaId(4 * plane + i) for i in range(4)) for plane in range(4))
SIXTEEN = Committee.of(16, planes=PLANES)


def run(delay_ns: np.ndarray, plane_size: int, **tables: object) -> Result:
    """A block every second for two seconds, so that the first is settled when the second comes."""
    parameters = {"plane_size": plane_size, "block_interval_ms": 1000}
    consensus = {"delta_ms": 200, "parameters": parameters}
    return run_matrix("orbitbft", delay_ns, 1.9, consensus=consensus, **tables)


@pytest.mark.parametrize(("n", "plane_size"), [(16, 4), (14, 4), (10, 5), (21, 3), (9, 2), (7, 1), (5, 2)])
def test_a_decision_costs_pbft_among_representatives_and_in_each_plane_and_the_telling(n: int, plane_size: int) -> None:
    """2m²-m-1 and, for each plane of s, 2s²-s-1 and s-1."""
    sizes = [min(plane_size, n - first) for first in range(0, n, plane_size)]
    among, within = 2 * len(sizes) ** 2 - len(sizes) - 1, sum(2 * s * s - s - 1 + s - 1 for s in sizes)
    result = run(constant(n, 10), plane_size)
    assert result.consensus.committed_blocks == 1
    assert result.network.messages == among + within


@pytest.mark.parametrize("seed", range(6))
def test_on_any_delays_a_decision_takes_as_long_as_its_messages_must(seed: int) -> None:
    """To the nanosecond, also where a way round is shorter than the direct one."""
    dice = np.random.default_rng(seed)
    n = int(dice.integers(8, 24))
    delay_ns = dice.integers(1, 50, (n, n)) * 10**6 + dice.integers(0, 10**6, (n, n))
    np.fill_diagonal(delay_ns, 0)
    result = run(delay_ns, int(dice.integers(2, 6)))
    assert (result.bound.blocks, result.bound.ratio, result.bound.ratio_min) == (1, 1.0, 1.0)


def test_with_constant_delays_it_takes_six_for_representatives_and_seven_for_the_others() -> None:
    finality = run(constant(16, 10), 4).consensus
    assert (finality.finality_first_ms.p50, finality.finality_ms.p50, finality.finality_last_ms.p50) == (60, 70, 70)


# Which faulty replicas it bears


def commits_without(*down: int) -> int:
    """Blocks that are committed if these replicas are down from the start."""
    fault = [{"kind": "crash", "target": [f"replica/{each}" for each in down], "window_s": [0]}]
    return run(constant(16, 10), 4, fault=fault, expect={"progress": False}).consensus.committed_blocks


@pytest.mark.parametrize(
    "down",
    [(4, 8), (4, 9, 10), (5, 6, 9, 10), (4,), (4, 5, 6, 7, 9, 13), (5, 9, 13)],
    ids=lambda down: "-".join(map(str, down)),
)
def test_it_goes_on_without_those_that_a_committee_says_it_bears_and_no_others(
    down: tuple[int, ...],
) -> None:
    assert (commits_without(*down) > 0) == SIXTEEN.bears(list(map(ReplicaId, down)))


def test_of_16_in_4_planes_one_is_borne_anywhere_two_representatives_are_not_and_seven_may_be() -> None:
    assert all(SIXTEEN.bears([replica]) for plane in PLANES for replica in plane)
    first = [plane[0] for plane in PLANES]
    assert not any(SIXTEEN.bears(pair) for pair in combinations(first, 2))
    most = [*PLANES[1], PLANES[0][1], PLANES[2][3], PLANES[3][2]]
    assert SIXTEEN.bears(most)
    assert not any(SIXTEEN.bears([*most, other]) for plane in PLANES for other in plane if other not in most)
    assert Committee.of(16).f == 5


def lying(protocol: str, *replicas: int) -> Result:
    """The first leader shows the last plane another block than the rest, and all these replicas vote for both."""
    names = [f"replica/{each}" for each in replicas]
    liars = {"kind": "byzantine", "target": names, "window_s": [0]}
    scenario = {
        "duration_s": 1,
        "seed": 2,
        "consensus": {"protocol": protocol, "delta_ms": 50},
        "committee": [{"on": "laboratory", "count": 16}],
        "network": {"model": "uniform", "delay_low_ms": 5.0, "delay_high_ms": 40.0},
        "workload": {"transactions_per_s": 200},
        "compute": {"sign_us": 0, "verify_us": 0},
        "fault": [liars | {"behaviour": "equivocate", "victims": ["replica/12"]}, liars | {"behaviour": "double_vote"}],
    }
    if protocol == "orbitbft":
        scenario["consensus"]["parameters"] = {"plane_size": 4}
    return simulate(make_scenario(scenario))


@pytest.mark.validate
def test_two_lying_representatives_of_four_break_agreement_where_pbft_bears_them() -> None:
    assert "agreement" in {check.name for check in lying("orbitbft", 0, 4).safety.checks if not check.ok}
    assert lying("orbitbft", 0, 5).ok
    assert lying("pbft", 0, 4).ok


# The rules of one replica

BLOCK = child(GENESIS, 0, 16)
PROPOSAL = PrePrepare(View(0), BLOCK)
INVENTED = child(GENESIS, 4, 16)


def started(me: int, recovered: dict | None = None) -> OrbitBft:
    replica = OrbitBft(seat(me, OrbitBftParameters(), committee=SIXTEEN, leaders=OrbitBft.facts.leaders()))
    replica.start(recovered or {}, 0)
    return replica


def in_plane(message: object, **changes: object) -> InPlane:
    return InPlane(**{"group": BLOCK.id, "message": message, "height": BLOCK.height, **changes})


def shown(me: int) -> OrbitBft:
    """A replica of the second plane, of which replica 4 has put the block before it."""
    replica = started(me)
    inner = child(GENESIS, 0, 16)
    tell(replica, 4, in_plane(PrePrepare(View(0), inner), proposal=PROPOSAL))
    return replica


def votes_of(effects: list[object]) -> list[Vote]:
    return [each.message for each in effects if isinstance(each, Broadcast) and isinstance(each.message, Vote)]


def agreed(replica: OrbitBft) -> list[object]:
    """All that a representative does while its plane agrees."""
    tell(replica, 0, PROPOSAL)
    inner = child(GENESIS, 0, 16)
    effects: list[object] = tell(replica, 4, in_plane(PrePrepare(View(0), inner), proposal=PROPOSAL))
    for phase in (PREPARE, COMMIT):
        for member in (4, 5, 6):
            effects += tell(replica, member, in_plane(vote(phase, 0, inner)))
    return effects


def test_a_representative_votes_once_its_plane_has_agreed_and_tells_only_those_with_votes() -> None:
    replica = started(4)
    assert votes_of(tell(replica, 0, PROPOSAL)) == []
    again = started(4)
    prepare = vote(PREPARE, 0, BLOCK)
    assert Broadcast(prepare, tuple(plane[0] for plane in PLANES)) in agreed(again)
    assert votes_of(agreed(again)) == []


def test_who_has_no_vote_casts_none() -> None:
    assert votes_of(tell(started(5), 0, PROPOSAL)) == []


def test_a_replica_believes_a_quorum_of_representatives_and_not_its_own() -> None:
    def hears(*signers: int) -> list[object]:
        return tell(shown(5), 4, StableCheckpoint(certificate(COMMIT, 0, BLOCK, *signers)))

    assert Committed(BLOCK) in hears(0, 4, 8)
    assert hears(4, 5, 6, 7) == hears(0, 4) == [Rejected(ReplicaId(4), Reason.WEAK_CERTIFICATE)]


def test_a_representative_shows_its_plane_the_proof() -> None:
    replica, proof = started(4), StableCheckpoint(certificate(COMMIT, 0, BLOCK, 0, 4, 8))
    tell(replica, 0, PROPOSAL)
    assert Broadcast(proof, PLANES[1][1:]) in tell(replica, 0, proof)


def test_a_replica_that_is_told_nothing_is_helped_by_any_representative() -> None:
    lost, helper = started(5), started(8)
    asking = next(each for each in lost.fire("request", 10**6) if isinstance(each, Broadcast))
    assert asking.to == tuple(plane[0] for plane in PLANES)
    assert tell(helper, 5, asking.message) == []
    proof = StableCheckpoint(certificate(COMMIT, 0, BLOCK, 0, 4, 8))
    agreed_on = started(8)
    agreed_on.hold(BLOCK)
    tell(agreed_on, 0, proof)
    assert tell(agreed_on, 5, asking.message) == [Send(ReplicaId(5), proof)]


@pytest.mark.parametrize(
    ("sender", "message"),
    [
        (8, in_plane(vote(PREPARE, 0, BLOCK))),
        (4, in_plane(PROPOSAL, proposal=PrePrepare(View(1), child(GENESIS, 1, 16)))),
        (4, in_plane(PROPOSAL, proposal=PROPOSAL, height=2)),
        (4, in_plane(PROPOSAL, group=INVENTED.id, proposal=PrePrepare(View(0), INVENTED))),
    ],
    ids=["from another plane", "another block than it says", "another height", "not the leader's"],
)
def test_what_does_not_belong_into_the_plane_is_rejected(sender: int, message: InPlane) -> None:
    assert tell(started(5), sender, message) == [Rejected(ReplicaId(sender), Reason.MALFORMED)]


def test_after_a_crash_a_replica_takes_no_part_in_agreements_that_it_may_have_had_a_part_in() -> None:
    """It has kept nothing else of them."""
    proposal = in_plane(PrePrepare(View(0), child(GENESIS, 0, 16)), proposal=PROPOSAL)
    held = {BLOCK.id: BLOCK}
    assert votes_of(tell(started(5, held), 4, proposal)) == []
    assert [each.kind for each in votes_of(tell(started(5), 4, proposal))] == []
    assert any(isinstance(each, Broadcast) for each in tell(started(5), 4, proposal))
    assert not any(isinstance(each, Broadcast) for each in tell(started(5, held), 4, proposal))


# Members that lie in their planes


@pytest.mark.validate
@pytest.mark.parametrize("behaviour", ["double_vote", "equivocate", "flood", "wrong_signature", "withhold_commit"])
@pytest.mark.ci_cases("equivocate", "double_vote")
def test_one_in_each_plane_may_lie_there(behaviour: str) -> None:
    """Also the representative of one plane, who leads its agreements."""
    fault = {"kind": "byzantine", "behaviour": behaviour, "target": ["replica/1", "replica/4", "replica/9"]}
    tables = {"fault": [fault | {"window_s": [0]}], "workload": {"transactions_per_s": 100}}
    consensus = {"delta_ms": 20, "parameters": {"plane_size": 4}}
    result = run_matrix("orbitbft", constant(16, 10), 1.5, consensus=consensus, **tables)
    assert result.ok, result.safety.violations
    assert result.faults[0].effect.count > 0
    assert set(result.arrivals["replica"].to_pylist()) >= {0, 2, 3, 5, 6, 7, 8, 10, 11}


def test_crashes_that_leave_too_few_planes_are_told_before_nothing_happens() -> None:
    fault = [{"kind": "crash", "target": [f"replica/{each}" for each in (5, 6, 9, 10)], "window_s": [0]}]
    result = run(constant(16, 10), 4, fault=fault, expect={"progress": False})
    assert (result.outcome.detail, result.warnings) == ("2 of 4 votes are left, and it needs 3", [])
