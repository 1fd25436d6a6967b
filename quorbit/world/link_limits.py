"""The warning about a limit on inter-satellite links (ISLs) that disconnects replicas or lengthens their routes.

It compares the routes at the start with those that the same shells would have without the limit.
"""

from collections.abc import Callable, Iterator, Sequence
from copy import replace
from functools import cached_property
from math import ceil, inf, log10
from random import Random
from typing import Final

import numpy as np

from quorbit.network.arrays import IntArray
from quorbit.network.delay_map import DelayMap, Outage
from quorbit.network.routes.orbit_delays import OrbitDelays
from quorbit.network.space.constants import EARTH_EQUATORIAL_RADIUS_KM
from quorbit.network.space.isl import IslLimits, closest_approach_km, pairs_in
from quorbit.network.space.links import LinkRules, Links, Topology
from quorbit.network.space.plane_links import LASERS
from quorbit.run_warnings import Kind, RunWarning
from quorbit.scenario import Scenario
from quorbit.world.network_objects import build_delay_map

HARMFUL_FACTOR: Final = 1.25
"""A limit is named if it lengthens the mean delay between replicas by this factor."""
CONTRIBUTING_FACTOR: Final = 1.05
"""If the four limits reach that factor only together, those with this one are named. At least one has it."""
SAMPLED_REPLICAS: Final = 32
"""The number of replicas between which delays are compared. All routes can take longer to find than the run."""
USUAL_SHARE_OF_TERMINALS: Final = 0.8
"""Under `isl = "planes"`, some terminals are always free: `starlink_2026` uses 88 %, even without a range limit."""
SMALL_FLEET: Final = 500
"""The number of satellites up to which the links between shells are checked, even if no link within one is missing."""


class _Network:
    """The links and routes that a scenario has at the start under some link rules, computed on demand."""

    def __init__(
        self, scenario: Scenario, topology: Topology, members: Sequence[str], outages: Sequence[Outage]
    ) -> None:
        self.topology = topology
        self._scenario, self._members, self._outages = scenario, members, outages

    def under(self, rules: LinkRules) -> _Network:
        topology = Topology(self.topology.constellation, self.topology.stations, rules)
        return _Network(self._scenario, topology, self._members, self._outages)

    @cached_property
    def links(self) -> Links:
        return self.topology.links_at(0.0)

    @cached_property
    def connections(self) -> int:
        """The number of routes between replicas or, without replicas, of ISLs."""
        return int(self._delays(self._members).at(0).reachable.sum()) if self._members else len(self.links.isl)

    @cached_property
    def sample(self) -> DelayMap:
        """The delays between a sample of the replicas."""
        # Every k-th replica could be in one plane. The seed is fixed, so that all repetitions get the same sample.
        return self._delays(Random(0).sample(list(self._members), min(SAMPLED_REPLICAS, len(self._members))))

    def _delays(self, members: Sequence[str]) -> DelayMap:
        return build_delay_map(self._scenario, members, self.topology, self._outages)

    def slowdown(self, freer: _Network) -> float:
        """Return the ratio of the mean delay to that of `freer`, over the routes that both have."""
        routes = self.sample.at(0), freer.sample.at(0)
        both = routes[0].reachable & routes[1].reachable
        slow_ns, fast_ns = (int(each.delay_ns[both].sum()) for each in routes)
        return slow_ns / fast_ns if fast_ns else 1.0


def isl_limit_warning(
    scenario: Scenario, topology: Topology, members: Sequence[str], outages: Sequence[Outage], missing: str = ""
) -> Iterator[RunWarning]:
    """Warn of the first limit on ISLs that disconnects some of the replicas at `members`.

    The warning begins with `missing`, which describes the missing routes. Without replicas, warn only if a limit
    prevents all ISLs.
    """
    network = _Network(scenario, topology, members, outages)
    if network.connections and not members:
        return
    for limited, freer, describe in _lifted_in_turn(network):
        if freer.connections > network.connections:
            yield RunWarning(Kind.LINK_LIMIT, "network", "; ".join(filter(None, (missing, *describe(limited, freer)))))
            return


def detour_warning(
    scenario: Scenario, delays: OrbitDelays | None, members: Sequence[str], outages: Sequence[Outage]
) -> Iterator[RunWarning]:
    """Warn of limits on ISLs that lengthen the routes between `members`, who are among those of `delays`."""
    if delays is None or not _may_lack_links(delays.topology, delays.handover.first_lasers().pairs):
        return
    network = _Network(scenario, delays.topology, members, outages)
    network.sample.reuse_links(delays)
    *_, (freest, _) = _freer_rules(delays.topology.rules)
    if (total := network.slowdown(network.under(freest))) < HARMFUL_FACTOR:  # one comparison clears all limits
        return
    shares = []
    for limited, freer, describe in _lifted_in_turn(network):
        if (factor := limited.slowdown(freer)) >= HARMFUL_FACTOR:
            cause, remedy = describe(limited, freer)
            yield RunWarning(
                Kind.LINK_LIMIT,
                "network",
                f"{cause}, which makes the routes between replicas {factor:.1f} times as long; {remedy}",
            )
            return
        if factor >= CONTRIBUTING_FACTOR:
            cause, remedy = describe(limited, freer)
            shares.append(f"{cause} ({remedy})")
    yield RunWarning(
        Kind.LINK_LIMIT,
        "network",
        f"limits on links make the routes between replicas {total:.1f} times as long: {', and '.join(shares)}",
    )


def _may_lack_links(topology: Topology, isl: IntArray) -> bool:
    """Return False if the ISLs `isl` are about all that the shells ask for. Choosing links again can take seconds."""
    constellation, rules = topology.constellation, topology.rules
    if rules.isl_terminals is not None:
        return True
    links_of = np.bincount(isl.ravel(), minlength=len(constellation.shell_of))
    unlinked = np.zeros(len(links_of), dtype=np.bool_)
    unlinked[topology.partners[~pairs_in(topology.partners, isl)]] = True
    for name, policy in rules.isl.items():
        own = constellation.satellites_of(name)
        if policy.recognises:
            lacks = links_of[own].sum() < USUAL_SHARE_OF_TERMINALS * LASERS * len(own)
        elif policy.searches:
            lacks = (links_of[own] < policy.isl_per_satellite).any()
        else:
            lacks = unlinked[own].any()
        if lacks or (policy.links_to and len(links_of) <= SMALL_FLEET):
            return True
    return False


_Describe = Callable[[_Network, _Network], tuple[str, str]]
"""A function that returns a cause and a remedy, given the networks with and without a limit."""


def _lifted_in_turn(network: _Network) -> Iterator[tuple[_Network, _Network, _Describe]]:
    """Yield for each limit the network with it, the network without it, and its description."""
    for rules, describe in _freer_rules(network.topology.rules):
        freer = network.under(rules)
        yield network, freer, describe
        network = freer


def _freer_rules(rules: LinkRules) -> Iterator[tuple[LinkRules, _Describe]]:
    """Yield `rules` without one more limit each time, since two limits may forbid the same link."""
    if rules.isl_limits.max_range_km < inf:
        rules = replace(rules, isl_limits=replace(rules.isl_limits, max_range_km=inf))
        yield rules, _describe_range
    if any(policy.polar_cutoff_deg is not None for policy in rules.isl.values()):
        rules = replace(rules, isl={name: replace(each, polar_cutoff_deg=None) for name, each in rules.isl.items()})
        yield rules, _describe_polar_cutoff
    if rules.isl_terminals is not None:
        rules = replace(rules, isl_terminals=None)
        yield rules, _describe_terminals
    # The Earth comes last, so that no other limit is blamed for links that no setting could bring.
    through_earth = replace(rules.isl_limits, grazing_altitude_km=-EARTH_EQUATORIAL_RADIUS_KM)
    yield replace(rules, isl_limits=through_earth), _describe_grazing


def _describe_range(limited: _Network, freer: _Network) -> tuple[str, str]:
    most_km, lengths_km = limited.topology.rules.isl_limits.max_range_km, freer.links.isl_km
    longest_km = lengths_km.max()
    step_km = 10 ** int(log10(longest_km) - 1)  # round up to two digits, as link lengths vary over time
    return (
        f"network.isl_max_range_km = {most_km:g} forbids {np.sum(lengths_km > most_km):,} of {len(lengths_km):,}"
        " inter-satellite links at the start",
        f"{ceil(longest_km / step_km) * step_km} allows them all",
    )


def _describe_polar_cutoff(limited: _Network, freer: _Network) -> tuple[str, str]:
    keys = " and ".join(
        f"shell.{name}.polar_cutoff_deg = {policy.polar_cutoff_deg:g}"
        for name, policy in limited.topology.rules.isl.items()
        if policy.polar_cutoff_deg is not None
    )
    return f"with {keys}, {_links_left(limited, freer)}", "a higher latitude keeps more"


def _describe_terminals(limited: _Network, freer: _Network) -> tuple[str, str]:
    terminals, enough = limited.topology.rules.isl_terminals, np.bincount(freer.links.isl.ravel()).max()
    return f"with network.isl_terminals = {terminals}, {_links_left(limited, freer)}", f"{enough} allows them all"


def _links_left(limited: _Network, freer: _Network) -> str:
    return f"only {len(limited.links.isl):,} of {len(freer.links.isl):,} inter-satellite links exist at the start"


def _describe_grazing(limited: _Network, freer: _Network) -> tuple[str, str]:
    position_km, pairs = limited.topology.constellation.positions_itrs_km(0.0), freer.links.isl
    lowest_km = closest_approach_km(position_km[pairs[:, 0]], position_km[pairs[:, 1]]) - EARTH_EQUATORIAL_RADIUS_KM
    grazing_km = limited.topology.rules.isl_limits.grazing_altitude_km
    clear_km = int(lowest_km.min())
    return (
        f"{np.sum(lowest_km < grazing_km):,} of {len(pairs):,} ISLs would pass below"
        f" network.isl_grazing_altitude_km = {grazing_km:g} at the start, and do not exist",
        f"{clear_km} allows them all"
        if clear_km >= IslLimits().grazing_altitude_km
        else "satellites that are higher, or closer to each other, would have them",
    )
