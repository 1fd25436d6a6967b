"""Gasper, Ethereum's protocol: Buterin et al., "Combining GHOST and Casper", 2020, with the rules of the Fulu release.

Each slot has a proposer, drawn by stake, and a committee. Its members vote for the head as soon as they have the slot's
block, or else after a third of the slot. After two thirds, aggregators pass the votes on, and later blocks include
them. LMD-GHOST chooses the head (`gasper_fork_choice.py`), and Casper FFG finalises checkpoints (`gasper_finality.py`).

Deviations:
- A host runs validators in proportion to its stake, and signs one vote for all of them that are on a slot's committee.
- There is one committee per slot, with few aggregators. So each passes on all votes, not only those like its own.
  They stand for a thousand, which never all fail: a voter that hears from none in its slot passes its vote on itself.
- A host whose stake rounds to no validator runs one without weight. Its votes are measured, but decide nothing.
- No subnets and no sync committees: votes cause less traffic, and arrive sooner.
- No blobs: blocks arrive sooner. A larger block approximates them.
- No rewards, no slashing and no inactivity leak: stakes never change, so finality stays lost while more than a third is
  missing. Of a validator's conflicting votes, the fork choice counts the first.
- No RANDAO: duties follow from the run's seed, and proposers cannot bias them.
- A host never prunes its fork choice, so its memory grows with the chain. It also proposes while it catches up.
- Clocks are exact, so the deadline is sharper than in reality.
- The defaults suit short runs. The example ethereum has the real slots of 12 s, with 32 to an epoch.

Faults: safe against less than a third of the stake. Commit: two to three epochs; the first at the end of the fourth.
Messages: n-1 per block and aggregator, and one from each voter to each aggregator.
"""

from collections.abc import Iterable, Iterator
from copy import replace
from itertools import islice
from typing import Annotated, Any, ClassVar, Final

import msgspec

from quorbit.consensus.chain import ChainReplica, blocks_in
from quorbit.consensus.checkpoints import ATTESTATION, Attestation
from quorbit.consensus.effects import Adopted, Broadcast, Persist, Reason, SetTimer
from quorbit.consensus.key_roles import PROTOCOL_RULE, Needs, Refines, Varied
from quorbit.consensus.messages import GENESIS, Ancestors, Block, Fetch, Message, PeerTip, body_of, with_body
from quorbit.consensus.protocols.gasper_duties import shared_duties
from quorbit.consensus.protocols.gasper_finality import CountedVote
from quorbit.consensus.protocols.gasper_fork_choice import ChainTip, ChoiceRules, ForkChoice
from quorbit.consensus.protocols.gasper_messages import (
    Aggregates,
    BeaconBlock,
    SignedAncestors,
    SignedVotes,
    decode_votes,
    encode_votes,
)
from quorbit.consensus.replica import Checkpoints, ProtocolFacts, Recovered, Seat
from quorbit.consensus.types import BlockId, Committee, Height, ReplicaId, View

AGGREGATE_DUE_BPS: Final = 6667
"""When aggregators pass the votes on, in basis points of a slot."""
VOTES_PER_BLOCK: Final = 8
"""The most distinct votes that a block may include, each with any number of signers."""
MOST_VALIDATORS: Final = 65_536
_SLOT, _PUBLISH, _ATTEST, _AGGREGATE = "slot", "publish", "attest", "aggregate"
_SIGNED = "signed"


class GasperParameters(msgspec.Struct, frozen=True, forbid_unknown_fields=True, kw_only=True):
    """The keys that a scenario may set for Gasper."""

    slot_ms: Annotated[float, Varied("Pacing")] = 0
    """Length of a slot; 0 for 3Δ, one each for the block, the votes and the aggregates. Ethereum has 12,000."""
    slots_per_epoch: Annotated[int, PROTOCOL_RULE] = 8
    """Number of slots from one checkpoint to the next. Ethereum has 32, and its minimal preset 8."""
    validators: Annotated[int, PROTOCOL_RULE] = 1024
    """Least number of validators that the hosts share by stake. It is rounded up if that makes the shares exact."""
    aggregators: Annotated[int, Refines("Broadcasts")] = 4
    """Number of hosts that collect a slot's votes and pass them on; with 0, each vote is broadcast."""
    boost_percent: Annotated[int, PROTOCOL_RULE] = 40
    """Extra weight of a timely block during its slot, as a share of one slot's committee."""
    overrule_late_blocks: Annotated[bool, PROTOCOL_RULE] = True
    """Whether a proposer builds beside a block that came late and has few votes."""
    publish_ms: Annotated[float, Varied("Building")] = 0
    """Mean time from the start of a slot until its proposer publishes the block."""
    publish_spread_ms: Annotated[
        float, Refines("Building"), Needs(lambda own, _: own.publish_ms, "without publish_ms above 0")
    ] = 0
    """Standard deviation of that time, which has a gamma distribution; it has no effect if the mean is 0."""

    follow_pace: ClassVar[tuple[str, ...]] = ("publish_ms", "publish_spread_ms")
    """The parameters whose values in a preset keep their share of the slot, if a scenario changes its length."""
    per_replica: ClassVar[tuple[str, ...]] = ("publish_ms", "publish_spread_ms")

    def __post_init__(self) -> None:
        for name in ("slot_ms", "aggregators", "boost_percent", "publish_ms", "publish_spread_ms"):
            if getattr(self, name) < 0:
                raise ValueError(f"`{name}` must not be negative")
        for name, most in (
            ("slots_per_epoch", MOST_VALIDATORS),
            ("aggregators", MOST_VALIDATORS),
            ("boost_percent", 100),
        ):
            if getattr(self, name) > most:
                raise ValueError(f"`{name}` must be at most {most}")
        if self.slots_per_epoch < 4:
            raise ValueError("`slots_per_epoch` must be at least 4, or one late block costs over a third of the votes")
        if not self.slots_per_epoch <= self.validators <= MOST_VALIDATORS:
            raise ValueError(f"`validators` must be from `slots_per_epoch` to {MOST_VALIDATORS}")


class SigningRecord(msgspec.Struct, frozen=True):
    """What a host has signed last, so that it breaks no slashing rule, even after a restart (EIP-3076)."""

    proposed_slot: int = 0
    voted_slot: int = -1
    source_epoch: int = 0


class ProposerSignature(msgspec.Struct, frozen=True):
    """The signature of a block's proposal, which is kept for those who fetch the block."""

    block: BlockId
    signature: bytes


class Gasper(ChainReplica):
    """One host of Gasper, with all its validators."""

    _unused_hooks = ("choose_timeout_ns", "choose_wait_ns")
    facts = ProtocolFacts(
        name="gasper",
        paper="Buterin et al., Combining GHOST and Casper, 2020",
        fault_bound="n > 3f",
        responsive="no",
        commit_delays="2 to 3 epochs",
        period="slot_ms",
        messages_per_block="O(n)",
        view_change="none",
        shape=Checkpoints(),
        one_vote_per=("view",),
        final_phase=ATTESTATION,
        by_stake=True,
        aggregates=True,
        common_coin=True,
    )
    Parameters = GasperParameters
    parameters: GasperParameters
    messages = (BeaconBlock, Attestation, Aggregates, Fetch, SignedAncestors, PeerTip)

    @classmethod
    def facts_with(cls, parameters: Any) -> ProtocolFacts:
        return replace(cls.facts, shape=Checkpoints(parameters.slots_per_epoch, parameters.slot_ms))

    @classmethod
    def view_name(cls, committee: Committee, view: int) -> str:
        return f"slot {view}"

    @classmethod
    def voting_validators(cls, committee: Committee, parameters: Any, replica: ReplicaId, view: int) -> int:
        duties = shared_duties(committee, parameters.validators, parameters.slots_per_epoch)
        return duties.of_slot(view).voters.get(replica, 0)

    def __init__(self, seat: Seat) -> None:
        super().__init__(seat)
        given = self.parameters
        self._duties = shared_duties(seat.committee, given.validators, given.slots_per_epoch)
        slot_ns = Checkpoints(given.slots_per_epoch, given.slot_ms).slot_ns(seat.delta_ns)
        rules = ChoiceRules(
            slot_ns,
            given.slots_per_epoch,
            self._duties.validators,
            given.boost_percent,
            given.overrule_late_blocks,
            self._duties.weightless,
        )
        self.choice = ForkChoice(rules)
        self._head = GENESIS
        self._signed = SigningRecord()
        self._signatures: dict[BlockId, bytes] = {}
        self._building: tuple[ChainTip, View] | None = None
        """The parent and the slot of the block that this host is about to publish."""
        self._pool: dict[int, list[SignedVotes]] = {}
        """The votes of this epoch and the last, by slot."""
        self._heard: dict[int, int] = {}
        """For each of those slots, the validators that have a vote in the pool."""
        self._uncounted: list[CountedVote] = []
        """This slot's votes, which the fork choice counts from the next slot on."""
        self._aggregated_slot = -1
        """The last slot in which an aggregator was heard to pass on another host's vote."""
        self._early: dict[tuple[ReplicaId, type[Message]], Message] = {}
        """Messages for the next slot, from hosts whose clock is ahead."""

    # Events

    def on_start(self, recovered: Recovered) -> None:
        self.recover_tree(recovered)
        self._signed = recovered.get(_SIGNED, self._signed)
        kept = (each for each in recovered.values() if isinstance(each, ProposerSignature))
        self._signatures = {each.block: each.signature for each in kept}
        self.choice.tick(self.now_ns)
        for block in sorted(blocks_in(recovered), key=lambda block: block.view):
            if self.tree.get(block.id, block.height) is not None:
                self._import(block)
        self.emit(SetTimer(_SLOT, -self.now_ns % self.choice.rules.slot_ns))

    def on_timer(self, timer: str) -> None:
        self._advance_clock()
        if timer == _SLOT:
            self._begin_slot()
        elif timer == _PUBLISH:
            self._publish()
        elif timer == _ATTEST:
            self._attest()
        elif timer == _AGGREGATE:
            self._aggregate(self.choice.slot)
        else:
            super().on_timer(timer)

    def on_message(self, sender: ReplicaId, message: Message) -> None:
        self._advance_clock()
        if type(message) is BeaconBlock:
            self._on_block(sender, message)
        elif type(message) is Attestation:
            vote = replace(message, signature=b"")
            self._on_votes(sender, message, SignedVotes(vote, (sender,), (message.signature,)))
        elif type(message) is Aggregates:
            for votes in message.collected:
                if votes.vote.view == self.choice.slot and votes.signers != (sender,):
                    self._aggregated_slot = self.choice.slot
                self._on_votes(sender, Aggregates((votes,)), votes)
        elif type(message) is SignedAncestors:
            self._on_signed_ancestors(sender, message)
        elif type(message) is PeerTip:
            self._on_tip(sender, message)
        else:
            super().on_message(sender, message)

    def on_held(self, block: Block) -> None:
        if self._import(block):
            self._follow_head()
            if block.view == self.choice.slot:
                self._attest()

    def answer_with(self, blocks: tuple[Block, ...]) -> Ancestors:
        # Only a Byzantine host that has forgotten its state lacks a signature.
        return SignedAncestors(blocks, tuple(self._signatures.get(block.id, b"") for block in blocks))

    # Duties

    def _advance_clock(self) -> None:
        choice, slot = self.choice, self.choice.slot
        choice.tick(self.now_ns)
        if choice.slot == slot:
            return
        for vote, validators in self._uncounted:
            choice.add_vote(vote, validators, in_block=False)
        for (sender, _), message in self._early.items():
            self.handle_later(sender, message)
        self._uncounted, self._early = [], {}
        for old in [each for each in self._pool if each < self._oldest_slot()]:
            del self._pool[old], self._heard[old]

    def _oldest_slot(self) -> int:
        return max(0, self.choice.epoch - 1) * self.parameters.slots_per_epoch

    def _begin_slot(self) -> None:
        choice, rules = self.choice, self.choice.rules
        self.emit(SetTimer(_SLOT, rules.slot_ns - choice.into_slot_ns))
        self._follow_head()
        if self.me in self._duties.of_slot(choice.slot).voters:
            self._set_timer_in_slot(_ATTEST, rules.deadline_ns)
        if self._lacked_aggregators(choice.slot - 1):
            self._aggregate(choice.slot - 1)
        if self.me in self._aggregators(choice.slot):
            self._set_timer_in_slot(_AGGREGATE, rules.slot_ns * AGGREGATE_DUE_BPS // 10_000)
        if choice.slot > self._signed.proposed_slot and self.leader(choice.slot) == self.me:
            self._publish()  # a block of the last slot that is still unpublished
            self._building = choice.parent_for_proposal(), View(choice.slot)
            self._set_timer_in_slot(_PUBLISH, self._draw_publication_ns())

    def _set_timer_in_slot(self, timer: str, into_slot_ns: int) -> None:
        self.emit(SetTimer(timer, max(0, into_slot_ns - self.choice.into_slot_ns)))

    def _aggregators(self, slot: int) -> list[ReplicaId]:
        return [*islice(self._duties.of_slot(slot).voters, self.parameters.aggregators)]

    def _lacked_aggregators(self, slot: int) -> bool:
        """Return True if this host sent a vote to the aggregators of `slot`, and has heard from none of them."""
        if slot <= self._aggregated_slot or not self.parameters.aggregators:
            return False
        return self.me in self._duties.of_slot(slot).voters and self.me not in self._aggregators(slot)

    def _aggregate(self, slot: int) -> None:
        if collected := tuple(_merge(self._pool.get(slot, ()))):
            self.emit(Broadcast(Aggregates(collected)))

    def _draw_publication_ns(self) -> int:
        mean_ns, spread_ns = round(1e6 * self.parameters.publish_ms), round(1e6 * self.parameters.publish_spread_ms)
        if not (mean_ns and spread_ns):
            return mean_ns
        return round(self.random.gammavariate((mean_ns / spread_ns) ** 2, spread_ns**2 / mean_ns))

    def _publish(self) -> None:
        if self._building is None:
            return
        (parent, slot), self._building = self._building, None
        payload = with_body(self.payload_for(parent.block), encode_votes(self._votes_to_include(parent, slot)))
        block = Block(parent.block.id, Height(parent.block.height + 1), slot, self.me, payload)
        self._signed = replace(self._signed, proposed_slot=slot)
        self.emit(Persist(_SIGNED, self._signed), Broadcast(BeaconBlock(block)))

    def _votes_to_include(self, parent: ChainTip, slot: int) -> list[SignedVotes]:
        """Return the votes that add the most validators to the chain of `parent`."""
        state = parent.state_in(slot // self.parameters.slots_per_epoch)
        gains: list[tuple[int, SignedVotes]] = []
        for votes in _merge(*pooled for earlier, pooled in self._pool.items() if earlier < slot):
            record = state.record_for(votes.vote)
            if record is not None and (new := self._validators(votes) & ~record.included):
                gains.append((new.bit_count(), votes))
        gains.sort(key=lambda gain: (gain[0], gain[1].vote.view), reverse=True)
        return [votes for _, votes in gains[:VOTES_PER_BLOCK]]

    def _attest(self) -> None:
        slot = self.choice.slot
        if slot <= self._signed.voted_slot or self.me not in self._duties.of_slot(slot).voters:
            return
        head = self.choice.head()
        link = head.state_in(self.choice.epoch).current
        if link.source.epoch < self._signed.source_epoch:  # the vote would surround an earlier one
            return
        self._signed = replace(self._signed, voted_slot=slot, source_epoch=link.source.epoch)
        vote = Attestation(ATTESTATION, View(slot), head.block.height, head.block.id, link.source, link.target)
        to = tuple(sorted({self.me, *self._aggregators(slot)})) if self.parameters.aggregators else None
        self.emit(Persist(_SIGNED, self._signed), Broadcast(vote, to))

    # Blocks and votes of others

    def _is_due(self, slot: int, sender: ReplicaId, message: Message) -> bool:
        """Return True if `slot` has begun. Otherwise keep `message` for the next slot, or reject it."""
        if slot == self.choice.slot + 1:
            self._early[sender, type(message)] = message
        elif slot > self.choice.slot:
            self.reject(sender, Reason.UNJUSTIFIED_VIEW)
        return slot <= self.choice.slot

    def _on_block(self, sender: ReplicaId, message: BeaconBlock) -> None:
        block = message.block
        if not self._is_due(block.view, sender, message):
            return
        if block.proposer != sender or not self._is_from_leader(block):
            self.reject(sender, Reason.WRONG_LEADER)
            return
        self._keep_signature(block, message.signature)
        if self.holds_or_waits(block.parent, block.height - 1, sender, message):
            self.hold_if_valid(sender, block)

    def _on_signed_ancestors(self, sender: ReplicaId, answer: SignedAncestors) -> None:
        if len(answer.blocks) != len(answer.proposer_signatures):
            self.reject(sender, Reason.MALFORMED)
        elif not all(block.view <= self.choice.slot and self._is_from_leader(block) for block in answer.blocks):
            self.reject(sender, Reason.WRONG_LEADER)
        else:
            for block, signature in zip(answer.blocks, answer.proposer_signatures, strict=True):
                self._keep_signature(block, signature)
            super().on_message(sender, answer)

    def _is_from_leader(self, block: Block) -> bool:
        return block.view > 0 and block.proposer == self.leader(block.view)

    def _keep_signature(self, block: Block, signature: bytes) -> None:
        if block.id not in self._signatures:
            self._signatures[block.id] = signature
            self.emit(Persist(f"signature/{block.id.hex()}", ProposerSignature(block.id, signature)))

    def _on_votes(self, sender: ReplicaId, message: Message, votes: SignedVotes) -> None:
        vote = votes.vote
        if vote.view < self._oldest_slot() or not self._is_due(vote.view, sender, message):
            return
        if not (validators := self._validators(votes)):
            self.reject(sender, Reason.MALFORMED)
            return
        heard = self._heard.get(vote.view, 0)
        if not validators & ~heard:
            return
        if vote.block not in self.choice.tips and not self.holds_or_waits(vote.block, vote.height, sender, message):
            return
        self._heard[vote.view] = heard | validators
        self._pool.setdefault(vote.view, []).append(votes)
        if vote.view == self.choice.slot:
            self._uncounted.append((vote, validators))
        elif self.choice.add_vote(vote, validators, in_block=False):
            self._follow_head()

    def _validators(self, votes: SignedVotes) -> int:
        """Return the validators that have cast `votes`; none if a signer has no duty, or the vote is malformed."""
        vote = votes.vote
        if (
            vote.phase != ATTESTATION
            or vote.view < 0
            or vote.view // self.parameters.slots_per_epoch != vote.target.epoch
        ):
            return 0
        return self._duties.of_slot(vote.view).validators_of(votes.signers)

    def _import(self, block: Block) -> bool:
        """Give a block and the votes in it to the fork choice. Return False if that refuses the block."""
        included = decode_votes(body_of(block))
        votes = [(each.vote, self._validators(each)) for each in (included or ())[:VOTES_PER_BLOCK]]
        if included is None or len(votes) < len(included) or not all(validators for _, validators in votes):
            self.reject(block.proposer, Reason.MALFORMED)
            return False
        if not self.choice.add_block(block, votes):
            return False
        for vote, validators in votes:
            self.choice.add_vote(vote, validators, in_block=True)
        return True

    def _follow_head(self) -> None:
        if (head := self.choice.head().block) is not self._head:
            self._head = head
            self.emit(Adopted(head))
        final = self.choice.tips[self.choice.final.block].block
        # The block is missing only if a third of the stake has finalised conflicting checkpoints.
        if final.height > self.tree.final.height and self.tree.get(final.id, final.height) is not None:
            self.commit(final)


def _merge(pooled: Iterable[SignedVotes]) -> Iterator[SignedVotes]:
    """Yield each distinct vote once, with all its signers."""
    signatures: dict[Attestation, dict[ReplicaId, bytes]] = {}
    for votes in pooled:
        signatures.setdefault(votes.vote, {}).update(zip(votes.signers, votes.signatures, strict=True))
    for vote, by_signer in signatures.items():
        yield SignedVotes(vote, tuple(by_signer), tuple(by_signer.values()))
