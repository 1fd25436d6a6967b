"""An adversary that censors: it leaves some clients' transactions out of its own blocks.

It still votes for blocks that contain them, so a censored client waits until another replica leads.
"""

from copy import replace
from typing import Final

from quorbit.consensus.byzantine.wrapper import Byzantine, Part
from quorbit.consensus.messages import AnyPayload, Block, LanePayload
from quorbit.consensus.replica import Payloads
from quorbit.consensus.types import BlockId

EVERYTHING: Final = 2**62
"""More bytes than any mempool has."""


class Censor(Byzantine):
    name = "censor"
    does = "omits from its blocks the transactions of clients at the victims' locations"
    takes = ("victims",)
    aims_at = "clients"

    def __init__(self, part: Part) -> None:
        honest = part.seat.payloads
        self._last: BlockId | None = None

        def payloads(now_ns: int, max_bytes: int, parent: Block) -> AnyPayload:
            chosen = self._censored if self.active else honest
            return chosen(now_ns, max_bytes, parent)

        self._honest: Payloads = honest
        super().__init__(part._replace(seat=replace(part.seat, payloads=payloads)))

    def _censored(self, now_ns: int, max_bytes: int, parent: Block) -> AnyPayload:
        """Build a payload without the victims' transactions; other clients' transactions fill the space."""
        before = parent.payload
        everything = self._honest(now_ns, EVERYTHING, parent).lanes
        theirs = {lane: (first, count) for lane, first, count in everything if lane // self.n in self.victims}
        if not any(count for _, count in theirs.values()):
            return self._honest(now_ns, max_bytes, parent)
        # A replica may build a payload several times for one parent; count the censorship once.
        if parent.id != self._last:
            self._last = parent.id
            self.count_deviation()
        others = [span for span in before.lanes if span[0] not in theirs]
        done = [(lane, first + count, 0) for lane, (first, count) in theirs.items()]
        pretended = LanePayload(before.first, before.count, before.size_bytes, tuple(sorted(others + done)))
        found = self._honest(now_ns, max_bytes, replace(parent, payload=pretended))
        lanes = tuple((span[0], theirs[span[0]][0], 0) if span[0] in theirs else span for span in found.lanes)
        return replace(found, lanes=lanes) if isinstance(found, LanePayload) else found
