"""A user's messages pay for what they carry. A run warns if none pays for the transactions."""

from copy import replace

import pytest

from quorbit import ScenarioError, load_scenario, simulate
from quorbit.consensus.epochs.messages import InEpoch
from quorbit.node.protocol_registry import protocol_of
from quorbit.node.protocol_source import KEPT
from quorbit.node.wire import Envelope
from quorbit.protocol import (
    GENESIS,
    BftParameters,
    Block,
    Broadcast,
    ChainReplica,
    Message,
    Payload,
    Proposed,
    ProtocolFacts,
    QuorumCertificate,
    Send,
    Tally,
    Vote,
    Within,
)
from tests.ideal import make_scenario
from tests.simulation.runs import crash

KIND = "undeclared_contents"
HEADERS = """
from quorbit.consensus.protocols.pbft import Pbft
from quorbit.protocol import Block, Message

class Header(Message, frozen=True, array_like=True, tag=True):
    block: Block

    def proposes(self):
        return self.block

class Body(Message, frozen=True, array_like=True, tag=True):
    payload_bytes: int

class Own(Pbft):
    messages = (Header, Body, *Pbft.messages)
"""


class Bare(Message, frozen=True, array_like=True, tag=True):
    block: Block


class Sized(Bare, frozen=True, array_like=True, tag=True):
    @property
    def payload_bytes(self):
        return self.block.payload.size_bytes


class Proposing(Bare, frozen=True, array_like=True, tag=True):
    def proposes(self):
        return self.block


class Header(Proposing, frozen=True, array_like=True, tag=True):
    payload_bytes = 0


class Decision(Message, frozen=True, array_like=True, tag=True):
    proof: QuorumCertificate
    proposal: Sized | None = None


class DeclaredDecision(Decision, frozen=True, array_like=True, tag=True):
    def certificates(self):
        yield self.proof


class FullDecision(DeclaredDecision, frozen=True, array_like=True, tag=True):
    def evidence(self):
        yield from super().evidence()
        yield self.proposal.block.proposer, self.proposal.statement(), self.proposal.signature


class Shard(Within[Proposing | Sized], frozen=True, array_like=True, tag=True):
    pass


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


def times(result):
    return result.blocks["finality_ns"].to_pylist()


def test_a_proposal_pays_for_its_block():
    narrow = {"committee": [{"on": "laboratory", "count": 4, "uplink_mbps": 5}], "workload": {"block_bytes": 10_000}}
    result = run(protocol(Proposing), **narrow)
    assert result.network.by_kind["proposing"].bytes > 10_000 * result.network.by_kind["proposing"].messages
    assert result.consensus.finality_ms.p50 == pytest.approx(
        run(protocol(), **narrow).consensus.finality_ms.p50, abs=0.1
    )
    assert not found(result)


@pytest.mark.parametrize("verification", ["single", "aggregate"])
def test_certificates_and_signed_messages_cost_the_same_whether_declared_or_not(verification):
    compute = {"signatures": "modelled", "verify_us": 2000, "verification": verification}
    bare, declared = (
        run(protocol(decision=each, attaches_proposal=True), compute=compute) for each in (Decision, FullDecision)
    )
    assert times(bare) == times(declared)
    assert not found(bare)


def test_signatures_are_found_at_any_depth_and_counted_once():
    proof = QuorumCertificate(1, (0, 1), (b"a" * 64, b"b" * 64), "vote", 1, GENESIS.id)
    proposal = Sized(GENESIS, signature=b"c" * 64)
    own = b"d" * 64
    for kind in Decision, DeclaredDecision:
        message = kind(proof, proposal, signature=own)
        assert Envelope(0, message).signatures == {*proof.signatures, proposal.signature, own}
        assert Envelope(0, message, signature_bytes=164).size_bytes == Envelope(0, message).size_bytes + 400
    in_group = Shard(b"shard", Decision(proof), signature=own)
    assert Envelope(0, in_group).signatures == {*proof.signatures, own}
    assert Envelope(0, InEpoch(0, in_group, signature=own)).signatures == {*proof.signatures, own}


def test_an_undeclared_certificate_need_be_no_quorum_of_votes():
    class Sampling(protocol(decision=Decision)):
        def emit(self, *effects):
            if isinstance(message := getattr(effects[0], "message", None), Decision):
                effects = [Broadcast(Decision(replace(message.proof, signers=(0,), signatures=(bytes(64),))))]
            super().emit(*effects)

    assert run(Sampling).ok


@pytest.mark.parametrize("added", [(Proposing, Sized), (Shard,)])
def test_a_proposal_that_may_be_a_header_is_refused(added):
    class Unclear(protocol(Bare)):
        messages = (Decision, Vote, *added)

    with pytest.raises(
        ScenarioError, match="transactions in Sized, so Proposing may be a header; give it payload_bytes"
    ):
        run(Unclear)


def test_a_header_may_say_that_it_has_no_transactions():
    headers = run(protocol(Header)).network.by_kind["header"]
    assert headers.bytes < 500 * headers.messages


def test_such_proposals_stay_headers_in_a_stored_run(tmp_path):
    (tmp_path / "stored_headers.py").write_text(HEADERS)
    with pytest.raises(LookupError, match="Header may be a header"):
        protocol_of("stored_headers:Own", tmp_path)
    (tmp_path / KEPT).mkdir()
    header = protocol_of("stored_headers:Own", tmp_path).messages[0]
    assert header(Block(GENESIS.id, 1, 1, 0, Payload(0, 1, 1000))).payload_bytes == 0


def test_a_block_that_no_message_proposes_or_sizes_gets_a_warning():
    result = run(protocol(Bare, Decision))
    assert found(result) == [
        "blocks are sent without their transactions; for a fair comparison, define proposes() or the property"
        " payload_bytes in Bare"
    ]
    assert found(result)[0] in result.warnings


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
    ],
    ids=["all declared", "headers first", "empty blocks"],
)
def test_no_warning_if_nothing_is_saved(replica, tables):
    assert not found(run(replica, **tables))


@pytest.mark.validate
@pytest.mark.parametrize("example", ["groups/tiers", "groups/council", "own_peers/scenario"])
def test_the_examples_with_messages_of_their_own_get_no_warning(example):
    result = simulate(load_scenario(f"examples/{example}.toml", ["workload.transactions_per_s=50"]))
    assert result.consensus.committed_blocks
    assert not found(result)
