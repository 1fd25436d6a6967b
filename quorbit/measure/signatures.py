"""Measures missed signatures: the final blocks whose certificate lacks a validator's vote.

A protocol's `certificate_rule` says how the certificate is read. `CollectedVotes` follows `LastCommit` in CometBFT
(github.com/cometbft/cometbft at 5bba72c, consensus/state.go and types/vote_set.go):

- `createProposalBlock` puts the proposer's `LastCommit` into the next block. That is its set of precommits of the round
  in which it decided (`updateToState`), so a precommit of another round does not count.
- `addVote` adds late precommits only during `RoundStepNewHeight`, which is the commit wait. A proposer that then waits
  for transactions, or for a later round, has stopped collecting. A restart in the first round begins the wait again.
- `MakeExtendedCommit` keeps precommits for nil, and drops those for another block. The Cosmos SDK counts only an absent
  precommit as missed (`HandleValidatorSignature` in x/slashing/keeper/infractions.go).
- A validator that sees a quorum of precommits before it has precommitted does so then, for nil if it lacks the block
  (`enterPrecommit` in `addVote`). Quorbit's replicas decide without voting, which is common if blocks are large. That
  vote is therefore estimated. It leaves when the replica has the quorum and has committed the height before, since
  `addVote` ignores other heights. It takes as long as the proposer's precommit took in the other direction. Without
  that time, or under a fault on only the replica's outgoing messages, the block does not count for the validator.

A `CarriedCertificate` has only the first quorum. The engines deliver simultaneous votes in the order of the replicas'
numbers, so the last table would lose every tie. Such votes are therefore counted as if their order were random.
"""

from abc import ABC, abstractmethod
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Any, Final, NamedTuple

import numpy as np

from quorbit.consensus.certificate_rules import CarriedCertificate, CertificateRule
from quorbit.consensus.messages import NO_BLOCK, Block, Message, QuorumCertificate
from quorbit.consensus.types import BlockId, Height, ReplicaId, View
from quorbit.measure.block_log import NOT_YET, BlockLog
from quorbit.measure.statistics import Rate, proportion, reached_at
from quorbit.measure.vote_log import ListeningVoteLog, SentVotes, VoteLog, Voters
from quorbit.network.arrays import NEVER_NS, BoolArray, IntArray
from quorbit.node.trace_observers import Observer
from quorbit.run_warnings import Kind, RunWarning

SIGNED, MISSED, UNKNOWN = range(3)
_OPEN_HEIGHTS: Final = 2
"""Number of committed heights whose votes are kept, because a proposer may still be collecting them."""


class _Proposed(NamedTuple):
    block: Block
    proposer: ReplicaId
    at_ns: int
    certificate: QuorumCertificate | None = None
    """The parent's certificate in the proposal, if the rule reads it."""


class Signatures(Observer, ABC):
    """The base of the observers that record, for each proposed block, who has signed its parent."""

    def __init__(self, vote_log: VoteLog, block_log: BlockLog, voters: Voters) -> None:
        self.vote_log, self._block_log, self._voters = vote_log, block_log, voters
        self._marks: dict[BlockId, bytes] = {}
        """By a block's id, whether each replica has `SIGNED` its parent, has `MISSED` that, or is `UNKNOWN`."""
        self._proposals: defaultdict[Height, dict[BlockId, _Proposed]] = defaultdict(dict)
        """The blocks on top of each open height."""

    def missed(self, final_rows: IntArray, hosts: BoolArray) -> Rate:
        """Return the missed signatures of the validators in the mask `hosts`. `final_rows` are the final blocks."""
        self._close(self.vote_log.highest)
        n = self._voters.committee.n
        joined = b"".join(self._marks.get(block.id, b"") for block in self._successors(final_rows))
        marks = np.frombuffer(joined, np.uint8).reshape(-1, n)[:, hosts[:n]]
        # Validators in one place miss the same blocks, so the interval takes only the blocks as independent.
        return proportion(int((marks == MISSED).sum()), int((marks != UNKNOWN).sum()), int(hosts.sum()))

    def warnings(self, final_rows: IntArray) -> Iterator[RunWarning]:
        """Yield a warning if the protocol's rule has found the signers of none of several final blocks."""
        if len(final_rows) > _OPEN_HEIGHTS and not self.missed(final_rows, np.ones(self._voters.committee.n, bool)).of:
            yield RunWarning(
                Kind.NOT_MEASURED,
                "missed signatures",
                f"missed signatures are not counted: certificate_rule found no quorum of {self.vote_log.phase!r}",
            )

    def _successors(self, final_rows: IntArray) -> list[Block]:
        """Return the block after each final one. For the last, that is the latest proposal that builds on it."""
        final = [self._block_log.blocks[row] for row in final_rows.tolist()]
        after = [each for each in self._block_log.blocks if final and each.parent == final[-1].id]
        return [*final[1:], *after[-1:]]

    def proposed(self, now_ns: int, replica: ReplicaId, block: Block, message: Message) -> None:
        if block.height - 1 > self.vote_log.closed:
            self._note(_Proposed(block, replica, now_ns), message)

    def committed(self, now_ns: int, replica: ReplicaId, block: Block) -> None:
        if block.height - _OPEN_HEIGHTS > self.vote_log.closed:
            self._close(block.height - _OPEN_HEIGHTS)

    def _note(self, proposed: _Proposed, message: Message) -> None:
        self._proposals[Height(proposed.block.height - 1)].setdefault(proposed.block.id, proposed)

    def _close(self, height: int) -> None:
        """Find the signers of the blocks up to `height`, and drop their votes."""
        votes = self.vote_log.close(height)
        for each in sorted(each for each in self._proposals if each <= height):
            self._mark(self._proposals.pop(each).values(), votes.get(each, []))

    @abstractmethod
    def _mark(self, proposals: Iterable[_Proposed], votes: Sequence[SentVotes]) -> None:
        """Set the marks of the `proposals` of one height, which are in order of time. `votes` are for their parents."""


class CarriedSignatures(Signatures):
    """Reads a block's signers from the certificate in the next proposal."""

    def _note(self, proposed: _Proposed, message: Message) -> None:
        if proposed.proposer not in self._voters.honest and not self._voters.notary.vouches(message.evidence()):
            return
        for certificate in self.vote_log.certificates(message):
            if certificate.block == proposed.block.parent:
                super()._note(proposed._replace(certificate=certificate), message)

    def _mark(self, proposals: Iterable[_Proposed], votes: Sequence[SentVotes]) -> None:
        # After a view change, a proposal repeats the certificate that an earlier proposer has collected.
        judged: dict[QuorumCertificate, bytes] = {}
        for block, proposer, _, certificate in proposals:
            assert certificate is not None, "only proposals with a certificate are noted"
            if certificate not in judged:
                judged[certificate] = self._judge(certificate, proposer, votes)
            self._marks[block.id] = judged[certificate]

    def _judge(self, certificate: QuorumCertificate, collector: ReplicaId, votes: Sequence[SentVotes]) -> bytes:
        signed = np.zeros(self._voters.committee.n, np.bool_)
        signed[list(certificate.signers)] = True
        backing = [each for each in votes if (each.view, each.block) == (certificate.view, certificate.block)]
        if backing and not signed.all():
            arrivals_ns = self.vote_log.arrivals_ns(backing, [collector])[0]
            arrivals_ns[collector] = NEVER_NS  # its own vote does not travel, so it is in no tie
            signed = self._redraw_ties(signed, arrivals_ns)
        return np.where(signed, SIGNED, MISSED).astype(np.uint8).tobytes()

    def _redraw_ties(self, signed: BoolArray, arrivals_ns: IntArray) -> BoolArray:
        """Return the first quorum, had the votes that arrived together with its last one come in random order."""
        committee = self._voters.committee
        stakes = np.array(committee.stakes or [1] * committee.n)
        left_out_ns = arrivals_ns[~signed].min()
        tied = (arrivals_ns == left_out_ns) & (arrivals_ns != NEVER_NS)
        spare_stake = stakes[signed].sum() - committee.quorum
        if not (stakes[signed & tied] > spare_stake).any():  # none of these votes has completed the quorum
            return signed
        turns = np.where(signed, -1, committee.n)
        turns[tied] = self._voters.rng.permutation(int(tied.sum()))
        first_quorum: BoolArray = turns <= reached_at(turns, committee.quorum, committee.stakes)
        return first_quorum


class CollectedSignatures(Signatures):
    """Finds the votes that the next proposer had."""

    def __init__(
        self, vote_log: VoteLog, block_log: BlockLog, voters: Voters, wait_ns: Callable[[Any], int] | None
    ) -> None:
        super().__init__(vote_log, block_log, voters)
        self._wait_ns = wait_ns

    def _mark(self, proposals: Iterable[_Proposed], votes: Sequence[SentVotes]) -> None:
        for block, proposer, proposed_ns, _ in proposals:
            self._marks[block.id] = self._judge(block, proposer, proposed_ns, votes)

    def _judge(self, block: Block, proposer: ReplicaId, proposed_ns: int, votes: Sequence[SentVotes]) -> bytes:
        """Return the marks of the parent of `block`; none if its proposer had no quorum of `votes` for that parent."""
        backing: defaultdict[View, list[SentVotes]] = defaultdict(list)
        for each in votes:
            if each.block == block.parent:
                backing[each.view].append(each)
        quorums = [(int(self._quorum_ns(some, [proposer])[0]), view) for view, some in backing.items()]
        decided_ns, view = min(quorums, default=(NEVER_NS, View(0)))
        if decided_ns > proposed_ns:
            return b""
        until_ns = self._stops_collecting_ns(block, proposer, decided_ns, proposed_ns)
        cast = [each for each in votes if each.view == view]
        counted = [each for each in cast if each.block in (block.parent, NO_BLOCK)]
        marks = np.where(self.vote_log.arrivals_ns(counted, [proposer])[0] <= until_ns, SIGNED, MISSED).astype(np.uint8)
        voted = {*each.signers for each in votes if each.view >= view}
        silent = [each for each in range(len(marks)) if each in self._voters.honest and each not in voted]
        if silent:
            left_ns = np.maximum(self._quorum_ns(backing[view], silent), self._reached_ns(block.parent, silent))
            marks[silent] = self._estimate(silent, left_ns, until_ns, proposer, cast)
        return bytes(marks)

    def _reached_ns(self, block: BlockId, replicas: list[int]) -> IntArray:
        """Return when each of `replicas` reached the height of `block`, by committing its parent."""
        block_log = self._block_log
        row = block_log.row(block_log.blocks[block_log.row(block)].parent)
        committed_ns = block_log.committed_ns[row, replicas] if row >= 0 else np.zeros(len(replicas), np.int64)
        return np.where(committed_ns == NOT_YET, NEVER_NS, committed_ns)

    def _estimate(
        self, silent: list[int], left_ns: IntArray, until_ns: int, proposer: ReplicaId, cast: Sequence[SentVotes]
    ) -> IntArray:
        """Return the marks of replicas that did not vote, and could have done so at `left_ns`."""
        times_ns = self.vote_log.arrivals_ns(cast, [proposer, *silent])[:, proposer]
        sent_ns, came_ns, spare_ns = times_ns[0], times_ns[1:], until_ns - left_ns
        is_muted = np.array(list(map(self._voters.is_muted, silent, left_ns.tolist(), strict=True)))
        is_known = ((came_ns != NEVER_NS) & ~is_muted) | (np.array(silent) == proposer)
        marks = np.where(is_known, np.where(came_ns - sent_ns <= spare_ns, SIGNED, MISSED), UNKNOWN)
        estimates: IntArray = np.where(spare_ns < 0, MISSED, marks)
        return estimates

    def _stops_collecting_ns(self, block: Block, proposer: ReplicaId, decided_ns: int, proposed_ns: int) -> int:
        """Return the end of the proposer's commit wait, or the time of its proposal if that is earlier."""
        if self._wait_ns is None:
            return proposed_ns
        block_log = self._block_log
        committed_ns = int(block_log.committed_ns[block_log.row(block.parent), proposer])
        began_ns = max(committed_ns, decided_ns)  # a Byzantine proposer reports no commit
        if block.view not in block_log.view_changes_ns:
            restarts_ns = [each for each in self.vote_log.down_ns[proposer][1::2] if each <= proposed_ns]
            began_ns = max([began_ns, *restarts_ns])
        return min(proposed_ns, began_ns + self._wait_ns(self._voters.parameters_of(proposer)))

    def _quorum_ns(self, votes: Sequence[SentVotes], receivers: Sequence[int]) -> IntArray:
        """Return when a quorum of `votes` has reached each of `receivers`."""
        committee = self._voters.committee
        return reached_at(self.vote_log.arrivals_ns(votes, receivers), committee.quorum, committee.stakes)


def watch_signatures(rule: CertificateRule, block_log: BlockLog, voters: Voters, *, arrivals_known: bool) -> Signatures:
    """Create the observer for `rule`. `arrivals_known` is True if a sender knows when each copy arrives."""
    vote_log = (VoteLog if arrivals_known else ListeningVoteLog)(rule.phase, voters)
    if isinstance(rule, CarriedCertificate):
        return CarriedSignatures(vote_log, block_log, voters)
    return CollectedSignatures(vote_log, block_log, voters, rule.wait_ns)
