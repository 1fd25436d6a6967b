"""Leaders among recent voters (Carousel, arXiv 2110.00960): the rule, and what one replica makes of it."""

from collections import Counter
from copy import replace
from itertools import groupby
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from quorbit import simulate
from quorbit.bounds.prediction import scenario_bound
from quorbit.consensus.chained import PHASE
from quorbit.consensus.protocols.jolteon import Jolteon
from quorbit.consensus.recent_voters import among_recent_voters, same_leader
from quorbit.protocol import (
    GENESIS,
    Ancestors,
    BftParameters,
    Block,
    Broadcast,
    Committee,
    Effect,
    Proposal,
    Reason,
    Rejected,
    ReplicaId,
    Send,
    genesis_certificate,
)
from quorbit.result.stable_leader import lasting_leaders, sole_leader
from tests.consensus.stage import certificate, chain, child, seat, tell, timeout_certificate, vote
from tests.ideal import make_scenario
from tests.laboratory import ZERO_LOAD, constant, run_matrix

FIRST, SECOND = chain(2)
THIRD = replace(child(SECOND, 3), proposer=ReplicaId(0))
FOURTH = replace(child(THIRD, 4), proposer=ReplicaId(1))


def ids(*numbers: int) -> tuple[ReplicaId, ...]:
    return tuple(map(ReplicaId, numbers))


# The rule


@pytest.mark.validate
@given(st.integers(4, 13), st.integers(0, 10**6), st.data())
def test_the_leader_has_voted_and_made_none_of_the_last_f_blocks(n: int, first: int, data: st.DataObject) -> None:
    committee = Committee.of(n)
    voters = data.draw(st.sets(st.integers(0, n - 1), min_size=committee.quorum).map(sorted))
    proposers = data.draw(st.lists(st.integers(0, n - 1), min_size=committee.f, max_size=n, unique=True))
    made = [GENESIS]
    for view, proposer in enumerate(reversed(proposers), 1):
        made.append(replace(child(made[-1], view), proposer=ReplicaId(proposer)))
    leader = among_recent_voters(committee, first)(made[-1], ids(*voters), made[-2:0:-1])
    assert leader in voters
    assert leader not in proposers[: committee.f]


def led(*stakes: int, first: int = 0) -> Counter[int]:
    """How often each replica leads a thousand views in which all vote."""
    committee = Committee.of(len(stakes), weights=tuple(map(float, stakes)), by_stake=True)
    elect, voters = among_recent_voters(committee, first), ids(*range(len(stakes)))
    made = [GENESIS, child(GENESIS, 1)]
    for view in range(2, 1002):
        made.append(replace(child(made[-1], view), proposer=elect(made[-1], voters, made[-2:0:-1])))
    return Counter(block.proposer for block in made)


def test_all_who_vote_lead_and_a_larger_stake_leads_more_often() -> None:
    equal, staked = led(*[1] * 7), led(2, 1, 1, 1, 1, 1, 1, 1, 1)
    assert max(equal.values()) < 1.3 * min(equal.values())
    assert staked[0] > 1.3 * max(staked[replica] for replica in range(1, 9))


def test_the_first_leader_moves_the_draw_on() -> None:
    elect = [among_recent_voters(Committee.of(7), first) for first in range(8)]
    assert len({each(FIRST, ids(0, 2, 3, 4, 5), ()) for each in elect}) > 2


# One replica


def lowest_voter(block: Block, voters: tuple[ReplicaId, ...], ancestors: Any) -> ReplicaId:
    return voters[0]


def on(parent: Block, block: Block, *high_views: int) -> Proposal:
    justify = genesis_certificate(PHASE) if parent is GENESIS else certificate(PHASE, parent.view, parent)
    return Proposal(block, justify, timeout_certificate(block.view - 1, *high_views) if high_views else None)


def replica(me: int, *proposals: Proposal) -> Jolteon:
    made = Jolteon(seat(me, BftParameters(), elect=lowest_voter))
    made.start({}, 0)
    for proposal in proposals:
        tell(made, proposal.block.proposer, proposal)
    return made


def sent(effects: list[Effect]) -> list[Effect]:
    return [effect for effect in effects if isinstance(effect, Send | Broadcast | Rejected)]


TOLD = on(GENESIS, FIRST), on(FIRST, SECOND)


def test_votes_go_to_the_replica_that_is_drawn_and_its_proposal_gets_one() -> None:
    """Replicas 0, 1 and 2 voted for the first block, so 0 leads the third view, and 3, whose turn it is, does not."""
    voter = replica(3, TOLD[0])
    assert sent(tell(voter, 2, TOLD[1])) == [Send(ReplicaId(0), vote(PHASE, 2, SECOND))]
    assert sent(tell(voter, 3, on(SECOND, child(SECOND, 3)))) == [Rejected(ReplicaId(3), Reason.WRONG_LEADER)]
    assert sent(tell(voter, 0, on(SECOND, THIRD))) == [Send(ReplicaId(0), vote(PHASE, 3, THIRD))]


def test_a_replica_that_missed_a_proposal_does_not_vote_in_the_next_view_and_votes_again_after_it() -> None:
    voter = replica(3, TOLD[0])
    assert sent(tell(voter, 0, on(SECOND, THIRD))) == []
    fourth = replace(FOURTH, proposer=ReplicaId(0))
    assert sent(tell(voter, 2, Ancestors((SECOND,)))) == []
    assert voter.view == 3
    assert sent(tell(voter, 0, on(THIRD, fourth))) == [Send(ReplicaId(0), vote(PHASE, 4, fourth))]


def test_a_leader_that_missed_the_proposal_knows_by_the_votes_that_it_leads() -> None:
    leader = replica(0, TOLD[0])
    for voter in (1, 2, 3):
        assert sent(tell(leader, voter, vote(PHASE, 2, SECOND))) == []
    proposed = sent(tell(leader, 3, Ancestors((SECOND,))))
    assert [effect.message.block for effect in proposed if isinstance(effect, Broadcast)] == [THIRD]


def test_where_a_view_was_given_up_leaders_go_in_turn() -> None:
    voter = replica(1, *TOLD)
    late = child(SECOND, 4)
    assert late.proposer == 0
    assert sent(tell(voter, 0, on(SECOND, late, 2, 2, 2))) == [Send(ReplicaId(1), vote(PHASE, 4, late))]
    wrong = replace(child(SECOND, 5), proposer=ReplicaId(0))
    assert sent(tell(voter, 0, on(SECOND, wrong, 2, 2, 2))) == [Rejected(ReplicaId(0), Reason.WRONG_LEADER)]


# Runs


@pytest.mark.quick_cases(1)
@pytest.mark.parametrize("protocol", ["hotstuff", "hotstuff2", "jolteon"])
def test_a_replica_that_is_down_costs_no_views_once_it_is_known(protocol: str) -> None:
    """HotStuff with one of four down commits nothing if replicas take turns: four in a row have to be alive."""

    def run(leaders: str) -> Any:
        down = {"kind": "crash", "target": "replica/2", "window_s": [0]}
        consensus = {"delta_ms": 15, "leaders": leaders}
        tables = {"fault": [down], "expect": {"progress": leaders != "in_turn" or protocol != "hotstuff"}}
        return run_matrix(protocol, constant(4, 10), 4, consensus=consensus, **tables)

    in_turn, recent = run("in_turn"), run("recent_voters")
    assert in_turn.ok
    assert recent.ok
    assert recent.bound.ok
    assert recent.consensus.view_changes <= 4 < in_turn.consensus.view_changes
    assert recent.consensus.committed_blocks > 5 * max(1, in_turn.consensus.committed_blocks)


def test_who_leads_because_it_was_drawn_is_not_out_of_turn() -> None:
    fault = {"kind": "byzantine", "behaviour": "out_of_turn", "target": "replica/2"}
    consensus = {"delta_ms": 15, "leaders": "recent_voters"}
    result = run_matrix("jolteon", constant(4, 10), 2, consensus=consensus, fault=[fault])
    assert result.replicas["final_blocks"][2].as_py() > 5
    assert result.faults[0].effect.count == 0


def test_recent_voters_lead_by_stake_and_the_bound_holds() -> None:
    committee = [{"on": "laboratory", "count": 1, "weight": stake} for stake in (4, 2, 2, 2, 1, 1, 1)]
    down = {"kind": "crash", "target": "replica/1", "window_s": [0]}
    consensus = {"delta_ms": 15, "leaders": "recent_voters"}
    result = run_matrix("hotstuff", constant(7, 10), 2, consensus=consensus, committee=committee, fault=[down])
    assert result.ok
    assert result.bound.ok
    assert result.consensus.committed_blocks > 50


def test_draws_of_delays_do_not_bind_leaders_who_are_drawn_too() -> None:
    network = {"model": "uniform", "delay_low_ms": 5, "delay_high_ms": 10}
    consensus = {"delta_ms": 15, "leaders": "recent_voters"}
    tables = {"duration_s": 1, "committee": [{"on": "laboratory", "count": 4}], **ZERO_LOAD}
    scenario = make_scenario({**tables, "network": network, "consensus": consensus})
    assert scenario_bound(scenario).finality_ms is None
    assert simulate(scenario).bound.check.endswith("not model leaders drawn from recent voters (consensus.leaders)")


# A leader that stays

STAYS = {"delta_ms": 15, "leaders": "until_timeout"}


def staying(protocol: str, **tables: Any) -> Any:
    network = {"model": "fixed", "delay_ms": 10}
    given = {"committee": [{"on": "laboratory", "count": 4}], "network": network, **ZERO_LOAD, **tables}
    return make_scenario({**given, "consensus": {**STAYS, "protocol": protocol}})


def leaders_of(result: Any) -> list[int]:
    return [leader for leader, _ in groupby(result.blocks["proposer"].to_pylist())]


@pytest.mark.quick_cases(1)
@pytest.mark.parametrize(("protocol", "delays"), [("hotstuff", 7), ("hotstuff2", 5), ("jolteon", 5)])
def test_the_first_leader_stays_if_no_view_times_out(protocol: str, delays: int) -> None:
    result = run_matrix(protocol, constant(4, 10), 0.5, consensus={**STAYS, "first_leader": 2})
    assert result.ok
    assert result.bound.ok
    assert leaders_of(result) == [3] == [sole_leader(result)]
    assert result.consensus.finality_ms.p50 == pytest.approx(10 * delays)


@pytest.mark.quick_cases(1)
@pytest.mark.parametrize("protocol", ["hotstuff", "hotstuff2", "jolteon"])
def test_the_first_leader_after_a_timeout_stays_too(protocol: str) -> None:
    """In turn, HotStuff would commit nothing more with one of four down."""
    crash = {"kind": "crash", "target": "leader", "window_s": [0.255]}
    result = simulate(staying(protocol, duration_s=1, fault=[crash]))
    assert result.ok
    assert result.faults[0].leader == 1
    assert result.consensus.view_changes == 1
    assert leaders_of(result) == [1, 2] == lasting_leaders(result)
    assert result.replicas["final_blocks"][2].as_py() > 15


@pytest.mark.quick_cases(1)
@pytest.mark.parametrize("protocol", ["jolteon", "hotstuff", "hotstuff2"])
def test_a_replica_that_the_leader_shuns_catches_up_through_the_others(protocol: str) -> None:
    shun = {"kind": "byzantine", "behaviour": "withhold_block", "target": "replica/1", "victims": ["replica/2"]}
    result = simulate(staying(protocol, duration_s=1, fault=[shun]))
    committed = result.arrivals.filter(result.arrivals["committed_ns"].is_valid())["replica"].to_pylist()
    assert result.ok
    assert leaders_of(result) == [1]
    assert committed.count(2) > committed.count(0) / 2 > 15


def test_a_replica_that_missed_a_proposal_still_knows_the_leader_that_stays() -> None:
    first, second = (replace(block, proposer=ReplicaId(1)) for block in chain(2))
    second = replace(second, parent=first.id)
    voter = Jolteon(seat(0, BftParameters(), elect=same_leader, keeps_leader=True))
    voter.start({}, 0)
    voter.hold_if_valid(ReplicaId(1), first)
    usurped = replace(second, proposer=ReplicaId(2))
    assert sent(tell(voter, 2, on(first, usurped))) == [Rejected(ReplicaId(2), Reason.WRONG_LEADER)]
    assert sent(tell(voter, 1, on(first, second))) == [Send(ReplicaId(1), vote(PHASE, 2, second))]


@pytest.mark.validate
def test_the_bound_without_a_run_is_that_of_runs_with_each_leader() -> None:
    cities = {"ground_stations": ["London", "New York", "Tokyo", "Sydney"], "committee": [{"on": "terrestrial"}]}
    consensus = {"protocol": "jolteon", "leaders": "until_timeout"}
    tables = {**cities, **ZERO_LOAD, "duration_s": 5, "consensus": consensus}
    runs = [simulate(make_scenario(tables, set={"consensus.first_leader": first})) for first in range(4)]
    finalities = [each.consensus.finality_ms.p50 for each in runs]
    bound = scenario_bound(runs[0].scenario).finality_ms
    assert (bound.mean, bound.max) == pytest.approx((sum(finalities) / 4, max(finalities)), rel=1e-3)
    assert min(finalities) < max(finalities)


@pytest.mark.validate
def test_a_count_does_not_wait_for_the_turns_of_other_leaders() -> None:
    committee = [{"on": "laboratory", "count": 6}, {"on": "laboratory", "count": 7, "uplink_mbps": 100}]
    result = simulate(staying("jolteon", duration_blocks=5, committee=committee))
    assert 5 <= result.consensus.committed_blocks < 13


@pytest.mark.validate
def test_a_count_leaves_out_a_first_leader_that_the_load_overwhelms():
    tables = {
        "consensus": {"protocol": "hotstuff", "leaders": "until_timeout", "delta_ms": 200},
        "committee": [{"on": "laboratory", "count": 4, "uplink_mbps": [100, 2, 100, 100]}],
        "network": {"model": "fixed", "delay_ms": 30, "transport": {"kind": "tcp", "warm": True}},
        "workload": {"transactions_per_s": 10, "transaction_bytes": 10_000, "block_max_bytes": 1_000_000},
        "compute": {"signatures": "modelled"},
    }
    short, long = (simulate(make_scenario(tables | each)) for each in ({"duration_blocks": 20}, {"duration_s": 60}))
    assert leaders_of(short)[0] == 1 != leaders_of(short)[-1]
    assert short.running.transaction_latency_ms.p50 == pytest.approx(long.running.transaction_latency_ms.p50, rel=0.15)
