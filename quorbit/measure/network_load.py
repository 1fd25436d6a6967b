"""Network metrics: the load of links, delivered and lost messages, and each replica's bandwidth."""

import math
from collections.abc import Mapping, Sequence
from copy import replace
from dataclasses import asdict
from typing import Annotated

import msgspec
import numpy as np

from quorbit.consensus.float_sums import sum_in_order
from quorbit.measure.block_log import BlockLog
from quorbit.measure.result_structs import GERVAIS16, NEITHER, AtMost, Beside, ReportPart, Source, Unit
from quorbit.measure.statistics import MS, Summary, summary
from quorbit.network.arrays import FloatArray
from quorbit.network.delivery.relay_buffers import Waiting
from quorbit.network.routes.handover import ReconfigurationCounts
from quorbit.network.routes.mesh import LinkClass
from quorbit.network.spreading.gossip import GossipCounters
from quorbit.network.traffic_statistics import LinkUse, NetworkUsage
from quorbit.network.transport.connections import TransportCounters
from quorbit.network.transport.uplinks import UplinkUse
from quorbit.scenario.name_lookup import ORBIT, place_of

_BUSIEST = 10


class TransportCost(ReportPart, frozen=True, kw_only=True):
    """The cost of the transport, over the copies that were delivered."""

    added_ms: Annotated[float | None, Unit("ms")]
    """Mean time that a message took beyond propagation and transmission on an idle route: for handshakes, the
    congestion window, pacing, retransmissions, earlier messages, and links that it shared with other messages. Messages
    that waited for a cut path, or behind the backlog that it caused, do not count."""
    share: Annotated[float | None, AtMost(1.0)]
    """Share of `added_ms` in the mean time from sending a message to its delivery."""
    large_added_ms: Annotated[float | None, Unit("ms")]
    """The same as `added_ms` for messages of more than one segment: blocks, but also large certificates. It is
    null if there were none."""
    large_share: Annotated[float | None, AtMost(1.0)]
    """The same as `share` for messages of more than one segment."""
    retransmitted_bytes: Annotated[int, Unit("B")]
    """Bytes that were sent again after a loss. For a flight with a random loss, this counts the expected number of
    lost segments."""
    restarted_messages: int | None = None
    """Number of copies that began on a congestion window which idling had shrunk, and did not fit into it: TCP's slow
    start after idle."""


def transport_cost(counters: TransportCounters) -> TransportCost:
    """Compute the delay and retransmissions that TCP or QUIC added to a run's messages."""
    added_ns, large_added_ns = sum_in_order(counters.added_ns), counters.added_ns[True]
    return TransportCost(
        added_ms=_ratio(added_ns / MS, sum(counters.messages)),
        share=_ratio(added_ns, sum_in_order(counters.delay_ns)),
        large_added_ms=_ratio(large_added_ns / MS, counters.messages[True]),
        large_share=_ratio(large_added_ns, counters.delay_ns[True]),
        retransmitted_bytes=round(counters.retransmitted_bytes),
        restarted_messages=counters.restarted_messages,
    )


def _ratio(part: float, total: float) -> float | None:
    return round(max(0.0, part) / total, 6) if total else None


class Copies(ReportPart, frozen=True):
    """Counts of message copies (one per receiver) by outcome."""

    sent: Annotated[int, NEITHER]
    """Number of copies that replicas, or relays of a flood, sent to each other."""
    delivered: Annotated[int, NEITHER]
    """Number of copies that arrived, including those whose receiver was down."""
    dropped: int
    """Number of copies that were lost."""
    under_way: Annotated[int, NEITHER]
    """Number of copies still in flight when the run ends."""


class KindTraffic(ReportPart, frozen=True, kw_only=True):
    """The number and total size of the messages of one kind."""

    messages: int
    """Number of messages of this kind, one for each receiver."""
    bytes: Annotated[int, Unit("B")]
    """Size of all messages of this kind, with their transactions."""


class BusyLink(ReportPart, frozen=True, kw_only=True):
    """The load of one directed link."""

    source: str = msgspec.field(name="from")
    """Endpoint at which the link begins."""
    target: str = msgspec.field(name="to")
    """Endpoint at which the link ends."""
    messages: int
    """Number of transmissions over the link."""
    bytes: Annotated[int, Unit("B")]
    """Number of bytes transmitted over the link."""
    utilisation: Annotated[float | None, AtMost(1.0)] = None
    """Share of the run in which the link was transmitting, at the rate that `network.isl_busy` leaves; only for links
    with queues."""
    queueing_ms: Annotated[float | None, Unit("ms"), Beside("longest_queueing_ms")] = None
    """Mean time that a message waited for the link; only in the `links` model without shortcuts."""
    longest_queueing_ms: Annotated[float | None, Unit("ms")] = None
    """Longest time that a message waited for the link; only in the `links` model without shortcuts."""


class BusyUplink(ReportPart, frozen=True, kw_only=True):
    """The host whose own uplink was the busiest."""

    replica: Annotated[int, NEITHER]
    """Number of the host."""
    endpoint: str
    """Endpoint of the host."""
    bytes: Annotated[int, Unit("B")]
    """Number of bytes that its uplink sent, without headers."""


class UplinkWait(ReportPart, frozen=True, kw_only=True):
    """The time that copies of blocks spent at their senders' uplinks."""

    mean: float
    """Mean wait of a copy."""
    max: float
    """Longest wait of a copy."""


class DelayParts(ReportPart, frozen=True, kw_only=True):
    """The parts of one-way delay, as means over the copies that arrived."""

    propagation: float | None
    """Time that signals took along the links."""
    transmission: float | None
    """Time that it took to put the messages on the links."""
    queueing: float | None
    """Time that messages waited for busy links."""
    processing: float | None
    """Time that forwarding took at the hops."""
    one_way: float | None
    """Time from sending to arrival: the sum of propagation, transmission, queueing and processing."""
    longest_queueing: float
    """Longest time that one copy waited for links."""


class LinkUtilisation(ReportPart, frozen=True, kw_only=True):
    """Mean and maximum utilisation of one class of links, such as those between satellites."""

    mean: Annotated[float, AtMost(1.0)]
    """Mean utilisation over the links."""
    max: Annotated[float, AtMost(1.0)]
    """Utilisation of the busiest link."""


class LinkQueueing(ReportPart, frozen=True, kw_only=True):
    """Time that messages queued at one class of links, such as those between satellites."""

    mean: float | None
    """Mean wait of a message for a link."""
    max: float
    """Longest wait of a message for a link."""


class LinkPropagation(ReportPart, frozen=True, kw_only=True):
    """Percentiles of links' propagation delays over messages; empty if none crossed a link."""

    p50: float | None = None
    """Median propagation delay of a message on a link."""
    p90: float | None = None
    """Delay that 90 % of the messages did not exceed."""
    p99: float | None = None
    """Delay that 99 % of the messages did not exceed."""
    max: float | None = None
    """Longest propagation delay."""


class LinkClassLoad(ReportPart, frozen=True, kw_only=True):
    """The load of one class of directed links, over those that carried anything."""

    links: Annotated[int, NEITHER]
    """Number of links of this class that carried or dropped anything."""
    messages: int
    """Number of transmissions over links of this class."""
    bytes: Annotated[int, Unit("B")]
    """Number of bytes transmitted over links of this class."""
    dropped: int
    """Number of messages that links of this class dropped."""
    utilisation: LinkUtilisation
    """Share of the run in which a link was transmitting."""
    queueing_ms: Annotated[LinkQueueing, Unit("ms")]
    """Time that a message waited for a link."""
    propagation_ms: Annotated[LinkPropagation, Unit("ms")]
    """Propagation delay of a link, over the messages that crossed it."""
    busiest: BusyLink
    """The link that was transmitting for the longest time."""


class GossipLoad(ReportPart, frozen=True, kw_only=True):
    """The messages that gossip sent between peers."""

    rumours: Annotated[int, NEITHER]
    """Number of messages that replicas broadcast."""
    bodies: int
    """Number of full copies of broadcast messages that peers sent each other."""
    duplicates: int
    """Number of full copies whose receiver already had the message."""
    announcements: int
    """Number of announcements of a message."""
    requests: int
    """Number of requests for an announced message."""
    redundancy: float | None
    """Number of full copies per broadcast message and receiver; 1 if no receiver gets a message twice."""


class PlaceStorage(ReportPart, frozen=True, kw_only=True):
    """Metrics of the messages that one endpoint buffered while waiting for a contact (store-and-forward)."""

    messages: int
    """Number of messages that the endpoint buffered, including those still waiting at the end of the run."""
    mean_ms: Annotated[float, Unit("ms")]
    """Mean time that a message waited at the endpoint."""
    longest_ms: Annotated[float, Unit("ms")]
    """Longest time that a message waited at the endpoint."""
    most_bytes: Annotated[int, Unit("B")]
    """Peak size of all messages buffered at the endpoint."""


class NetworkMetrics(ReportPart, frozen=True, kw_only=True):
    """A run's traffic: messages, bytes, losses, delays and the load on links."""

    messages: int
    """Number of messages, each counted once for every receiver, whether it arrived or not and however it spread."""
    bytes: Annotated[int, Unit("B")]
    """Encoded size of all messages with their transactions. Every receiver counts as a full copy, even if the message
    spread over a tree or as a compact block."""
    sent_bytes: Annotated[int, Unit("B")]
    """Bytes that replicas and clients really sent: with the duplicates of gossip, and with compact blocks at their own
    size. Where an engine does not count them, it equals `bytes`."""
    by_kind: Mapping[str, KindTraffic]
    """Messages and bytes of each kind of message."""
    link_transmissions: int
    """Number of transmissions over links. A copy counts once per link that it crossed. If messages are split into
    packets, each packet counts."""
    link_bytes: Annotated[int, Unit("B")]
    """Number of bytes transmitted over links, counted once for each link that they crossed."""
    busiest_links: Sequence[BusyLink]
    """The ten directed links that carried the most bytes."""
    most_utilised_link: BusyLink | None = None
    """The link that was transmitting for the longest time; only in the `full` and `links` models."""
    link_drops: int | None = None
    """Number of transmissions that found a link's buffer full; only in the `full` and `links` models."""
    uplink_utilisation: Annotated[float | None, AtMost(1.0)] = None
    """Share of its rate that the busiest of the hosts' own uplinks used; only if a host has one. Not on nodes in real
    time."""
    busiest_uplink: BusyUplink | None = None
    """The host of `uplink_utilisation`."""
    uplink_wait_ms: Annotated[UplinkWait | None, Unit("ms")] = None
    """Time for which a copy of a block or batch of several packets waited for its sender's uplink, or was being sent by
    it. It covers all hosts, so it also shows senders that take turns, except those that wait for a slower dish or route
    instead. Waits for TCP's window do not count, nor do copies that had not left at the end."""
    busiest_lasers_share: Annotated[float | None, AtMost(1.0)] = None
    """Share of all bytes on inter-satellite links that the busiest 10 % of these links carried; 0.1 for an even load.
    Each direction counts as a link, and idle links are included. Only if such links carried traffic."""
    drops: Mapping[str, int]
    """Number of copies that never arrived, by reason."""
    copies: Annotated[Copies | None, Source("conservation of copies")] = None
    """Message copies by outcome. Each number is counted independently, and the check `conservation` verifies that they
    add up. Not over MQTT."""
    egress_mbps: Annotated[Summary | None, Unit("Mbit/s"), GERVAIS16, Beside("copies")] = None
    """Mean rate at which a replica sends, including messages that it relays, over replicas. Not over MQTT."""
    egress_peak_mbps: Annotated[Summary | None, Unit("Mbit/s"), GERVAIS16, Beside("copies")] = None
    """Rate at which a replica sends in its busiest second, over replicas. Seconds are counted from the start of the
    run. It is at least the mean rate, also in a run of under a second. Not over MQTT."""
    ingress_mbps: Annotated[Summary | None, Unit("Mbit/s"), GERVAIS16, Beside("copies")] = None
    """Mean rate at which a replica receives, over replicas; duplicates are included. Not over MQTT."""
    leader_egress_kb: Annotated[
        Summary | None, Unit("kB"), Source("Biely et al., S-Paxos, SRDS 2012"), Beside("copies")
    ] = None
    """Bytes that a proposer sends immediately for one proposal, over proposals. Data that other replicas request later
    is not included. Not over MQTT."""
    delays_ms: Annotated[DelayParts | None, Unit("ms"), Source("Kurose and Ross, Computer Networking, section 1.4")] = (
        None
    )
    """Parts of one-way delay; only in the `links` model without shortcuts."""
    by_link_class: Annotated[
        Mapping[str, LinkClassLoad] | None, Source("Little 1961; Kleinrock, Queueing Systems I, 1975, chapter 2")
    ] = None
    """Load of each class of links that carried anything; only in the `links` model without shortcuts."""
    gossip: Annotated[GossipLoad | None, Source("Vyzovitis et al., arXiv 2007.02754")] = None
    """Gossip messages by purpose; only if broadcasts spread by gossip."""
    transport: TransportCost | None = None
    """Delay and traffic added by TCP or QUIC connections; only with `[network.transport]` or the `full` model."""
    storage: Annotated[Mapping[str, PlaceStorage] | None, Source("contact graph routing, CCSDS 734.3-B-1")] = None
    """Messages buffered while waiting for a contact, by endpoint; only with `store_and_forward`."""
    handovers: int | None
    """Number of new ground-satellite links set up at reconfigurations; null without satellites."""
    acquisitions: int | None
    """Number of laser links that had to be acquired after the start; null without satellites."""
    sampled_reconfigurations: int | None = None
    """Number of reconfigurations from which `handovers` and `acquisitions` are estimated; only if counting them all
    would take long. The table `events` then lists none of them."""
    rejected: Mapping[str, int]
    """Number of messages that arrived and were rejected, by reason."""


def network_metrics(
    carried: NetworkUsage,
    block_log: BlockLog,
    seconds: float,
    turns: Mapping[int, ReconfigurationCounts] | None,
    receiver_down: int = 0,
    lasers: int | None = None,
) -> NetworkMetrics:
    """Compute a run's network metrics: traffic, losses, link loads and delays.

    - `carried`: the run's traffic counters
    - `seconds`: the run's duration
    - `turns`: for each time at which links changed, the numbers of ground-link handovers and new inter-satellite links
    - `receiver_down`: the number of messages whose receiver was down
    - `lasers`: the number of inter-satellite links
    """
    links = carried.links
    busiest = sorted(links.items(), key=lambda entry: (-entry[1].bytes, entry[0]))[:_BUSIEST]
    queued = [(link, use) for link, use in links.items() if use.utilisation is not None]
    drops = dict(sorted(carried.drops.items()))
    if receiver_down:
        drops["receiver_down"] = receiver_down
    counted, metered = carried.copies is not None, carried.copies is not None and seconds > 0
    return NetworkMetrics(
        messages=block_log.messages.total(),
        bytes=block_log.bytes.total(),
        sent_bytes=block_log.bytes.total() if carried.total_sent_bytes is None else carried.total_sent_bytes,
        by_kind={
            kind: KindTraffic(messages=count, bytes=block_log.bytes[kind])
            for kind, count in sorted(block_log.messages.items())
        },
        link_transmissions=sum(use.messages for use in links.values()),
        link_bytes=sum(use.bytes for use in links.values()),
        busiest_links=[_busy_link(link, use) for link, use in busiest],
        most_utilised_link=_busy_link(*max(queued, key=_utilisation_key)) if queued else None,
        link_drops=sum(use.dropped for _, use in queued) if queued else None,
        busiest_lasers_share=_busiest_lasers_share(links, lasers),
        drops=drops,
        copies=None if carried.copies is None else Copies(*carried.copies),
        egress_mbps=summary(np.array(carried.sent_bytes) * 8e-6 / seconds) if metered else None,
        egress_peak_mbps=summary(_peak_bytes_per_s(carried, seconds) * 8e-6) if counted else None,
        ingress_mbps=summary(np.array(carried.received_bytes) * 8e-6 / seconds) if metered else None,
        leader_egress_kb=summary(np.array(carried.egress_bytes) / 1e3) if counted else None,
        delays_ms=_delay_parts(carried),
        by_link_class=None if carried.delays is None else _by_class(links),
        gossip=None if carried.gossip is None else _gossip_metrics(carried.gossip, len(carried.sent_bytes)),
        transport=None if carried.transport is None else transport_cost(carried.transport),
        storage=None if carried.waiting is None else _storage_metrics(carried.waiting),
        handovers=None if turns is None else sum(turn.handovers for turn in turns.values()),
        acquisitions=None if turns is None else sum(turn.acquisitions for turn in turns.values()),
        rejected=dict(sorted(block_log.rejections.items())),
    )


def with_uplink_load(
    network: NetworkMetrics, use: UplinkUse, rates_gbps: Sequence[float], endpoints: Sequence[str], seconds: float
) -> NetworkMetrics:
    """Add the load of the hosts' own uplinks. A host without one has an infinite rate."""
    hosts = [host for host, gbps in enumerate(rates_gbps) if gbps < math.inf]
    if not hosts or seconds <= 0:
        return network
    shares = {host: use.sent_bytes[host] * 8e-9 / seconds / rates_gbps[host] for host in hosts}
    busiest = max(shares, key=shares.__getitem__)
    # A host that was busy for longer than its share has waited for a slower dish or route.
    hosts = [host for host in hosts if use.busy_ns[host] <= 1.001e9 * seconds * shares[host]]
    waits = None
    if copies := sum(use.copies[host] for host in hosts):
        mean_ns = sum_in_order([use.waited_ns[host] for host in hosts]) / copies
        longest_ns = max(use.longest_wait_ns[host] for host in hosts)
        waits = UplinkWait(mean=round(mean_ns / MS, 6), max=round(longest_ns / MS, 6))
    return replace(
        network,
        uplink_utilisation=round(min(1.0, shares[busiest]), 6),
        busiest_uplink=BusyUplink(replica=busiest, endpoint=endpoints[busiest], bytes=round(use.sent_bytes[busiest])),
        uplink_wait_ms=waits,
    )


def uplink_if_busiest(network: NetworkMetrics) -> BusyUplink | None:
    """Return the busiest uplink, unless a link was busier. Links without queues have no utilisation to compare."""
    link = network.most_utilised_link
    link_share = 0.0 if link is None else link.utilisation or 0.0
    return network.busiest_uplink if (network.uplink_utilisation or 0.0) > link_share else None


def _storage_metrics(waiting: Mapping[str, Waiting]) -> Mapping[str, PlaceStorage]:
    return {
        place: PlaceStorage(
            messages=waits.messages,
            mean_ms=waits.total_ns / waits.messages / MS,
            longest_ms=waits.longest_ns / MS,
            most_bytes=waits.most_bytes,
        )
        for place, waits in waiting.items()
        if waits.messages
    }


def _busiest_lasers_share(links: Mapping[tuple[str, str], LinkUse], lasers: int | None) -> float | None:
    """Return the share of inter-satellite traffic that the busiest 10 % of directed links carried.

    `lasers` is the number of two-way inter-satellite links. Return None if they carried nothing.
    """
    if not lasers:
        return None
    in_orbit = (use.bytes for ends, use in links.items() if all(place_of(end) == ORBIT for end in ends))
    carried = sorted(in_orbit, reverse=True)
    if not sum(carried):
        return None
    return round(sum(carried[: math.ceil(2 * lasers / 10)]) / sum(carried), 6)


def _busy_link(link: tuple[str, str], use: LinkUse) -> BusyLink:
    waited_ns, longest_ns = (None, None) if use.utilisation is None else (use.waited_ns, use.longest_wait_ns)
    return BusyLink(
        source=link[0],
        target=link[1],
        messages=use.messages,
        bytes=use.bytes,
        utilisation=None if use.utilisation is None else round(use.utilisation, 6),
        queueing_ms=None if waited_ns is None else _mean_ms(waited_ns, use.messages),
        longest_queueing_ms=None if longest_ns is None else longest_ns / MS,
    )


def _peak_bytes_per_s(carried: NetworkUsage, seconds: float) -> FloatArray:
    """Return each replica's peak rate. The run covers its last second only in part, so that can seem below the mean."""
    peaks = np.array(carried.peak_bytes, dtype=np.float64)
    return np.maximum(peaks, np.array(carried.sent_bytes) / seconds) if seconds > 0 else peaks


def _delay_parts(carried: NetworkUsage) -> DelayParts | None:
    """Compute the mean propagation, transmission, queueing and processing delay of the delivered messages.

    Return None if the network model does not record these delays.
    """
    delays, copies = carried.delays, carried.copies
    if delays is None or copies is None:
        return None
    arrived = copies.delivered if carried.bursts is None else carried.bursts
    total_ns = delays.propagation_ns + delays.transmission_ns + delays.queueing_ns + delays.processing_ns
    return DelayParts(
        propagation=_mean_ms(delays.propagation_ns, arrived),
        transmission=_mean_ms(delays.transmission_ns, arrived),
        queueing=_mean_ms(delays.queueing_ns, arrived),
        processing=_mean_ms(delays.processing_ns, arrived),
        one_way=_mean_ms(total_ns, arrived),
        longest_queueing=delays.longest_queueing_ns / MS,
    )


def _by_class(links: Mapping[tuple[str, str], LinkUse]) -> dict[str, LinkClassLoad]:
    """Compute the load of each class of links that carried traffic, such as the links within an orbital plane."""
    found = {}
    for kind in [each.name.lower() for each in LinkClass]:
        named = {link: use for link, use in links.items() if use.kind == kind}
        if named:
            found[kind] = _class_load(named)
    return found


def _class_load(links: Mapping[tuple[str, str], LinkUse]) -> LinkClassLoad:
    uses = list(links.values())
    messages = sum(use.messages for use in uses)
    busy = [use.utilisation or 0.0 for use in uses]
    return LinkClassLoad(
        links=len(uses),
        messages=messages,
        bytes=sum(use.bytes for use in uses),
        dropped=sum(use.dropped for use in uses),
        utilisation=LinkUtilisation(mean=round(sum_in_order(busy) / len(busy), 6), max=round(max(busy), 6)),
        queueing_ms=LinkQueueing(
            mean=_mean_ms(sum(use.waited_ns or 0 for use in uses), messages),
            max=max(use.longest_wait_ns or 0 for use in uses) / MS,
        ),
        propagation_ms=_propagation_percentiles(uses),
        busiest=_busy_link(*max(links.items(), key=_utilisation_key)),
    )


def _utilisation_key(entry: tuple[tuple[str, str], LinkUse]) -> tuple[float, int, tuple[str, str]]:
    link, use = entry
    return use.utilisation or 0.0, use.bytes, link


def _gossip_metrics(counters: GossipCounters, members: int) -> GossipLoad:
    needed = counters.rumours * (members - 1)
    return GossipLoad(**asdict(counters), redundancy=round(counters.bodies / needed, 6) if needed else None)


def _propagation_percentiles(uses: Sequence[LinkUse]) -> LinkPropagation:
    """Compute percentiles of the links' mean propagation delays, weighting each link by its number of messages."""
    carrying = [use for use in uses if use.messages]
    if not carrying:
        return LinkPropagation()
    means = np.array([(use.propagated_ns or 0) / use.messages for use in carrying]) / MS
    order = np.argsort(means)
    passed = np.cumsum(np.array([use.messages for use in carrying])[order])

    def at(share: float) -> float:
        place = np.searchsorted(passed, np.ceil(share * passed[-1] - 1e-9))
        return round(float(means[order][place]), 6)

    return LinkPropagation(p50=at(0.5), p90=at(0.9), p99=at(0.99), max=at(1.0))


def _mean_ms(total_ns: int, count: int) -> float | None:
    return round(total_ns / count / MS, 6) if count else None
