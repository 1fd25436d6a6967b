"""The earliest arrival of a message that can be sent at some time at the earliest, over delays that change in steps.

Delays fall in steps, at every update of a plan: whoever sends just after one may overtake whoever sent just before. So
a message that can leave at s may be there before s plus the delay at s, but never before the least of that and of u
plus the delay at u, over all updates u after s. A message that goes hop by hop meets each delay as it is when it comes
to it: such a one is never faster than the shortest way over the least delays that the hops have while it travels.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Final

import numpy as np

from quorbit.bounds.contact_arrivals import ContactArrivals
from quorbit.bounds.zero_load import FAR
from quorbit.network.arrays import UNREACHABLE, FloatArray, IntArray
from quorbit.network.delay_map import DelayMap
from quorbit.network.model import AHEAD_NS
from quorbit.network.routes.mesh import Mesh, MeshSource
from quorbit.network.routes.routing import HOPS, Graph
from quorbit.network.spreading import DISSEMINATIONS
from quorbit.scenario.places import ORBIT, place_of
from quorbit.world.build import World

MANY: Final = 1 << 62
"""Stands for more times of sending than there are steps."""
SHORTEST_NS: Final = 10_000_000
"""Length of a step over single links; plans that are updated more often have several updates in each."""
SLACK_NS: Final = 300
"""Time by which a link may be shorter within such a step than at both of its ends: light's for half of the way by which
two satellites can come closer, at 16 km/s."""


class EarliestArrivals:
    """Answers when messages arrive at the earliest (see `bounds.Arrive`).

    `begins_ns`   int64[steps], when the delays of each step come into force, ascending; nothing is sent before
    `delay_ns`    int64[steps, source, target], delays of messages that arrive within the step; `FAR` without a route
    `longer_ns`   the same for messages that are still under way when the step ends
    """

    def __init__(self, begins_ns: IntArray, delay_ns: IntArray, longer_ns: IntArray | None = None) -> None:
        self._begins_ns = begins_ns
        self._ends_ns = np.append(begins_ns[1:], FAR)
        self._delay_ns = delay_ns
        self._longer_ns = longer_ns
        slowest_ns = delay_ns if longer_ns is None else longer_ns
        self._later_ns = np.full(delay_ns.shape, FAR) if len(begins_ns) > 1 else np.broadcast_to(FAR, delay_ns.shape)
        """Earliest arrivals of what is sent in a later step."""
        for step in range(len(begins_ns) - 2, -1, -1):
            sent_next_ns = begins_ns[step + 1] + slowest_ns[step + 1]
            np.minimum(self._later_ns[step + 1], sent_next_ns, out=self._later_ns[step])

    def __call__(self, sent_ns: IntArray, source: IntArray, target: IntArray) -> IntArray:
        """See `bounds.Arrive`."""
        step = np.searchsorted(self._begins_ns, sent_ns, side="right") - 1
        arrival_ns: IntArray = sent_ns + self._delay_ns[step, source, target]
        if self._longer_ns is not None:
            crossing_ns = np.maximum(self._ends_ns[step], sent_ns + self._longer_ns[step, source, target])
            np.minimum(arrival_ns, crossing_ns, out=arrival_ns)
        return np.minimum(arrival_ns, self._later_ns[step, source, target], out=arrival_ns)


class SparseArrivals:
    """The same as `EarliestArrivals`, for many steps in few of which anything is sent: it looks at no others.

    Between two `jumps` delays follow the satellites, which fall towards each other far more slowly than time passes. So
    waiting for a later step pays only if that is the next one, or one with a jump, and if it begins before the message
    is there: of a run that lasts for days, with blocks hours apart, hardly any step is looked at.
    """

    def __init__(self, plan: DelayMap, begins_ns: IntArray, jumps: IntArray) -> None:
        """`begins_ns` is as in `EarliestArrivals`; `jumps` are the places of steps in it, ascending."""
        self._plan = plan
        self._begins_ns = begins_ns
        self._jumps = jumps

    def __call__(self, sent_ns: IntArray, source: IntArray, target: IntArray) -> IntArray:
        """See `bounds.Arrive`."""
        sent_ns, source, target = np.broadcast_arrays(sent_ns, source, target)
        step = np.searchsorted(self._begins_ns, sent_ns, side="right").ravel() - 1
        order = np.argsort(step, kind="stable")
        step = step[order]
        sent, sources, targets = (each.ravel()[order] for each in (sent_ns, source, target))
        arrival_ns = np.full(len(order), FAR)
        jumps = self._jumps[self._jumps > step[0]]
        seen = np.unique(np.concatenate((step, step + 1, jumps)))
        for each in seen[seen < len(self._begins_ns)].tolist():
            begin, end = np.searchsorted(step, (0 if each in jumps else each - 1, each + 1)).tolist()
            if (arrival_ns[begin:end] <= self._begins_ns[each]).all():
                continue
            delay_ns = self._plan.at(int(self._begins_ns[each])).delay_ns[sources[begin:end], targets[begin:end]]
            found_ns = np.maximum(sent[begin:end], self._begins_ns[each]) + delay_ns
            found_ns[delay_ns == UNREACHABLE] = FAR
            np.minimum(arrival_ns[begin:end], found_ns, out=arrival_ns[begin:end])
        result = np.empty_like(arrival_ns)
        result[order] = arrival_ns
        return result.reshape(sent_ns.shape)


class PlanArrivals:
    """Makes the earliest arrivals between the members of a plan, for one span of time after the other."""

    def __init__(
        self,
        plan: DelayMap,
        until_ns: int,
        *,
        links: MeshSource | None = None,
        passing_on: Sequence[int] | None = None,
        jumps_ns: Iterable[int] | None = None,
    ) -> None:
        """`links` are those that messages cross one by one, each with its delay of that moment; None if a message's
        delay is settled when it is sent. `passing_on` are the members by way of which a broadcast may be there sooner
        than over its route; None if members do not pass on. `jumps_ns` are the changes of a plan between which delays
        follow the satellites; None for all.
        """
        every_ns = np.array([0, *plan.changes_ns(until_ns)], dtype=np.int64)
        self.begins_ns = every_ns
        if links is not None and jumps_ns is not None:
            kept = (np.diff(every_ns // SHORTEST_NS, prepend=-1) > 0) | np.isin(every_ns, list(jumps_ns))
            self.begins_ns = every_ns[kept]
        self._ends_ns = np.append(self.begins_ns[1:] - 1, until_ns)
        self._coarse = len(self.begins_ns) < len(every_ns)
        self._plan = plan
        self._links = links
        self._passing_on = passing_on
        self._jumps = None if jumps_ns is None else self.steps(np.array(sorted(jumps_ns), dtype=np.int64))
        self._known: dict[tuple[int, int], IntArray] = {}

    def steps(self, times_ns: IntArray) -> IntArray:
        """The steps in which times lie."""
        return np.searchsorted(self.begins_ns, times_ns, side="right") - 1

    def within(self, first: int, last: int, times: int = MANY) -> EarliestArrivals | SparseArrivals:
        """Earliest arrivals of all that is sent from the step `first` to the step `last`, at about so many `times`.

        What is sent later has the delays of `last`: that is right for whoever only asks what happens until then.
        """
        settled = self._links is None and self._passing_on is None
        if settled and self._jumps is not None and last - first > times:
            jumps = self._jumps[(first < self._jumps) & (self._jumps <= last)]
            return SparseArrivals(self._plan, self.begins_ns[first : last + 1], jumps - first)
        self._known = {steps: delay_ns for steps, delay_ns in self._known.items() if steps[0] >= first}
        begins_ns = self.begins_ns[first : last + 1]
        steps = range(first, last + 1)
        least_ns = [self._least_ns(step, step) for step in steps]
        delay_ns = np.stack(least_ns) if len(steps) > 1 else least_ns[0][None]
        if len(steps) == 1 or settled:
            return EarliestArrivals(begins_ns, delay_ns)
        longer_ns = [
            self._least_ns(step, self._crossed(step, within_ns))
            for step, within_ns in zip(steps, delay_ns, strict=True)
        ]
        return EarliestArrivals(begins_ns, delay_ns, np.stack(longer_ns))

    def _crossed(self, step: int, delay_ns: IntArray) -> int:
        """The last step that a message sent in a step can see on its way."""
        if step + 1 == len(self.begins_ns):
            return step
        longest_ns = delay_ns[delay_ns < FAR].max(initial=0)
        return max(step + 1, int(self.steps(self.begins_ns[step + 1] + longest_ns)))

    def _least_ns(self, first: int, last: int) -> IntArray:
        """Least delays between members, if every hop has the least delay of the steps from `first` to `last`."""
        delay_ns = self._known.get((first, last))
        if delay_ns is None:
            times_ns: list[int] = self.begins_ns[first : last + 1].tolist()
            if self._links is not None:
                if self._coarse:
                    times_ns = sorted({*times_ns, *self._ends_ns[first : last + 1].tolist()})
                meshes = [self._links.mesh(at_ns) for at_ns in times_ns]
                slack_ns = SLACK_NS if self._coarse else 0
                delay_ns = over_links(meshes, self._links, len(self._plan.endpoints), slack_ns)
            else:
                found = [self._plan.at(at_ns).delay_ns for at_ns in times_ns]
                if len(found) == 1 and not self._passing_on and found[0].min(initial=0) >= 0:
                    return found[0]  # as it is: among ten thousand members it takes 800 MB
                delay_ns = np.min([np.where(each == UNREACHABLE, FAR, each) for each in found], axis=0)
            for other in self._passing_on or ():
                np.minimum(delay_ns, delay_ns[:, other, None] + delay_ns[other], out=delay_ns)
            self._known[first, last] = delay_ns
        return delay_ns


def earliest_arrivals(world: World, until_ns: int | None = None) -> PlanArrivals | ContactArrivals:
    """Return the earliest arrivals between replicas in a run until `until_ns`.

    Without `until_ns` they are for a prediction: over the routes of the start, or over contacts beyond the run's end.
    """
    network, orbits = world.network, world.network.orbits
    if network.contacts is not None:
        return ContactArrivals(network.contacts(network.duration_ns + (AHEAD_NS if until_ns is None else 0)))
    if until_ns is None:
        return PlanArrivals(world.plan, 0)
    relayed = DISSEMINATIONS[world.scenario.network.dissemination].relayed
    # Satellites are on the routes anyway.
    around = [replica for replica, endpoint in enumerate(world.plan.endpoints) if place_of(endpoint) != ORBIT]
    return PlanArrivals(
        world.plan,
        until_ns,
        links=orbits if relayed or network.hop_by_hop else None,
        passing_on=around if relayed else None,
        jumps_ns=None if orbits is None else orbits.link_changes_ns(until_ns),
    )


def over_links(meshes: Sequence[Mesh], plan: MeshSource, members: int, slack_ns: int = 0) -> IntArray:
    """Delays of the shortest ways between the first `members` of a plan, int64[source, target], over all links that
    any of the meshes has, each with its least delay there less `slack_ns`."""
    nodes = len(plan.node_names)
    ends = np.concatenate([mesh.graph.tail * nodes + mesh.graph.head for mesh in meshes])
    links, place = np.unique(ends, return_inverse=True)
    link_ns = np.full(len(links), FAR)
    np.minimum.at(link_ns, place, np.concatenate([mesh.delay_ns for mesh in meshes]))
    link_ns = np.maximum(link_ns - slack_ns, 0)
    senders, receivers = plan.senders[:members], plan.receivers[:members]
    targets, row = np.unique(receivers, return_inverse=True)
    cost: FloatArray = (link_ns * HOPS + 1).astype(np.float64)
    best = Graph(nodes, *np.divmod(links, nodes)).costs_to(targets, cost)[row][:, senders].T
    delay_ns = np.full(best.shape, FAR)
    reached = np.isfinite(best)
    delay_ns[reached] = best[reached].astype(np.int64) // HOPS
    within = np.array([mesh.within_ns[:members] for mesh in meshes])
    within_ns = np.where(within == UNREACHABLE, FAR, within).min(axis=0)
    delay_ns = np.where(senders[:, None] == senders, within_ns[:, None], delay_ns)
    np.fill_diagonal(delay_ns, 0)
    return delay_ns
