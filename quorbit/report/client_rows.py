"""The rows of a run's tables that give the latency of each client."""

from collections.abc import Iterator
from typing import Final

from quorbit.measure.client_latency import ClientMetrics, slowest_first
from quorbit.report.number_format import counted, format_percent, time_text
lazy from quorbit.result.model import Result

MOST_IN_SUMMARY: Final = 6
MOST_IN_DETAIL: Final = 30
"""Largest numbers of rows in the summary, and in the tables of `--verbose` and the page."""
_COMPLETE: Final = 0.9
"""A client's row gives the share of its transactions that are not final, if less than this share is."""


def client_rows(result: Result, most: int) -> Iterator[tuple[str, str]]:
    """Yield at most `most` rows, slowest client first. Of more clients, the slowest ones and the fastest are named.

    A single client has no row, because its latency is that of the run.
    """
    clients = slowest_first((result.running.by_client or {}).values())
    if len(clients) < 2:
        return
    if len(clients) <= most:
        yield from map(_row, clients)
        return
    slowest, between = clients[: most - 2], clients[most - 2 : -1]
    yield from map(_row, slowest)
    yield f"{counted(len(between), 'other client')}", _describe_range(between)
    yield _row(clients[-1])


def _row(client: ClientMetrics) -> tuple[str, str]:
    label = f"Client {client.client} at {client.at}"
    if client.latency_ms is None:
        return label, f"nothing final, of {counted(client.submitted, 'transaction')}"
    parts = [f"median latency {time_text(client.latency_ms.p50)}", f"max {time_text(client.latency_ms.max)}"]
    if client.confirmation_ms is not None:
        parts.append(f"median confirmation {time_text(client.confirmation_ms.p50)}")
    if _is_incomplete(client):
        parts.append(f"{format_percent(1 - (client.final_share or 0))} not final")
    return label, ", ".join(parts)


def _describe_range(clients: list[ClientMetrics]) -> str:
    medians_ms = [each.latency_ms.p50 for each in clients if each.latency_ms is not None]
    parts = []
    if medians_ms:
        parts.append(f"median latencies from {time_text(min(medians_ms))} to {time_text(max(medians_ms))}")
    if incomplete := sum(map(_is_incomplete, clients)):
        parts.append(f"{incomplete:,} with over {format_percent(1 - _COMPLETE)} not final")
    return ", ".join(parts)


def _is_incomplete(client: ClientMetrics) -> bool:
    return client.final_share is not None and client.final_share < _COMPLETE
