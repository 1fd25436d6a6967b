"""The record of what cut paths did to a run's connections: how long they stayed silent, and when they gave up.

A sender doubles its pause after each retransmission that fails, so it may notice long afterwards that its path is back.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator
from dataclasses import dataclass, field
from typing import NamedTuple


class Silence(NamedTuple):
    """A period in which a connection had data to send and a path again, but waited for its retransmission timer."""

    source: int
    target: int
    cut_ns: int
    """The time from which the connection had met the cut."""
    returned_ns: int
    until_ns: int
    """The time of the next retransmission, or at which the connection closed, the path failed or the run ended."""


@dataclass
class SilenceLog:
    """Connections compute their retransmissions in advance, so entries can lie ahead of the clock."""

    by_source: dict[int, list[Silence]] = field(default_factory=dict)
    gave_up_ns: list[int] = field(default_factory=list)
    """The times at which connections gave up, or gossip took back peers that it had dropped. Both lose messages."""

    def note(self, silence: Silence) -> None:
        self.by_source.setdefault(silence.source, []).append(silence)

    def give_up(self, source: int, targets: Collection[int], now_ns: int) -> None:
        """Note that connections are replaced at `now_ns`, which ends their silences before their timers expire."""
        self.gave_up_ns.append(now_ns)
        if noted := self.by_source.get(source):
            noted[:] = [
                each._replace(until_ns=min(each.until_ns, now_ns)) if each.target in targets else each
                for each in noted
                if each.target not in targets or each.returned_ns < now_ns
            ]

    def add(self, other: SilenceLog) -> None:
        for source, noted in other.by_source.items():
            self.by_source.setdefault(source, []).extend(noted)
        self.gave_up_ns += other.gave_up_ns

    def among(self, hosts: int, end_ns: int) -> Iterator[Silence]:
        """Yield the silences up to `end_ns` between the first `hosts` members. Clients come after those."""
        for noted in self.by_source.values():
            for each in noted:
                if max(each.source, each.target) < hosts and each.returned_ns < end_ns:
                    yield each._replace(until_ns=min(each.until_ns, end_ns))
