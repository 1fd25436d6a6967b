"""Takes the lead-in of a window (`at_s`), or of a run that counts blocks, out of a run's counters."""

from collections import Counter
from collections.abc import Mapping, Sequence
from copy import replace
from dataclasses import dataclass, fields, is_dataclass
from itertools import zip_longest
from typing import Any, Final

from quorbit.network.traffic_statistics import CopyCounts, LinkUse, NetworkUsage
from quorbit.node.cpu import Work

_NOT_SUMS: Final = frozenset(
    {"kind", "utilisation", "longest_wait_ns", "longest_queueing_ns", "queued_max_ns", "silences"}
)
"""Fields that are not subtracted. The engine resets the maxima among them when the lead-in ends."""


@dataclass(frozen=True)
class LeadIn:
    """A run's counters at `end_ns`, when its lead-in ended."""

    end_ns: int
    carried: NetworkUsage
    work: Sequence[Work]
    receiver_down: int
    views: int
    dropped: Counter[str]
    """The transactions that entered no mempool, by reason."""

    def usage_since(self, whole: NetworkUsage, until_ns: int) -> NetworkUsage:
        """Return the traffic after the lead-in, from that of the `whole` run up to `until_ns`."""
        before = self.carried
        sums = (
            "delays",
            "bursts",
            "transport",
            "uplinks",
            "gossip",
            "sent_bytes",
            "received_bytes",
            "total_sent_bytes",
        )
        return replace(
            whole,
            links=self._links_since(whole.links, until_ns),
            drops=Counter(whole.drops) - Counter(before.drops),
            copies=_copies_since(whole.copies, before.copies),
            egress_bytes=whole.egress_bytes[len(before.egress_bytes) :],
            **{name: _minus(getattr(whole, name), getattr(before, name)) for name in sums},
        )

    def work_since(self, whole: Sequence[Work]) -> Sequence[Work]:
        """Return each CPU's work after the lead-in. Its `undone_ns` is negative if it has caught up since."""
        return _minus(whole, self.work)

    def _links_since(self, whole: Mapping[tuple[str, str], LinkUse], until_ns: int) -> dict[tuple[str, str], LinkUse]:
        found = {}
        for link, use in whole.items():
            before = self.carried.links.get(link, LinkUse(0, 0))
            since = _minus(use, before)
            if use.utilisation is not None:
                busy_ns = use.utilisation * until_ns - (before.utilisation or 0.0) * self.end_ns
                since = replace(since, utilisation=min(1.0, max(0.0, busy_ns) / max(1, until_ns - self.end_ns)))
            if since.messages or since.dropped or since.utilisation:
                found[link] = since
        return found


def counted_s(numbers: Mapping[str, float]) -> float:
    """Return the time that a run's metrics cover, given its numbers by key; 0 for a run without a result."""
    return numbers.get("engine.virtual_s", 0.0) - numbers.get("engine.lead_in_s", 0.0)


def _copies_since(whole: CopyCounts | None, before: CopyCounts | None) -> CopyCounts | None:
    """Count the copies that were under way when the lead-in ended as sent after it, so that the numbers add up."""
    if whole is None or before is None:
        return whole
    sent = whole.sent - before.delivered - before.dropped
    return CopyCounts(sent, whole.delivered - before.delivered, whole.dropped - before.dropped, whole.under_way)


def _minus[Counts](after: Counts, before: Any) -> Counts:
    """Subtract numbers, or lists or records of numbers."""
    found: Any = after
    if after is None or before is None:
        return after
    if isinstance(after, list):
        found = [_minus(*pair) for pair in zip_longest(after, before)]
    elif isinstance(after, Work):
        found = replace(after, **_differences(after, before, after.__struct_fields__))
    elif is_dataclass(after):
        found = replace(found, **_differences(after, before, [each.name for each in fields(after)]))
    else:
        found = after - before
    return found  # type: ignore[no-any-return]


def _differences(after: object, before: object, names: Sequence[str]) -> dict[str, Any]:
    return {name: _minus(getattr(after, name), getattr(before, name)) for name in names if name not in _NOT_SUMS}
