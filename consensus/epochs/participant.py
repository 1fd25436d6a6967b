"""The state machine of a host in a run with epochs or followers. It votes in its epochs, and follows the chain.

Each epoch is a new instance of the unmodified protocol, as in Aptos and Sui. The rules are:

1. A proposer stamps each block with its epoch and the time. A voter ignores a message with a block that is stamped
   with another epoch or with a time in its future.
2. An epoch's *last block* is the first committed block whose timestamp is at or past the epoch's scheduled end. Later
   blocks of the instance are discarded. The next epoch's first block continues with the transactions after it.
3. After committing, a voter signs an *attestation*: epoch, position and the digest of the whole chain. Attestations of
   the epoch's voters with more than f votes are a *proof*. Voters attest every block if there are followers. Otherwise
   they attest the last block, and some blocks shortly before it, for the incoming voters. With an application,
   those are the *checkpoints*, whose attestations also have the hash of the state.
4. A host commits a block only if its own instance committed it, or if a proof covers it.
5. A host leaves an epoch, and starts the next epoch's instance, only when it has the last block and its proof.
6. Every signature covers its epoch, and an instance gets only the messages of its own epoch's voters.
7. From one retry timeout after the scheduled end, a voter ignores the proposal of a block that is stamped before that
   end, unless its chain has not grown for a retry timeout. That timeout is longer than a view's.

**Safety** assumes that the Byzantine voters of each epoch have at most f votes, also after that epoch has ended: keys
are never erased. It assumes nothing about clocks or delays. By rule 6 each instance runs as if alone, so its honest
voters commit one sequence of blocks. The last block is a function of that sequence (rule 2), so they all cut it at the
same block. A proof includes an honest attestation, so it covers a prefix of the cut sequence, and by rule 4 all honest
hosts commit such prefixes. By rule 5 all honest voters of the next epoch start from the same last block, and induction
over the epochs gives one chain. Each block continues where the previous one ended, so no transaction is skipped or
committed twice. A wrong timestamp can only move the cut, for all hosts alike. Rules 1 and 7 only drop messages.
A host adopts a snapshot only if it has asked the sender, and if the restored state has the hash in the proof. By the
same induction that is the state of the honest voters, as far as the application's state root is collision resistant.

**Liveness** assumes the same as the protocol does in each epoch, that honest clocks are right, and that an honest host
with the proof stays reachable until the incoming voters have the state. The instance runs until a proof of its last
block exists, so it eventually commits an honest block that is stamped after the scheduled end. Then either all honest
voters commit the last block, and their repeated attestations make a proof, or some have left the instance, and those
have a proof. A host that makes no progress asks the voters in turn, and so gets blocks or a snapshot with that proof.
Rule 1 keeps Byzantine leaders from ending an epoch early. Rule 7 keeps them from postponing the end with old
timestamps: after one such commit the voters ignore the leader for long enough to replace it, even in PBFT. The rule
cannot stop the chain, because it lapses while the chain stands still, so a locked block can still be proposed again.
A peer that sends blocks slowly cannot hold a host back either, because the host regularly asks the other voters in turn
for blocks that are overdue. A follower does so only if its newest block is old; without epochs, the voters in turn send
it an old proof instead. No epoch is skipped, so a committee without a quorum stops the chain.

**Delays.** The *retry timeout* is the sum of the block interval, the view timeout and 2Δ. A leader that backdates its
blocks delays a handover by one retry timeout, and each further one by a few view timeouts. In PBFT, each block in
progress can add another timeout. A new voter waits for the state for about nine retry timeouts, plus the time that the
download would take at 100 Mbit/s, and then starts again with another host. A voter that is down at the end of its epoch
must first fetch the blocks that it missed, and may have to start over if it crashes again.
"""

import math
from collections import deque
from collections.abc import Sequence
from copy import replace
from typing import Final

import msgspec

from quorbit.consensus.effects import (
    Committed,
    Effect,
    Entered,
    Multicast,
    Persist,
    Reason,
    Rejected,
    Restored,
    Send,
    SetTimer,
    Settled,
)
from quorbit.consensus.epochs.chain_server import ChainServer, ExportState, LogEntry
from quorbit.consensus.epochs.download import Download
from quorbit.consensus.epochs.instance import Instance, MakeReplica
from quorbit.consensus.epochs.messages import (
    Attestation,
    BlockRange,
    FinalBlocks,
    FinalityProof,
    InEpoch,
    Proven,
    StatePart,
    StateSnapshot,
    SyncRequest,
    extend_digest,
)
from quorbit.consensus.epochs.state_transfer import ApplicationState, StateDownload
from quorbit.consensus.fetcher import Fetcher, Timing
from quorbit.consensus.fetching import SYNC_SHARES, RateLimit
from quorbit.consensus.membership import Membership, timestamp_ns
from quorbit.consensus.messages import GENESIS, MIN_ANSWER_BYTES, Block, Message
from quorbit.consensus.replica import NOTHING, Recovered, RouteRate, without_queues
from quorbit.consensus.types import Committee, ReplicaId

EARLY_MESSAGES: Final = 64
"""Number of the newest messages per sender that a voter keeps for an epoch that it has not started yet."""
ATTESTED_AHEAD: Final = 4096
"""Number of positions beyond its own chain for which a voter keeps attestations."""
LEAD_STAGES: Final = 6
"""Number of blocks that are attested for incoming voters before an epoch's last block."""
OVERDUE_RETRIES: Final = 8
"""Number of retry timeouts between two requests for overdue blocks, or two reminders to followers."""
_RETRY, _ATTEST, _PART, _SERVE = "sync", "attest", "part ", "serve "


class SyncRules(msgspec.Struct, frozen=True, kw_only=True):
    """The timing and sizes with which hosts follow the chain and take over from the previous committee."""

    retry_ns: int
    """Time without progress after which a host asks another voter."""
    lead_ns: int = 0
    """Time before an epoch's scheduled end from which incoming voters get the state and follow the chain."""
    state_bytes: int | None = None
    """Size of a snapshot; None if the application decides, or if there is no state."""
    transfer_ns: int = 0
    """Time that a host allows for the transfer of a snapshot, beyond `retry_ns`."""
    delta_ns: int = 0

    @property
    def timing(self) -> Timing:
        """The constants for fetching final blocks. A silent peer may just have nothing new, so there is no backoff."""
        return Timing(self.retry_ns, self.retry_ns, OVERDUE_RETRIES * self.retry_ns, self.retry_ns // 4)


class ChainHead(msgspec.Struct, array_like=True):
    """The end of a host's committed chain. A copy is persisted after each change."""

    epoch: int = 0
    """The epoch that the host is in: the first one for whose last block it has no proof."""
    base: int = 0
    """The position of the last block of the previous epoch."""
    position: int = 0
    digest: bytes = b""
    block: Block = GENESIS
    anchor: Block = GENESIS
    """The last block of the previous epoch; genesis if the host joined the epoch through a snapshot."""
    has_state: bool = False
    """True if the host has received a snapshot during this epoch, and follows the chain from there."""


class _Probes(msgspec.Struct, gc=False):
    """A host's regular requests for overdue blocks, or a voter's reminders. Both expose a source that is too slow."""

    count: int = 0
    last_ns: int = 0
    peer: ReplicaId | None = None
    """The voter that was asked last, until it sends blocks."""


class Participant:
    """The state machine of one host in a run where not every host votes all the time.

    In the epochs in which the host votes, it runs the protocol. In other epochs it gets any final blocks that it needs
    from the voters.
    """

    # Slots keep the state of thousands of followers small, and so in the processor's cache.
    __slots__ = (
        "_application",
        "_asked",
        "_asked_for_state",
        "_attestations",
        "_closed",
        "_committee",
        "_deferred",
        "_download",
        "_early",
        "_effects",
        "_fetcher",
        "_follows",
        "_grown_ns",
        "_head",
        "_instance",
        "_last_request",
        "_make",
        "_me",
        "_membership",
        "_newest_epoch",
        "_now_ns",
        "_polled",
        "_probes",
        "_rules",
        "_seats",
        "_sends",
        "_server",
        "_shown",
        "_source",
        "_stale_from_ns",
        "_stamps",
        "_state_due_ns",
        "_terms",
        "_transfers",
        "_unattested",
        "_wrap",
    )

    def __init__(
        self,
        me: ReplicaId,
        membership: Membership,
        committee: Committee,
        rules: SyncRules,
        make: MakeReplica,
        wrap: type[InEpoch],
        export_state: ExportState,
        application: ApplicationState | None = None,
        route_bytes_per_s: RouteRate = without_queues,
    ) -> None:
        """Create the state machine of the host `me`."""
        # `committee` gives the voting power of each seat, which is the same in all epochs.
        self._me, self._membership, self._committee, self._rules = me, membership, committee, rules
        self._make, self._wrap, self._application = make, wrap, application
        self._follows = me in membership.follower_set
        self._terms = membership.terms.get(me, [])
        self._stamps = membership.length_ns is not None
        self._head = ChainHead()
        self._seats = membership.seats[0]
        self._closed = False
        """True if the host has committed the last block of its epoch, and waits for the proof."""
        self._instance: Instance | None = None
        self._server = ChainServer(
            rules.retry_ns, export_state, RateLimit(rules.delta_ns, route_bytes_per_s, SYNC_SHARES)
        )
        self._deferred: dict[ReplicaId, SyncRequest] = {}
        """The newest request of each peer that has to wait for its share of the route."""
        self._attestations: dict[int, dict[ReplicaId, Attestation]] = {}
        self._early: dict[ReplicaId, deque[InEpoch | Attestation]] = {}
        self._now_ns = 0
        self._effects: list[Effect] = []
        self._sends: list[Effect] = []
        """Messages that go last. Signing takes time, and a crash in that time must not split a commit from its
        persistence."""
        self._source: ReplicaId | None = None
        """The host that last sent new blocks."""
        self._fetcher: Fetcher | None = None
        """The fetch of final blocks, or the search for a peer with the state; None while the host is up to date."""
        self._last_request = me, MIN_ANSWER_BYTES
        """The peer and the size of the latest request. A new fetch from that peer need not begin small."""
        self._state_due_ns = 0
        """The time until which the host asks no other peer, because a state is on its way."""
        self._asked_for_state: list[ReplicaId] = []
        """The receiver of each request for the state since the last snapshot arrived."""
        self._asked: set[ReplicaId] = set()
        """The peers that may answer with a snapshot."""
        self._transfers: dict[ReplicaId, StateDownload] = {}
        self._unattested: list[Attestation] = []
        """The attestations of checkpoints that wait for the application to apply their blocks."""
        self._polled: ReplicaId | None = None
        """The host that the latest retry asked."""
        self._shown = 0
        """The highest position that any proof has shown."""
        self._grown_ns = 0
        """The time at which the chain last grew."""
        self._newest_epoch = 0
        """The highest epoch that any proof has shown."""
        self._download = Download()
        self._probes = _Probes()
        self._stale_from_ns = math.inf
        """The time from which a block that is stamped before this epoch's end counts as backdated."""

    # Events

    def start(self, recovered: Recovered, now_ns: int) -> Sequence[Effect]:
        self._now_ns = now_ns
        head = self._head = replace(recovered.get("head", self._head))
        self._closed = head.position > head.base and self._membership.closes_epoch(head.block)
        self._grown_ns = self._probes.last_ns = now_ns
        self._server.recover(recovered)
        self._enter_epoch(recovered)
        return self._drain()

    def receive(self, sender: ReplicaId, message: Message, now_ns: int) -> Sequence[Effect]:
        if type(message) is self._wrap:
            # The common case comes first and avoids further calls, because most votes have no effect.
            instance, seat = self._instance, self._seats.get(sender)
            if instance is not None and seat is not None and message.epoch == self._head.epoch:
                if self._stamps and message.newest_ns > now_ns:
                    return [Rejected(sender, Reason.MALFORMED)]
                if now_ns >= self._stale_from_ns and self._is_backdated(message, now_ns):
                    return NOTHING  # not rejected, because an honest proposal may be this late too
                effects = instance.replica.receive(seat, message.unwrapped, now_ns)
                if not effects:
                    return NOTHING
                self._now_ns = now_ns
                self._take(instance, effects)
                return self._drain()
        elif type(message) is FinalBlocks and not self._terms and (shared := self._follow(sender, message, now_ns)):
            return shared
        self._now_ns = now_ns
        if isinstance(message, Proven):
            self._on_proven(sender, message)
        elif isinstance(message, SyncRequest):
            self._serve(sender, message)
        elif isinstance(message, InEpoch | Attestation):
            self._on_voters_message(sender, message)
        elif isinstance(message, StatePart):
            self._on_state_part(sender, message)
        return self._drain()

    def fire(self, timer: str, now_ns: int) -> Sequence[Effect]:
        self._now_ns = now_ns
        if timer == _RETRY:
            self._retry()
        elif timer == _ATTEST:
            self._attest_checkpoints()
        elif timer.startswith(_PART):
            self._request_part(ReplicaId(int(timer.removeprefix(_PART))))
        elif timer.startswith(_SERVE):
            if (peer := ReplicaId(int(timer.removeprefix(_SERVE)))) in self._deferred:
                self._serve(peer, self._deferred[peer])
        elif self._instance is not None:
            self._take(self._instance, self._instance.fire(timer, now_ns))
        return self._drain()

    def _drain(self) -> Sequence[Effect]:
        effects, self._effects = self._effects, []
        if self._sends:
            effects += self._sends
            self._sends = []
        return effects or NOTHING

    def _serve(self, peer: ReplicaId, request: SyncRequest) -> None:
        """Answer a peer that catches up, as soon as its share of the route allows."""
        if request.wants != "proof":
            self._deferred.pop(peer, None)
        if wait_ns := self._server.wait_ns(peer, request, self._now_ns):
            self._deferred[peer] = request
            self._effects.append(SetTimer(f"{_SERVE}{peer}", wait_ns))
            return
        self._sends += self._server.answer(peer, request, self._now_ns, follows=peer in self._membership.follower_set)
        if peer in self._seats and not self._head.base < request.position <= self._head.position:
            # This voter is ahead, or has yet to start the epoch and will then get its blocks through the protocol.
            self._server.subscribers.pop(peer, None)

    # Voting

    def _enter_epoch(self, recovered: Recovered) -> None:
        """Start the protocol if this host votes in its current epoch, and handle the messages that came early."""
        membership, epoch = self._membership, self._head.epoch
        seats = self._seats = membership.seats[epoch]
        self._instance, self._attestations = None, {}
        self._server.subscribers = {}
        end_ns = membership.end_ns(epoch)
        self._stale_from_ns = end_ns + self._rules.retry_ns if end_ns is not None and self._committee.f else math.inf
        self._set_retry_timer()
        if self._me not in seats:
            return
        # The followers are divided among the voters.
        others = [host for host in membership.followers if host not in seats]
        self._server.subscribers = dict.fromkeys(others[seats[self._me] :: len(seats)])
        replica = self._make(epoch, self._head.anchor)
        instance = self._instance = Instance(replica, epoch, membership.committees[epoch], self._wrap)
        self._take(instance, instance.start(recovered, self._now_ns))
        early, self._early = self._early, {}
        for sender, messages in early.items():
            for message in messages:
                self._on_voters_message(sender, message)

    def _is_backdated(self, message: InEpoch, now_ns: int) -> bool:
        """Return True if `message` proposes a block that would not end the epoch, although the chain is growing."""
        block = message.proposes()
        growing = now_ns < self._grown_ns + self._rules.retry_ns
        return growing and block is not None and not self._membership.closes_epoch(block)

    def _on_voters_message(self, sender: ReplicaId, message: InEpoch | Attestation) -> None:
        """Handle a voter's message of the current epoch. Keep one of a later epoch, and drop an earlier one."""
        epoch, seats = message.epoch, self._membership.seats
        if not 0 <= epoch < len(seats) or sender not in seats[epoch] or self._me not in seats[epoch]:
            self._effects.append(Rejected(sender, Reason.UNKNOWN))
        elif epoch > self._head.epoch:
            self._early.setdefault(sender, deque(maxlen=EARLY_MESSAGES)).append(message)
        elif epoch < self._head.epoch or self._instance is None:
            pass
        elif isinstance(message, Attestation):
            self._on_attestation(sender, message)
        elif message.newest_ns <= self._now_ns:
            seat = self._seats[sender]
            self._take(self._instance, self._instance.replica.receive(seat, message.unwrapped, self._now_ns))

    def _take(self, instance: Instance, effects: Sequence[Effect]) -> None:
        """Add the blocks that this epoch's replica commits to the chain, and pass its other effects on."""
        for effect in effects:
            if type(effect) is Committed:
                self._on_commit(effect.block)
            elif not (self._closed and type(effect) in (Entered, Settled)):  # observers take these for the next epoch's
                self._effects.append(instance.translate(effect))

    def _on_commit(self, block: Block) -> None:
        """Append a committed block, unless the epoch's last block is committed or a peer has supplied this one."""
        head = self._head
        if self._closed or (self._stamps and head.base + block.height <= head.position):
            return
        is_checkpoint = self._append(block, extend_digest(head.digest, block))
        self._persist_head()
        if self._membership.followers or is_checkpoint:
            self._attest(is_checkpoint)

    def _is_for_incoming(self, previous_ns: int, block_ns: int) -> bool:
        """Return True if a new block should be proven final, to help the next epoch's voters catch up.

        A few blocks near the end of each epoch are chosen, by their timestamps. `block_ns` is this block's timestamp,
        and `previous_ns` is its parent's.
        """
        return self._lead_stage(block_ns) > self._lead_stage(previous_ns)

    def _lead_stage(self, stamp_ns: int) -> int:
        """Return a countdown stage for the time `stamp_ns`, which rises from 0 to `LEAD_STAGES` as the epoch nears its
        end.

        Stage 1 begins when the next epoch's voters start to catch up. The stage goes up whenever the remaining time
        halves.
        """
        # Halving means that few proofs suffice, and that few blocks remain for the last proof.
        end_ns = self._membership.end_ns(self._head.epoch)
        return (
            0 if end_ns is None else min(LEAD_STAGES, (self._rules.lead_ns // max(1, end_ns - stamp_ns)).bit_length())
        )

    def _attest(self, is_checkpoint: bool) -> None:
        head = self._head
        attestation = Attestation(head.epoch, head.position, head.digest)
        if is_checkpoint and self._application is not None:
            # The application gets the block only after this event.
            self._unattested.append(attestation)
            self._effects.append(SetTimer(_ATTEST, 0))
        else:
            self._sends.append(Multicast(attestation, self._membership.committees[head.epoch]))

    def _attest_checkpoints(self) -> None:
        assert self._application is not None, "only its checkpoints wait"
        for each in self._unattested:
            hashes = each.digest + self._application.state_hash(each.position, self._now_ns)
            voters = self._membership.committees[each.epoch]
            self._sends.append(Multicast(Attestation(each.epoch, each.position, hashes), voters))
        self._unattested.clear()

    def _on_attestation(self, sender: ReplicaId, attestation: Attestation) -> None:
        """Record a voter's signed statement of what it has committed in the current epoch."""
        position = attestation.position
        if not self._server.proven < position <= self._head.position + ATTESTED_AHEAD:
            return
        received = self._attestations.setdefault(position, {})
        received.setdefault(sender, attestation)
        entry = self._server.entries.get(position)
        if entry is None or (self._committee.stakes is None and len(received) <= self._committee.f):
            return
        for hashes in dict.fromkeys(each.hashes for each in received.values() if each.digest == entry.digest):
            signers = tuple(sorted(host for host, each in received.items() if each.hashes == hashes))
            if self._is_enough(attestation.epoch, signers):
                signatures = tuple(received[host].signature for host in signers)
                self._on_proof(FinalityProof(attestation.epoch, position, hashes, signers, signatures))
                return

    def _is_enough(self, epoch: int, signers: tuple[ReplicaId, ...]) -> bool:
        """Return True if all `signers` are voters of `epoch`, and their voting power exceeds f."""
        if not 0 <= epoch < len(self._membership.seats):
            return False
        seats, distinct = self._membership.seats[epoch], set(signers)
        if not seats.keys() >= distinct:
            return False
        committee = self._committee
        return (
            committee.votes([seats[host] for host in distinct]) if committee.stakes else len(distinct)
        ) > committee.f

    # The chain

    def _append(self, block: Block, digest: bytes) -> bool:
        """Commit the next block, and return True if it is attested for incoming voters.

        `digest` is the hash of the whole chain including the block.
        """
        head, previous_ns = self._head, timestamp_ns(self._head.block)
        if self._terms:
            self._effects.append(self._server.append(LogEntry(head.position + 1, block, head.digest, digest)))
        head.position, head.digest, head.block = head.position + 1, digest, block
        self._closed = self._stamps and self._membership.closes_epoch(block)
        self._grown_ns = self._now_ns
        if self._fetcher is not None:
            self._fetcher.unanswered = 0
        self._effects.append(Committed(block))
        is_checkpoint = self._closed or self._is_for_incoming(previous_ns, timestamp_ns(block))
        if is_checkpoint and self._application is not None and self._terms:
            self._application.keep_state(head.position)
        return is_checkpoint

    def _persist_head(self) -> None:
        self._effects.append(Persist("head", replace(self._head)))

    def _on_proof(self, proof: FinalityProof) -> None:
        """Store and pass on a new proof of finality. After the epoch's last block, move to the next epoch."""
        head, server = self._head, self._server
        last = self._closed and proof.position == head.position
        if self._terms:
            before = server.proven
            self._effects.append(server.add_proof(proof, self._now_ns))
            self._attestations = {at: each for at, each in self._attestations.items() if at > proof.position}
            if self._instance is not None:
                self._sends += server.push(before)
                self._offer(proof, last=last)
                if not self._stamps and self._now_ns >= self._probes.last_ns + OVERDUE_RETRIES * self._rules.retry_ns:
                    self._remind_followers()
        if last:
            head.epoch, head.base, head.anchor, head.has_state = head.epoch + 1, head.position, head.block, False
            self._closed = False
            self._persist_head()
            self._enter_epoch({})

    def _remind_followers(self) -> None:
        """Send an old proof of finality to another voter's followers, so that those with a slow source notice it.

        This is for runs without epochs, whose blocks have no timestamps. Successive calls rotate through the voters.
        """
        # One multicast replaces a request from each follower, which would need routes from all of them.
        n, followers = len(self._seats), self._membership.followers
        self._probes.last_ns, self._probes.count = self._now_ns, self._probes.count + 1
        seat = (self._seats[self._me] + 1 + self._probes.count % max(1, n - 1)) % n
        if (proof := self._server.overdue_proof(self._now_ns)) is not None and (share := followers[seat::n]):
            self._sends.append(Multicast(Proven(proof), share))

    def _offer(self, proof: FinalityProof, *, last: bool) -> None:
        """Near the end of an epoch, send a `proof` that a block is final to the hosts involved in the change of
        committee.

        Set `last` for the epoch's last block, whose proof goes to all old and new voters. Any other proof goes to at
        most one new voter.
        """
        committees, end_ns = self._membership.committees, self._membership.end_ns(proof.epoch)
        if end_ns is None or self._now_ns < end_ns - self._rules.lead_ns:
            return
        if last:
            both = {*committees[proof.epoch], *committees[proof.epoch + 1]} - {self._me}
            self._sends.append(Multicast(Proven(proof), tuple(sorted(both))))
            return
        if self._application is not None and not proof.state_hash:
            return  # the new voter would ask for a state that may not exist yet
        # The pairing rotates, so that a voter that is down delays an incoming voter by one proof only.
        turn = self._lead_stage(timestamp_ns(self._server.entries[proof.position].block))
        host = committees[proof.epoch + 1][(self._seats[self._me] + turn) % len(self._seats)]
        if host not in self._seats and host not in self._membership.follower_set:
            self._sends.append(Send(host, Proven(proof)))

    # Following

    @property
    def _needs_state(self) -> bool:
        """True if this host has not kept up with its current epoch, and needs a state snapshot to continue."""
        return not (self._follows or self._head.has_state or self._instance is not None)

    @property
    def _next_term(self) -> int | None:
        """The current or next epoch in which this host votes; None if it never votes again."""
        # Epochs that a proof has shown to be over are skipped.
        first = max(self._head.epoch, self._newest_epoch)
        return next((epoch for epoch in self._terms if epoch >= first), None)

    def _on_proven(self, sender: ReplicaId, message: Proven) -> None:
        head, proof = self._head, message.proof
        has_blocks = isinstance(message, FinalBlocks)
        if not self._is_enough(proof.epoch, proof.signers):
            self._effects.append(Rejected(sender, Reason.WEAK_CERTIFICATE))
        elif has_blocks and not message.digests:  # type: ignore[attr-defined]
            self._effects.append(Rejected(sender, Reason.MALFORMED))
        elif proof.position <= head.position:
            if self._closed and (proof.epoch, proof.digest) == (head.epoch, head.digest):
                self._on_proof(proof)
            elif has_blocks and proof.epoch == head.epoch and (sender != self._source or self._instance is not None):
                self._sends.append(Send(sender, SyncRequest(head.position, "nothing")))
            is_asked = self._fetcher is not None and sender == self._fetcher.peer
            if isinstance(message, FinalBlocks) and (message.more or is_asked):
                self._fetch_on(sender, more=message.more)  # another peer has sent these blocks first
        elif self._instance is not None and not self._stamps:
            pass  # a committee that never changes catches up through its protocol
        elif isinstance(message, StateSnapshot):
            self._on_snapshot(sender, message)
        elif isinstance(message, FinalBlocks) and self._continues_chain(message):
            self._on_blocks(sender, message)
        elif isinstance(message, BlockRange) and not self._needs_state:
            self._on_block_range(sender, message)
        else:
            self._on_gap(sender, proof)

    def _follow(self, sender: ReplicaId, message: FinalBlocks, now_ns: int) -> Sequence[Effect]:
        """Commit the block in `message` if it is simply the next one of this host's epoch, and return the effects.

        Returns no effects for any other message. This is a shortcut for hosts that never vote.
        """
        # A run may have a million such deliveries. Hosts with the same chain reach the same result, so all receivers in
        # one process share the checks and the effects.
        head, proof = self._head, message.proof
        if message.before != head.digest or proof.epoch != head.epoch or self._fetcher is not None:
            return NOTHING
        effects = message.follower_effects
        if not effects:
            if proof.position != head.position + 1 or message.more or len(message.digests) != 1:
                return NOTHING
            block = message.blocks[0]
            if self._closed or self._membership.closes_epoch(block) or not self._is_enough(proof.epoch, proof.signers):
                return NOTHING
            after = replace(head, position=proof.position, digest=proof.digest, block=block)
            effects += Committed(block), Persist("head", after)
        head.position, head.digest, head.block = proof.position, proof.digest, message.blocks[0]
        self._source, self._grown_ns = sender, now_ns
        return tuple(effects)

    def _continues_chain(self, message: FinalBlocks) -> bool:
        """Return True if the blocks in `message` are from this host's epoch and connect to its chain without a gap."""
        proof = message.proof
        return proof.epoch == self._head.epoch and proof.position - len(message.blocks) <= self._head.position

    def _on_blocks(self, sender: ReplicaId, message: FinalBlocks) -> None:
        """Commit the final blocks in `message` that this host does not have yet.

        The caller must have checked their proof, and that they continue this host's chain.
        """
        new = message.proof.position - self._head.position
        for block, digest in zip(message.blocks[-new:], message.digests[-new:], strict=True):
            self._append(block, digest)
        self._persist_head()
        self._source = sender
        self._on_proof(message.proof)
        self._fetch_on(sender, more=message.more)

    def _fetch_on(self, sender: ReplicaId, *, more: bool) -> None:
        """Continue or end the fetch after blocks from `sender`, which says whether it has `more`."""
        self._drop_idle_fetch()
        if more and sender == self._probes.peer:
            # The source has fallen behind. Each voter is probed in turn, so liars cannot always take over like this.
            self._fetcher = self._probes.peer = None
        if not more and self._head.position >= self._shown:
            # Nothing is missing. A peer that had nothing new when it was asked sends this later, and is not slow.
            self._fetcher = None
        fetcher = self._fetcher
        if fetcher is not None and not fetcher.answered(sender, self._now_ns, fetcher.max_bytes if more else 0):
            return
        if more and not self._needs_state:
            self._ask_next("blocks", first=sender)
        elif self._head.position >= self._shown:
            self._fetcher = None

    def _drop_idle_fetch(self) -> None:
        """End a fetch that has timed out, if no proof shows that anything is missing. Its peer had nothing new."""
        if self._fetcher is not None and self._fetcher.due_ns <= self._now_ns and self._head.position >= self._shown:
            self._fetcher = None

    def _on_block_range(self, sender: ReplicaId, message: BlockRange) -> None:
        """Collect final blocks that arrive newest first, and commit them once they reach this host's chain."""
        head, download = self._head, self._download
        if not download.collect(message, head.position, head.epoch):
            self._on_gap(sender, message.proof)
            return
        if (complete := download.take_complete(head.position)) is None:
            self._shown = max(self._shown, message.proof.position)
            self._fetch_on(sender, more=True)
        else:
            self._on_blocks(sender, complete)

    def _on_snapshot(self, sender: ReplicaId, snapshot: StateSnapshot) -> None:
        """Take a requested snapshot, or its first part. Its proof of finality must have been checked."""
        if self._follows or len(snapshot.blocks) > 1 or sender not in self._asked:
            self._effects.append(Rejected(sender, Reason.UNREQUESTED))
            return
        self._asked.remove(sender)
        if snapshot.more:
            turn_ns = (OVERDUE_RETRIES * self._rules.retry_ns + self._rules.transfer_ns) * (1 + len(self._transfers))
            timing = self._rules.timing._replace(turn_ns=turn_ns, queueing_ns=self._rules.delta_ns // 4)
            fetcher = Fetcher(self._me, (sender,), sender, self._now_ns, timing)
            self._transfers[sender] = StateDownload(snapshot, fetcher, self._now_ns + turn_ns)
            self._request_part(sender)
        else:
            self._restore(sender, snapshot)

    def _request_part(self, peer: ReplicaId) -> None:
        """Ask `peer` for the next part of its state. While parts arrive, no other peer is asked until its turn ends."""
        if not self._is_receiving_state(peer):
            return
        transfer = self._transfers[peer]
        self._sends.append(Send(peer, transfer.request(self._now_ns)))
        self._effects.append(SetTimer(f"{_PART}{peer}", transfer.fetcher.due_ns - self._now_ns))
        if transfer.fetcher.unanswered == 1:
            self._state_due_ns = max(self._state_due_ns, min(transfer.fetcher.due_ns, transfer.turn_ends_ns))

    def _is_receiving_state(self, peer: ReplicaId) -> bool:
        transfer = self._transfers.get(peer)
        return transfer is not None and transfer.position > self._head.position and not transfer.fetcher.exhausted

    def _on_state_part(self, sender: ReplicaId, part: StatePart) -> None:
        transfer = self._transfers.get(sender)
        if transfer is None or transfer.position <= self._head.position or not transfer.add(part, self._now_ns):
            return  # an honest peer's part may be late, or arrive twice
        if part.more:
            self._request_part(sender)
        else:
            self._restore(sender, self._transfers.pop(sender).assemble())

    def _restore(self, sender: ReplicaId, snapshot: StateSnapshot) -> None:
        """Jump ahead to the state in a complete `snapshot`, if it is the state that the proof covers."""
        head, proof, block = self._head, snapshot.proof, snapshot.blocks[-1]
        if self._application is not None and not self._application.adopt(
            snapshot.state, proof.state_hash, self._now_ns
        ):
            self._effects.append(Rejected(sender, Reason.WRONG_STATE))
            if self._asked_for_state[-1:] == [sender]:
                self._state_due_ns = 0
            return
        entering = proof.epoch != head.epoch
        if entering:
            head.epoch, head.base, head.anchor = proof.epoch, proof.position - block.height, GENESIS
            self._instance = None
        head.position, head.digest, head.has_state = proof.position - 1, snapshot.before, True
        self._effects.append(Restored(proof.position, block, snapshot.state))
        self._append(block, proof.digest)
        self._persist_head()
        self._source, self._state_due_ns, self._fetcher = sender, 0, None
        self._asked_for_state.clear()
        self._transfers.clear()
        self._on_proof(proof)
        if head.epoch == proof.epoch:
            if entering:
                self._enter_epoch({})
            self._ask_next("blocks", first=sender)
            self._set_retry_timer()

    def _on_gap(self, sender: ReplicaId, proof: FinalityProof) -> None:
        """Request the missing blocks or a state snapshot, because `proof` shows that this host is behind `sender`."""
        in_transit = self._expects_push
        if not self._needs_state:
            self._drop_idle_fetch()
        self._newest_epoch, self._shown = max(self._newest_epoch, proof.epoch), max(self._shown, proof.position)
        if in_transit or self._now_ns < self._awaited_until_ns:
            return
        term = self._next_term
        if not self._needs_state:
            self._ask_next("blocks", first=sender if self._can_serve(sender) else None)
        elif term is None or proof.epoch < term - 1:
            pass  # the state of an earlier epoch would have to be fetched again
        elif sender not in self._asked_for_state or sender == self._polled:
            # A host that failed to send the state gets another request only in its turn, however many proofs it sends.
            self._asked_for_state.append(sender)
            self._polled = None
            self._request(sender, "state")
            transfer_ns = self._rules.transfer_ns * len(self._asked_for_state)
            self._state_due_ns = self._now_ns + self._rules.retry_ns + transfer_ns

    @property
    def _expects_push(self) -> bool:
        """True if this host, catching up to vote later, need not ask because a peer is probably sending blocks."""
        # A proof alone overtakes the blocks. Their sender therefore has until the next proof, or the epoch's end.
        head = self._head
        early = self._now_ns < (self._membership.end_ns(head.epoch) or 0)
        return early and head.has_state and self._instance is None and head.position >= self._shown

    @property
    def _awaited_until_ns(self) -> int:
        """The time until which this host waits for blocks or a state that it has requested."""
        fetcher = None if self._needs_state else self._fetcher
        return max(self._state_due_ns, 0 if fetcher is None else fetcher.due_ns)

    def _ask_next(self, wants: str, first: ReplicaId | None = None) -> ReplicaId:
        """Send the fetch's next request, and return its receiver. A new fetch begins with `first`, if that is given."""
        peers = self._peers() or [self._me if first is None else first]
        if self._fetcher is None:
            first = peers[1 % len(peers)] if first is None else first
            self._fetcher = Fetcher(self._me, peers, first, self._now_ns, self._rules.timing)
            if self._last_request[0] == first:
                self._fetcher.max_bytes = self._last_request[1]
        self._fetcher.peers = peers
        if not (self._fetcher.in_flight or self._can_serve(self._fetcher.peer)):
            self._fetcher.pass_turn()  # the last answer ended an epoch, and this peer does not vote in the next
        peer = self._fetcher.ask(self._now_ns)
        self._last_request = peer, self._fetcher.max_bytes
        self._request(peer, wants, self._fetcher.max_bytes)
        return peer

    def _request(self, peer: ReplicaId, wants: str, max_bytes: int = MIN_ANSWER_BYTES) -> None:
        if wants != "proof":
            if self._is_receiving_state(peer):
                return  # a new snapshot would replace the parts that have arrived
            self._asked.add(peer)
        # A host without the proof of its last block asks for that block again, which brings the proof.
        position = self._head.position - self._closed
        self._sends.append(Send(peer, SyncRequest(position, wants, max_bytes, self._download.missing_until(position))))

    def _retry(self) -> None:
        """Ask another peer for what is missing, if the chain has not grown for a while."""
        if self._now_ns < self._grown_ns + self._rules.retry_ns:
            self._drop_idle_fetch()
        if self._now_ns >= self._probes.last_ns + OVERDUE_RETRIES * self._rules.retry_ns and self._relies_on_source:
            self._request_overdue()
        # Blocks that arrive unasked do not postpone a fetch of others that are known to be missing.
        is_behind = self._fetcher is not None and self._head.position < self._shown and not self._needs_state
        due_ns = max(0 if is_behind else self._grown_ns + self._rules.retry_ns, self._awaited_until_ns)
        if due_ns > self._now_ns:
            self._effects.append(SetTimer(_RETRY, due_ns - self._now_ns))
            return
        # The attestation of the epoch's last block may have been lost, so repeat it.
        if self._closed and self._instance is not None:
            self._attest(is_checkpoint=True)
        if self._follows or self._head.has_state or self._next_term is not None or self._instance is not None:
            self._polled = self._ask_next("proof" if self._needs_state else "blocks")
        self._set_retry_timer()

    @property
    def _relies_on_source(self) -> bool:
        """True if this host may depend on one peer for its blocks: it does not vote, or its epoch should be over."""
        if self._instance is None and self._follows:
            # A recent timestamp shows that the source keeps up. Without timestamps, the voters send reminders.
            return self._stamps and self._now_ns > timestamp_ns(self._head.block) + self._rules.retry_ns
        if self._instance is None:
            return not self._needs_state
        return self._membership.scheduled_epoch(self._now_ns) > self._head.epoch

    def _request_overdue(self) -> None:
        """Ask the next voter to take over if this host is far behind, even though its chain may be growing."""
        # This rotation has its own counter, because a source that seems to keep up ends each fetch.
        peers, probes = self._peers(), self._probes
        probes.last_ns, probes.count = self._now_ns, probes.count + 1
        probes.peer = peers[probes.count % len(peers)]
        self._request(probes.peer, "overdue")

    def _peers(self) -> list[ReplicaId]:
        """Return the voters that may have the blocks or the state that this host needs."""
        membership, term = self._membership, self._next_term
        epochs = {membership.scheduled_epoch(self._now_ns)}
        epochs |= set() if self._needs_state else {self._head.epoch}
        epochs |= set() if term is None or self._now_ns < membership.begin_ns(term) else {max(0, term - 1), term}
        if self._needs_state and term is not None:
            epochs |= set(range(max(0, term - 2), term))  # the chain may be late
        n, committees = self._committee.n, [membership.committees[epoch] for epoch in sorted(epochs)]
        # A host that votes in several of these epochs has only one turn, because it may be down.
        hosts = dict.fromkeys(voters[(self._me + turn) % n] for turn in range(n) for voters in committees)
        return [host for host in hosts if host != self._me and self._can_serve(host)]

    def _can_serve(self, peer: ReplicaId) -> bool:
        """Return True if this host can catch up from `peer`.

        A follower needs every block, so it can only ask the voters of its epoch and other followers. Any other host can
        ask any peer.
        """
        return not self._follows or peer in self._seats or peer in self._membership.follower_set

    def _set_retry_timer(self) -> None:
        """Schedule the next check for progress, unless this host has nothing to wait for."""
        membership, term = self._membership, self._next_term
        due_ns: int | None = self._now_ns
        if self._instance is not None or self._head.has_state:
            # Until the end, a voter catches up through its protocol, and an incoming voter is sent proofs.
            due_ns = membership.end_ns(self._head.epoch)
        elif self._needs_state:
            due_ns = None if term is None else membership.begin_ns(term)
        if due_ns is not None:
            # The wait doubles, up to eight times, for each committee that has been asked in vain.
            attempts = 0 if self._fetcher is None else self._fetcher.unanswered
            wait_ns = self._rules.retry_ns << min(3, attempts // (2 * self._committee.n))
            self._effects.append(SetTimer(_RETRY, max(0, due_ns - self._now_ns) + wait_ns))
