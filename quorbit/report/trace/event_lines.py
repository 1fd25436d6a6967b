"""Formats events as lines of text. Equal events of several replicas at about the same time share a line."""

from collections.abc import Collection, Iterable, Sequence
from itertools import pairwise
from typing import Final, NamedTuple

from quorbit.consensus.messages import Message, Vote
from quorbit.consensus.types import ReplicaId
from quorbit.report.number_format import named_replicas, names, time_text
from quorbit.report.trace.event_words import Phrase, phrase
from quorbit.report.trace.transcript import CRASHED, RESTARTED, ReplicaEvent
from quorbit.time_units import format_timestamps
from quorbit.world.stakes import format_stake
lazy from quorbit.world.run_settings import Setup

_SIMULTANEOUS_NS: Final = 1_000_000
"""Events that are closer together than this count as simultaneous."""


class Line(NamedTuple):
    """One line of `quorbit trace`: an event of one replica, or equal events of several."""

    at_s: float
    replicas: tuple[int, ...]
    text: str

    def __str__(self) -> str:
        return f"{format_timestamps([self.at_s])[0]:>10}  {self.text}"


class _Group(NamedTuple):
    """The key by which similar events are grouped into one line of the event log.

    Events match if they have the same text (`phrase`) and recipients (`to`). In a log of message arrivals, they must
    also have arrived at the same replica (`hearer`).
    """

    phrase: Phrase
    to: frozenset[int] | None
    hearer: int | None


def format_events(
    happenings: Sequence[ReplicaEvent], setup: Setup, *, votes_known: bool, hearers: Collection[int] = ()
) -> list[Line]:
    """Format the replicas' events (`happenings`) as the lines of a readable log.

    - `votes_known`: True if the events include every vote. The log then says which replicas received a quorum.
    - `hearers`: if not empty, the log shows only what these replicas did and received.
    """
    # If several replicas do the same thing at about the same time (within the delay bound Δ), they share one line.
    # Messages to `hearers` are shown at the time of their arrival.
    n, name_of = setup.hosts, setup.view_name
    to_all = {phrase(each.what, name_of) for each in happenings if isinstance(each.what, Vote) and each.to is None}
    groups: dict[_Group, list[tuple[int, ReplicaEvent]]] = {}
    for event in happenings:
        words, to = phrase(event.what, name_of), None if event.to is None else frozenset(event.to)
        if to is not None and (len(to) == n - 1 > 1 or words in to_all):
            to = None  # merge a twin's votes with those of the other replicas
        if not hearers or event.replica in hearers:
            groups.setdefault(_Group(words, to, None), []).append((event.at_ns, event))
            continue
        for hearer in set(hearers) & event.arrived_ns.keys():
            groups.setdefault(_Group(words, None, hearer), []).append((event.arrived_ns[hearer], event))
    order = {id(event): number for number, event in enumerate(happenings)}
    lines: list[tuple[int, int, Line]] = []
    for group, events in groups.items():
        fate = _describe_delivery(group, [event for _, event in events], setup, votes_known)
        sudden = group.phrase in (phrase(CRASHED), phrase(RESTARTED))
        together = _split_at_gaps(events, _SIMULTANEOUS_NS if sudden else setup.config.delta_ns)
        for each in together:
            (at_ns, first), line = each[0], _line(group, each)
            told = line._replace(text=line.text + fate) if each is together[-1] else line
            lines.append((at_ns, order[id(first)], told))
    return [line for _, _, line in sorted(lines)]


def _split_at_gaps(events: list[tuple[int, ReplicaEvent]], gap_ns: int) -> list[list[tuple[int, ReplicaEvent]]]:
    """Sort events by time and split them wherever the gap between two exceeds `gap_ns`."""
    events.sort(key=lambda event: event[0])
    parts = [events[:1]]
    for before, event in pairwise(events):
        if event[0] - before[0] > gap_ns:
            parts.append([])
        parts[-1].append(event)
    return parts


def _line(group: _Group, events: Sequence[tuple[int, ReplicaEvent]]) -> Line:
    happenings = [event for _, event in events]
    replicas = sorted({event.replica for event in happenings})
    (first_ns, _), (last_ns, _) = events[0], events[-1]
    who, several = _format_replicas(happenings), len(replicas) > 1
    if group.hearer is not None:
        text = f"replica {group.hearer} hears {who} {group.phrase.verb} {group.phrase.rest}".rstrip()
        if last_ns - first_ns >= _SIMULTANEOUS_NS:
            text += f", within {time_text(round((last_ns - first_ns) / 1e6))}"
        return Line(first_ns / 1e9, (group.hearer, *replicas), text)
    text = group.phrase.of(f"replicas {who}" if several else f"replica {who}", several=several)
    if group.to is not None:
        text += f", to {names(group.to)}"
    if several and not isinstance(events[0][1].what, Message) and last_ns - first_ns >= _SIMULTANEOUS_NS:
        text += f", within {time_text(round((last_ns - first_ns) / 1e6))}"
    if (times := max(event.times for event in happenings)) > 1:
        span_ns = max(event.last_ns for event in happenings) - first_ns
        text += f", {times} times in {time_text(round(span_ns / 1e6))}"
    return Line(first_ns / 1e9, tuple(replicas), text)


def _format_replicas(happenings: Sequence[ReplicaEvent]) -> str:
    """List the replicas that performed the events `happenings`, such as "0, 2-5 and 7".

    A Byzantine replica that runs as two copies is written as "3 (copy 1)".
    """
    copies = sorted({(each.replica, each.copy) for each in happenings if each.copy is not None})
    twins = {replica for replica, _ in copies}
    return names({each.replica for each in happenings} - twins, [f"{twin} (copy {copy})" for twin, copy in copies])


def _describe_delivery(group: _Group, happenings: Sequence[ReplicaEvent], setup: Setup, votes_known: bool) -> str:
    """Return a suffix for a log line that says who missed a message, such as ", without reaching replica 3", or "".

    `happenings` are the send events on that line. For broadcast votes, the suffix says who received a quorum instead,
    provided that all votes were recorded (`votes_known`).
    """
    if group.hearer is not None:
        return ""
    if isinstance(happenings[0].what, Vote) and group.to is None and votes_known:
        return _count_votes(happenings, setup)
    lost = happenings[0].lost - happenings[0].absent
    if lost and all(each.lost - each.absent == lost for each in happenings):
        return f", without reaching {named_replicas(lost)}"
    return ""


def _count_votes(votes: Sequence[ReplicaEvent], setup: Setup) -> str:
    """Return a clause that says which replicas receive a quorum of these votes, or "" if all replicas do.

    Votes that are still in transit count as received.
    """
    committee, needed = setup.committee, setup.facts.certificate_size(setup.committee)

    def enough(some: Iterable[ReplicaEvent]) -> bool:
        return committee.votes({ReplicaId(vote.replica) for vote in some}) >= needed

    wanted = format_stake(needed, committee)
    if not enough(votes):
        return f"; {wanted} votes are needed"
    hearers = sorted(setup.honest - votes[0].absent)
    decided = [hearer for hearer in hearers if enough(vote for vote in votes if _reaches(vote, hearer))]
    if decided == hearers:
        return ""
    if not decided:
        return f"; nobody gets the {wanted} that are needed"
    verb = "gets" if len(decided) == 1 else "get"
    return f"; only {named_replicas(decided)} {verb} the {wanted} that are needed"


def _reaches(message: ReplicaEvent, hearer: int) -> bool:
    if hearer == message.replica:
        return True
    return hearer not in message.lost and (message.to is None or hearer in message.to)
