"""MyVariant: HotStuff in which only the better-placed half of the replicas lead."""

import math
from collections.abc import Callable
from copy import replace

from quorbit.consensus.protocols.hotstuff import HotStuff
from quorbit.protocol import Committee, Forecast, ReplicaId


class MyVariant(HotStuff):
    # The interval asks for a forecast of the network. Timeouts and waits have hooks too: see docs/variants.md.
    facts = replace(HotStuff.facts, name="my_variant", forecast_interval_s=60)

    @classmethod
    def choose_leaders(cls, committee: Committee, forecast: Forecast, parameters: object) -> Callable[[int], int]:
        """Let the replicas with the least predicted delay to all others take turns."""

        def distance_ns(replica: int) -> float:
            delays_ns = (forecast.delay_ns(replica, other) for other in range(committee.n))
            return sum(math.inf if each is None else each for each in delays_ns)

        voters = [each for each in range(committee.n) if committee.votes([ReplicaId(each)])]
        leaders = sorted(voters, key=distance_ns)[: len(voters) // 2 + 1]
        return lambda turn: leaders[turn % len(leaders)]
