"""The safety checks and counts for a Twins schedule, and its outcome.

Only honest replicas are checked. The checks are a subset of `checks.invariants`: agreement, commit order, no double
vote, and no undersized or conflicting certificates. The other invariants need the full simulator.
"""

from dataclasses import dataclass, field

from quorbit.consensus.effects import Entered
from quorbit.consensus.messages import GENESIS, Block, CastVote, Message, QuorumCertificate, votes_in
from quorbit.consensus.replica import Dag
from quorbit.consensus.types import BlockId
from quorbit.fuzz.twins.arena import Arena
from quorbit.fuzz.twins.schedules import Choices
from quorbit.measure.dag_as_chain import as_child_of

FEATURES = VIEW_CHANGES, LOCKS, EQUIVOCATIONS, RECOVERIES = "view changes", "locks", "equivocations", "recoveries"
"""The kinds of event counted per schedule. View changes: an honest replica timed out. Locks: in one round, honest
replicas had different newest certificates, or voted for different blocks. Equivocations: the copies proposed or voted
for different blocks in one view. Recoveries: all honest replicas committed something new after the schedule's end."""


@dataclass(slots=True)
class Outcome:
    choices: Choices
    behaviours: tuple[str, ...] = ()
    """The additional Byzantine behaviours of both copies of the twin."""
    violations: list[str] = field(default_factory=list)
    """Sentences that say which safety property was broken."""
    stalled: tuple[int, ...] = ()
    """The honest replicas that committed no new block after the schedule's end. Filled only if the play waited for
    recovery or never reached the end."""
    features: set[str] = field(default_factory=set)
    """The `FEATURES` that the schedule showed."""
    committed: dict[int, list[tuple[int, Block]]] = field(default_factory=dict)
    """The commits of each honest replica in order, as pairs of time in ns and block."""
    restarts: list[tuple[int, int]] = field(default_factory=list)
    """The times in ns at which honest replicas crashed and restarted, each with the replica."""
    held_back: dict[int, int] = field(default_factory=dict)
    """For each time in ns at which the twin's copies held messages back, the time at which they sent them; 0
    for never."""
    alone: int = 0
    """The last round throughout which one honest replica had committed a block that another had not; 0 for none."""
    ended_ns: int = 0

    @property
    def failed(self) -> bool:
        """True if safety was broken or a replica did not recover."""
        return bool(self.violations or self.stalled)

    @property
    def sentences(self) -> list[str]:
        """One sentence for each failure."""
        stalled = [f"recovery: replica {node} committed nothing after the schedule's end" for node in self.stalled]
        return [*self.violations, *stalled]


Places = dict[tuple[str, int, int], BlockId]
"""Maps the phase, view and height of a vote or proposal to its block. The height is 0 for votes cast once per view."""


class TwinsWatch:
    """The observer that checks safety and records the outcome while one Twins schedule is played."""

    def __init__(self, arena: Arena) -> None:
        space, protocol = arena.space, arena.protocol
        self._copies = (space.twin, space.committee.n)
        self._committee, self._turn, self._rounds = space.committee, protocol.turn, space.rounds
        self._leader, self._proposers = arena.leader, protocol.proposers
        self._certificate_size = protocol.facts.certificate_size(space.committee)
        self._by_height = "height" in protocol.facts.one_vote_per
        self._side_by_side = isinstance(protocol.facts.shape, Dag)
        self.waiting = {node for node in range(space.committee.n) if node != space.twin}
        """Honest replicas that have not yet committed a block of a round after the last one."""
        self.outcome = Outcome((), tuple(adversary.behaviour for adversary in arena.adversaries))
        self._votes: list[Places] = [{} for _ in range(space.committee.n)]
        """The votes of each honest replica."""
        self._first_votes: Places = {}
        """The block of the first honest vote in each phase, view and height."""
        self._of_copies: Places = {}
        """The block that either copy of the twin first proposed or voted for, in each phase, view and height."""
        self._voters: dict[tuple[str, int, int], dict[BlockId, int]] = {}
        """A bit mask of the signers seen in certificates, by phase, view, height and block."""
        self._certificates: dict[tuple[int, bool], QuorumCertificate] = {}
        """The certificates already checked, by `id()` and whether the sender was honest. Keeping them alive prevents
        reuse of their ids."""
        self._newest: dict[int, int] = {}
        """For each round, the view of the newest certificate in the first message of an honest replica that has one."""
        self._final: dict[int, BlockId] = {0: GENESIS.id}
        """The first block that an honest replica has committed at each height."""

    def ended(self, now_ns: int, recovering: bool) -> Outcome:
        """Return the final outcome of the simulation, which ended at `now_ns`.

        Set `recovering` to require a new commit from each honest replica after the last scheduled round. Replicas
        without one are reported as stalled.
        """
        self.outcome.stalled = tuple(sorted(self.waiting)) if recovering else ()
        if recovering and not self.waiting:
            self.outcome.features.add(RECOVERIES)
        self.outcome.ended_ns = now_ns
        return self.outcome

    def entered(self, node: int, fact: Entered) -> None:
        if fact.timed_out and node not in self._copies:
            self.outcome.features.add(VIEW_CHANGES)

    def committed(self, node: int, block: Block, now_ns: int) -> None:
        """Record a commit, and check that `block` fits the chain that honest replicas committed."""
        if node in self._copies:
            return
        chain = self.outcome.committed.setdefault(node, [])
        if self._side_by_side:
            block = as_child_of(chain[-1][1] if chain else GENESIS, block)
        if block.height != len(chain) + 1:
            self.violate(f"commit order: replica {node} committed height {block.height} after height {len(chain)}")
        chain.append((now_ns, block))
        if self._final.setdefault(block.height, block.id) != block.id:
            self.violate(f"agreement: two blocks are final at height {block.height}")
        elif self._final.get(block.height - 1) != block.parent:
            self.violate(f"agreement: the final block of height {block.height} does not extend the one below")
        if not self._side_by_side and block.proposer not in self._proposers(self._committee, block.view, self._leader):
            self.violate(
                f"validity: replica {block.proposer} proposed a final block of view {block.view}, not its leader"
            )
        if (self._turn(self._committee, block.view, block.height) or 0) > self._rounds:
            self.waiting.discard(node)

    def said(self, node: int, message: Message, number: int) -> None:
        """Check a message of the round `number` for double votes, equivocation and invalid certificates."""
        for vote in votes_in(message):
            self._voted(node, vote)
        honest = node not in self._copies
        block = message.proposes()
        if block is not None and not honest:
            self._compare_copies(("proposal", block.view, block.height), block.id)
        newest = -1
        for certificate in message.certificates():
            if isinstance(certificate, QuorumCertificate):
                newest = max(newest, certificate.view)
                if certificate.signers and (id(certificate), honest) not in self._certificates:
                    self._certified(certificate, honest)
        if newest >= 0 and number > 0 and honest and self._newest.setdefault(number, newest) != newest:
            self.outcome.features.add(LOCKS)

    def _certified(self, certificate: QuorumCertificate, honest: bool) -> None:
        """Record a violation if `certificate` conflicts with another, or an `honest` sender's has too few signers."""
        self._certificates[id(certificate), honest] = certificate
        place = (certificate.phase, certificate.view, certificate.height if self._by_height else 0)
        if (signers := len(set(certificate.signers))) < self._certificate_size:
            if honest:
                self.violate(
                    f"certificates: one of view {certificate.view} ({certificate.phase}) has {signers} signers"
                )
            return
        voters = self._voters.setdefault(place, {})
        for signer in certificate.signers:
            voters[certificate.block] = voters.get(certificate.block, 0) | 1 << signer
        if len(voters) > 1 and max(bits.bit_count() for bits in voters.values()) >= self._committee.quorum:
            self.violate(f"certificates: two of view {certificate.view} ({certificate.phase}) contradict each other")

    def _voted(self, node: int, vote: CastVote) -> None:
        """Record a vote of `node`, and report a violation if an honest replica has cast two conflicting votes."""
        # The vote is also compared with other nodes' votes, to note in the outcome whether the schedule caused
        # disagreement.
        phase, view, height, block = vote
        place = (phase, view, height if self._by_height else 0)
        if node in self._copies:
            self._compare_copies(place, block)
            return
        if self._votes[node].setdefault(place, block) != block:
            self.violate(f"double vote: replica {node} voted twice in view {view} ({phase})")
        if not self._side_by_side and self._first_votes.setdefault(place, block) != block:
            self.outcome.features.add(LOCKS)

    def _compare_copies(self, place: tuple[str, int, int], block: BlockId) -> None:
        """Record what the Byzantine replica backs at `place` (phase, view, height), and note an equivocation."""
        if self._of_copies.setdefault(place, block) != block:
            self.outcome.features.add(EQUIVOCATIONS)

    def violate(self, sentence: str) -> None:
        """Record a safety violation, unless the same sentence is already recorded."""
        if sentence not in self.outcome.violations:
            self.outcome.violations.append(sentence)
