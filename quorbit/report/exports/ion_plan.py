"""Export of a contact plan as the `a contact` and `a range` commands of ION's ionrc(5)."""

from __future__ import annotations

from collections.abc import Iterator
from datetime import datetime
from typing import Final

from quorbit.network.arrays import SECOND_NS
from quorbit.network.routes.contacts import ContactPlan

UNLIMITED_BYTES_PER_S: Final = 10**15
"""The rate that is written for a link without a limit, because ION needs a finite one."""


def ion_commands(plan: ContactPlan, start: datetime | None) -> Iterator[str]:
    """Yield the lines of a contact plan for ION, NASA's software for delay-tolerant networks.

    Times are in seconds from the start of the run. `start` is the date and time of that start, if known.
    """
    # Nodes are numbered from 1: first those that host replicas and clients, in order, then the relays.
    used = sorted({node for contact in plan.contacts for node in contact[:2]})
    numbers = {node: number for number, node in enumerate(dict.fromkeys((*plan.members, *used)), start=1)}
    yield "# Contact plan for ionadmin. Rates are in bytes per second, and ranges in light seconds."
    if start is not None:
        yield f"# For absolute times, begin with: @ {start:%Y/%m/%d-%H:%M:%S}"
    for node, number in numbers.items():
        yield f"# node {number}: {plan.names[node]}"
        yield f"a contact -1 -1 {number} {number} 0"  # registers the node, even if it has no contact
    for contact in sorted(plan.contacts, key=lambda each: each.begin_ns):
        link = (
            f"+{_seconds(contact.begin_ns)} +{_seconds(contact.end_ns)} {numbers[contact.tail]} {numbers[contact.head]}"
        )
        rate = SECOND_NS / contact.ns_per_byte if contact.ns_per_byte else UNLIMITED_BYTES_PER_S
        yield f"a contact {link} {rate:.16g}"
        yield f"a range {link} {_seconds(contact.delay_ns)}"


def _seconds(time_ns: int) -> str:
    """Format nanoseconds as exact seconds, with decimals only if needed."""
    return f"{time_ns // SECOND_NS}.{time_ns % SECOND_NS:09d}".rstrip("0").removesuffix(".")
