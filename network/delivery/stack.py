"""The channel stack: what a run's passages go through, as a description and as the channels it describes.

The description is plain numbers, so that it can travel: the virtual engine and every node build the same channels.
"""

from __future__ import annotations

from dataclasses import dataclass, replace
from typing import NamedTuple

from quorbit.network.delay_map import DelayMap
from quorbit.network.delivery.channel import (
    Channel,
    Entrance,
    Loss,
    Propagation,
    RandomDelay,
    RouteJitter,
    Transmission,
)
from quorbit.network.delivery.delay_models import Draws
from quorbit.network.delivery.faults import Chance, FaultSpec, Faulty, NetworkFault
from quorbit.network.delivery.internet import Internet, InternetRules
from quorbit.network.delivery.store_and_forward import StoreAndForward, StoreAndForwardRules


@dataclass(frozen=True)
class ChannelConfig:
    """Everything that happens to a passage beside its route's delay."""

    draws: Draws | None = None
    internet: InternetRules | None = None
    transmission: bool = True
    by_links: bool = False
    """True if messages cross links one by one. The channels then settle only who gets onto the links, and when; delays
    and queues are up to the links."""
    loss: float = 0.0
    faults: tuple[FaultSpec, ...] = ()
    storage: StoreAndForwardRules | None = None
    """The rules by which messages wait for a contact; None where they need a route at once."""

    def undisturbed(self) -> ChannelConfig:
        """Return the same channels without faults, in which each message takes the delay of its route at once."""
        return replace(self, by_links=False, faults=(), storage=None)


class ChannelStack(NamedTuple):
    """The channels of a run."""

    channel: Channel
    """The outermost channel, which every passage enters."""
    faults: dict[int, NetworkFault]
    """The faults that strike on it, by their number."""


def channels(conditions: ChannelConfig, plan: DelayMap, chance: Chance) -> ChannelStack:
    """Build the channels that a description stands for, between the members of a plan."""
    if conditions.storage is not None:
        faults = {spec.number: spec.fault(len(plan.endpoints), chance) for spec in conditions.faults}
        struck = [(spec, faults[spec.number]) for spec in conditions.faults]
        dice = chance("loss") if conditions.loss else None
        return ChannelStack(StoreAndForward(conditions.storage, struck, conditions.loss, dice), faults)
    channel: Channel
    if conditions.draws is not None:
        channel = RandomDelay(plan, conditions.draws.drawer(chance("delay")))
    elif conditions.internet is not None:
        channel = Internet(plan, conditions.internet, chance("delay"))
    elif conditions.by_links:
        channel = Entrance()
    else:
        channel = Propagation(plan)
        if plan.at(0).jitter is not None:
            channel = RouteJitter(channel, plan, chance("jitter"))
        if conditions.transmission:
            channel = Transmission(channel, plan)
    if conditions.loss:
        channel = Loss(channel, conditions.loss, chance("loss"))
    faults = {spec.number: spec.fault(len(plan.endpoints), chance) for spec in conditions.faults}
    return ChannelStack(Faulty(channel, tuple(faults.values())) if faults else channel, faults)
