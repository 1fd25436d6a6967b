"""Sorts hosts into strata, whose blocks spread alike because they have similar link rates and equal processors.

A few blocks from all miners together would miss the one slow host, or give it far too much weight.
"""

import math
from typing import Final

import numpy as np

from quorbit.network.arrays import IntArray
from quorbit.scenario.host_values import endpoints_with_antenna
from quorbit.world.host_rates import uplinks_gbps
lazy from quorbit.node.cpu import Cpu
lazy from quorbit.world.run_settings import Setup

SIMILAR_RATES: Final = 4
"""Link rates that count as similar differ by less than this factor."""
FEWEST_BLOCKS: Final = 8
"""A run's own blocks stand for a stratum if it can expect at least this many."""


def stratify(setup: Setup, *, by_group: bool) -> IntArray:
    """Return each host's stratum. With `by_group`, the hosts of a stratum also belong to one host group."""
    world, hosts = setup.world, len(setup.world.groups)
    down_mbps = {each.name: getattr(each.gsl_rate_mbps, "down", None) for each in world.scenario.ground_station}
    by_endpoint = {each: down_mbps[each.partition("/")[2]] for each in endpoints_with_antenna(world.scenario)}
    downlinks_mbps = [by_endpoint.get(host) or math.inf for host in world.hosts]
    rates = np.array([uplinks_gbps(world)[:hosts], downlinks_mbps[:hosts]])
    numbers: dict[Cpu, int] = {}
    processors = [numbers.setdefault(setup.config.cpu_of(host), len(numbers)) for host in range(hosts)]
    kinds = np.vstack([world.groups if by_group else processors, np.floor(np.log(rates) / np.log(SIMILAR_RATES))])
    return np.unique(kinds, axis=1, return_inverse=True)[1].reshape(-1)


def stratify_miners(setup: Setup, *, by_group: bool) -> IntArray:
    """Return each host's stratum, within which the same faults hit all. A dish already differs by its rates."""
    strata, world = stratify(setup, by_group=by_group), setup.world
    targets = (world.target(fault.targets) for fault in world.faults if not (fault.idle or fault.of_dish))
    hit = (np.isin(np.arange(len(strata)), sorted(target.replicas)) for target in targets)
    return np.unique(np.vstack([strata, *hit]), axis=1, return_inverse=True)[1].reshape(-1)


def has_rare_miners(setup: Setup, blocks: float) -> bool:
    """Return True if miners differ, and a run of so many `blocks` has too few from some of them."""
    share = rarest_share(setup)
    return share < 1 and blocks * share < FEWEST_BLOCKS


def rarest_share(setup: Setup) -> float:
    """Return the share of the power in the smallest stratum of miners."""
    power = np.bincount(stratify_miners(setup, by_group=False), setup.committee.weights)
    return float(power[power > 0].min() / power.sum())
