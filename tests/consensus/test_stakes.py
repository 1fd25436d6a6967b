"""Votes by stake: quorums, turns to lead and counts of votes where replicas have different numbers of votes."""

from collections import Counter
from itertools import chain, combinations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from quorbit import Result
from quorbit.bounds.prediction import scenario_bound
from quorbit.bounds.zero_load import first_views
from quorbit.cli import main
from quorbit.consensus.byzantine.twins_schedule import Rounds, Schedule
from quorbit.consensus.forecast import NO_FORECAST
from quorbit.consensus.replica import leader_schedule
from quorbit.consensus.tally import Ballot
from quorbit.consensus.types import round_robin
from quorbit.node.protocol_registry import PROTOCOLS, load_protocol
from quorbit.protocol import GENESIS, Committee, ReplicaId, Tally, View
from quorbit.scenario import ScenarioError
from tests.consensus.stage import certificate, child, vote
from tests.ideal import make_scenario
from tests.laboratory import constant, run_matrix

VOTE = vote("vote", 1, child(GENESIS, 1))
VOTING = [name for name in PROTOCOLS if load_protocol(name).facts.by_stake]


def staked(*stakes: int, resilience: int = 3) -> Committee:
    return Committee.of(len(stakes), resilience=resilience, weights=tuple(map(float, stakes)), by_stake=True)


@given(st.lists(st.integers(1, 9), min_size=1, max_size=7))
def test_any_two_quorums_share_an_honest_vote_and_the_honest_can_make_one(stakes: list[int]) -> None:
    """By enumeration, over all sets of replicas that have a quorum of votes."""
    committee = staked(*stakes)
    everybody = [ReplicaId(each) for each in range(len(stakes))]
    sets = chain.from_iterable(combinations(everybody, size) for size in range(len(stakes) + 1))
    quorums = [set(each) for each in sets if committee.votes(each) >= committee.quorum]
    assert all(committee.votes(one & other) > committee.f for one in quorums for other in quorums)
    assert committee.total - committee.f >= committee.quorum
    assert 3 * committee.f < committee.total <= 3 * committee.f + 3


def test_equal_stakes_are_one_vote_each() -> None:
    assert staked(5, 5, 5, 5) == Committee.of(4, weights=(5.0,) * 4)
    assert staked(5, 5, 5, 5).stakes is None


def test_who_counts_no_stakes_gives_each_replica_one_vote() -> None:
    assert Committee.of(4, weights=(5.0, 1.0, 1.0, 1.0)).quorum == 3
    assert staked(5, 1, 1, 1).quorum == 6


@given(st.lists(st.integers(1, 50), min_size=2, max_size=12), st.integers(0, 10**9))
def test_each_leads_as_large_a_share_of_any_stretch_of_views_as_it_has_of_the_votes(
    stakes: list[int], first: int
) -> None:
    """To within a few turns: multiples of the golden ratio are spread more evenly than any draw."""
    committee, views = staked(*stakes), 1_000
    led = Counter(round_robin(committee, View(view)) for view in range(first, first + views))
    for replica, stake in enumerate(stakes):
        assert abs(led[ReplicaId(replica)] - views * stake / sum(stakes)) <= 5


@pytest.mark.parametrize("name", ["tendermint", "autobahn"])
def test_heights_that_skip_views_have_the_leaders_of_consecutive_turns(name: str) -> None:
    """Also where a Twins schedule has ended."""
    protocol = load_protocol(name)
    for n in range(4, 101):
        committee = staked(101, *(100,) * (n - 1))
        views = [View(height * protocol.opening_view(committee)) for height in range(1, n + 1)]
        turns = [round_robin(committee, View(turn)) for turn in range(1, n + 4)]
        assert len(set(turns[:n])) >= 0.75 * n
        for first in (0, 3):
            lead = leader_schedule(protocol, committee, NO_FORECAST, protocol.Parameters(), first)
            assert [lead(committee, view) for view in views] == turns[first : first + n]
        rounds = Rounds(Schedule((), (), 1), protocol, committee)
        assert [rounds.leader(committee, view) for view in views] == turns[:n]


@pytest.mark.validate
@pytest.mark.parametrize(
    ("stakes", "crashed"),
    [((30, 25, 20, 15, 10), 1), ((101, *(100,) * 9), 5), ((4, 3, 2, 2, 2, 1, 1), 6)],
    ids=["five", "ten", "seven"],
)
@pytest.mark.ci_cases("five")
def test_a_crashed_validator_fails_its_share_of_tendermints_turns(stakes: tuple[int, ...], crashed: int) -> None:
    """Each height begins one turn further on, and each failed round adds one to its block's round."""
    share, heights = stakes[crashed] / sum(stakes), 1_000
    tables = {
        "committee": [{"on": "laboratory", "count": 1, "weight": stake} for stake in stakes],
        "fault": [{"kind": "crash", "target": f"replica/{crashed}"}],
        "consensus": {"delta_ms": 2},
    }
    result = run_matrix("tendermint", constant(len(stakes), 1), 3.1 + 15 * share, **tables)
    stride = load_protocol("tendermint").opening_view(staked(*stakes))
    rounds = dict(divmod(view, stride) for view in result.blocks["view"].to_pylist())
    assert sum(rounds[height] for height in range(1, heights + 1)) / heights == pytest.approx(share, rel=0.05)


def test_the_vote_that_completes_a_quorum_of_votes_makes_the_certificate() -> None:
    """Of 7 votes 5 are needed; the largest replica's three jump over the mark when they come last."""
    committee = staked(1, 3, 1, 1, 1)
    assert committee.quorum == 5
    tally, ballot = Tally(committee.quorum, committee.stakes), Ballot(stakes=committee.stakes)
    certificates = [tally.add(ReplicaId(sender), VOTE) for sender in (0, 2, 3, 1, 4)]
    assert [certificate is not None for certificate in certificates] == [False, False, False, True, False]
    assert certificates[3] is not None
    assert certificates[3].signers == (0, 1, 2, 3)
    counts = [ballot.add(ReplicaId(sender), VOTE) for sender in (0, 2, 3, 1, 4)]
    assert counts == [1, 2, 3, 6, 7]
    assert [committee.completes(ReplicaId(who), count) for who, count in zip((0, 2, 3, 1, 4), counts, strict=True)] == [
        False, False, False, True, False,
    ]  # fmt: skip


def test_a_certificate_proves_by_the_votes_of_its_signers() -> None:
    def proves(*signers: int) -> bool:
        return certificate("vote", 1, GENESIS, *signers).proves(5, (1, 3, 1, 1, 1))

    assert proves(0, 1, 2)
    assert not proves(0, 2, 3, 4)
    assert not proves(1, 1)


@pytest.mark.quick_cases(2)
@pytest.mark.parametrize("protocol", VOTING)
@pytest.mark.ci_cases("jolteon", "tendermint", "simplex", "alpenglow", "raft", "orbitbft", "gasper")
def test_six_votes_of_14_stop_a_committee_and_two_replicas_do_not(protocol: str) -> None:
    """Each protocol bears two small replicas that are down. One that has six votes leaves a majority, which is enough
    only where nobody is Byzantine."""

    def committed(*down: int) -> int:
        fault = [{"kind": "crash", "target": [f"replica/{each}" for each in down], "window_s": [0]}]
        committee = [{"on": "laboratory", "count": 1, "weight": 6}, {"on": "laboratory", "count": 8}]
        delays = constant(9, 40)
        tables = {"committee": committee, "fault": fault, "expect": {"progress": False}}
        result = run_matrix(protocol, delays, 5, consensus={"delta_ms": 50}, **tables)
        return result.consensus.committed_blocks

    assert committed(2, 5) > 0
    assert (committed(0) > 0) == load_protocol(protocol).facts.crashes_only


@pytest.mark.quick_cases(2)
@pytest.mark.parametrize("protocol", VOTING)
@pytest.mark.ci_cases("hotstuff2", "streamlet", "mysticeti")
def test_stakes_may_have_decimals_or_be_in_the_smallest_unit_that_there_is(protocol: str) -> None:
    """Blocks are final as soon as by the same stakes in whole coins: lamports are no billions of replicas."""
    duration_s = 5 if protocol == "gasper" else 0.5

    def run(unit: float) -> Result:
        committee = [{"on": "laboratory", "count": 1, "weight": stake * unit} for stake in (5, 3, 3, 2, 1)]
        return run_matrix(protocol, constant(5, 40), duration_s, consensus={"delta_ms": 50}, committee=committee)

    usual = run(1).consensus.finality_ms
    for unit in (0.1, 1e17, 1e27):
        found = run(unit)
        assert found.consensus.finality_ms.p50 == usual.p50
        assert found.replicas["weight"].to_pylist() == [5 * unit, 3 * unit, 3 * unit, 2 * unit, unit]


def test_votes_are_told_in_the_unit_of_the_stakes() -> None:
    committee = [{"on": "laboratory", "count": 1, "weight": weight} for weight in (2.5, 1.5, 1, 1, 1)]
    down = [{"kind": "crash", "target": "replica/0", "window_s": [0]}]
    tables = {"committee": committee, "fault": down, "expect": {"progress": False}}
    result = run_matrix("pbft", constant(5, 10), 0.1, consensus={"quorum": 6}, **tables)
    assert result.warnings == [
        "consensus.quorum = 6 is larger than needed for n = 7: any two quorums share an honest replica from 5",
    ]
    assert result.outcome.detail == "4.5 of 7 votes are left, and it needs 6"


def test_a_bound_tells_how_many_replicas_may_fail_whichever_they_are() -> None:
    """Of 14 votes 4 may be faulty: those of any one replica but the first, who has 5."""

    def tolerated(*stakes: int) -> tuple[int | None, int | None]:
        committee = [{"on": "laboratory", "count": 1, "weight": stake} for stake in stakes]
        network = {"model": "fixed", "delay_ms": 5}
        found = scenario_bound(make_scenario({"committee": committee, "network": network}))
        return found.tolerates_faulty, found.tolerates_crashed

    assert tolerated(5, 3, 3, 2, 1) == (0, 0)
    assert tolerated(*(10**8,) * 9, 1) == (3, 3)
    assert tolerated(1, 1, 1, 1) == (1, 1)


def test_a_bound_shows_a_quorum_of_scaled_stakes_with_their_total(tmp_path, capsys) -> None:
    (file := tmp_path / "mine.toml").write_text(
        'committee = [{ on = "laboratory", count = 6, weight = [30, 22.5, 17.5, 12, 10, 8] }]\n'
        'network = { model = "fixed", delay_ms = 5 }'
    )
    assert main(["bound", str(file)]) == 0
    assert "134 of 200 votes (67 %)" in capsys.readouterr().out


@given(st.lists(st.integers(0, 9), min_size=1, max_size=7).filter(any))
def test_a_bound_is_over_all_leaders_however_seldom_their_turn_comes(stakes: list[int]) -> None:
    committee = staked(*stakes)
    leaders = [round_robin(committee, View(view)) for view in first_views(committee)]
    assert sorted(leaders) == [replica for replica, stake in enumerate(stakes) if stake or len(set(stakes)) == 1]


def test_one_replica_must_not_have_a_quorum_of_its_own() -> None:
    committee = [{"on": "laboratory", "count": 1, "weight": 9}, {"on": "laboratory", "count": 3}]
    with pytest.raises(ScenarioError, match="one replica has 9 of 12 votes, which are a quorum"):
        run_matrix("pbft", constant(4, 10), 0.1, committee=committee)
