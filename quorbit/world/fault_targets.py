"""Resolves a fault's target names to the replicas, clients, endpoints and links of a network."""

from collections.abc import Iterable, Mapping, Sequence
from copy import replace
from dataclasses import dataclass
from functools import reduce
from itertools import product
from operator import or_

import numpy as np

from quorbit.consensus.byzantine import declaration_of
from quorbit.network.space.constellation import Constellation
from quorbit.network.space.link_names import REPLICAS_AT, ends_of
from quorbit.scenario.place_names import city_key


@dataclass(frozen=True)
class Target:
    """Everything that a fault affects. An endpoint is a location in the network, such as a satellite or a station.

    - `replicas`, `clients`: those that the fault names, or that are at an affected endpoint
    - `endpoints`: those that the fault names, or that host a named replica
    - `links`: the named links, as pairs of endpoints
    - `pairs`: the pairs of replicas or clients that those links connect
    """

    # Clients are numbered after the replicas.

    replicas: frozenset[int] = frozenset()
    endpoints: frozenset[str] = frozenset()
    links: frozenset[tuple[str, str]] = frozenset()
    pairs: frozenset[tuple[int, int]] = frozenset()
    clients: frozenset[int] = frozenset()

    def __or__(self, other: Target) -> Target:
        return Target(
            self.replicas | other.replicas,
            self.endpoints | other.endpoints,
            self.links | other.links,
            self.pairs | other.pairs,
            self.clients | other.clients,
        )


def victims_of(behaviour: str, target: Target) -> frozenset[int]:
    """Return the clients in `target` if the Byzantine `behaviour` attacks clients, else the replicas in `target`."""
    return target.clients if declaration_of(behaviour).aims_at == "clients" else target.replicas


def _parts(target: str) -> tuple[str, str]:
    kind, _, rest = target.partition("/")
    return kind, rest


def _with_fibre_names(target: Target) -> Target:
    """Add net/NAME for each gs/NAME, so that a fault also acts in a delay map that has only the fibre."""
    ends = {*target.endpoints, *(*link for link in target.links)}
    alias = {end: f"net/{end.removeprefix('gs/')}" for end in ends if end.startswith("gs/")}
    endpoints = {alias[end] for end in alias.keys() & target.endpoints}
    links = {(alias[one], alias[other]) for one, other in target.links if one in alias and other in alias}
    return replace(target, endpoints=target.endpoints | endpoints, links=target.links | links)


class Directory:
    """Looks up which replicas, clients, endpoints and links a fault's target name, such as plane/s1/4, refers to."""

    # In a network that combines satellites and fibre (`hybrid`), gs/NAME and net/NAME are the same endpoint.

    def __init__(
        self,
        members: Sequence[str],
        constellation: Constellation | None = None,
        stations: Sequence[str] = (),
        *,
        clients: Sequence[str] = (),
        relays: Sequence[str] = (),
        hybrid: bool = False,
        operators: Mapping[str, Sequence[str]] | None = None,
        groups: Mapping[str, Sequence[str]] | None = None,
    ) -> None:
        """Index a network's endpoints, so that fault targets can be looked up.

        `members` and `clients` have the endpoint of each replica and client. `relays` are other endpoints that forward
        messages. `operators` lists the shells and stations that each operator owns. `groups` has the targets that
        each committee/NAME and city/NAME stands for, with the `city_key` as a city's name.
        """
        self._groups = groups or {}
        self._operators = operators or {}
        self._hybrid = hybrid
        self._constellation = constellation
        self._sites = [self._place(endpoint) for endpoint in (*members, *clients)]
        self._replicas: dict[str, set[int]] = {}
        for replica, place in enumerate(self._sites[: len(members)]):
            self._replicas.setdefault(place, set()).add(replica)
        self._clients: dict[str, set[int]] = {}
        for client, place in enumerate(self._sites[len(members) :], start=len(members)):
            self._clients.setdefault(place, set()).add(client)
        self.satellites: Sequence[str] = constellation.endpoints if constellation is not None else ()
        grounds = [f"{kind}/{name}" for kind in ("gs", "net") for name in stations]
        self._resolved: dict[str, Target] = {}
        """Cache of resolved names, because a lookup among a million satellites takes seconds."""
        self._others = frozenset((*map(self._place, grounds), *relays, *self._sites))

    def resolve(self, targets: Iterable[str]) -> Target:
        """Return the union of everything that the target names cover. Names that match nothing are ignored."""
        parts = []
        for target in targets:
            if target not in self._resolved:
                found = self._resolve(target)
                self._resolved[target] = _with_fibre_names(found) if self._hybrid else found
            parts.append(self._resolved[target])
        return parts[0] if len(parts) == 1 else reduce(or_, parts, Target())

    def places_of(self, members: Iterable[int]) -> frozenset[str]:
        """Return the network locations (endpoints) of the replicas and clients with the numbers `members`."""
        return frozenset(self._sites[member] for member in members)

    def _resolve(self, target: str) -> Target:
        kind, rest = _parts(target)
        if kind in ("committee", "city"):
            return self.resolve(self._groups.get(f"city/{city_key(rest)}" if kind == "city" else target, ()))
        if kind == "replica":
            place = self._sites[int(rest)]
            return Target(
                replicas=frozenset({int(rest)}),
                endpoints=frozenset({place}),
                clients=frozenset(self._clients.get(place, ())),
            )
        if kind == "link":
            ends = (end.removeprefix(REPLICAS_AT) for end in ends_of(target))
            one, other = (self._named(*_parts(end), end) for end in ends)
            first, second = (
                self._located_at(self._replicas, end) | self._located_at(self._clients, end) for end in (one, other)
            )
            return Target(links=frozenset(product(one, other)), pairs=frozenset(product(first, second)))
        endpoints = self._named(kind, rest, target)
        replicas, clients = (self._located_at(everybody, endpoints) for everybody in (self._replicas, self._clients))
        return Target(replicas=replicas, endpoints=endpoints, clients=clients)

    @staticmethod
    def _located_at(everybody: Mapping[str, set[int]], places: Iterable[str]) -> frozenset[int]:
        """Return the ids at any of the endpoints `places`. `everybody` maps each endpoint to the ids there."""
        return frozenset[int]().union(*(everybody.get(place, ()) for place in places))

    def _named(self, kind: str, rest: str, target: str) -> frozenset[str]:
        """Return the existing endpoints that a fault target such as "shell/s1" covers.

        `kind` and `rest` are the parts of `target` before and after the first slash. The target must not name a replica
        or a link.
        """
        if kind == "all":
            return frozenset((*self.satellites, *self._others))
        if kind == "ground":
            return frozenset(place for place in self._others if place.startswith(("gs/", "net/")))
        if kind == "operator":
            return frozenset[str]().union(*(self._named(*_parts(name), name) for name in self._operators.get(rest, ())))
        if kind == "shell":
            return self._satellite_endpoints(rest)
        if kind == "plane":
            shell, _, plane = rest.partition("/")
            return self._satellite_endpoints(shell, int(plane))
        place = self._place(target)
        return frozenset({place} if place in self._others or place in self.satellites else ())

    def _satellite_endpoints(self, shell: str, plane: int | None = None) -> frozenset[str]:
        if self._constellation is None:
            return frozenset()
        satellites = self._constellation.satellites_of(shell)
        if plane is not None:
            satellites = satellites[np.equal(self._constellation.plane_of[satellites], plane)]
        return frozenset(self._constellation.endpoints[index] for index in satellites)

    def _place(self, endpoint: str) -> str:
        """Return an endpoint's canonical name: net/NAME becomes gs/NAME if the network combines satellites
        and fibre."""
        return f"gs/{endpoint.removeprefix('net/')}" if self._hybrid and endpoint.startswith("net/") else endpoint
