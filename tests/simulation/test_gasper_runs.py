"""Gasper in whole runs: what its results say, what its checks catch, and what it refuses to believe."""

from copy import replace

import pytest

from quorbit import simulate
from quorbit.consensus.byzantine import BEHAVIOURS
from quorbit.consensus.protocols.gasper import Gasper
from quorbit.consensus.protocols.gasper_duties import Duties
from quorbit.consensus.protocols.gasper_fork_choice import ForkChoice
from quorbit.consensus.protocols.gasper_messages import (
    Aggregates,
    BeaconBlock,
    SignedAncestors,
    SignedVotes,
    encode_votes,
)
from quorbit.protocol import GENESIS, Adopted, Attestation, Broadcast, Checkpoint, Committee, Send, with_body
from quorbit.report.answer.compose import answer
from quorbit.scenario import ScenarioError
from tests.cases import quickly
from tests.ideal import make_scenario

SLOT_S, EPOCH_S = 0.3, 1.2


def run(epochs=6, protocol=None, tables=(3, 1), parameters=None, **more):
    scenario = {
        "duration_s": epochs * EPOCH_S + 0.29,
        "committee": [
            {"name": name, "on": "laboratory", "count": count} for name, count in zip("ab", tables, strict=True)
        ],
        "network": {"model": "fixed", "delay_ms": 20},
        "workload": {"block_bytes": 1000},
        "compute": {"signatures": "modelled", "sign_us": 0, "verify_us": 0},
        "consensus": {
            "protocol": "gasper",
            "delta_ms": 100,
            "parameters": {"slots_per_epoch": 4, **(parameters or {})},
        },
    }
    return simulate(make_scenario(scenario | more), protocol=protocol)


def failed(result):
    return {check.name for check in result.safety.checks if not check.ok}


def cut(replicas, *window_s):
    return [{"kind": "partition", "target": [f"replica/{each}" for each in replicas], "window_s": list(window_s)}]


@pytest.mark.parametrize("aggregators", [0, 2])
def test_a_block_is_final_after_two_to_three_epochs(aggregators):
    result = run(parameters={"aggregators": aggregators})
    heads, took_ns = result.consensus.heads, result.blocks["finality_ns"].to_pylist()
    assert result.ok
    # Block n is of slot n. The checkpoint of each epoch becomes final as the second epoch after it begins.
    assert [round(each / 1e9 / SLOT_S) for each in took_ns[4:16]] == [11, 10, 9, 8] * 3
    assert (heads.wrong_vote_share, heads.reorganisations, result.consensus.stale_blocks) == (0, 0, 0)
    assert heads.votes == 6 * 1024 + 256
    assert heads.vote_arrival_ms.max == 20
    assert heads.included_duty_share == 1


def test_votes_reach_the_chain_although_their_aggregator_is_down():
    result = run(
        8, tables=(5, 2), parameters={"aggregators": 1}, fault=[{"kind": "crash", "target": ["replica/5", "replica/6"]}]
    )
    assert [each.heads.included_duty_share for each in result.consensus.by_committee.values()] == [1, 0]


def test_votes_reach_the_chain_although_their_aggregator_is_cut_off():
    result = run(8, tables=(5, 2), parameters={"aggregators": 1}, fault=cut((5, 6), 0))
    assert [each.heads.included_duty_share for each in result.consensus.by_committee.values()] == [1, 0]


def test_only_aggregators_pass_votes_on_while_they_are_heard():
    assert run(2, parameters={"aggregators": 1}).network.by_kind["aggregates"].messages == 9 * 3


def test_votes_that_never_arrive_are_reported():
    text = answer(run(fault=[{"kind": "one_way_partition", "target": "replica/3"}])).text
    assert "100 % of the votes that were due did not reach the chain" in text.partition('host group "b"')[2]


def with_small_hosts(count):
    return [
        {"name": "a", "on": "laboratory", "count": 4},
        {"name": "b", "on": "laboratory", "count": count, "weight": 1e-6},
    ]


def test_a_host_with_a_tiny_stake_votes_once_per_epoch():
    result = run(committee=with_small_hosts(1), fault=[{"kind": "slow", "target": "replica/4", "delay_ms": 90}])
    small = result.consensus.by_committee["b"].heads
    assert result.ok
    assert small.votes in (6, 7)
    assert small.wrong_vote_share > 0.8


def test_many_tiny_stakes_do_not_make_up_for_a_missing_third():
    mute = editing(
        lambda _, effect: [] if isinstance(getattr(effect, "message", None), Attestation) else [effect], (0, 1)
    )
    result = run(protocol=mute, committee=with_small_hosts(4), parameters={"validators": 8})
    assert result.consensus.by_committee["b"].heads.included_duty_share == 1
    assert result.consensus.committed_blocks == 0


@pytest.mark.validate
def test_finality_takes_as_many_slots_as_in_lodestar():
    """The example `ethereum_in_orbit` records 16 to 23 slots for the real client, and more in the first epoch."""
    consensus = {"protocol": "gasper", "parameters": {"slot_ms": 3000, "validators": 40}}
    took_ns = run(consensus=consensus, duration_s=200).blocks["finality_ns"].drop_null().to_pylist()
    slots = [round(each / 3e9) for each in took_ns]
    assert set(slots[8:]) == set(range(16, 24))
    assert min(slots[:8]) == 24


def test_a_lasting_split_shows_although_nothing_is_final():
    result = run(tables=(3, 2), fault=cut((3, 4), 0.1), expect={"progress": False})
    consensus, proposers = result.consensus, result.blocks["proposer"].to_pylist()
    minority = sum(each > 2 for each in proposers)
    assert (result.ok, consensus.committed_blocks) == (True, 0)
    assert consensus.stale_blocks == consensus.heads.off_chain_depth == minority > 2
    assert consensus.main_chain.height == len(proposers) - minority
    assert consensus.heads.off_chain_share == pytest.approx(0.4)
    assert [each.stale_rate.value for each in consensus.by_committee.values()] == [0, 1]
    assert f"40 % of the honest stake follows a rival branch of up to {minority} blocks" in answer(result).text


@pytest.mark.parametrize("kind", ["crash", "partition"])
def test_finality_stops_for_good_without_two_thirds_while_the_head_grows(kind):
    result = run(9, fault=[{"kind": kind, "target": ["replica/2", "replica/3"], "window_s": [6.1]}])
    assert result.outcome.kind == "stopped"
    assert answer(result).headline.startswith("Finality stopped after 6 s: ")
    assert "and it needs 3" in result.outcome.detail
    assert result.consensus.main_chain.height > 20


def test_the_answer_names_each_table_with_many_wrong_votes():
    committee = [{"name": name, "on": "laboratory", "count": 4 if name == "a" else 1} for name in "abc"]
    fault = [{"kind": "slow", "target": f"replica/{each}", "delay_ms": 120} for each in (4, 5)]
    text = answer(run(4, committee=committee, fault=fault)).text
    assert [f'In host group "{name}"' in text for name in "abc"] == [False, True, True]


def test_a_minority_reorganises_when_its_partition_ends():
    result = run(9, fault=cut((3,), 1, 6), expect={"progress_after_s": 8})
    most, one = (each.heads for each in result.consensus.by_committee.values())
    assert result.ok, result.safety.violations
    assert (most.reorganisations, most.wrong_vote_share, one.off_chain_depth) == (0, 0, 0)
    assert one.max_reorg_depth == result.consensus.stale_blocks > 0
    assert 0.3 < one.wrong_vote_share < 0.6
    assert one.commit_ms.mean > most.commit_ms.mean


@pytest.mark.parametrize("overrule", [True, False])
def test_a_late_block_is_overruled(overrule):
    late = {"name": "b", "on": "laboratory", "count": 1, "parameters": {"publish_ms": 150}}
    committee = [{"name": "a", "on": "laboratory", "count": 3}, late]
    result = run(committee=committee, parameters={"overrule_late_blocks": overrule})
    prompt, tardy = result.consensus.by_committee.values()
    assert (prompt.stale_rate.count, tardy.stale_rate.count > 0) == (0, overrule)
    assert overrule or prompt.heads.wrong_vote_share > 0


def test_a_short_run_says_how_long_it_must_be():
    assert any("the first block is final after 4 epochs of 1.2 s" in each for each in run(2).warnings)


def test_the_quorum_cannot_be_changed():
    with pytest.raises(ScenarioError, match="always needs two thirds"):
        run(consensus={"protocol": "gasper", "quorum": 4})


@pytest.mark.parametrize(
    ("weights", "shares"), [((1, 1, 1), (342, 342, 342)), ((1, 2999, 1000), (1, 768, 256)), ((0, 3, 1), (0, 768, 256))]
)
def test_hosts_share_the_validators_by_stake_and_each_votes_once_per_epoch(weights, shares):
    duties = Duties(Committee.of(3, weights=weights, by_stake=True), 1024, 8)
    for host, share in enumerate(shares):
        masks = [duties.of_slot(slot).voters.get(host, 0) for slot in range(8, 16)]
        assert sum(masks).bit_count() == sum(mask.bit_count() for mask in masks) == share


def editing(edit, replicas=(0,)):
    """Gasper, in which `edit(replica, effect)` replaces each effect of `replicas` by a list."""

    class Edited(Gasper):
        def emit(self, *effects):
            super().emit(*(new for each in effects for new in (edit(self, each) if self.me in replicas else [each])))

    return Edited


def changing_votes(change):
    def edit(replica, effect):
        if isinstance(effect, Broadcast) and isinstance(effect.message, Attestation):
            return [Broadcast(vote, effect.to) for vote in change(effect.message)]
        return [effect]

    return editing(edit)


def twice(vote):
    return [vote, replace(vote, target=Checkpoint(vote.target.epoch, b"other"))]


def from_genesis(vote):
    return [replace(vote, source=Checkpoint(0, GENESIS.id)) if vote.target.epoch == 5 else vote]


@pytest.mark.parametrize(("change", "words"), [(twice, "a second vote for epoch 0"), (from_genesis, "surrounds")])
def test_a_slashable_vote_is_found(change, words):
    result = run(protocol=changing_votes(change))
    assert failed(result) == {"slashing rules"}
    assert words in result.safety.violations[0]


def test_a_second_block_for_a_slot_is_found():
    def edit(replica, effect):
        if not isinstance(effect, Broadcast) or (block := effect.message.proposes()) is None:
            return [effect]
        return [effect, Broadcast(BeaconBlock(replace(block, payload=block.payload.emptied())))]

    assert "slashing rules" in failed(run(2, editing(edit)))


@pytest.mark.parametrize("later", [[Adopted(GENESIS)], []], ids=["goes back", "stays behind"])
def test_a_head_below_the_final_block_is_found(later):
    stuck = editing(lambda _, effect: later if isinstance(effect, Adopted) and effect.block.height > 3 else [effect])
    assert failed(run(protocol=stuck)) == {"head and finality"}


def forged_votes(replica):
    link = replica.choice.head().state_in(replica.choice.epoch).current
    vote = Attestation("attestation", replica.choice.slot - 1, 0, GENESIS.id, link.source, link.target)
    return SignedVotes(vote, (1, 2, 3), (bytes(64),) * 3)


@pytest.mark.parametrize("place", ["block", "aggregate", "answer"])
def test_forged_signatures_are_rejected_inside_any_message(place):
    def edit(replica, effect):
        if not isinstance(effect, Broadcast) or (block := effect.message.proposes()) is None:
            return [effect]
        payload = with_body(block.payload, encode_votes([forged_votes(replica)]))
        forged = {
            "block": BeaconBlock(replace(block, payload=payload)),
            "aggregate": Aggregates((forged_votes(replica),)),
            "answer": SignedAncestors((block,), (bytes(64),)),
        }
        return [Send(1, forged[place])]

    assert run(3, editing(edit)).network.rejected.keys() == {"bad_signature"}


def test_conflicting_checkpoints_are_found():
    class ContentWithHalf(Gasper):
        def __init__(self, seat):
            super().__init__(seat)
            self.choice = ForkChoice(self.choice.rules._replace(validators=512))

    assert "agreement" in failed(run(8, ContentWithHalf, fault=cut((2, 3), 0.1)))


ATTACKS = [name for name, each in BEHAVIOURS.items() if each.suits != "mining" and each.aims_at == "replicas"]


@pytest.mark.parametrize("behaviour", quickly(ATTACKS, lambda name: name in ("equivocate", "double_vote")))
def test_one_adversary_of_four_breaks_nothing_and_stops_nothing(behaviour):
    fault = [{"kind": "byzantine", "behaviour": behaviour, "target": "replica/1"}]
    assert failed(run(7, fault=fault, expect={"progress_after_s": 5})) <= {"something happened"}


@pytest.mark.validate
@pytest.mark.parametrize(
    "network", [{"dissemination": "gossip"}, {"transport": {"kind": "tcp"}}, {"transport": {"kind": "quic"}}]
)
def test_a_crashed_host_catches_up_over_each_network(network):
    fault = [{"kind": "crash", "target": "replica/3", "window_s": [2, 6.1]}]
    network = {"model": "fixed", "delay_ms": 10} | network
    result = run(9, network=network, fault=fault, expect={"progress_after_s": 8})
    assert result.ok, result.safety.violations
    assert result.network.by_kind["ancestors"].messages > 0
