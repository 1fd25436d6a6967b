"""Safety and liveness checks for every run. Each observes the trace, implements its rule independently, and trusts no
replica.

The checks cover agreement, commit order, validity, double votes, certificate soundness, progress, and that messages and
faults had an effect. A longest-chain protocol may revert commits, so it is checked for confirmation depth instead of
agreement and commit order.
"""

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Annotated, Literal

from quorbit.checks.proposers import ProposerRule
from quorbit.consensus.messages import (
    GENESIS,
    Block,
    Certificate,
    Message,
    QuorumCertificate,
    blocks_in,
    nested_blocks,
    votes_in,
)
from quorbit.consensus.replica import NUMBERED, Dag, ProtocolFacts, ViewNames
from quorbit.consensus.types import BlockId, Committee, ReplicaId, View
from quorbit.measure.result_structs import ReportPart, Unit
from quorbit.network.arrays import IntArray
from quorbit.network.cache import Cache
from quorbit.network.traffic_statistics import CopyCounts
from quorbit.node.keys import Notary
from quorbit.node.trace_observers import Observer
from quorbit.node.transactions.mempool import Pool, takes_from_others
from quorbit.node.wire import Envelope
from quorbit.time_units import format_duration

_CACHE_LIMIT = 1 << 16
_FOLLOW_THE_LEADER = "let only self.leader(view) propose, or name others in the method proposers"
_INVALID_TRANSACTIONS = "carries transactions that were not submitted by then or are already in its chain"
_FOREIGN_TRANSACTIONS = "carries transactions that another replica has to propose"
_MAX_MESSAGES = 5

CheckKind = Literal["safety", "liveness", "model", "advisory"]
"""What the failure of a check means; see `CheckOutcome.kind`."""


class Violation(ReportPart, frozen=True, kw_only=True):
    """A violation that a check found, with its time, replicas and blocks. `quorbit trace` shows what led to it."""

    check: str
    """Name of the check."""
    sentence: str
    """The violation in words."""
    at_s: Annotated[float | None, Unit("s")]
    """Time of the violation; null if something did not happen until the end."""
    replicas: Sequence[int]
    """Replicas that the violation is about."""
    blocks: Sequence[str]
    """Hashes of the blocks that the violation is about; empty if the replicas did too little."""


@dataclass(frozen=True)
class Verdict:
    name: str
    kind: CheckKind
    ok: bool
    """True if the check found nothing wrong, also because it does not apply."""
    detail: str
    violations: tuple[str, ...] = ()
    first: Violation | None = None
    """The first violation, if it can be attributed to particular replicas or a particular time."""
    applies: bool = True
    """False if the check does not apply to the run; `detail` then gives the reason."""


def not_applicable(name: str, kind: CheckKind, why: str) -> Verdict:
    return Verdict(name, kind, True, f"not applicable: {why}", applies=False)


class Check(Observer):
    """Base class of the checks that observe a run's events and collect violations.

    A check that saw no relevant event reports "not applicable".
    """

    name = ""
    kind: CheckKind = "safety"

    def __init__(self) -> None:
        self.seen = 0
        self.violations: list[str] = []
        self.first: Violation | None = None
        self.broken = 0

    def violate(self, sentence: str, now_ns: int, replicas: Sequence[ReplicaId], blocks: Iterable[BlockId]) -> None:
        """Record a violation, described by `sentence`, with its time and the replicas and blocks involved.

        All violations are counted. Only the first few sentences are kept, and only the first violation's details.
        """
        self.broken += 1
        if len(self.violations) < _MAX_MESSAGES:
            self.violations.append(sentence)
        if self.first is None:
            self.first = _violation(self.name, sentence, now_ns, replicas, blocks)

    def commits_alike(self, commits: int) -> None:
        """Add `commits` to the number of checked commits, for replicas whose history repeats one that was already
        checked.

        This base class counts nothing.
        """

    def verdict(self) -> Verdict:
        """Return the check's outcome. Call this at the end of the run."""
        if not self.seen and not self.broken:
            return not_applicable(self.name, self.kind, f"the run had no {self.subject}")
        detail = f"{self.broken:,} violations in {self.seen:,} {self.subject}" if self.broken else ""
        detail = detail or f"{self.seen:,} {self.subject}"
        return Verdict(self.name, self.kind, not self.broken, detail, tuple(self.violations), self.first)

    subject = "events"


def _violation(
    check: str, sentence: str, now_ns: int | None, replicas: Iterable[int], blocks: Iterable[BlockId] = ()
) -> Violation:
    names = [block.hex() for block in blocks]
    at_s = None if now_ns is None else now_ns / 1e9
    return Violation(check=check, sentence=sentence, at_s=at_s, replicas=[*replicas], blocks=names)


Heights = dict[int, tuple[BlockId, ReplicaId]]
"""For each height, the block that was committed first and the replica that committed it."""


class Agreement(Check):
    """Checks that no two replicas commit different blocks at one height, and that each block extends the one below it.

    Some protocols also let subgroups of replicas agree on chains of their own. Each such chain is checked separately.
    If a third or more of the subgroup's replicas are `faulty`, a fork is no violation, and is only passed to
    `on_excused_fork`, with the subgroup's members and name, and the height.
    """

    name = "agreement"
    subject = "commits"

    def __init__(
        self,
        faulty: frozenset[int] = frozenset(),
        on_excused_fork: Callable[[Sequence[int], bytes, int], None] | None = None,
    ) -> None:
        super().__init__()
        self._faulty, self._on_excused_fork = faulty, on_excused_fork
        self._at_height: Heights = {0: (GENESIS.id, ReplicaId(0))}
        self._in_group: Cache[tuple[tuple[ReplicaId, ...], bytes], Heights] = Cache(limit=_CACHE_LIMIT)

    def committed(self, now_ns: int, replica: ReplicaId, block: Block) -> None:
        self._compare(self._at_height, now_ns, replica, block)

    def settled(
        self, now_ns: int, replica: ReplicaId, members: tuple[ReplicaId, ...], group: bytes, block: Block
    ) -> None:
        at_height = self._in_group.get_or_put((members, group), {0: (GENESIS.id, ReplicaId(0))})
        if 3 * len(self._faulty.intersection(members)) < len(members):
            self._compare(at_height, now_ns, replica, block, f"in a group of {len(members)}, ")
            return
        first, _ = at_height.setdefault(block.height, (block.id, replica))
        if first != block.id and self._on_excused_fork is not None:
            self._on_excused_fork(members, group, block.height)

    def _compare(self, at_height: Heights, now_ns: int, replica: ReplicaId, block: Block, where: str = "") -> None:
        self.seen += 1
        first, by = at_height.setdefault(block.height, (block.id, replica))
        if first != block.id:
            other, own = first.hex()[:8], block.id.hex()[:8]
            sentence = f"{where}height {block.height}: replica {by} has {other}, replica {replica} has {own}"
            if by == replica:
                sentence = f"{where}height {block.height}: replica {by} committed {other}, and later {own}"
            self.violate(sentence, now_ns, list(dict.fromkeys((by, replica))), [first, block.id])
            return
        below = at_height.get(block.height - 1)
        if below is None or below[0] != block.parent:
            sentence = f"{where}height {block.height}: {block.id.hex()[:8]} does not extend what was committed below it"
            self.violate(sentence, now_ns, [replica], [*([below[0]] if below else []), block.id])


class CommitOrder(Check):
    """Checks that each replica commits each height once, in order, and that each block extends the last."""

    name = "commit order"
    subject = "commits"

    def __init__(self, n: int) -> None:
        super().__init__()
        self._last: list[Block] = [GENESIS] * n

    def committed(self, now_ns: int, replica: ReplicaId, block: Block) -> None:
        self.seen += 1
        last = self._last[replica]
        self._last[replica] = block
        if block.parent != last.id or block.height != last.height + 1:
            sentence = f"replica {replica} committed height {block.height} after height {last.height}"
            self.violate(sentence, now_ns, [replica], [last.id, block.id])


class Confirmations(Check):
    """Checks the commits of a longest-chain protocol.

    A replica may commit a block only if the block has at least `deep` confirmations, and the replica has committed its
    parent. Replacing committed blocks with those of a longer branch is allowed.
    """

    name = "confirmations"
    subject = "commits"

    def __init__(self, n: int, deep: int) -> None:
        super().__init__()
        self._deep = deep
        self._known: dict[BlockId, Block] = {GENESIS.id: GENESIS}
        self._far: dict[BlockId, Block] = {GENESIS.id: GENESIS}
        """A skip pointer from each block to an ancestor, for finding any ancestor in logarithmic time (Myers, "An
        applicative random-access stack", 1983)."""
        self._tips = [GENESIS] * n
        self._last = [GENESIS] * n
        self._confirmed: dict[BlockId, Block] = {}
        """The highest block with enough confirmations on the chain that ends with each tip."""
        self.first_reversal: Violation | None = None
        """The first reversal of a committed block. Reversals are allowed up to `expect.reversals_at_most`."""

    def proposed(self, now_ns: int, replica: ReplicaId, block: Block, message: Message) -> None:
        if block.id in self._known:
            return
        self._known[block.id] = block
        parent = self._known.get(block.parent)
        if parent is None or parent.height != block.height - 1:
            return
        far = self._far.get(parent.id, parent)
        farther = self._far.get(far.id, far)
        alike = parent.height - far.height == far.height - farther.height
        self._far[block.id] = farther if alike else parent

    def adopted(self, now_ns: int, replica: ReplicaId, block: Block) -> None:
        self._tips[replica] = block

    def commits_alike(self, commits: int) -> None:
        self.seen += commits

    def committed(self, now_ns: int, replica: ReplicaId, block: Block) -> None:
        self.seen += 1
        last, self._last[replica] = self._last[replica], block
        if not self._deep_enough(self._tips[replica], block):
            sentence = f"replica {replica} committed height {block.height} without {self._deep} confirmations"
            self.violate(sentence, now_ns, [replica], [block.id])
        elif block.parent != last.id:
            self._check_reversal(now_ns, replica, last, block)

    def _check_reversal(self, now_ns: int, replica: ReplicaId, last: Block, block: Block) -> None:
        """Check a commit of `block` with which a replica switches to another branch. `last` is its previous commit.

        This is a violation unless `block` replaces a committed block that has the same parent.
        """
        replaced = self._ancestor(last, block.height)
        if block.parent != self._ancestor(last, block.height - 1).id or block.id == replaced.id:
            sentence = f"replica {replica} committed height {block.height} after height {last.height}"
            self.violate(sentence, now_ns, [replica], [last.id, block.id])
        # Keep the run's first valid switch.
        elif self.first_reversal is None:
            old, new = replaced.id.hex()[:8], block.id.hex()[:8]
            sentence = f"height {block.height}: replica {replica} had {old} and has {new}"
            self.first_reversal = _violation("reversals", sentence, now_ns, [replica], [replaced.id, block.id])

    def _deep_enough(self, tip: Block, block: Block) -> bool:
        """Return True if `block` is buried deep enough to be committed, on the chain that ends at the block `tip`."""
        confirmed = self._confirmed.get(tip.id)
        if confirmed is None:
            confirmed = self._confirmed[tip.id] = self._ancestor(tip, tip.height - self._deep + 1)
        # If the replica has never reported its chain head, `tip` is genesis and every block passes.
        return block.id == confirmed.id or tip is GENESIS or block.id == self._ancestor(confirmed, block.height).id

    def _ancestor(self, block: Block, height: int) -> Block:
        """Return the block's ancestor at `height`, or the block itself if it is not above that height."""
        height = max(0, height)
        while block.height > height:
            far = self._far.get(block.id)
            block = self._known.get(block.parent, GENESIS) if far is None or far.height < height else far
        return block


class Validity(Check):
    """Checks that each committed block is valid.

    The block must be proposed and signed by a replica that may propose in its view. It may contain only transactions
    that were submitted. The proposer may commit its own block before it has sent it.
    """

    name = "validity"
    subject = "proposals and commits"

    def __init__(
        self,
        facts: ProtocolFacts,
        committee: Committee,
        notary: Notary,
        mempool: Pool,
        entitled: ProposerRule,
        name_of: ViewNames = NUMBERED,
        discard: Callable[[Block], None] | None = None,
    ) -> None:
        """Create the check. It calls `discard` with each committed block whose transactions are invalid."""
        super().__init__()
        self._name_of, self._discard = name_of, discard
        self._led = facts.has_leaders and not isinstance(facts.shape, Dag)
        self._committee = committee
        self._entitled = entitled
        self._notary = notary
        self._mempool, self._facts = mempool, facts
        self._proposed: dict[BlockId, tuple[Block, str]] = {}
        self._signed: dict[BlockId, bool] = {}
        """For each block that its proposer has sent, whether it ever did so with a good signature."""
        self._impersonated: set[BlockId] = set()
        self._out_of_turn: set[BlockId] = set()
        self._unsent: dict[ReplicaId, set[BlockId]] = {}
        """For each replica, the blocks that it has proposed but not yet been seen to send with a signature."""
        self._known: dict[BlockId, Block] = {GENESIS.id: GENESIS}
        self._last: Message | None = None

    def proposed(self, now_ns: int, replica: ReplicaId, block: Block, message: Message) -> None:
        allowed = self._entitled(block, message) if self._led and block.proposer == replica else ()
        # A Byzantine replica can guess an empty block before its true proposer sends it.
        if block.id in self._proposed and not (block.id in self._impersonated and block.proposer == replica):
            return
        self.seen += block.id not in self._proposed
        self._impersonated.discard(block.id)
        fault = ""
        parent = self._known.get(block.parent)
        if block.proposer != replica:
            self._impersonated.add(block.id)
            fault = f"names replica {block.proposer} as its proposer but came from replica {replica}"
        elif self._led and replica not in allowed:
            self._out_of_turn.add(block.id)
            why = "does not lead" if len(allowed) == 1 else "may not propose in"
            fault = f"was proposed by replica {replica}, which {why} {self._name_of(block.view)}"
        elif parent is None or block.height != parent.height + 1:
            fault = "has a parent that nobody proposed"
        elif not self._mempool.valid(block.payload, parent, now_ns):
            fault = _INVALID_TRANSACTIONS
        elif takes_from_others(block, self._facts, self._committee.n):
            fault = _FOREIGN_TRANSACTIONS
        self._proposed[block.id] = (block, fault)
        if block.proposer == replica and not self._signed.get(block.id):
            self._unsent.setdefault(replica, set()).add(block.id)
        self._known[block.id] = block

    def sent(self, now_ns: int, envelope: Envelope, due_ns: IntArray, taken_ns: int) -> None:
        message, sender = envelope.message, envelope.sender
        if message is self._last:  # a further copy for a listed receiver
            return
        self._last = message
        block = message.proposes()
        if blocks := (blocks_in(message) if block is None else [block]):
            self._note_signed(envelope, blocks)
        if self._unsent.get(sender):  # too slow for every message
            carried = (statement.proposes() for signer, statement, _ in message.evidence() if signer == sender)
            self._note_signed(envelope, [*nested_blocks(message), *filter(None, carried)])

    def _note_signed(self, envelope: Envelope, blocks: Iterable[Block]) -> None:
        """Record the sender's own blocks. It signs for them in any message: a proposal, a piece or a timeout."""
        for block in blocks:
            if block.proposer == envelope.sender and not self._signed.get(block.id):
                self._signed[block.id] = self._notary.check(envelope)
                if self._signed[block.id]:
                    self._unsent.get(block.proposer, set()).discard(block.id)

    def commits_alike(self, commits: int) -> None:
        self.seen += commits

    def committed(self, now_ns: int, replica: ReplicaId, block: Block) -> None:
        self.seen += 1
        _, fault = self._proposed.get(block.id, (block, "was never proposed"))
        if fault in (_INVALID_TRANSACTIONS, _FOREIGN_TRANSACTIONS) and self._discard is not None:
            self._discard(block)
        if not fault and not self._signed.get(block.id, replica == block.proposer):
            fault = "was never sent with a good signature"
        if fault:
            sentence = f"replica {replica} committed height {block.height}, which {fault}"
            if block.id in self._out_of_turn and not self.broken:  # once is enough
                sentence += f"; {_FOLLOW_THE_LEADER}"
            self.violate(sentence, now_ns, [replica], [block.id])

    def verdict(self) -> Verdict:
        if self.seen == len(self._proposed):  # a proposal is judged only when it is committed
            return not_applicable(self.name, self.kind, "the run had no commits")
        return super().verdict()


class NoDoubleVote(Check):
    """Checks that an honest replica votes for at most one block per phase and view (and per height in PBFT).

    Each message type declares its votes in `Message.votes`. A vote to skip a view counts, and so does a block of a DAG
    protocol.
    """

    name = "no double vote"
    subject = "votes"

    def __init__(self, facts: ProtocolFacts, honest: frozenset[int], name_of: ViewNames = NUMBERED) -> None:
        super().__init__()
        self._name_of = name_of
        self._honest = honest
        self._by_height = "height" in facts.one_vote_per
        self._votes: Cache[tuple[ReplicaId, str, View, int], BlockId] = Cache(limit=_CACHE_LIMIT)
        self._last: Message | None = None

    def sent(self, now_ns: int, envelope: Envelope, due_ns: IntArray, taken_ns: int) -> None:
        sender = envelope.sender
        if sender not in self._honest or envelope.message is self._last:  # the copies for listed receivers are one vote
            return
        self._last = envelope.message
        for phase, view, height, block in votes_in(envelope.message):
            self.seen += 1
            first = self._votes.get_or_put((sender, phase, view, height if self._by_height else 0), block)
            if first != block:
                sentence = f"replica {sender} voted twice in {self._name_of(view)} ({phase})"
                self.violate(sentence, now_ns, [sender], filter(None, (first, block)))


class CertificateSoundness(Check):
    """Checks that certificates are properly signed and do not contradict each other.

    - A certificate sent by an honest replica must have valid signatures from enough distinct replicas.
    - If one block has a quorum of votes, no other block may have a valid certificate for the same phase and view, even
      from a Byzantine sender.
    """

    # Some protocols have certificates that are smaller than a quorum. The signers of all certificates for a block are
    # then added up to decide whether it has a quorum.

    name = "certificate soundness"
    subject = "certificates"

    def __init__(
        self,
        facts: ProtocolFacts,
        committee: Committee,
        notary: Notary,
        honest: frozenset[int],
        name_of: ViewNames = NUMBERED,
    ) -> None:
        super().__init__()
        self._name_of = name_of
        self._by_height = "height" in facts.one_vote_per
        self._honest = honest
        self._committee = committee
        self._size = facts.certificate_size(committee)
        self._notary = notary
        self._checked: Cache[Certificate, None] = Cache(limit=_CACHE_LIMIT >> 6)
        self._voters: Cache[tuple[str, View, int], dict[BlockId, int]] = Cache(limit=_CACHE_LIMIT)
        """Bitmask of the signers seen in certificates, by (phase, view, height) and then by block."""

    def sent(self, now_ns: int, envelope: Envelope, due_ns: IntArray, taken_ns: int) -> None:
        for certificate in envelope.message.certificates():
            if not certificate.signers or certificate in self._checked:
                continue
            self._checked.put(certificate, None)
            self.seen += 1
            signers, members = set(certificate.signers), set(range(self._committee.n))
            place = f"a certificate of {self._name_of(certificate.view)} sent by replica {envelope.sender}"
            if not signers <= members or self._committee.votes(signers) < self._size:
                fault = f"has {self._committee.votes(signers & members)} distinct signers' votes, not {self._size}"
                self._blame(now_ns, envelope.sender, certificate, f"{place} {fault}")
            elif not self._notary.vouches(certificate.evidence()):
                fault = "carries a signature that does not verify"
                self._blame(now_ns, envelope.sender, certificate, f"{place} {fault}")
            elif isinstance(certificate, QuorumCertificate):
                self._compare(now_ns, envelope.sender, certificate, place)

    def _blame(self, now_ns: int, sender: ReplicaId, certificate: Certificate, sentence: str) -> None:
        """Record the violation `sentence` for an invalid certificate, unless its `sender` is Byzantine."""
        # An honest replica must not even forward such a certificate. If the sender is Byzantine, the certificate is
        # marked as unchecked, so that it is checked again when another replica sends it.
        if sender in self._honest:
            blocks = [certificate.block] if isinstance(certificate, QuorumCertificate) else []
            self.violate(sentence, now_ns, [sender], blocks)
        else:
            del self._checked[certificate]

    def _votes_in(self, bits: int) -> int:
        return self._committee.votes([i for i in map(ReplicaId, range(self._committee.n)) if bits >> i & 1])

    def _compare(self, now_ns: int, sender: ReplicaId, certificate: QuorumCertificate, place: str) -> None:
        height = certificate.height if self._by_height else 0
        slot = (certificate.phase, certificate.view, height)
        voters = self._voters.get_or_put(slot, {})
        for signer in certificate.signers:
            voters[certificate.block] = voters.get(certificate.block, 0) | 1 << signer
        if len(voters) > 1 and max(map(self._votes_in, voters.values())) >= self._committee.quorum:
            self.violate(f"{place} contradicts another one of the same phase and view", now_ns, [sender], voters)


def progress_verdict(
    commits: int, expected: bool, replicas: Iterable[int] = (), *, stopped_early: bool = False, in_groups: bool = False
) -> Verdict:
    """Check that a run committed blocks if progress is `expected`, and that it committed none otherwise.

    `commits` is the run's number of commits. `replicas` are the replicas to name in a violation. `in_groups` is
    True if blocks became final within groups.
    """
    # A run that was stopped before its first expected commit gets "not applicable".
    word = "commits" if commits != 1 else "commit"
    if expected and not commits and stopped_early:
        return not_applicable("progress", "liveness", "the run was stopped before anything was committed")
    if expected and not commits:
        sentence = "nothing was committed"
        if in_groups:
            sentence += "; only groups settled blocks, and Quorbit measures one chain, not shards"
        return Verdict(
            "progress", "liveness", False, "0 commits", (sentence,), _violation("progress", sentence, None, replicas)
        )
    if expected:
        return Verdict("progress", "liveness", True, f"{commits:,} {word}")
    violations = () if not commits else (f"{commits} {word} where the scenario expects none",)
    return Verdict("progress", "liveness", not commits, f"{commits} {word}, none expected", violations)


def reversals_verdict(
    reversed_blocks: int, committed: int, at_most: int | None, first: Violation | None = None
) -> Verdict:
    """Check that a longest chain reversed no more than `at_most` of its committed blocks.

    `first` describes the run's first reversal, and is reported if the check fails.
    """
    detail = f"{reversed_blocks:,} of {committed:,} committed blocks were reversed"
    if at_most is None:
        return not_applicable("reversals", "safety", f"{detail}, and expect.reversals_at_most sets no limit")
    if not committed:
        return not_applicable("reversals", "safety", "no block was committed")
    detail = f"{detail}, {at_most} may be"
    ok = reversed_blocks <= at_most
    return Verdict("reversals", "safety", ok, detail, () if ok else (detail,), None if ok else first)


def recovery_verdict(last_commits_ns: Mapping[int, int], after_ns: int, end_ns: int) -> Verdict:
    """Check that every replica committed a block after `after_ns`, and return the outcome.

    `last_commits_ns` has each replica's last commit time, or -1 if it never committed. The check does not apply if the
    run had already ended by `after_ns`.
    """
    after = format_duration(after_ns / 1e9)
    if after_ns >= end_ns:
        return not_applicable("recovery", "liveness", f"the run ends before {after}")
    if not last_commits_ns:
        return not_applicable("recovery", "liveness", "no honest replica is up at the end of the run")
    stuck = sorted(replica for replica, at_ns in last_commits_ns.items() if at_ns < after_ns)
    violations = tuple(f"replica {replica} has committed nothing after {after}" for replica in stuck[:_MAX_MESSAGES])
    detail = f"{len(last_commits_ns) - len(stuck)} of {len(last_commits_ns)} replicas went on after {after}"
    first = _violation("recovery", violations[0], None, stuck) if stuck else None
    return Verdict("recovery", "liveness", not stuck, detail, violations, first)


def something_happened_verdict(
    n: int, deliveries: int, faults: Iterable[tuple[str, str]], *, stopped_early: bool = False
) -> Verdict:
    """Check that a run was meaningful: it delivered messages, and each of its faults can have an effect.

    `faults` has (name, problem) pairs. The problem says why the fault cannot have an effect, and is "" for a valid
    fault.
    """
    # No delivery is required if the run was stopped early or has only one replica.
    faults = list(faults)
    violations = [f"fault {name} changed nothing: {mistake}" for name, mistake in faults if mistake]
    if n > 1 and not deliveries and not stopped_early:
        violations.append("no message was delivered")
    if not violations and not deliveries and not faults:
        return not_applicable("something happened", "model", "the run had no messages and no faults")
    noun = "fault" if len(faults) == 1 else "faults"
    detail = f"{deliveries:,} deliveries, {len(faults)} {noun}"
    return Verdict("something happened", "model", not violations, detail, tuple(violations))


def conservation_verdict(copies: CopyCounts) -> Verdict:
    """Check that each sent copy of a message was delivered, dropped with a reason, or still in flight at the end."""
    missing = copies.sent - copies.delivered - copies.dropped - copies.under_way
    if not copies.sent and not missing:
        return not_applicable("conservation", "model", "no message was sent")
    fates = f"{copies.delivered:,} delivered, {copies.dropped:,} dropped, {copies.under_way:,} under way"
    sentence = f"{abs(missing)} copies are {'unaccounted for' if missing > 0 else 'accounted for twice'}"
    return Verdict(
        "conservation", "model", not missing, f"{copies.sent:,} copies: {fates}", (sentence,) if missing else ()
    )


def bound_verdict(ok: bool | None, check: str) -> Verdict:
    """Report the result of checking that no block became final faster than propagation delays allow.

    `ok` says whether the check passed, and is None if it does not apply. `check` is the text to show.
    """
    violations = (check.removeprefix("FAILED: "),) if ok is False else ()
    return Verdict("zero-load bound", "model", ok is not False, check, violations, applies=ok is not None)
