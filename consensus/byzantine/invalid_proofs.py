"""Adversaries that send insufficient proofs: weak or stale certificates, or proposals out of turn.

None of them knows a protocol. They find certificates by type, anywhere in a message, and leave the protocol's logic to
the wrapped replica.
"""

from collections.abc import Callable, Iterable
from copy import replace
from typing import Any

from quorbit.consensus.byzantine.wrapper import Byzantine, Part, rewritten
from quorbit.consensus.effects import Broadcast, Effect, Send
from quorbit.consensus.message_parts import is_collection, is_record, map_parts, parts_of, with_items
from quorbit.consensus.messages import Block, Certificate, Message, QuorumCertificate
from quorbit.consensus.types import Committee, ReplicaId, View


class WeakCertificates(Byzantine):
    """An adversary that builds certificates from f+1 votes, and repeats a signer until they look like a quorum."""

    name = "weak_certificate"
    does = "takes f+1 votes for a quorum, and repeats signers in a certificate until there are enough"
    suits = "leaders"
    drawn_alone = True

    def __init__(self, part: Part) -> None:
        committee = part.seat.committee
        # This quorum holds throughout the run; only the repeating of signers is limited to the fault's window.
        weak = replace(committee, quorum=committee.f + 1)
        super().__init__(part._replace(seat=replace(part.seat, committee=weak)))
        self._committee = committee

    def edit_message(self, outgoing: Send | Broadcast) -> Iterable[Effect]:
        padded = with_certificates(outgoing.message, self._padded)
        return (outgoing,) if padded is outgoing.message else self.send_instead(outgoing, padded)

    def _padded(self, certificate: Certificate) -> Certificate:
        signed = self._committee.votes(certificate.signers)
        if not 0 < signed < self._committee.quorum:
            return certificate
        missing = -((signed - self._committee.quorum) // self._committee.votes(certificate.signers[-1:]))

        def repeat_last(_: str, part: Any) -> Any:
            if not is_collection(part):
                return part
            items = list(parts_of(part))
            return with_items(part, items + items[-1:] * missing)

        padded: Certificate = map_parts(certificate, repeat_last)
        return padded


class StaleCertificates(Byzantine):
    """An adversary that replaces the certificates in its broadcasts with the oldest ones of the same voting phase.

    Its proposals stay unchanged.
    """

    name = "stale_certificate"
    does = "proves its progress by the oldest certificates that it has, except in proposals"
    suits = "leaders"
    drawn_alone = True

    def __init__(self, part: Part) -> None:
        super().__init__(part)
        self._oldest: dict[str, QuorumCertificate] = {}

    def edit_message(self, outgoing: Send | Broadcast) -> Iterable[Effect]:
        if isinstance(outgoing, Send) or outgoing.message.proposes() is not None:
            # Direct replies stay truthful; otherwise peers would try to help this replica catch up for ever.
            return (outgoing,)
        stale = with_certificates(outgoing.message, self._stale, keep_lists=False)
        if stale is outgoing.message:
            return (outgoing,)
        return self.send_instead(outgoing, stale)

    def _stale(self, certificate: Certificate) -> Certificate:
        if not isinstance(certificate, QuorumCertificate):
            return certificate
        return self._oldest.setdefault(certificate.phase, certificate)


class OutOfTurn(Byzantine):
    """An adversary that proposes in views that another replica leads."""

    name = "out_of_turn"
    does = "also leads the view after each of its own, whose leader is another"
    suits = "leaders"
    drawn_alone = True

    def __init__(self, part: Part) -> None:
        seat, me = part.seat, part.seat.me

        def leaders(committee: Committee, view: View) -> ReplicaId:
            return me if seat.leaders(committee, View(view - 1)) == me else seat.leaders(committee, view)

        def elect(block: Block, voters: tuple[ReplicaId, ...], ancestors: Iterable[Block]) -> ReplicaId:
            assert seat.elect is not None, "it stands in for that"
            leader = seat.elect(block, voters, ancestors)
            if leader == me:
                self._elected.add(View(block.view + 1))
            return me if block.proposer == me else leader

        greedy = replace(seat, leaders=leaders, elect=None if seat.elect is None else elect)
        self._elected = set[View]()
        """The views for which this replica was legitimately elected among recent voters."""
        super().__init__(part._replace(seat=greedy))
        self._leaders = seat.leaders

    def edit_message(self, outgoing: Send | Broadcast) -> Iterable[Effect]:
        block = outgoing.message.proposes()
        entitled = block is None or block.view in self._elected
        if block is not None and not entitled and self._leaders(self.seat.committee, block.view) != self.me:
            self.count_deviation()
        return (outgoing,)


def with_certificates(
    message: Message, change: Callable[[Certificate], Certificate], keep_lists: bool = True
) -> Message:
    """Return an unsigned copy of `message` in which each certificate `c` is replaced by `change(c)`.

    With `keep_lists=False`, fields that hold a collection of records, such as a list of certificates, are emptied. If
    nothing changes, the original `message` is returned.
    """

    def changed(_: str, value: Any) -> Any:
        if isinstance(value, Certificate):
            return change(value)
        if isinstance(value, Message | Block):
            return value  # others have signed these
        if not keep_lists and _is_list_of_records(value):
            return with_items(value, ())
        return map_parts(value, changed)

    edited = map_parts(message, changed)
    return message if edited is message else rewritten(edited)


def _is_list_of_records(value: object) -> bool:
    """Return True for `(vote, vote)` or `{3: vote}`, but not for the pair `(3, vote)` or an empty collection."""
    return is_collection(value) and bool(value) and all(map(_has_record, parts_of(value)))


def _has_record(value: object) -> bool:
    return is_record(value) or any(map(_has_record, parts_of(value)))
