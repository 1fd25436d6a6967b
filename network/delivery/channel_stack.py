"""Builds a run's stack of channels from a serialisable description.

A channel computes when a message arrives or why it is dropped. Each layer of the stack adds one effect: delay, loss,
faults or transport. The virtual-time engine and every node process build identical channels from the same description.
"""

import random
import sys
from copy import replace
from dataclasses import dataclass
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
from quorbit.network.delivery.faults import FaultSpec, FaultyChannel, NetworkFault, RngFactory
from quorbit.network.delivery.internet import Internet, InternetRules
from quorbit.network.delivery.store_and_forward import StoreAndForward, StoreAndForwardRules
from quorbit.network.routes.precomputed_delays import RollingTimetable
from quorbit.network.transport.channel import TransportChannel
from quorbit.network.transport.connections import Connections, TransportConfig
from quorbit.network.transport.paths import Paths
from quorbit.network.transport.rolling_channel import RollingChannel
from quorbit.network.transport.sender_links import SenderLinks
from quorbit.network.transport.uplinks import HostLimits, HostRates, Rates, RegionRates, RouteRates, Uplinks


@dataclass(frozen=True)
class ChannelConfig:
    """The settings for delivering messages, apart from the routes: delay model, loss, faults and transport protocol."""

    draws: Draws | None = None
    internet: InternetRules | None = None
    transmission: bool = True
    by_links: bool = False
    """True if messages cross links one by one. The channels then decide only which copies enter the links, and when."""
    loss: float = 0.0
    faults: tuple[FaultSpec, ...] = ()
    storage: StoreAndForwardRules | None = None
    """The store-and-forward settings; None if a message without a route is dropped."""
    transport: TransportConfig | None = None
    """The connections that carry messages; None on an ideal network."""
    host_limits: HostLimits | None = None
    """The senders' own rates, which only a transport applies."""

    def undisturbed(self) -> ChannelConfig:
        """Return this configuration without faults, link queues or store-and-forward."""
        return replace(self, by_links=False, faults=(), storage=None)


class ChannelStack(NamedTuple):
    """The parts that decide when messages arrive: a channel, the network faults, and any TCP or QUIC connections."""

    channel: Channel
    """The outermost channel, through which every message passes."""
    faults: dict[int, NetworkFault]
    """The network faults that the channels apply, by fault number."""
    connections: Connections | None = None
    """The connections of the transport, if there is one."""


def channels(
    conditions: ChannelConfig, delays: DelayMap, make_rng: RngFactory, uplinks: Uplinks | None = None
) -> ChannelStack:
    """Build the channels that decide when each message arrives, or whether it is dropped.

    `uplinks` replaces the FIFO queues that a transport's senders have by default.
    """
    faults = {spec.number: spec.fault(len(delays.endpoints), make_rng) for spec in conditions.faults}
    if conditions.storage is not None:
        # This one channel applies the loss and the faults itself.
        struck = [(spec, faults[spec.number]) for spec in conditions.faults]
        loss_rng = make_rng("loss") if conditions.loss else None
        jitter_rng = make_rng("jitter") if conditions.storage.jitter_ns else None
        storing = StoreAndForward(conditions.storage, struck, conditions.loss, loss_rng, jitter_rng)
        return ChannelStack(storing, faults)
    if conditions.transport is not None:
        if uplinks is None:
            uplinks = Uplinks(len(delays.endpoints))
        return _with_transport(conditions, conditions.transport, delays, faults, make_rng, uplinks)
    channel = _build_delay_channel(conditions, delays, make_rng)
    if conditions.loss:
        channel = Loss(channel, conditions.loss, make_rng("loss"))
    if faults:
        channel = FaultyChannel(channel, tuple(faults.values()))
    return ChannelStack(channel, faults)


def _build_delay_channel(conditions: ChannelConfig, delays: DelayMap, make_rng: RngFactory) -> Channel:
    """Build the channel that delays messages and loses none."""
    if conditions.draws is not None:
        return RandomDelay(delays, conditions.draws.drawer(make_rng("delay")))
    if conditions.internet is not None:
        return Internet(delays, conditions.internet, make_rng("delay"))
    if conditions.by_links:
        return Entrance()
    channel: Channel = Propagation(delays)
    if delays.at(0).jitter is not None:
        channel = RouteJitter(channel, delays, make_rng("jitter"))
    if conditions.transmission:
        channel = Transmission(channel, delays)
    return channel


def _with_transport(
    conditions: ChannelConfig,
    config: TransportConfig,
    delays: DelayMap,
    faults: dict[int, NetworkFault],
    make_rng: RngFactory,
    uplinks: Uplinks,
) -> ChannelStack:
    """Build the channels for a run with a transport, whose connections apply link rates, losses and faults."""
    rng = make_rng("transport")
    paths = Paths(delays, tuple(faults.values()), conditions.loss, config.end_ns)
    connections = Connections(config, paths, random.Random(rng.bytes(16)), uplinks)
    if conditions.by_links:  # the forwarding drives the connections, so the channel has nothing to add
        return ChannelStack(Entrance(), faults, connections)
    rates = _build_rates(conditions, delays)
    # The connections add the time that the data takes, so the channel below them must not add it again.
    latency = _build_delay_channel(_without_transmission(conditions), delays, make_rng)
    links = SenderLinks(delays, config.rules.segment_bytes) if conditions.transmission else None
    channel_class = RollingChannel if isinstance(delays, RollingTimetable) else TransportChannel
    channel = channel_class(latency, rates, connections, rng, links)
    return ChannelStack(channel, faults, connections)


def _build_rates(conditions: ChannelConfig, delays: DelayMap) -> Rates:
    """Build the rates at which connections send: those of the network, within the hosts' own limits."""
    rates: Rates
    if conditions.internet is not None:
        rates = RegionRates(conditions.internet)
    elif conditions.transmission:
        rates = RouteRates(delays, conditions.host_limits)
    else:
        rates = Rates(len(delays.endpoints))  # unlimited
    if conditions.host_limits is not None:
        rates = HostRates(rates, conditions.host_limits)
    return rates


def _without_transmission(conditions: ChannelConfig) -> ChannelConfig:
    """Return the same configuration, in which a message's delay does not depend on its size."""
    internet = conditions.internet
    if internet is not None:
        # The Internet model adds no transmission time to small messages, so all count as small.
        internet = replace(internet, small_below_bytes=sys.maxsize, small_message_ns=0)
    return replace(conditions, internet=internet, transmission=False)
