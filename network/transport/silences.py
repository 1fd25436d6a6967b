"""The record of what cut paths did to a run's connections: how long they stayed silent, and when they gave up.

A sender doubles its pause after each retransmission that fails, so it may notice long afterwards that its path is back.
"""

from collections.abc import Collection, Iterator
from dataclasses import dataclass, field
from itertools import takewhile
from typing import Final, NamedTuple

CUTTING_LOSS: Final = 0.5
"""A fault that loses this share of the packets or more counts as a cut. From here on, the pauses double at least as
fast as they become rare, so only the fault's end limits the mean wait."""


class Silence(NamedTuple):
    """A period in which a connection had data to send and a path again, but waited for its retransmission timer."""

    source: int
    target: int
    cut_ns: int
    """The time from which the connection had met the cut."""
    returned_ns: int
    until_ns: int
    """The time of the next retransmission, or at which the connection closed, the path failed or the run ended."""
    behind_until_ns: int
    """The time by which the connection had delivered the messages that piled up meanwhile; at least `until_ns`."""

    def ended_by(self, end_ns: int) -> Silence:
        return self._replace(until_ns=min(self.until_ns, end_ns), behind_until_ns=min(self.behind_until_ns, end_ns))


@dataclass
class SilenceLog:
    """Connections compute their retransmissions in advance, so entries can lie ahead of the clock."""

    by_pair: dict[tuple[int, int], list[Silence]] = field(default_factory=dict)
    gave_up_ns: list[int] = field(default_factory=list)
    """The times at which connections gave up, or gossip took back peers that it had dropped. Both lose messages."""

    def note(self, silence: Silence) -> None:
        self.by_pair.setdefault((silence.source, silence.target), []).append(silence)

    def is_silent(self, source: int, target: int, now_ns: int) -> bool:
        unfinished = takewhile(lambda each: each.until_ns > now_ns, reversed(self.by_pair.get((source, target), ())))
        return any(each.returned_ns <= now_ns for each in unfinished)

    def note_backlog(self, source: int, target: int, ideal_ns: float, arrival_ns: int) -> None:
        """Extend the backlog of the last silence, if it has held up a message that was due at `ideal_ns`."""
        noted = self.by_pair.get((source, target))
        if noted and ideal_ns < noted[-1].behind_until_ns < arrival_ns:
            noted[-1] = noted[-1]._replace(behind_until_ns=arrival_ns)

    def give_up(self, source: int, targets: Collection[int], now_ns: int) -> None:
        """Note that connections are replaced at `now_ns`, which ends their silences before their timers expire."""
        self.gave_up_ns.append(now_ns)
        for target in targets:
            if noted := self.by_pair.get((source, target)):
                noted[:] = [each.ended_by(now_ns) for each in noted if each.returned_ns < now_ns]

    def add(self, other: SilenceLog) -> None:
        for pair, noted in other.by_pair.items():
            self.by_pair.setdefault(pair, []).extend(noted)
        self.gave_up_ns += other.gave_up_ns

    def among(self, hosts: int, end_ns: int) -> Iterator[Silence]:
        """Yield the silences up to `end_ns` between the first `hosts` members. Clients come after those."""
        for pair, noted in self.by_pair.items():
            if max(pair) < hosts:
                yield from (each.ended_by(end_ns) for each in noted if each.returned_ns < end_ns)
