"""Safety checks for runs in which the committee changes between epochs, or some hosts do not vote.

They verify that all hosts commit one chain, and that only an epoch's committee acts in that epoch. They see all hosts
and all epochs. In contrast, each check in `invariants` sees only one epoch's committee.
"""

import re
from collections.abc import Sequence
from copy import replace

from quorbit.checks.invariants import Check, Verdict
from quorbit.checks.stranded_transactions import StrandedTransactions
from quorbit.consensus.epochs.messages import Attestation, InEpoch, Proven, StateSnapshot
from quorbit.consensus.membership import Membership, epoch_of, timestamp_ns
from quorbit.consensus.messages import GENESIS, Block, Message
from quorbit.consensus.types import BlockId, Committee, ReplicaId, View
from quorbit.network.arrays import IntArray
from quorbit.node.transactions.mempool import Pool
from quorbit.node.wire import Envelope

_REPLICA_NUMBERS = re.compile(r"(?<=replica )\d+|(?<=replicas )\d+ and \d+")


class OneChain(Check):
    """Checks that all honest hosts commit the same chain, even though the committee changes between epochs.

    - Each host commits each block only once.
    - The first host to commit a block is on that epoch's committee, and does not commit before the block's timestamp.
    - An epoch ends with the first block whose timestamp reaches the epoch's scheduled end.
    - No transaction is skipped or repeated between two epochs, or left behind in a former voter's mempool.
    - A host may skip blocks only if it was sent a snapshot. Non-voting followers may never skip any.
    """

    name = "one chain"
    subject = "commits"

    def __init__(self, membership: Membership, pool: Pool, stranded: StrandedTransactions | None = None) -> None:
        """Create the check. `stranded` searches the hosts' mempools; it is None if all hosts share one mempool."""
        super().__init__()
        self._stranded = stranded
        self.anchors: list[tuple[int, Block]] = [(0, GENESIS)]
        """For each epoch that has begun, the position and the block with which the previous epoch ended."""
        self._membership = membership
        self._pool = pool
        self._chain: list[BlockId] = [GENESIS.id]
        self._positions = [0] * membership.hosts
        self._position_of: dict[BlockId, int] = {}
        self._snapshots: set[tuple[ReplicaId | None, BlockId]] = set()

    @property
    def tip(self) -> BlockId:
        return self._chain[-1]

    def has(self, block: BlockId) -> bool:
        return block == GENESIS.id or block in self._position_of

    def sent(self, now_ns: int, envelope: Envelope, due_ns: IntArray, taken_ns: int) -> None:
        if type(envelope.message) is StateSnapshot and envelope.to not in self._membership.follower_set:
            self._snapshots.update((envelope.to, block.id) for block in envelope.message.blocks)

    def committed(self, now_ns: int, replica: ReplicaId, block: Block) -> None:
        self.seen += 1
        position = self._positions[replica] = self._positions[replica] + 1
        if position == len(self._chain):
            self.extend(now_ns, replica, block)
        elif position > len(self._chain) or self._chain[position] != block.id:
            known = self._position_of.get(block.id)
            self._positions[replica] = known or position
            if known is None or known < position or (replica, block.id) not in self._snapshots:
                other = self._chain[position : position + 1]
                what = "another block than the others" if known is None else f"the block of position {known}"
                sentence = f"replica {replica} committed {what} at position {position}"
                self.violate(sentence, now_ns, [replica], [*other, block.id])

    def extend(self, now_ns: int, replica: ReplicaId, block: Block) -> None:
        """Add a block that no host has committed before to the chain, and check that it may come next."""
        epoch, position, (base, anchor) = len(self.anchors) - 1, len(self._chain), self.anchors[-1]
        fault = ""
        if block.id in self._position_of:
            fault = f"was already committed at position {self._position_of[block.id]}"
        elif epoch_of(block) != epoch:
            fault = f"belongs to epoch {epoch_of(block)}, while the chain is in epoch {epoch}"
        elif replica not in self._membership.seats[epoch]:
            fault = "no voter had committed"
        elif timestamp_ns(block) > now_ns:
            fault = "is stamped with a time in the future"
        elif epoch and position == base + 1 and not self._pool.valid(block.payload, anchor, now_ns):
            fault = "loses or repeats transactions of the previous epoch"
        if fault:
            sentence = f"replica {replica} committed a block at position {position}, which {fault}"
            self.violate(sentence, now_ns, [replica], [block.id])
        self._chain.append(block.id)
        self._position_of.setdefault(block.id, position)
        if epoch_of(block) == epoch and self._membership.closes_epoch(block):
            self.anchors.append((position, block))
        for host, sentence in () if self._stranded is None else self._stranded.search(now_ns, block):
            self.violate(sentence, now_ns, [host], ())


class EpochVoters(Check):
    """Checks that honest hosts obey the rules for handing the chain from one epoch's committee to the next.

    An attestation is a signed statement that a block is final. A proof of finality needs attestations from replicas
    with more than f votes, where f is the number of tolerated faults.

    - A host sends protocol messages and attestations only for epochs in which it is on the committee.
    - A host starts an epoch only after the previous epoch's last block has enough attestations for a proof.
    - A host forwards only proofs that have enough votes from the right epoch's committee.
    """

    name = "epoch voters"
    subject = "messages"

    def __init__(self, membership: Membership, committee: Committee, honest: frozenset[int], chain: OneChain) -> None:
        super().__init__()
        self._membership = membership
        self._committee = committee
        self._honest = honest
        self._chain = chain
        self._attested: list[dict[ReplicaId, int]] = [{} for _ in membership.committees]
        """For each epoch, the highest position that each seat has attested."""
        self._proven = 0
        """The highest epoch whose start has a proof."""
        self._awaiting: dict[ReplicaId, int] = {}
        """The hosts that have committed an epoch's last block and not yet acted since, with the next epoch."""

    def sent(self, now_ns: int, envelope: Envelope, due_ns: IntArray, taken_ns: int) -> None:
        message, sender = envelope.message, envelope.sender
        if isinstance(message, InEpoch | Attestation):
            seat = self._seat(message.epoch, sender)
            if type(message) is Attestation and seat is not None:
                attested = self._attested[message.epoch]
                attested[seat] = max(attested.get(seat, 0), message.position)
            if sender not in self._honest:
                return
            self.seen += 1
            if seat is None:
                sentence = (
                    f"replica {sender} sent a {message.kind} for epoch {message.epoch}, in which it does not vote"
                )
                self.violate(sentence, now_ns, [sender], ())
            elif message.epoch > self._proven:
                self._check_start(now_ns, sender, message.epoch)
        elif isinstance(message, Proven) and sender in self._honest:
            self._check_proof(now_ns, sender, message)

    def proposed(self, now_ns: int, replica: ReplicaId, block: Block, message: Message) -> None:
        if epoch_of(block) > self._proven and replica in self._honest:
            self._check_start(now_ns, replica, epoch_of(block))

    def committed(self, now_ns: int, replica: ReplicaId, block: Block) -> None:
        if self._membership.length_ns is not None and self._membership.closes_epoch(block):
            self._awaiting[replica] = epoch_of(block) + 1

    def entered(self, now_ns: int, replica: ReplicaId, view: View, timed_out: bool) -> None:
        if self._awaiting and (epoch := self._awaiting.pop(replica, 0)) > self._proven:
            self._check_start(now_ns, replica, epoch)

    def _seat(self, epoch: int, host: ReplicaId) -> ReplicaId | None:
        seats = self._membership.seats
        return seats[epoch].get(host) if 0 <= epoch < len(seats) else None

    def _check_start(self, now_ns: int, replica: ReplicaId, epoch: int) -> None:
        """Record a violation if `replica` starts `epoch` before the previous one's last block can be proven final."""
        if epoch < len(self._chain.anchors):
            last, _ = self._chain.anchors[epoch]
            seats = [seat for seat, position in self._attested[epoch - 1].items() if position >= last]
            if self._committee.votes(seats) > self._committee.f:
                self._proven = epoch
                return
        sentence = f"replica {replica} started epoch {epoch} before the last block of epoch {epoch - 1} had a proof"
        self.violate(sentence, now_ns, [replica], ())

    def _check_proof(self, now_ns: int, sender: ReplicaId, message: Proven) -> None:
        self.seen += 1
        proof = message.proof
        seats = {seat for host in proof.signers if (seat := self._seat(proof.epoch, host)) is not None}
        if (votes := self._committee.votes(seats)) <= self._committee.f:
            sentence = f"replica {sender} sent a proof with {votes} votes of epoch {proof.epoch}"
            self.violate(f"{sentence}, not more than f = {self._committee.f}", now_ns, [sender], ())


class InEachEpoch(Check):
    """Combines the outcomes of a check that runs once per epoch into one outcome for the whole run.

    Each epoch numbers its replicas from 0. Reported violations use the run's host numbers instead.
    """

    def __init__(self, example: Check, *, numbered: bool) -> None:
        """Prepare to merge the outcomes of a check that runs once per epoch. `example` supplies the check's name.

        If `numbered` is true, each violation says in which epoch it happened.
        """
        super().__init__()
        self.name, self.subject = example.name, example.subject
        self.kind = example.kind
        self._numbered = numbered
        self._running: dict[int, tuple[Check, Sequence[ReplicaId]]] = {}
        self._first_verdict: Verdict | None = None

    def begin(self, epoch: int, check: Check, voters: Sequence[ReplicaId]) -> None:
        """Register the check of `epoch`. `voters` maps that epoch's replica numbers to host numbers."""
        self._running[epoch] = check, voters

    def finish(self, epoch: int) -> None:
        """Add the outcome of an epoch's check to the totals, and free that check's memory."""
        check, voters = self._running.pop(epoch)
        verdict = check.verdict()
        self._first_verdict = self._first_verdict or verdict
        if not verdict.applies:
            return

        def hosts(found: re.Match[str]) -> str:
            seats = map(int, found[0].split(" and "))
            return " and ".join(str(voters[seat] if seat < len(voters) else seat) for seat in seats)

        def reword(sentence: str) -> str:
            reworded = _REPLICA_NUMBERS.sub(hosts, sentence)
            return f"epoch {epoch}: {reworded}" if self._numbered else reworded

        self.seen, self.broken = self.seen + check.seen, self.broken + check.broken
        self.violations = [*self.violations, *map(reword, verdict.violations)][:5]
        if self.first is None and (first := verdict.first) is not None:
            replicas = [voters[seat] for seat in first.replicas if seat < len(voters)]
            self.first = replace(first, sentence=reword(first.sentence), replicas=replicas)

    def verdict(self) -> Verdict:
        for epoch in sorted(self._running):
            self.finish(epoch)
        if self._first_verdict is not None and not (self.seen or self.broken):
            return self._first_verdict  # it says why the check does not apply
        return super().verdict()
