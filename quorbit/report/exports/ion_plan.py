"""Export of a contact plan as the `a contact` and `a range` commands of ION's ionrc(5)."""

from collections import Counter
from collections.abc import Iterable, Iterator
from datetime import datetime
from math import inf
from typing import Final

from quorbit.network.arrays import SECOND_NS
from quorbit.network.routes.contacts import Contact, ContactPlan

MAX_BYTES_PER_S: Final = 2**32 - 1
"""The highest rate that ION keeps: `xmitRate` in ionadmin.c has 32 bits."""
_FAST: Final = f"ION's highest rate, {MAX_BYTES_PER_S:,} bytes/s (34 Gbit/s), replaces a higher one"
_SLOW: Final = "ION's lowest rate, 1 byte/s, replaces a lower one"
_LATER: Final = "the start is up to 1 s later, because ION ignores a contact that touches the one before it"
_SHORT: Final = "left out, because ION counts whole seconds"
_CUT: Final = "the range has decimals, which ION cuts off to whole light seconds"


def ion_commands(plan: ContactPlan, start: datetime | None) -> tuple[list[str], list[str]]:
    """Return the lines of a contact plan for ION, and warnings about what ION cannot express.

    Times are in seconds from the start of the run. `start` is the date and time of that start, if known.
    """
    # Nodes are numbered from 1: first those that host replicas and clients, in order, then the relays.
    used = sorted({*contact[:2] for contact in plan.contacts})
    numbers = {node: number for number, node in enumerate(dict.fromkeys((*plan.members, *used)), start=1)}
    lines = ["# Contact plan for ionadmin. Rates are in bytes per second, and ranges in light seconds."]
    if start is not None:
        lines.append(f"# For absolute times, begin with: @ {start:%Y/%m/%d-%H:%M:%S}")
    for node, number in numbers.items():
        lines.append(f"# node {number}: {plan.names[node]}")
        lines.append(f"a contact -1 -1 {number} {number} 0")  # registers the node, even if it has no contact
    changes: Counter[str] = Counter()
    for parts in _ion_contacts(plan.contacts, changes):
        first, link = parts[0], f"{numbers[parts[0].tail]} {numbers[parts[0].head]}"
        rate = SECOND_NS / first.ns_per_byte if first.ns_per_byte else inf
        changes.update({_FAST: len(parts) * (rate > MAX_BYTES_PER_S), _SLOW: len(parts) * (rate < 1)})
        changes[_CUT] += sum(each.delay_ns % SECOND_NS > 0 for each in parts)
        window = f"+{_seconds(first.begin_ns)} +{_seconds(parts[-1].end_ns)}"
        lines.append(f"a contact {window} {link} {min(max(rate, 1), MAX_BYTES_PER_S):.16g}")
        lines += _ranges(parts, link)
    return lines, [f"{count:,} of {len(plan.contacts):,} contacts: {text}" for text, count in changes.items() if count]


def _ion_contacts(contacts: Iterable[Contact], changes: Counter[str]) -> list[list[Contact]]:
    """Group the contacts that ION must get as one, because they touch and have one rate. Count other `changes`."""
    # ION cuts times to whole seconds. `rfx_insert_contact` then takes a shared second for an overlap.
    groups: list[list[Contact]] = []
    latest: dict[tuple[int, int], list[Contact]] = {}
    for contact in sorted(contacts, key=lambda each: each.begin_ns):
        parts = latest.get((contact.tail, contact.head))
        if parts and (parts[-1].end_ns, parts[-1].ns_per_byte) == (contact.begin_ns, contact.ns_per_byte):
            parts.append(contact)
            continue
        begin_ns = max(contact.begin_ns, (parts[-1].end_ns // SECOND_NS + 1) * SECOND_NS if parts else 0)
        if begin_ns // SECOND_NS >= contact.end_ns // SECOND_NS:
            changes[_SHORT] += 1
            continue
        changes[_LATER] += begin_ns > contact.begin_ns
        groups.append([contact._replace(begin_ns=begin_ns)])
        latest[contact.tail, contact.head] = groups[-1]
    return groups


def _ranges(parts: list[Contact], link: str) -> Iterator[str]:
    """Yield the ranges of one contact. They may touch, but each must end in a later second than it begins."""
    begin_ns = parts[0].begin_ns
    for each in parts:
        if each.end_ns // SECOND_NS > begin_ns // SECOND_NS:
            yield f"a range +{_seconds(begin_ns)} +{_seconds(each.end_ns)} {link} {_seconds(each.delay_ns)}"
            begin_ns = each.end_ns


def _seconds(time_ns: int) -> str:
    """Format nanoseconds as exact seconds, with decimals only if needed."""
    return f"{time_ns // SECOND_NS}.{time_ns % SECOND_NS:09d}".rstrip("0").removesuffix(".")
