"""Measures the delay and traffic that TCP or QUIC connections add to messages."""

from __future__ import annotations

from typing import Annotated

from quorbit.measure.result_structs import AtMost, ReportPart, Unit
from quorbit.measure.statistics import MS
from quorbit.network.transport.connections import TransportAccount


class TransportCost(ReportPart, frozen=True, kw_only=True):
    """The cost of the transport, over the copies that were delivered."""

    added_ms: Annotated[float | None, Unit("ms")]
    """Mean time that a message took beyond propagation and transmission on an idle route: for handshakes, the
    congestion window, pacing, retransmissions, earlier messages, and links that it shared with other messages."""
    share: Annotated[float | None, AtMost(1.0)]
    """Share of `added_ms` in the mean time from sending a message to its delivery."""
    large_added_ms: Annotated[float | None, Unit("ms")]
    """The same as `added_ms` for messages of more than one segment, such as blocks; null if there were none."""
    large_share: Annotated[float | None, AtMost(1.0)]
    """The same as `share` for messages of more than one segment."""
    retransmitted_bytes: Annotated[int, Unit("B")]
    """Bytes that were sent again after a loss. For a flight with a random loss, this counts the expected number of
    lost segments."""


def transport_cost(account: TransportAccount) -> TransportCost:
    """Compute the delay and retransmissions that TCP or QUIC added to a run's messages, from the counters `account`."""
    added_ns, large_added_ns = sum(account.added_ns), account.added_ns[True]
    return TransportCost(
        added_ms=_ratio(added_ns / MS, sum(account.messages)),
        share=_ratio(added_ns, sum(account.delay_ns)),
        large_added_ms=_ratio(large_added_ns / MS, account.messages[True]),
        large_share=_ratio(large_added_ns, account.delay_ns[True]),
        retransmitted_bytes=round(account.retransmitted_bytes),
    )


def _ratio(part: float, total: float) -> float | None:
    return round(max(0.0, part) / total, 6) if total else None
