"""The slowest route of a world, from which the defaults of Δ and of the redial timeout follow."""

from collections.abc import Callable

from quorbit.network.delay_map import Among
lazy from quorbit.world.build import World


def scale_with_slowest_route(world: World, members: int, rule: Callable[[float], float], least: float) -> float:
    """Apply `rule` to the longest delay in ms between the first `members` hosts and clients, at time 0.

    The rule must grow with the delay, from `least`. A quick bound on the delays then spares most searches for routes.
    """
    if (draws := world.network.draws) is not None:
        return rule(draws.longest_ms)
    delays = intact(world).all_delays
    if (detour_ns := delays.detour_ns()) is not None and rule(detour_ns / 1e6) <= least:
        return least
    among = Among(delays, members) if members < len(delays.endpoints) else delays
    return rule(among.at(0).slowest_ns / 1e6)


def route_ns_per_byte(world: World, members: int) -> float:
    """Return the time per byte of the slowest link on the routes from the first host to the first `members`."""
    return float(intact(world).all_delays.at(0).ns_per_byte[0][:members].max(initial=0))


def intact(world: World) -> World:
    """Return a world whose routes at time 0 no fault has changed, so that a rerun without it has the same defaults."""
    is_struck = any(each.window.begin_ns <= 0 for episodes in world.episodes for each in episodes)
    return world.without_outages() if is_struck else world
