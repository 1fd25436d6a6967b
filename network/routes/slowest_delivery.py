"""Find the longest delivery time in a contact plan whose links may be one-way or have long delays."""

from collections.abc import Sequence

from quorbit.network.arrays import FAR_NS
from quorbit.network.routes.contact_graph import ContactGraph, route_to
from quorbit.network.routes.contacts import ContactPlan, longest_wait_ns


def longest_delivery_ns(plan: ContactPlan, members: int, until_ns: int) -> int | None:
    """Return the longest time that a message sent before `until_ns` can take to arrive on an idle network.

    `plan` says when each link is up. Only messages among the first `members` replicas or clients count. Returns None if
    some message cannot be delivered.
    """
    # Exception: if `plan.complete` is set, a message that misses its last route is ignored, unless it was sent at the
    # start. Link delays are left out if the plan has `instant_links`.
    if plan.instant_links:
        return longest_wait_ns(plan, members, until_ns)
    graph, nodes, longest_ns = ContactGraph(plan.contacts, len(plan.names)), sorted(set(plan.members[:members])), 0
    for source in nodes:
        first_ns, last_ns = (_search(graph, source, nodes, at_ns)[0] for at_ns in (0, until_ns - 1))
        if FAR_NS in first_ns or (FAR_NS in last_ns and not plan.complete):
            return None
        # A later message never arrives earlier. So no message of an interval takes longer than from the interval's
        # begin to the arrival of its last message, and only intervals that could exceed the maximum are divided.
        intervals = [(0, until_ns - 1, last_ns)]
        while intervals:
            begin_ns, end_ns, last_ns = intervals.pop()
            if begin_ns > end_ns or max(last_ns) - begin_ns <= longest_ns:
                continue
            first_ns, valid_ns = _search(graph, source, nodes, begin_ns)
            reached = [index for index, arrives_ns in enumerate(first_ns) if arrives_ns < FAR_NS]
            longest_ns = max(longest_ns, max(first_ns[index] for index in reached) - begin_ns)
            # Until `valid_ns` the same routes exist, and a later message waits less on them.
            begin_ns = valid_ns + 1
            if begin_ns <= end_ns and max(last_ns[index] for index in reached) - begin_ns > longest_ns:
                middle_ns = (begin_ns + end_ns) // 2
                intervals.append((middle_ns + 1, end_ns, last_ns))
                intervals.append((begin_ns, middle_ns, _search(graph, source, nodes, middle_ns)[0]))
    return longest_ns


def _search(graph: ContactGraph, source: int, targets: Sequence[int], sent_ns: int) -> tuple[list[int], int]:
    """Find the fastest routes to `targets` for a message that `source` sends at `sent_ns`.

    Returns the arrival time at each target (`FAR_NS` if unreachable), and the latest send time at which these routes
    still work.
    """
    found, valid_ns = graph.arrivals(source, sent_ns, booked=False), FAR_NS
    for target in targets:
        latest_ns = FAR_NS
        for leg in reversed(route_to(target, found)):
            assert leg.contact is not None, "only the start of a search has none"
            latest_ns = min(leg.contact.end_ns - 1, latest_ns - leg.contact.delay_ns)
        valid_ns = min(valid_ns, latest_ns)
    return [found[target].arrives_ns if target in found else FAR_NS for target in targets], max(valid_ns, sent_ns)
