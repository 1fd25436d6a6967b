"""Handover: when links are reconfigured, and when a new link becomes usable.

Links are chosen at the start, at regular intervals, and when an outage begins or ends. A newly chosen inter-satellite
link (ISL) or ground link (GSL) is usable only after acquisition, the time that its terminals need to lock onto each
other. Results depend only on the time and the geometry. Earlier links are recomputed if needed, so times can be queried
in any order. In a run that joins a flight, the start lies before time 0.
"""

from bisect import bisect_right
from collections.abc import Sequence
from copy import replace
from dataclasses import dataclass
from functools import cached_property
from itertools import chain
from typing import Final, NamedTuple

import numpy as np

from quorbit.network.arrays import NEVER_NS, SECOND_NS, BoolArray, IntArray
from quorbit.network.cache import Cache
from quorbit.network.delay_map import Outage
from quorbit.network.routes.isl_cache import CACHE_BYTES, CACHED_STEPS, IslCache, Lasers
from quorbit.network.space.isl import NO_PAIRS, pairs_in, unique_pairs
from quorbit.network.space.links import Links, Topology
from quorbit.network.space.passes import POSITIONS_PER_BLOCK

CHECK_CONSTANT_FROM: Final = 50
"""Number of reconfigurations from which checking that links never change is cheaper than computing them all."""


def grid_ns(now_ns: int, interval_ns: int | None, offset_ns: int = 0, start_ns: int = 0) -> int:
    """Round `now_ns` down to the nearest time of the form `offset_ns` + k * `interval_ns`, with k >= 0.

    Returns `start_ns` if `now_ns` is before `offset_ns`, or if `interval_ns` is None.
    """
    if interval_ns is None or now_ns < offset_ns:
        return start_ns
    return now_ns - (now_ns - offset_ns) % interval_ns


@dataclass(frozen=True)
class ReconfigurationSchedule:
    """The times at which a network chooses its links anew.

    Links are chosen at `start_ns`, at `offset_ns`, and every `interval_ns` after that. If `interval_ns` is None, only
    the start remains. `more_ns` lists additional times, in ascending order.
    """

    interval_ns: int | None
    offset_ns: int = 0
    more_ns: tuple[int, ...] = ()
    earlier_ns: tuple[Sequence[int], ...] = ()
    """The reconfigurations before time 0, as ascending series, if the run begins later in a flight."""
    start_ns: int = 0
    """The time of the first choice, whose links need no set-up. It is negative if the run joins a flight."""

    def joined_at(self, flown_ns: int) -> ReconfigurationSchedule:
        """Move the start and the regular reconfigurations to a clock that starts at any time, `flown_ns`."""
        return replace(self, offset_ns=self.offset_ns - flown_ns, start_ns=-flown_ns)

    def after(self, flown_ns: int) -> ReconfigurationSchedule:
        """Move the regular reconfigurations to a clock that starts at one of them, at `flown_ns`."""
        if not flown_ns or self.interval_ns is None:
            return self
        at_start_ns = (-flown_ns,) if self.offset_ns else ()
        regular_ns = range(self.offset_ns - flown_ns, 0, self.interval_ns)
        return ReconfigurationSchedule(self.interval_ns, 0, self.more_ns, (at_start_ns, regular_ns))

    def last_ns(self, now_ns: int) -> int:
        """Return the time of the latest reconfiguration at or before `now_ns`."""
        at_ns = grid_ns(now_ns, self.interval_ns, self.offset_ns, self.start_ns)
        passed = bisect_right(self.more_ns, now_ns)
        return max(at_ns, self.more_ns[passed - 1]) if passed else at_ns

    def next_ns(self, now_ns: int) -> int:
        """Return the time of the first reconfiguration after `now_ns`, or `NEVER_NS`."""
        passed = bisect_right(self.more_ns, now_ns)
        next_ns = self.more_ns[passed] if passed < len(self.more_ns) else NEVER_NS
        return next_ns if self.interval_ns is None else min(next_ns, self._next_regular_ns(now_ns, self.interval_ns))

    def until_ns(self, until_ns: int, since_ns: int = 0) -> set[int]:
        """Return the reconfiguration times in (`since_ns`, `until_ns`]."""
        times_ns = {time_ns for time_ns in self.more_ns if since_ns < time_ns <= until_ns}
        if self.interval_ns is not None:
            times_ns.update(range(self._next_regular_ns(since_ns, self.interval_ns), until_ns + 1, self.interval_ns))
        return times_ns

    def _next_regular_ns(self, now_ns: int, interval_ns: int) -> int:
        return self.offset_ns if now_ns < self.offset_ns else grid_ns(now_ns, interval_ns, self.offset_ns) + interval_ns


class ReconfigurationCounts(NamedTuple):
    """Counts of the links chosen at one reconfiguration.

    - `handovers`: ground-satellite links that are new since the previous reconfiguration
    - `acquisitions`: inter-satellite links that must be newly set up
    - `lasers`: all chosen inter-satellite links
    """

    handovers: int
    acquisitions: int
    lasers: int


class Handover:
    """Chooses a satellite network's links at each reconfiguration, and tracks when new links become usable.

    A new inter-satellite link normally carries no messages until its set-up time, `acquisition_ns`, has passed. A
    new ground link waits for `gsl_acquisition_ns`.
    """

    # Links chosen at the start need no set-up. Nor does a permanent link within an orbital plane that comes back into
    # range or sight. After an outage, every link must be set up again, even a permanent one.
    # A link that is usable at once has the start as the time at which it becomes usable.
    # Normally the choice of links depends only on the geometry and the outages. If terminals are limited or the link
    # policy keeps links, it also depends on the previous choice. A query then first computes the earlier choices that
    # are not cached.

    def __init__(
        self,
        topology: Topology,
        choices: ReconfigurationSchedule,
        outages: Sequence[Outage] = (),
        acquisition_ns: int = 0,
        gsl_acquisition_ns: int = 0,
    ) -> None:
        self.choices = choices
        self.acquisition_ns = acquisition_ns
        self.gsl_acquisition_ns = gsl_acquisition_ns
        self._start_ns = choices.start_ns
        self._topology = topology
        self._outages = tuple(outages)
        self._lasers = IslCache(chain=topology.keeps_lasers)
        self._followed: tuple[Handover, int] | None = None
        self._kept = CACHED_STEPS
        self._choices_made = 0
        self._links: Cache[int, Links] = Cache(limit=CACHED_STEPS)
        self._turns: dict[int, ReconfigurationCounts] = {}
        self._carries_ns: Cache[int, IntArray] = Cache(limit=CACHED_STEPS)
        self._gsl_carries_ns: Cache[int, IntArray] = Cache(limit=CACHED_STEPS)
        self._acquisitions_ns: Cache[int, list[int]] = Cache(limit=CACHED_STEPS)
        """The results of `_acquired_ns`, which every update of delays needs."""

    def links(self, chosen_ns: int) -> Links:
        """Return the links chosen at the reconfiguration at `chosen_ns`.

        The result includes links that are not usable, because they are still being set up or are in a link outage.
        """
        links = self._links.get(chosen_ns)
        if links is None:
            lasers = self.lasers(chosen_ns)
            links = self._topology.links_at(chosen_ns / SECOND_NS, self._down(chosen_ns), lasers.pairs)
            self._links.put(chosen_ns, links)
            if chosen_ns > 0 and (before := self._links.get(self.choices.last_ns(chosen_ns - 1))) is not None:
                self._record_counts(chosen_ns, before.gsl, links.gsl)
        return links

    def span_ns(self, now_ns: int) -> tuple[int, int]:
        """Return the interval [begin, end) around `now_ns` in which the set of usable links does not change."""
        chosen_ns, next_ns = self.choices.last_ns(now_ns), self.choices.next_ns(now_ns)
        ready_ns = self._acquired_ns(chosen_ns)
        passed = bisect_right(ready_ns, now_ns)
        return max([chosen_ns, *ready_ns[:passed]]), min([next_ns, *ready_ns[passed:]])

    def changes_anyway(self, now_ns: int) -> bool:
        """Return True if a regular reconfiguration, or a new link that becomes usable, falls on `now_ns`."""
        if grid_ns(now_ns, self.choices.interval_ns, self.choices.offset_ns) == now_ns:
            return True
        return now_ns in self._acquired_ns(self.choices.last_ns(now_ns - 1))

    def _acquired_ns(self, chosen_ns: int) -> list[int]:
        """Return the later times at which links that are chosen at `chosen_ns` become usable, ascending."""
        if (known_ns := self._acquisitions_ns.get(chosen_ns)) is not None:
            return known_ns
        kinds = (self.acquisition_ns, self.carries_ns), (self.gsl_acquisition_ns, self.gsl_carries_ns)
        waiting = [carries_ns(chosen_ns) for wait_ns, carries_ns in kinds if wait_ns and chosen_ns > self._start_ns]
        times_ns = {*each[each > self._start_ns].tolist() for each in waiting}
        return self._acquisitions_ns.put(chosen_ns, sorted(times_ns))

    def carries_ns(self, chosen_ns: int) -> IntArray:
        """Return the time at which each inter-satellite link chosen at `chosen_ns` becomes usable."""
        carries_ns = self._carries_ns.get(chosen_ns)
        if carries_ns is None:
            carries_ns = self._compute_ready_ns(chosen_ns)
            # The report on each outage asks again, and many outages make the answer slow to recompute.
            fitting = CACHE_BYTES // max(1, carries_ns.nbytes)
            self._carries_ns.limit = max(self._carries_ns.limit, min(2 * len(self.choices.more_ns), fitting))
            self._carries_ns.put(chosen_ns, carries_ns)
        return carries_ns

    def gsl_carries_ns(self, chosen_ns: int) -> IntArray:
        """Return the time at which each ground link chosen at `chosen_ns` becomes usable."""
        carries_ns = self._gsl_carries_ns.get(chosen_ns)
        if carries_ns is None:
            carries_ns = self._gsl_carries_ns.put(chosen_ns, self._compute_gsl_ready_ns(chosen_ns))
        return carries_ns

    def changes_ns(self, until_ns: int) -> set[int]:
        """Return the times in (0, `until_ns`] at which links are reconfigured or may become usable."""
        times_ns = self.choices.until_ns(until_ns)
        for wait_ns in {self.acquisition_ns, self.gsl_acquisition_ns} - {0}:
            chosen_ns = self.choices.until_ns(until_ns - wait_ns, max(self._start_ns, -wait_ns))
            times_ns.update(each + wait_ns for each in chosen_ns)
        return times_ns

    def unseen(self, until_ns: int) -> int:
        """Return how many link reconfigurations up to `until_ns` have not had their statistics computed yet."""
        return len(self.choices.until_ns(until_ns) - self._turns.keys())

    def turns(self, until_ns: int) -> list[ReconfigurationCounts]:
        """Return the counts of each reconfiguration in (0, `until_ns`], in time order."""
        return [self.counts(at_ns) for at_ns in sorted(self.choices.until_ns(until_ns))]

    def counts(self, chosen_ns: int) -> ReconfigurationCounts:
        if chosen_ns not in self._turns:
            self._record_counts(chosen_ns, self._gsl(self.choices.last_ns(chosen_ns - 1)), self._gsl(chosen_ns))
        return self._turns[chosen_ns]

    def count_if_reconfigured(self, now_ns: int) -> None:
        """Record the counts of a reconfiguration at `now_ns`, if there is one, so that it is no longer `unseen`."""
        if self.choices.last_ns(now_ns) == now_ns:
            self.counts(now_ns)

    def vectorised_counts(self, times_ns: Sequence[int]) -> list[ReconfigurationCounts] | None:
        """Count the handovers and links at each reconfiguration in `times_ns`, with fast array operations.

        Returns None if the network is too complex for that, for example because it has outages. `times_ns` must start
        with the first reconfiguration after time 0, and skip none.
        """
        # Simple means: no outages, inter-satellite links that never change, and stations that link to all satellites in
        # view.
        topology, ground = self._topology, self._topology.ground
        pairs = topology.constant_isls() if ground.all_in_sight and not self._outages else None
        if pairs is None:
            return None
        times_s = np.array([self.choices.last_ns(0), *times_ns]) / SECOND_NS
        handovers = np.zeros(len(times_ns), dtype=np.int64)
        serving = ground.serving(len(topology.constellation))
        at_once = max(1, POSITIONS_PER_BLOCK // len(serving))
        for first in range(0, len(times_ns) if topology.stations else 0, at_once):
            track_km = topology.constellation.tracks_itrs_km(times_s[first : first + at_once + 1])[serving]
            for station in range(len(topology.stations)):
                seen = ground.in_sight(station, track_km.reshape(-1, 3))[0].reshape(track_km.shape[:2])
                handovers[first : first + at_once] += (seen[:, 1:] & ~seen[:, :-1]).sum(axis=0)
        return [ReconfigurationCounts(count, 0, len(pairs)) for count in handovers.tolist()]

    def _gsl(self, chosen_ns: int) -> IntArray:
        """Return the ground links chosen at `chosen_ns`. Without stations, this needs no positions."""
        return self.links(chosen_ns).gsl if self._topology.stations else NO_PAIRS

    def _record_counts(self, chosen_ns: int, gsl_before: IntArray, gsl: IntArray) -> None:
        held, isl = self.lasers(self.choices.last_ns(chosen_ns - 1)).held, self.lasers(chosen_ns).pairs
        handovers = len(gsl) - int(pairs_in(gsl, gsl_before).sum())
        acquisitions = len(isl) - int(pairs_in(isl, held).sum())
        self._turns[chosen_ns] = ReconfigurationCounts(handovers, acquisitions, len(isl))

    def over(self, topology: Topology) -> Handover:
        """Return a new `Handover` for `topology`, with the same reconfiguration schedule and outages as this object.

        `topology` must have the same satellites and inter-satellite links as the current topology.
        """
        other = Handover(topology, self.choices, self._outages, self.acquisition_ns, self.gsl_acquisition_ns)
        other.share(self)
        return other

    def share(self, other: Handover) -> None:
        """Use the same cache of inter-satellite links as `other`, so that the links are computed only once.

        Both objects must have the same satellites. Nothing is shared if their reconfiguration times or outages differ.
        """
        if (self.choices, self._outages) == (other.choices, other._outages):
            self._lasers = other._lasers

    def follow(self, other: Handover, until_ns: int) -> None:
        """Reuse the inter-satellite links that `other` chooses before `until_ns`, instead of computing them again.

        Precondition: `other` has the same satellites, and the same outages before `until_ns`.
        """
        self._followed = other, until_ns

    def _compute_ready_ns(self, chosen_ns: int) -> IntArray:
        """Compute the time at which each inter-satellite link chosen at `chosen_ns` becomes usable.

        A link becomes usable `acquisition_ns` after the reconfiguration that first chose it.
        """
        if not self.acquisition_ns or chosen_ns == self._start_ns:
            return self._at_once(self.lasers(chosen_ns).pairs)
        if (found := self._ready_ns_from_previous(self.choices.last_ns(chosen_ns - 1), chosen_ns)) is not None:
            return found
        window_ns = [chosen_ns]
        while window_ns[-1] > max(self._start_ns, chosen_ns - self.acquisition_ns):
            window_ns.append(self.choices.last_ns(window_ns[-1] - 1))
        self._kept = max(self._kept, len(window_ns) + CACHED_STEPS)
        known = [self.lasers(at_ns) for at_ns in reversed(window_ns)][::-1]
        pairs = known[0].pairs
        carries_ns = self._at_once(pairs)
        standing = np.ones(len(pairs), dtype=np.bool_)
        for later_ns, earlier in zip(window_ns, known[1:], strict=False):
            if not np.array_equal(earlier.held, pairs):
                new = standing & ~pairs_in(pairs, earlier.held)
                carries_ns[new] = later_ns + self.acquisition_ns
                standing &= ~new
        return carries_ns

    def _at_once(self, pairs: IntArray) -> IntArray:
        return np.full(len(pairs), self._start_ns, dtype=np.int64)

    def _ready_ns_from_previous(self, before_ns: int, chosen_ns: int) -> IntArray | None:
        """Return when each link chosen at `chosen_ns` becomes usable, by a shortcut from `before_ns`, or None."""
        # It does not apply if that result is not cached, or if an interrupted permanent link has come back.
        if self._followed is not None and before_ns < self._followed[1]:
            known_ns: IntArray | None = self._followed[0].carries_ns(before_ns)
        else:
            known_ns = self._carries_ns.get(before_ns)
        if known_ns is None:
            return None
        before, pairs = self.lasers(before_ns), self.lasers(chosen_ns).pairs
        held, stayed = pairs_in(pairs, before.held), pairs_in(pairs, before.pairs)
        if (held & ~stayed).any():
            return None
        carries_ns = self._at_once(pairs)
        carries_ns[stayed] = known_ns[pairs_in(before.pairs, pairs)]  # both ascend
        carries_ns[carries_ns <= chosen_ns] = self._start_ns
        carries_ns[~held] = chosen_ns + self.acquisition_ns
        return carries_ns

    def _compute_gsl_ready_ns(self, chosen_ns: int) -> IntArray:
        """Compute `gsl_carries_ns`, by going back to the reconfiguration at which each link was new."""
        pairs, later_ns = self.links(chosen_ns).gsl, chosen_ns
        carries_ns = self._at_once(pairs)
        standing = np.ones(len(pairs), dtype=np.bool_)
        while later_ns > max(self._start_ns, chosen_ns - self.gsl_acquisition_ns) and standing.any():
            before_ns = self.choices.last_ns(later_ns - 1)
            before = self.links(before_ns).gsl
            new = standing & ~pairs_in(pairs, before[~self._gsl_in_outage(before_ns, before)])
            carries_ns[new] = later_ns + self.gsl_acquisition_ns
            standing &= ~new
            if (known_ns := self._gsl_carries_ns.get(before_ns)) is not None:
                carries_ns[standing] = known_ns[pairs_in(before, pairs[standing])]  # both ascend
                break
            later_ns = before_ns
        carries_ns[carries_ns <= chosen_ns] = self._start_ns
        return carries_ns

    def _gsl_in_outage(self, at_ns: int, pairs: IntArray) -> BoolArray:
        """Return a mask of the ground links `pairs` that are cut at `at_ns`, or whose station is down."""
        struck = np.zeros(len(pairs), dtype=np.bool_)
        if active := [outage for outage in self._outages if outage.active(at_ns)]:
            stations, satellites = self._topology.stations, self._topology.constellation.endpoints
            for row, (station, satellite) in enumerate(pairs.tolist()):
                ends = f"gs/{stations[station].name}", satellites[satellite]
                struck[row] = any(
                    ends[0] in each.endpoints or ends in each.links or ends[::-1] in each.links for each in active
                )
        return struck

    def lasers(self, chosen_ns: int) -> Lasers:
        """Return the inter-satellite links chosen at the reconfiguration at `chosen_ns`."""
        # If this choice depends on earlier ones, compute the missing ones first.
        missing, at_ns = [], chosen_ns
        while (known := self._known(at_ns)) is None:
            missing.append(at_ns)
            if not self._topology.keeps_lasers or at_ns == self._start_ns:
                break
            at_ns = self.choices.last_ns(at_ns - 1)
        for at_ns in reversed(missing):
            held = known.held if known else self._held_before_start()
            known = self._lasers.keep(at_ns, self._choose(at_ns, held), self._kept)
        assert known is not None
        return known

    def first_lasers(self) -> Lasers:
        """Return the inter-satellite links of time 0."""
        return self.lasers(self.choices.last_ns(0))

    def _held_before_start(self) -> IntArray:
        """Repeat all earlier choices. A part is not enough: OneWeb's links still depend on those of an orbit ago."""
        held = NO_PAIRS
        for at_ns in chain(*self.choices.earlier_ns) if self._topology.keeps_lasers else ():
            held = self._choose(at_ns, held).held
        return held

    def _known(self, at_ns: int) -> Lasers | None:
        """Look up the inter-satellite links chosen at `at_ns`; None if they still have to be computed."""
        # After a call of `follow`, the other `Handover` supplies the links before the agreed time.
        if self._followed is not None and at_ns < self._followed[1]:
            return self._followed[0].lasers(at_ns)
        return self._lasers.find(at_ns)

    def _choose(self, at_ns: int, existing: IntArray) -> Lasers:
        down = self._down(at_ns)
        self._choices_made += 1
        if down is None and self._choices_made > CHECK_CONSTANT_FROM and self.constant_isls is not None:
            return Lasers(self.constant_isls, self.constant_isls)
        pairs = self._topology.isl_at(at_ns / SECOND_NS, down, existing)
        absent = self._topology.permanent[~pairs_in(self._topology.permanent, pairs)]
        held = unique_pairs(np.concatenate((pairs, absent))) if len(absent) else pairs
        if down is not None:
            held = held[~(down[held[:, 0]] | down[held[:, 1]] | pairs_in(held, self._cut(at_ns)))]
        return Lasers(pairs, held)

    @cached_property
    def constant_isls(self) -> IntArray | None:
        return self._topology.constant_isls()

    def _down(self, at_ns: int) -> BoolArray | None:
        """Return a mask of the satellites that are down at `at_ns`, or None if no outage is active."""
        active = [outage for outage in self._outages if outage.active(at_ns)]
        if not active:
            return None
        down = np.zeros(len(self._topology.constellation), dtype=np.bool_)
        find = self._topology.constellation.endpoints.find
        struck = [place for outage in active for name in outage.endpoints if (place := find(name)) is not None]
        down[struck] = True
        return down

    def _cut(self, at_ns: int) -> IntArray:
        """Return the inter-satellite links that are in an outage at `at_ns`, as rows of two satellite indices."""
        find = self._topology.constellation.endpoints.find
        links = [*outage.links for outage in self._outages if outage.active(at_ns)]
        cut = [ends for one, other in links if None not in (ends := (find(one), find(other)))]
        return unique_pairs(np.array(cut, dtype=np.int64).reshape(-1, 2))
