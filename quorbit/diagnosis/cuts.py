"""Finds the sides into which faults and missing routes divide the hosts when a run ends, and whether that lasts.

A cut lasts if a fault without an end causes it, or if no route is found at sampled times after the run's end. With
store and forward, the contacts of the run's second half and of the next day count.
"""

from collections.abc import Callable, Iterator, Sequence
from typing import Any, Final, NamedTuple

import numpy as np
lazy from scipy.sparse import csgraph, csr_matrix

from quorbit.consensus.byzantine.withholding import Silent
from quorbit.diagnosis.gossip_splits import has_fixed_peers, peers_remedy
from quorbit.network.arrays import SECOND_NS, BoolArray, IntArray
from quorbit.network.delay_map import DelayMap, Outage
from quorbit.network.delivery.faults import Window
from quorbit.network.model import DAY_NS, ContactSource
from quorbit.network.routes.contacts import links_in_contact
from quorbit.network.routes.crossings import count_crossings
from quorbit.network.spreading.peer_mesh import adjacency, components, reached_from
from quorbit.scenario import Fault
from quorbit.scenario.fault_kinds import FAULTS, harm_of, is_loss_on_lasers
from quorbit.world.fault_windows import Episodes, outages_of, total_blackholes
from quorbit.world.network_objects import build_delay_map, network_model_of
lazy from quorbit.world.run_settings import Setup

MOST_SAMPLES, LEAST_SAMPLES, FEW_SATELLITES = 2_000, 16, 25
"""Routes that change are looked up at up to this many times, before a missing one counts as lasting. Few satellites
have short passes. With more of them, each look-up costs more, and fewer are needed."""
LEAST_AHEAD_NS: Final = 60 * SECOND_NS
"""They are looked up for the run's length after its end, or for this long, in which links are usually chosen anew."""


class Cut(NamedTuple):
    """What keeps hosts apart, as the singular subject of a clause."""

    subject: str
    remedy: str = "end the fault with fault.window_s"


class Sides:
    """The groups of hosts within which messages can get from each to each, directly or through other hosts."""

    def __init__(self, passes: BoolArray) -> None:
        """`passes[source, target]` is True if a message can arrive. A host that is gone is a side of its own."""
        self.passes = passes
        self.of: IntArray = np.zeros(len(passes), np.int64)
        """The number of each host's side."""
        if passes.all():
            return
        if np.array_equal(passes, passes.T):
            self.of[:] = components(passes)
        else:
            self.of[:] = csgraph.connected_components(_graph(np.argwhere(passes), len(passes)), connection="strong")[1]

    def reached_from(self, host: int) -> BoolArray:
        """Mark the hosts that a block of `host` can reach, even if none can come back."""
        return reached_from(self.passes, host)


def lasting_episodes(setup: Setup, by_ns: int) -> list[Episodes]:
    """Return, for each fault, the episodes that have begun by `by_ns` and never end."""
    return [
        tuple(each for each in episodes if each.window.end_ns is None and by_ns in each.window)
        for episodes in setup.world.episodes
    ]


def lasting_begins_ns(setup: Setup, by_ns: int) -> list[int]:
    """Return 0, and the times up to `by_ns` at which faults without an end began, ascending."""
    return sorted({0, *(each.begin_ns for each in fault_windows(setup) if each.end_ns is None and by_ns in each)})


def fault_windows(setup: Setup) -> Iterator[Window]:
    """Yield the windows of all episodes of the scenario's faults, and of the unplanned downtimes of real nodes."""
    yield from (each.window for episodes in setup.world.episodes for each in episodes)
    yield from (window for _, window in setup.unplanned_down)


def passing_faults_ns(setup: Setup) -> list[tuple[int, int]]:
    return [(each.begin_ns, each.end_ns) for each in fault_windows(setup) if each.end_ns is not None]


def overlaps(begins_ns: IntArray, ends_ns: IntArray, others_ns: Sequence[tuple[int, int]]) -> BoolArray:
    """Mark the periods from `begins_ns` to `ends_ns` that overlap any of the others."""
    begun = np.searchsorted(sorted(begin_ns for begin_ns, _ in others_ns), ends_ns, side="left")
    return np.greater(begun, np.searchsorted(sorted(end_ns for _, end_ns in others_ns), begins_ns, side="right"))


def lost_hosts(setup: Setup, by_ns: int) -> set[int]:
    """Return the hosts whose nodes have died by `by_ns`, not by the scenario, and never came back."""
    return {host for host, window in setup.unplanned_down if window.end_ns is None and by_ns in window}


def crashed_hosts(setup: Setup, episodes: Sequence[Episodes]) -> set[int]:
    return _struck(episodes, [FAULTS[fault.kind].stops_nodes for fault in setup.scenario.fault])


def cut_off_hosts(setup: Setup, episodes: Sequence[Episodes]) -> set[int]:
    return _struck(episodes, [FAULTS[fault.kind].harms == "places" for fault in setup.scenario.fault])


def inactive_hosts(setup: Setup, episodes: Sequence[Episodes]) -> set[int]:
    """Return the hosts that send nothing during `episodes`."""
    silent = _struck(episodes, [fault.behaviour == Silent.name for fault in setup.scenario.fault])
    return crashed_hosts(setup, episodes) | silent


def _struck(episodes: Sequence[Episodes], chosen: Sequence[bool]) -> set[int]:
    counted = (*some for some, counts in zip(episodes, chosen, strict=True) if counts)
    return {*each.target.replicas for each in counted}


def sides_at(setup: Setup, at_ns: int, *, may_wait: bool) -> tuple[Sides, set[int]]:
    """Return the sides at one moment, and the hosts that send nothing then.

    With `may_wait`, a missing route divides no hosts if messages are stored until the next contact.
    """
    passes, inactive = open_pairs_at(setup, at_ns)
    if not may_wait or setup.world.network.contacts is None:
        passes &= routes_at(setup, at_ns)
    return sides_of(setup, passes), inactive


def open_pairs_at(setup: Setup, at_ns: int) -> tuple[BoolArray, set[int]]:
    """Return the pairs of hosts that no fault keeps apart at one moment, and the hosts that send nothing then."""
    episodes = [tuple(each for each in some if at_ns in each.window) for some in setup.world.episodes]
    passes = _among_active(setup, episodes)
    for _, open_pairs in _fault_cuts(setup, episodes, at_ns):
        passes &= open_pairs
    dead = {host for host, window in setup.unplanned_down if at_ns in window}
    return passes & _pairs_without(setup, dead), inactive_hosts(setup, episodes) | dead


def routes_at(setup: Setup, at_ns: int) -> BoolArray:
    return setup.world.all_delays.at(at_ns).reachable[: setup.hosts, : setup.hosts]


def find_lasting_cut(
    setup: Setup, since_ns: int, end_ns: int, matters: Callable[[Sides], bool], *, only_faults: bool = False
) -> tuple[Cut, Sides] | None:
    """Return the first cut that has held since `since_ns`, will not end, and leaves sides of which `matters` is true.

    Each cut adds to those before it. `end_ns` is the end of the run. With `only_faults`, the gossip graph does not
    count, nor do routes that would be missing without those faults too.
    """
    episodes = lasting_episodes(setup, since_ns)
    if not any(episodes) and not only_faults and _is_whole(setup, since_ns):
        return None
    cuts = list(_fault_cuts(setup, episodes, since_ns))
    if not only_faults and has_fixed_peers(setup):
        cuts.append((Cut("a lack of gossip peers", peers_remedy(setup)), adjacency(setup.messaging.peers())))
    lasting = [fault for fault, some in zip(setup.scenario.fault, episodes, strict=True) if some]
    has_lost_routes = any(harm_of(fault.kind, fault.targets) in ("places", "relays") for fault in lasting)
    counts_routes = has_lost_routes or not only_faults
    if not cuts and not counts_routes:
        return None
    passes = _among_active(setup, episodes)
    if (found := _first_that_matters(setup, passes, cuts, matters)) or not counts_routes:
        return found

    def sides_despite(outages: Sequence[Episodes]) -> Sides | None:
        routed = np.zeros_like(passes)
        for routes in _routes_ahead(setup, outages, since_ns, end_ns):
            routed |= routes & passes
            if not matters(sides_of(setup, routed)):
                return None
        return sides_of(setup, routed)

    if (unrouted := sides_despite(episodes)) is None:
        return None
    if has_lost_routes and sides_despite([() for _ in episodes]) is None:
        return Cut(_name_loss_of_routes(lasting)), unrouted
    return None if only_faults else (Cut("a lack of routes", "quorbit sky shows the links"), unrouted)


def _name_loss_of_routes(faults: Sequence[Fault]) -> str:
    if any(FAULTS[fault.kind].harms == "relays" for fault in faults):
        return "a blackhole"
    return "loss on a laser" if any(is_loss_on_lasers(fault.kind, fault.targets) for fault in faults) else "an outage"


def _first_that_matters(
    setup: Setup, passes: BoolArray, cuts: list[tuple[Cut, BoolArray]], matters: Callable[[Sides], bool]
) -> tuple[Cut, Sides] | None:
    """Take one cut after the other out of `cuts` and apply it to `passes`. Each matrix of 10,000 hosts takes 100 MB."""
    while cuts:
        cut, open_pairs = cuts.pop(0)
        passes &= open_pairs
        if matters(sides := sides_of(setup, passes)):
            return cut, sides
    return None


def _is_whole(setup: Setup, at_ns: int) -> bool:
    """Return True if all hosts are certainly connected without faults. A matrix of 10,000 hosts would take too long."""
    # A gossip graph is connected, or its scenario would have been refused.
    if setup.config.conditions.loss == 1:
        return False
    return not setup.messaging.counts_traffic or setup.world.all_delays.detour_ns(at_ns) is not None


def _among_active(setup: Setup, episodes: Sequence[Episodes]) -> BoolArray:
    return _pairs_without(setup, inactive_hosts(setup, episodes))


def _pairs_without(setup: Setup, hosts: set[int]) -> BoolArray:
    others = ~np.isin(np.arange(setup.hosts), list(hosts))
    return others[:, None] & others


def sides_of(setup: Setup, passes: BoolArray) -> Sides:
    needs_both_directions = setup.config.conditions.transport is not None
    return Sides(passes & passes.T if needs_both_directions else passes)


def _fault_cuts(setup: Setup, episodes: Sequence[Episodes], at_ns: int) -> Iterator[tuple[Cut, BoolArray]]:
    """Yield each fault with `episodes` that drops all messages between some hosts, and the pairs that it spares."""
    config, hosts = setup.config, setup.hosts
    loss = "message loss" if config.conditions.transport is None else "packet loss"
    if config.conditions.loss == 1:
        yield Cut(loss, "lower network.loss"), np.eye(hosts, dtype=np.bool_)
    for spec in config.conditions.faults:
        kind = FAULTS[spec.kind]
        if not episodes[spec.number] or kind.harms != "messages":
            continue
        cut = Cut("a partition", "end the partition with fault.window_s") if kind.divides else Cut(loss)
        for each in spec.fault(len(setup.world.all_delays.endpoints), config.rng).impairments(at_ns):
            if each.loss >= 1:
                yield cut, ~np.array([each.touched[host][:hosts] for host in range(hosts)])
    if cut_off := cut_off_hosts(setup, episodes):
        yield Cut("an outage"), _pairs_without(setup, cut_off)


def _routes_ahead(setup: Setup, episodes: Sequence[Episodes], since_ns: int, end_ns: int) -> Iterator[BoolArray]:
    """Yield the pairs that have a route despite `episodes`, at times from `since_ns` until well after the run."""
    world, hosts = setup.world, setup.hosts
    outages = outages_of(setup.scenario, episodes)
    if world.network.contacts is not None:
        yield from _contacts_ahead(world.network.contacts, outages, hosts, end_ns)
        return
    delays = world.all_delays
    if outages != outages_of(setup.scenario, world.episodes):
        delays = build_delay_map(setup.scenario, world.hosts, world.topology, outages)
    holes = [each.target for fault, each in total_blackholes(setup.scenario, episodes) if fault.avoid_after_s is None]
    relays = {*hole.endpoints for hole in holes}
    links = {*hole.links for hole in holes}
    satellites = 0 if world.constellation is None else len(world.constellation)
    samples = max(LEAST_SAMPLES, MOST_SAMPLES * FEW_SATELLITES // (FEW_SATELLITES + satellites))
    for at_ns in map(delays.acquired_ns, _samples_ns(delays, since_ns, end_ns + max(end_ns, LEAST_AHEAD_NS), samples)):
        routes: BoolArray = np.broadcast_to(np.True_, (hosts, hosts))
        if delays.detour_ns(at_ns) is None:  # otherwise all routes exist, and need not be computed
            routes = delays.at(at_ns).reachable[:hosts, :hosts]
        if holes:
            mesh = network_model_of(setup.scenario, delays).mesh()
            routes = routes & (count_crossings(mesh, at_ns, hosts, relays, links)[:hosts, :hosts] == 0)
        yield routes


def _samples_ns(delays: DelayMap, since_ns: int, until_ns: int, samples: int) -> Iterator[int]:
    yield since_ns
    if not delays.constant:
        later_ns = sorted(at_ns for at_ns in delays.choices_ns(until_ns) if at_ns > since_ns)
        yield from later_ns[:: 1 + len(later_ns) // samples]
        yield until_ns


def _contacts_ahead(source: ContactSource, outages: Sequence[Outage], hosts: int, end_ns: int) -> Iterator[BoolArray]:
    """Yield the pairs that contacts join despite `outages`: those of the run's second half, and then later ones."""
    # Recent contacts are taken to recur, because a file often lists only those within the run.
    from_start = [Outage(0, None, each.endpoints, each.links) for each in outages]
    for until_ns in (end_ns, end_ns + max(end_ns, DAY_NS)):
        plan = source(until_ns)
        nodes = plan.members[:hosts]
        yield _reached(links_in_contact(plan, from_start, end_ns // 2), len(plan.names), nodes)[:, nodes]


def _reached(links: IntArray, nodes: int, sources: Sequence[int]) -> BoolArray:
    """Return a matrix [source, node] that is True if a path of `links`, which are rows of (from, to), leads there."""
    found: BoolArray = np.isfinite(csgraph.dijkstra(_graph(links, nodes), indices=sources, unweighted=True))
    return found


def _graph(links: IntArray, nodes: int) -> Any:
    return csr_matrix((np.ones(len(links)), (links[:, 0], links[:, 1])), shape=(nodes, nodes))
