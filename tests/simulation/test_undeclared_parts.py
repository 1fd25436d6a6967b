"""A run warns of what a user's messages carry without declaring it."""

import pytest

from quorbit import load_scenario, simulate
from quorbit.protocol import (
    BftParameters,
    Block,
    Broadcast,
    ChainReplica,
    Message,
    Proposed,
    ProtocolFacts,
    QuorumCertificate,
    Send,
    Tally,
    Vote,
)
from tests.ideal import make_scenario
from tests.simulation.runs import crash

KIND = "undeclared_contents"


class Bare(Message, frozen=True, array_like=True, tag=True):
    block: Block


class Sized(Bare, frozen=True, array_like=True, tag=True):
    @property
    def payload_bytes(self):
        return self.block.payload.size_bytes


class Decision(Message, frozen=True, array_like=True, tag=True):
    proof: QuorumCertificate
    proposal: Sized | None = None


class DeclaredDecision(Decision, frozen=True, array_like=True, tag=True):
    def certificates(self):
        yield self.proof


def protocol(carrier=Sized, decision=DeclaredDecision, *, headers_first=False, attaches_proposal=False):
    class Star(ChainReplica):
        """A fixed leader sends a block, collects the votes, and announces their certificate."""

        facts = ProtocolFacts(name="star")
        Parameters = BftParameters
        messages = (carrier, decision, Vote, *ChainReplica.messages)

        def on_start(self, recovered):
            self.recover_tree(recovered)
            self.votes = Tally(self.committee.quorum)
            self.propose()

        def propose(self):
            if self.leader(0) == self.me:
                parent = self.tree.final
                block = Block(parent.id, parent.height + 1, 0, self.me, self.payload_for(parent))
                self.emit(Proposed(block))
                self.hold(block)
                self.emit(Broadcast(carrier(block)))

        def on_message(self, sender, message):
            if isinstance(message, Bare):
                self.on_block(sender, message)
            elif isinstance(message, Vote):
                if proof := self.votes.add(sender, message):
                    self.emit(Broadcast(decision(proof, self.proposal if attaches_proposal else None)))
            elif isinstance(message, Decision):
                if block := self.holds_or_waits(message.proof.block, message.proof.height, sender, message):
                    self.commit(block)
                    self.propose()
            else:
                super().on_message(sender, message)

        def on_block(self, sender, message):
            self.proposal, block = message, message.block
            needed = (block.id, block.height) if headers_first else (block.parent, block.height - 1)
            if self.holds_or_waits(*needed, sender, message) and self.hold_if_valid(sender, block):
                self.emit(Send(sender, Vote("vote", block.height, block.height, block.id)))

    return Star


def run(replica, **tables):
    scenario = {
        "duration_s": 0.5,
        "consensus": {"delta_ms": 20},
        "committee": [{"on": "laboratory", "count": 4}],
        "network": {"model": "fixed", "delay_ms": 10},
        "workload": {"block_bytes": 1000},
        "compute": {"signatures": "modelled"},
    }
    result = simulate(make_scenario(scenario | tables), protocol=replica)
    assert result.consensus.committed_blocks > 3
    return result


def found(result):
    return [each.warning for each in result.caveats if each.kind == KIND]


def test_one_warning_names_both_omissions_and_what_to_define():
    result = run(protocol(Bare, Decision))
    assert found(result) == [
        "blocks are sent without their transactions, and signatures inside messages cost nothing; for a fair"
        " comparison, define the property payload_bytes in Bare, and certificates() or evidence() in Decision"
    ]
    assert found(result)[0] in result.warnings


def test_a_signed_message_inside_another_needs_evidence():
    (warning,) = found(run(protocol(attaches_proposal=True)))
    assert warning.endswith("define certificates() or evidence() in DeclaredDecision")


def test_the_fetches_after_a_crash_do_not_hide_the_omission():
    result = run(protocol(Bare), fault=[crash(3, 0.1, 0.3)])
    assert "ancestors" in result.network.by_kind
    assert "payload_bytes in Bare" in found(result)[0]


def test_nor_do_the_fetches_after_as_many_crashes_as_are_tolerated():
    seven, crashes = [{"on": "laboratory", "count": 7}], [crash(5, 0.05, 0.4), crash(6, 0.05, 0.4)]
    assert "payload_bytes in Bare" in found(run(protocol(Bare), committee=seven, fault=crashes))[0]
    assert not found(run(protocol(Bare, headers_first=True), committee=seven, fault=crashes))


def test_blocks_for_followers_do_not_hide_the_omission():
    result = run(protocol(Bare), follower=[{"on": "laboratory", "count": 2}])
    assert "payload_bytes in Bare" in found(result)[0]


@pytest.mark.parametrize(
    ("replica", "tables"),
    [
        (protocol(), {}),
        (protocol(Bare, headers_first=True), {}),
        (protocol(Bare), {"workload": {"transactions_per_s": 0}}),
        (protocol(decision=Decision), {"compute": {"signatures": "modelled", "verify_us": 0}}),
    ],
    ids=["all declared", "headers first", "empty blocks", "free signatures"],
)
def test_no_warning_if_nothing_is_saved(replica, tables):
    assert not found(run(replica, **tables))


@pytest.mark.validate
@pytest.mark.parametrize("example", ["groups/tiers", "groups/council", "own_peers/scenario"])
def test_the_examples_with_messages_of_their_own_get_no_warning(example):
    result = simulate(load_scenario(f"examples/{example}.toml", ["workload.transactions_per_s=50"]))
    assert result.consensus.committed_blocks
    assert not found(result)
