"""Tells the forecast what routes cost if many miners gossip in orbit."""

import math
from functools import cache
from typing import Final

from quorbit.consensus.float_sums import sum_in_order
from quorbit.network.arrays import SECOND_NS
from quorbit.network.routes.search_meter import SEARCHES
from quorbit.network.spreading.gossip import Gossip, GossipRules
from quorbit.scenario import Scenario
from quorbit.virtual.cost_meter import Routing
from quorbit.world.resource_estimate import needs_of
lazy from quorbit.world.run_settings import Setup

MANY_MINERS: Final = 1_000
"""From this many gossiping miners, blocks and their routes take nearly all the time. Among fewer, orbits do too."""
_SAMPLED_NS: Final = 120 * SECOND_NS
"""The time in which changes of links are counted. Finding them all could take long."""


def many_gossip(scenario: Scenario, miners: int) -> bool:
    return miners >= MANY_MINERS and scenario.network.dissemination == Gossip.name


def routing_of(setup: Setup) -> Routing:
    """Begin to follow a run's searches. A block needs the miners' routes anew if they have changed."""
    before_s, trees_before = SEARCHES.wall_s, SEARCHES.trees

    @cache
    def tables_per_block() -> float:
        until_ns = min(setup.config.duration_ns, _SAMPLED_NS)
        changes_per_ns = len(setup.world.all_delays.link_changes_ns(until_ns)) / until_ns
        changes = changes_per_ns * setup.pace.interval_s * SECOND_NS
        return changes and -changes * math.expm1(-1 / changes)  # a period without a block needs no routes

    @cache
    def memory_bytes() -> float:
        return sum_in_order(need.memory_bytes for need in needs_of(setup.scenario))

    def trees_per_table() -> int:
        if setup.scenario.network.rules(GossipRules).peers_file is None:
            return setup.hosts
        # A miner whose peers are its laser neighbours needs no tree. The first block has shown how many do.
        return min(setup.hosts, SEARCHES.trees - trees_before)

    def per_block_s() -> float:
        return tables_per_block() * trees_per_table() * SEARCHES.tree_s

    return Routing(lambda: SEARCHES.wall_s - before_s, per_block_s, memory_bytes)
