"""Computes the earliest possible arrival times of messages in a network whose delays are updated from time to time.

The period between two updates is called a step. A delay can fall at an update, so a message sent just after the update
may overtake one sent just before. The earliest arrival of a message is therefore the best over sending it at once and
sending it at any later update.

A message that travels hop by hop experiences the delay that each link has when the message gets there. Its lower bound
is the shortest path if every link has its minimum delay during the journey.
"""

from collections.abc import Iterable, Sequence
from typing import Final

import numpy as np

from quorbit.bounds.contact_arrivals import ContactArrivals
from quorbit.bounds.fastest_links import UNKNOWN, FastestLinks
from quorbit.bounds.zero_load import FAR, Arrive
from quorbit.network.arrays import UNREACHABLE, BoolArray, IntArray
from quorbit.network.cache import Cache
from quorbit.network.delay_map import DelayMap, Selected
from quorbit.network.model import AHEAD_NS
from quorbit.network.routes.mesh import MeshSource
from quorbit.network.spreading import DISSEMINATIONS
from quorbit.scenario.name_lookup import ORBIT, place_of
from quorbit.scenario.quantities import seconds
from quorbit.world.build import World

MANY: Final = 1 << 62
"""Default for the number of send times in `PlanArrivals.within`: larger than any number of steps."""
MIN_STEP_NS: Final = 10_000_000
"""Minimum step length for hop-by-hop delays. More frequent plan updates are merged into one step."""
SLACK_NS: Final = 300
"""How far a link's delay within a merged step can be below its delay at both ends of the step. It is the light time for
half the distance that two satellites close in one step, at 16 km/s."""
ON_DEMAND_FROM: Final = 10_000
"""Number of (replica, node) pairs from which several searches for a few routes cost less than one search for all."""
STEPS_AT_ONCE: Final = 4
"""`RoutedArrivals` should be asked about the blocks of at most this many steps at once."""
GRAPHS_KEPT: Final = 4 * STEPS_AT_ONCE
"""Each step has two graphs, and a block's messages reach into later steps."""


class EarliestArrivals:
    """A function object that looks up the earliest arrival times of messages in precomputed delay matrices.

    There is one matrix per step, a period of constant delay. `begins_ns` has the steps' start times. `delay_ns` applies
    to a message that arrives in the step in which it was sent, and `longer_ns` to one that arrives later.
    """

    # Both arrays of delays are indexed [step, source, target], and have `FAR` where there is no route. `begins_ns`
    # ascends, and no message is sent before the first step.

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
        """Return the earliest arrival at `target` of each message ready at `source` at `sent_ns`, or `FAR`."""
        step = np.searchsorted(self._begins_ns, sent_ns, side="right") - 1
        arrival_ns: IntArray = sent_ns + self._delay_ns[step, source, target]
        if self._longer_ns is not None:
            crossing_ns = np.maximum(self._ends_ns[step], sent_ns + self._longer_ns[step, source, target])
            np.minimum(arrival_ns, crossing_ns, out=arrival_ns)
        return np.minimum(arrival_ns, self._later_ns[step, source, target], out=arrival_ns)


class SparseArrivals:
    """A callable that gives the earliest arrival times of messages, optimised for runs whose delays change often.

    A message can arrive sooner if its sender waits for a lower delay. Only these send times are tried: immediately, at
    the next change of delays, and at each later change of topology.
    """

    def __init__(self, delays: DelayMap, begins_ns: IntArray, jumps: IntArray) -> None:
        """Prepare to look up the network delays in `delays`, which stay constant between the times in `begins_ns`.

        `jumps` has the ascending indices into `begins_ns` at which the topology changes.
        """
        self._delays = delays
        self._begins_ns = begins_ns
        self._jumps = jumps

    def __call__(self, sent_ns: IntArray, source: IntArray, target: IntArray) -> IntArray:
        """Return the earliest arrival at `target` of each message ready at `source` at `sent_ns`, or `FAR`."""
        sent_ns, source, target = np.broadcast_arrays(sent_ns, source, target)
        step = np.searchsorted(self._begins_ns, sent_ns, side="right").ravel() - 1
        order = np.argsort(step, kind="stable")
        step = step[order]
        sent, sources, targets = (each.ravel()[order] for each in (sent_ns, source, target))
        arrival_ns = np.full(len(order), FAR)
        # While the topology stays the same, delays change far more slowly than time passes. Holding a message back can
        # therefore help only until the next step, or until a topology change that precedes its arrival.
        jumps = self._jumps[self._jumps > step[0]]
        seen = np.unique(np.concatenate((step, step + 1, jumps)))
        for each in seen[seen < len(self._begins_ns)].tolist():
            begin, end = np.searchsorted(step, (0 if each in jumps else each - 1, each + 1)).tolist()
            if (arrival_ns[begin:end] <= self._begins_ns[each]).all():
                continue
            delay_ns = self._delays.at(int(self._begins_ns[each])).delay_ns[sources[begin:end], targets[begin:end]]
            found_ns = np.maximum(sent[begin:end], self._begins_ns[each]) + delay_ns
            found_ns[delay_ns == UNREACHABLE] = FAR
            np.minimum(arrival_ns[begin:end], found_ns, out=arrival_ns[begin:end])
        result = np.empty_like(arrival_ns)
        result[order] = arrival_ns
        return result.reshape(sent_ns.shape)


class RoutedArrivals:
    """Gives the same times as `EarliestArrivals` for messages that travel hop by hop, with fewer searches for routes.

    It searches only the routes that are asked for, and those over several steps only if a message outlasts its step.
    """

    def __init__(self, plan: PlanArrivals, first: int, last: int) -> None:
        self._plan, self._first, self._last = plan, first, last
        self._begins_ns = plan.begins_ns[: last + 1]
        self._tabulated: EarliestArrivals | None = None

    def __call__(self, sent_ns: IntArray, source: IntArray, target: IntArray) -> IntArray:
        """Return the earliest arrival at `target` of each message ready at `source` at `sent_ns`, or `FAR`."""
        if self._tabulated is None:
            if (arrival_ns := self._follow(sent_ns, source, target)) is not None:
                return arrival_ns
            # Otherwise every call would go through all the steps in which a replica is cut off.
            self._tabulated = self._plan.tabulate(self._first, self._last)
        return self._tabulated(sent_ns, source, target)

    def _follow(self, sent_ns: IntArray, source: IntArray, target: IntArray) -> IntArray | None:
        """Go through the steps until all messages have arrived. Return None if one has to wait for a route."""
        plan, begins_ns = self._plan, self._begins_ns
        arrival_ns = np.full(np.broadcast(sent_ns, source, target).shape, FAR)
        sent_in = np.where(sent_ns < FAR, np.searchsorted(begins_ns, sent_ns, side="right") - 1, MANY)
        latest = sent_in[sent_in < MANY].max(initial=0)
        for step in range(sent_in.min(initial=MANY), self._last + 1):
            end_ns = begins_ns[step + 1] if step < self._last else FAR
            waiting = (sent_in < step) & (arrival_ns > begins_ns[step])
            if waiting.any():
                delay_ns = plan.least_ns(step, plan.last_in_flight(step), source, target, waiting)
                np.minimum(arrival_ns, begins_ns[step] + delay_ns, out=arrival_ns, where=waiting)
            elif step > latest:
                break
            new = np.broadcast_to(sent_in == step, arrival_ns.shape)
            if not new.any():
                continue
            delay_ns = plan.least_ns(step, step, source, target, new)
            np.minimum(arrival_ns, sent_ns + delay_ns, out=arrival_ns, where=new)
            late = new & (arrival_ns > end_ns)
            if late.any():
                delay_ns = plan.least_ns(step, plan.last_in_flight(step), source, target, late)
                np.minimum(arrival_ns, np.maximum(end_ns, sent_ns + delay_ns), out=arrival_ns, where=late)
                if (late & (arrival_ns == FAR)).any():
                    return None
        return arrival_ns


class PlanArrivals:
    """Builds functions that give the earliest arrival times of messages, each for one part of a run.

    The run is divided into steps, which are the periods between updates of the network's delays.
    """

    def __init__(
        self,
        delays: DelayMap,
        until_ns: int,
        *,
        links: MeshSource | None = None,
        passing_on: Sequence[int] | None = None,
        jumps_ns: Iterable[int] | None = None,
        members: Sequence[int] | None = None,
    ) -> None:
        """Prepare to compute the earliest arrival times of messages until `until_ns`, from the network delays in
        `delays`.

        - `links`: the link graph, if messages travel hop by hop
        - `passing_on`: the replicas that relay broadcasts, if any
        - `jumps_ns`: the times of topology changes; by default any update of the delays may be one
        - `members`: the hosts in `delays` that are the replicas, in order; by default all
        """
        self._members = np.arange(len(delays.endpoints)) if members is None else np.array(members)
        delays = delays if members is None else Selected(delays, members)
        # Time is divided into steps: the periods between updates of the delays.
        every_ns = np.array([0, *delays.changes_ns(until_ns)], dtype=np.int64)
        self.begins_ns = every_ns
        if links is not None and jumps_ns is not None:
            kept = (np.diff(every_ns // MIN_STEP_NS, prepend=-1) > 0) | np.isin(every_ns, list(jumps_ns))
            self.begins_ns = every_ns[kept]
        self._ends_ns = np.append(self.begins_ns[1:] - 1, until_ns)
        self._coarse = len(self.begins_ns) < len(every_ns)
        self._delays = delays
        self._links = links
        self._passing_on = passing_on
        self._jumps = None if jumps_ns is None else self.steps(np.array(sorted(jumps_ns), dtype=np.int64))
        self._known: dict[tuple[int, int], IntArray] = {}
        """Matrices of the least delays, by the first and the last step of their period."""
        self._partial: dict[tuple[int, int], IntArray] = {}
        """Likewise, those that may have `UNKNOWN` entries."""
        self._graphs: Cache[tuple[int, int], FastestLinks] = Cache(limit=GRAPHS_KEPT)
        self._last_in_flight: dict[int, int] = {}

    def steps(self, times_ns: IntArray | np.int64) -> IntArray:
        """Return, for each time, the index of the step (period between delay updates) that contains it."""
        return np.searchsorted(self.begins_ns, times_ns, side="right") - 1

    def within(self, first: int, last: int, times: int = MANY) -> Arrive:
        """Return a function that gives the earliest arrival times of messages sent during the steps `first` to `last`.

        A step is a numbered period of constant delay. `times` is a hint for speed: how many different send times will
        be looked up.
        """
        settled = self._links is None and self._passing_on is None
        if settled and self._jumps is not None and last - first > times:
            jumps = self._jumps[(first < self._jumps) & (self._jumps <= last)]
            return SparseArrivals(self._delays, self.begins_ns[first : last + 1], jumps - first)
        self._known = {steps: delay_ns for steps, delay_ns in self._known.items() if steps[0] >= first}
        self._partial = {steps: delay_ns for steps, delay_ns in self._partial.items() if steps[0] >= first}
        self._last_in_flight.clear()
        is_large = self._links is not None and len(self._members) * len(self._links.node_names) >= ON_DEMAND_FROM
        if is_large and not self._passing_on:
            return RoutedArrivals(self, first, last)
        return self.tabulate(first, last)

    def tabulate(self, first: int, last: int) -> EarliestArrivals:
        """Compute the delays between all replicas for messages sent during the steps `first` to `last`."""
        begins_ns = self.begins_ns[first : last + 1]
        steps = range(first, last + 1)
        least_ns = [self._matrix_ns(step, step) for step in steps]
        delay_ns = np.stack(least_ns) if len(steps) > 1 else least_ns[0][None]
        if len(steps) == 1 or (self._links is None and self._passing_on is None):
            return EarliestArrivals(begins_ns, delay_ns)
        longer_ns = [self._matrix_ns(step, self.last_in_flight(step)) for step in steps]
        return EarliestArrivals(begins_ns, delay_ns, np.stack(longer_ns))

    def least_ns(self, first: int, last: int, source: IntArray, target: IntArray, wanted: BoolArray) -> IntArray:
        """Return the lowest delays over links from `source` to `target` during the steps `first` to `last`.

        Only the entries in the mask `wanted`, to which the replicas are broadcast, are sure not to be `UNKNOWN`.
        """
        delay_ns = self._known.get((first, last))
        if delay_ns is None:
            delay_ns = self._partial_ns(first, last)
            missing = wanted & (delay_ns[source, target] == UNKNOWN)
            if missing.any():
                ends = (np.bincount(np.broadcast_to(each, missing.shape)[missing]) for each in (source, target))
                self._fastest_links(first, last).fill(delay_ns, *map(np.flatnonzero, ends))
        found_ns: IntArray = delay_ns[source, target]
        return found_ns

    def last_in_flight(self, step: int) -> int:
        """Return the latest step in which a message that is sent in `step` can arrive."""
        if step + 1 == len(self.begins_ns):
            return step
        if step not in self._last_in_flight:
            self._last_in_flight[step] = step + 1 if self._arrives_in_next(step) else self._slowest_arrival(step)
        return self._last_in_flight[step]

    def _arrives_in_next(self, step: int) -> bool:
        """Return True if a detour shows that no message outlasts the next step, which saves searching all routes."""
        if self._links is None or (step, step) in self._known:
            return False
        detour_ns = self._fastest_links(step, step).detour_ns()
        return detour_ns is not None and int(self.steps(self.begins_ns[step + 1] + detour_ns)) == step + 1

    def _slowest_arrival(self, step: int) -> int:
        """Return the step in which the slowest message arrives that is sent at the end of `step`."""
        delay_ns = self._matrix_ns(step, step)
        return int(self.steps(self.begins_ns[step + 1] + delay_ns[delay_ns < FAR].max(initial=0)))

    def _matrix_ns(self, first: int, last: int) -> IntArray:
        """Return the lowest possible delay between each pair of replicas during the steps `first` to `last`."""
        # Every hop is given its lowest delay of these periods.
        delay_ns = self._known.get((first, last))
        if delay_ns is None:
            if self._links is not None:
                delay_ns = self._partial_ns(first, last)
                del self._partial[first, last]
                if len(targets := np.flatnonzero((delay_ns == UNKNOWN).any(axis=0))):
                    self._fastest_links(first, last).fill(delay_ns, np.arange(len(delay_ns)), targets)
                self._graphs.pop((first, last), None)
            else:
                found = [self._delays.at(at_ns).delay_ns for at_ns in self.begins_ns[first : last + 1].tolist()]
                if len(found) == 1 and not self._passing_on and found[0].min(initial=0) >= 0:
                    return found[0]  # not copied: for 10,000 replicas it takes 800 MB
                delay_ns = np.min([np.where(each == UNREACHABLE, FAR, each) for each in found], axis=0)
            for other in self._passing_on or ():
                np.minimum(delay_ns, delay_ns[:, other, None] + delay_ns[other], out=delay_ns)
            self._known[first, last] = delay_ns
        return delay_ns

    def _partial_ns(self, first: int, last: int) -> IntArray:
        if (first, last) not in self._partial:
            self._partial[first, last] = np.full((len(self._members),) * 2, UNKNOWN)
        return self._partial[first, last]

    def _fastest_links(self, first: int, last: int) -> FastestLinks:
        assert self._links is not None
        if (first, last) not in self._graphs:
            times_ns: list[int] = self.begins_ns[first : last + 1].tolist()
            if self._coarse:
                times_ns = sorted({*times_ns, *self._ends_ns[first : last + 1].tolist()})
            meshes = [self._links.mesh(at_ns) for at_ns in times_ns]
            slack_ns = SLACK_NS if self._coarse else 0
            self._graphs.put((first, last), FastestLinks(meshes, self._links, self._members, slack_ns))
        return self._graphs[first, last]


def earliest_arrivals(
    world: World, until_ns: int | None = None, voters: Sequence[int] | None = None
) -> PlanArrivals | ContactArrivals:
    """Return an object that computes the earliest arrival times of messages between replicas, up to `until_ns`.

    Omit `until_ns` to predict arrival times without running the scenario. `voters` lists the replicas to cover, by
    default those of the first committee.
    """
    # A prediction uses the routes at time 0, or at the end of a lead-in. In a store-and-forward network it instead uses
    # the link schedule, extended beyond the scenario's duration.
    network, orbits = world.network, world.network.orbits
    if network.contacts is not None:
        return ContactArrivals(network.contacts(network.duration_ns + (AHEAD_NS if until_ns is None else 0)))
    if until_ns is None:
        return PlanArrivals(world.delays, seconds(world.scenario.lead_in_s))
    relayed = DISSEMINATIONS[world.scenario.network.dissemination].relayed
    # Satellites are on the routes anyway.
    around = [replica for replica, endpoint in enumerate(world.delays.endpoints) if place_of(endpoint) != ORBIT]
    return PlanArrivals(
        world.delays if voters is None else world.all_delays,
        until_ns,
        members=voters,
        links=orbits if relayed or network.hop_by_hop else None,
        passing_on=around if relayed else None,
        jumps_ns=None if orbits is None else orbits.link_changes_ns(until_ns),
    )
