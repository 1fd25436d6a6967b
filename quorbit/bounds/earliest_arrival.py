"""Computes the earliest possible arrival times of messages over delays that change in steps.

A delay can fall at a plan update, so a message sent just after the update may overtake one sent just before. A message
that is ready at time s therefore arrives no earlier than the minimum of u + delay(u), over u = s and all updates u
after s. A message that travels hop by hop meets each link's delay on reaching that link. It is never faster than the
shortest path over the minimum delays that the links have while it travels.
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
"""Default for the number of send times in `PlanArrivals.within`: larger than any number of steps."""
MIN_STEP_NS: Final = 10_000_000
"""Minimum step length for hop-by-hop delays. More frequent plan updates are merged into one step."""
SLACK_NS: Final = 300
"""How far a link's delay within a merged step can be below its delay at both ends of the step. It is the light time for
half the distance that two satellites close in one step, at 16 km/s."""


class EarliestArrivals:
    """An `Arrive` function that looks up earliest arrival times in one delay matrix per step.

    `begins_ns`   int64[steps], when the delays of each step come into force, ascending; nothing is sent before
    `delay_ns`    int64[steps, source, target], delays of messages that arrive within the step; `FAR` without a route
    `longer_ns`   like `delay_ns`, for messages still in flight when the step ends
    """

    def __init__(self, begins_ns: IntArray, delay_ns: IntArray, longer_ns: IntArray | None = None) -> None:
        self._begins_ns = begins_ns
        self._ends_ns = np.append(begins_ns[1:], FAR)
        self._delay_ns = delay_ns
        self._longer_ns = longer_ns
        slowest_ns = delay_ns if longer_ns is None else longer_ns
        self._later_ns = np.full(delay_ns.shape, FAR) if len(begins_ns) > 1 else np.broadcast_to(FAR, delay_ns.shape)
        """For each step, the earliest arrival of a message that is sent in any later step."""
        for step in range(len(begins_ns) - 2, -1, -1):
            sent_next_ns = begins_ns[step + 1] + slowest_ns[step + 1]
            np.minimum(self._later_ns[step + 1], sent_next_ns, out=self._later_ns[step])

    def __call__(self, sent_ns: IntArray, source: IntArray, target: IntArray) -> IntArray:
        """Return the earliest arrival times of messages that can leave `source` for `target` at `sent_ns`; `FAR` for
        never."""
        step = np.searchsorted(self._begins_ns, sent_ns, side="right") - 1
        arrival_ns: IntArray = sent_ns + self._delay_ns[step, source, target]
        if self._longer_ns is not None:
            crossing_ns = np.maximum(self._ends_ns[step], sent_ns + self._longer_ns[step, source, target])
            np.minimum(arrival_ns, crossing_ns, out=arrival_ns)
        return np.minimum(arrival_ns, self._later_ns[step, source, target], out=arrival_ns)


class SparseArrivals:
    """An `Arrive` function like `EarliestArrivals`, which evaluates only the few steps that can matter in a long run.

    Between two `jumps` (topology changes), delays change far more slowly than time passes. Waiting for a later step can
    therefore help only if that step is the next one or has a jump, and begins before the message would arrive.
    """

    def __init__(self, plan: DelayMap, begins_ns: IntArray, jumps: IntArray) -> None:
        """Store the plan. `begins_ns` has each step's start time, and `jumps` the ascending indices of the steps with a
        topology change."""
        self._plan = plan
        self._begins_ns = begins_ns
        self._jumps = jumps

    def __call__(self, sent_ns: IntArray, source: IntArray, target: IntArray) -> IntArray:
        """Return the earliest arrival times of messages that can leave `source` for `target` at `sent_ns`; `FAR` for
        never."""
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
    """Builds `Arrive` functions from a delay plan, for successive spans of time."""

    def __init__(
        self,
        plan: DelayMap,
        until_ns: int,
        *,
        links: MeshSource | None = None,
        passing_on: Sequence[int] | None = None,
        jumps_ns: Iterable[int] | None = None,
    ) -> None:
        """Divide the plan up to `until_ns` into steps.

        - `links` is the link graph if messages travel hop by hop; None if a message's delay is fixed when it is sent.
        - `passing_on` lists the relaying replicas through which a broadcast may beat its direct route; None without
          relaying.
        - `jumps_ns` are the times of topology changes; None if any update may be one.
        """
        every_ns = np.array([0, *plan.changes_ns(until_ns)], dtype=np.int64)
        self.begins_ns = every_ns
        if links is not None and jumps_ns is not None:
            kept = (np.diff(every_ns // MIN_STEP_NS, prepend=-1) > 0) | np.isin(every_ns, list(jumps_ns))
            self.begins_ns = every_ns[kept]
        self._ends_ns = np.append(self.begins_ns[1:] - 1, until_ns)
        self._coarse = len(self.begins_ns) < len(every_ns)
        self._plan = plan
        self._links = links
        self._passing_on = passing_on
        self._jumps = None if jumps_ns is None else self.steps(np.array(sorted(jumps_ns), dtype=np.int64))
        self._known: dict[tuple[int, int], IntArray] = {}

    def steps(self, times_ns: IntArray) -> IntArray:
        """Return the index of the step that contains each time."""
        return np.searchsorted(self.begins_ns, times_ns, side="right") - 1

    def within(self, first: int, last: int, times: int = MANY) -> EarliestArrivals | SparseArrivals:
        """Return an `Arrive` function for messages sent in the steps `first` to `last`, at about `times` distinct send
        times.

        Messages sent later get the delays of step `last`, so results are valid only up to the end of that step.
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
            self._least_ns(step, self._last_step_in_flight(step, within_ns))
            for step, within_ns in zip(steps, delay_ns, strict=True)
        ]
        return EarliestArrivals(begins_ns, delay_ns, np.stack(longer_ns))

    def _last_step_in_flight(self, step: int, delay_ns: IntArray) -> int:
        """Return the last step during which a message sent in `step` can still be in flight."""
        if step + 1 == len(self.begins_ns):
            return step
        longest_ns = delay_ns[delay_ns < FAR].max(initial=0)
        return max(step + 1, int(self.steps(self.begins_ns[step + 1] + longest_ns)))

    def _least_ns(self, first: int, last: int) -> IntArray:
        """Return the delay matrix that results if every hop has its minimum delay over the steps `first` to `last`."""
        delay_ns = self._known.get((first, last))
        if delay_ns is None:
            times_ns: list[int] = self.begins_ns[first : last + 1].tolist()
            if self._links is not None:
                if self._coarse:
                    times_ns = sorted({*times_ns, *self._ends_ns[first : last + 1].tolist()})
                meshes = [self._links.mesh(at_ns) for at_ns in times_ns]
                slack_ns = SLACK_NS if self._coarse else 0
                delay_ns = shortest_delays_ns(meshes, self._links, len(self._plan.endpoints), slack_ns)
            else:
                found = [self._plan.at(at_ns).delay_ns for at_ns in times_ns]
                if len(found) == 1 and not self._passing_on and found[0].min(initial=0) >= 0:
                    return found[0]  # not copied: for 10,000 replicas it takes 800 MB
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


def shortest_delays_ns(meshes: Sequence[Mesh], plan: MeshSource, members: int, slack_ns: int = 0) -> IntArray:
    """Return the shortest-path delays between a plan's first `members` endpoints, int64[source, target].

    Paths may use every link of any of the meshes, at its minimum delay minus `slack_ns`.
    """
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
