"""The transmission schedule of one directed link in a store-and-forward network.

A message reserves time on the link when its source sends it, long before it may get there. A message that is sent later
can therefore reach the link first. It then uses the link's idle time, and pauses for the earlier reservations.
"""

from array import array
from bisect import bisect_right
from collections.abc import Collection, Iterable
from operator import attrgetter

from quorbit.network.routes.contacts import Contact

Transmission = tuple[int, int, int, Contact, bool]
"""The times of a transmission (arrival, start and end), its contact, and whether the complete message fits into it."""


class LinkSchedule:
    """Tracks when one directed link is free: the link is up, and no transmission has been booked on it."""

    __slots__ = ("_begins_ns", "_contacts", "_ends_ns")

    def __init__(self, contacts: Iterable[Contact]) -> None:
        self._contacts = sorted(contacts, key=attrgetter("begin_ns"))
        """The contact to which each idle interval belongs."""
        self._begins_ns = array("q", [contact.begin_ns for contact in self._contacts])
        self._ends_ns = array("q", [contact.end_ns for contact in self._contacts])

    def is_idle(self, now_ns: int) -> bool:
        """Return True if the link is up and has no transmission booked at `now_ns`."""
        index = bisect_right(self._ends_ns, now_ns)
        return index < len(self._ends_ns) and self._begins_ns[index] <= now_ns

    def earliest(self, ready_ns: int, size_bytes: int, used_up: Collection[Contact] = ()) -> Transmission | None:
        """Find the transmission over this link that arrives soonest, for a message that is ready to leave at
        `ready_ns`.

        Returns None if there is none. If the link goes down too early, the transmission carries only a fragment.
        `used_up` lists the contacts (periods in which the link is up) in which fragments are not allowed.
        """
        best: Transmission | None = None
        index = bisect_right(self._ends_ns, ready_ns)
        while index < len(self._ends_ns):
            contact = self._contacts[index]
            if best is None:  # a shortcut for the usual case, in which the message fits into the first idle interval
                leaves_ns = max(ready_ns, self._begins_ns[index])
                sent_ns = leaves_ns + round(size_bytes * contact.ns_per_byte)
                if sent_ns + contact.delay_ns <= self._ends_ns[index]:
                    return sent_ns + contact.delay_ns, leaves_ns, sent_ns, contact, True
            found = self._transmit(index, ready_ns, size_bytes)
            if found is not None and (found[4] or contact not in used_up) and (best is None or found < best):
                best = found
            # A later contact with a shorter delay can overtake a message that is still propagating.
            if best is not None and best[0] <= contact.end_ns:
                break
            index = bisect_right(self._ends_ns, contact.end_ns, index)
        return best

    def within(self, contact: Contact, ready_ns: int, size_bytes: int) -> Transmission | None:
        """Return the earliest transmission of a complete message during `contact`, or None if it does not fit."""
        index = bisect_right(self._ends_ns, max(ready_ns, contact.begin_ns))
        if index == len(self._ends_ns) or self._contacts[index] is not contact:
            return None
        found = self._transmit(index, ready_ns, size_bytes)
        return found if found is not None and found[4] else None

    def _transmit(self, index: int, ready_ns: int, size_bytes: int) -> Transmission | None:
        """Work out when a message that is ready at `ready_ns` would cross this link, using only the link's idle time.

        `index` selects the first idle interval to use. If the link goes down too early, the result covers only a
        fragment of the message. Returns None if not even one byte fits.
        """
        contact, begins_ns, ends_ns = self._contacts[index], self._begins_ns, self._ends_ns
        leaves_ns = from_ns = max(ready_ns, begins_ns[index])
        left_ns = needed_ns = round(size_bytes * contact.ns_per_byte)
        while from_ns + left_ns > ends_ns[index]:
            end_ns = ends_ns[index]
            left_ns -= end_ns - from_ns
            index += 1
            if index == len(ends_ns) or self._contacts[index] is not contact:
                fits_a_byte = needed_ns - left_ns >= contact.ns_per_byte
                return (end_ns + contact.delay_ns, leaves_ns, end_ns, contact, False) if fits_a_byte else None
            from_ns = begins_ns[index]
        return from_ns + left_ns + contact.delay_ns, leaves_ns, from_ns + left_ns, contact, True

    def book(self, leaves_ns: int, sent_ns: int) -> None:
        """Reserve the link for a transmission that starts at `leaves_ns` and ends at `sent_ns`.

        The link must be free at both times, and must stay up in between.
        """
        if sent_ns == leaves_ns:
            return
        first, last = bisect_right(self._ends_ns, leaves_ns), bisect_right(self._ends_ns, sent_ns - 1)
        contact = self._contacts[first]
        around = (self._begins_ns[first], leaves_ns), (sent_ns, self._ends_ns[last])
        # Intervals too short for one byte are dropped, so that searches skip a full contact at no cost.
        kept = [(begin_ns, end_ns) for begin_ns, end_ns in around if end_ns - begin_ns >= contact.ns_per_byte]
        self._begins_ns[first : last + 1] = array("q", [begin_ns for begin_ns, _ in kept])
        self._ends_ns[first : last + 1] = array("q", [end_ns for _, end_ns in kept])
        self._contacts[first : last + 1] = [contact] * len(kept)
