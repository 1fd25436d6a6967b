"""Registry of the values of `fault.kind`: crash, outage, byzantine, and the faults that the network package defines."""

from collections.abc import Iterable

from quorbit.network.delivery.faults import NETWORK_FAULTS, FaultKind, Harms, Losing
from quorbit.network.key_declarations import Key
from quorbit.network.space.link_names import joins_satellites


class Crash(FaultKind):
    """The fault that stops replicas and restarts them later; see `node.host.Host`."""

    name = "crash"
    does = "replicas stop and restart from their store"
    harms = "replicas"
    stops_nodes = True
    counted = "crashes"
    no_effect_reason = "its target did not go down"
    certain = True
    drawn = "with the others"


class OutageFault(FaultKind):
    """The fault that takes satellites, stations or links out of the network; see `network.delay_map.Outage`."""

    name = "outage"
    does = "satellites, stations or links carry nothing"
    harms = "places"
    on_links = True
    counted = "pairs of replicas cut or detoured"
    counted_with_clients = "routes from replicas or clients cut or detoured"
    counted_waiting = "one-way contacts missed or cut short"
    """Unit of the fault's effect count under store-and-forward, in place of `counted`."""
    no_effect_reason = "that inter-satellite link does not exist during the outage"
    drawn = "never"


class Misbehaviour(FaultKind):
    """The Byzantine fault: replicas deviate from their protocol; see `consensus.byzantine`."""

    name = "byzantine"
    does = "replicas deviate from the protocol"
    harms = "replicas"
    keys = (
        Key(
            "delay_ms",
            "ms",
            "Time in ms by which the target is late, or ahead, under some behaviours.",
            needed=False,
            label="Added delay",
        ),
    )
    counted = "misbehaviours"
    drawn = "never"


FAULTS: dict[str, type[FaultKind]] = {
    Crash.name: Crash,
    OutageFault.name: OutageFault,
    **NETWORK_FAULTS,
    Misbehaviour.name: Misbehaviour,
}


def is_loss_on_lasers(kind: str, targets: Iterable[str]) -> bool:
    """Return True if a fault is a loss that acts as a blackhole. In a built world, it then has no other targets."""
    return kind == Losing.name and any(map(joins_satellites, targets))


def harm_of(kind: str, targets: Iterable[str]) -> Harms:
    """Return the part of a run that a fault affects."""
    return "relays" if is_loss_on_lasers(kind, targets) else FAULTS[kind].harms
