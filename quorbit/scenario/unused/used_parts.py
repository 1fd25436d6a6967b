"""Which parts of a scenario a run can use, judged without building its network.

In doubt a part counts as used, because a warning that a key has no effect must be true.
"""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from functools import cached_property

from quorbit.consensus.execution_on_arrival import can_execute_on_arrival
from quorbit.consensus.replica import Dag, ProtocolFacts
from quorbit.node.external.command import CommandName
from quorbit.node.protocol_registry import BUILT_IN, load_protocol, needs_import
from quorbit.scenario.cities import find_city
from quorbit.scenario.epoch_keys import Follower
from quorbit.scenario.fault_kinds import FAULTS
from quorbit.scenario.files.booking_files import read_bookings
from quorbit.scenario.host_values import links_by_endpoint, station_endpoints
from quorbit.scenario.models import CommitteeTable, Scenario
from quorbit.scenario.name_lookup import TERRESTRIAL
from quorbit.scenario.network_keys import GroundStationTable
from quorbit.scenario.place_names import PlaceNames, city_key, without_number
from quorbit.scenario.shared_parameters import shared_parameters


@dataclass(frozen=True, eq=False)
class UsedParts:
    """What the conditions of keys ask about a scenario. Without `to_run`, as in `quorbit sky`, all places are used."""

    scenario: Scenario
    to_run: bool = True

    def _station_endpoints(self, tables: Iterable[CommitteeTable | Follower]) -> Iterator[str]:
        """Yield the endpoints on the ground that `tables` name, or select from."""
        for table in tables:
            yield from station_endpoints(self.scenario, table)

    @cached_property
    def _endpoints(self) -> set[str]:
        """The endpoints of the clients, and those on the ground that may have a host."""
        scenario = self.scenario
        if not self.to_run:
            return set(links_by_endpoint(scenario))
        hosts = self._station_endpoints((*scenario.committee, *scenario.follower))
        return {*hosts, *(client.at for client in scenario.client)}

    @cached_property
    def outages(self) -> bool:
        """True if a fault may take endpoints or links out of the routes."""
        return any(FAULTS[fault.kind].harms in ("places", "relays") for fault in self.scenario.active_faults)

    @property
    def _detours(self) -> bool:
        """True if a fault may force messages off the direct fibre."""
        return self.outages and self.scenario.network.hybrid

    @property
    def has_shells(self) -> bool:
        return bool(self.scenario.shell) and not self.scenario.network.laboratory

    @cached_property
    def satellites(self) -> bool:
        """True if a message may cross a satellite."""
        scenario = self.scenario
        if not self.has_shells:
            return False
        tables: tuple[CommitteeTable | Follower, ...] = (*scenario.committee, *scenario.follower)
        if not self.to_run or self._detours or any(table.on != TERRESTRIAL for table in tables):
            return True
        wired = (each for each in scenario.ground_station if each.fibre_only or not scenario.network.hybrid)
        return not self._endpoints <= {f"net/{station.name}" for station in wired}

    @property
    def isls(self) -> bool:
        return self.satellites and any(shell.isl != "none" or shell.links_to for shell in self.scenario.shell)

    @property
    def fibre(self) -> bool:
        network = self.scenario.network
        return not network.laboratory and (network.hybrid or any(at.startswith("net/") for at in self._endpoints))

    @cached_property
    def linked_stations(self) -> dict[str, GroundStationTable]:
        """The stations whose links to satellites may carry messages, by name."""
        if not self.satellites:
            return {}
        relay = self.scenario.network.stations_relay
        able = (station for station in self.scenario.ground_station if station.has_antenna)
        return {station.name: station for station in able if relay or f"gs/{station.name}" in self._endpoints}

    @cached_property
    def stations(self) -> set[str | None]:
        """The names of the stations that may have a host or a client, are gateways, or mark a committee's centre."""
        scenario, epochs = self.scenario, self.scenario.consensus.epochs
        found: set[str | None] = {endpoint.partition("/")[2] for endpoint in self._endpoints}
        if (self.has_shells and scenario.network.stations_relay) or self._detours:
            found.update(station.name for station in scenario.ground_station if not station.fibre_only)
        names = PlaceNames(station.name for station in scenario.ground_station)
        centres = [table.near for table in scenario.committee] + [epochs.near if epochs else None]
        cities = {each.city_name for each in scenario.ground_station if each.name in found and not each.is_gateway}
        centres += [city for city in cities if not find_city(city)]  # such a station places `committee.cities`
        return found | {names.find(centre.removeprefix("gs/")) for centre in centres if centre}

    @cached_property
    def site_at_station(self) -> str | None:
        """The name of a host's site in the city of an unused station, such as "Tokyo 1" beside "Tokyo"."""
        stations = self.scenario.ground_station
        unused = {city_key(each.name) for each in stations if each.name not in self.stations}
        sites = (each.name for each in stations if each.name in self.replica_stations)
        return next((name for name in sites if city_key(without_number(name)) in unused), None)

    @cached_property
    def picks_stations(self) -> bool:
        """True if some listed station is used. The list may then be a catalogue, such as that of all cities."""
        # The sites that `committee.cities` adds have no antenna or no fibre, and no dish.
        listed = (each for each in self.scenario.ground_station if each.has_antenna and (each.fibre or each.dish))
        return any(station.name in self.stations for station in listed)

    @cached_property
    def replica_stations(self) -> set[str]:
        endpoints = self._station_endpoints(self.scenario.committee) if self.to_run else self._endpoints
        return {endpoint.partition("/")[2] for endpoint in endpoints}

    def stations_give(self, key: str, table: CommitteeTable) -> bool:
        """Return True if all replicas of `table` are at stations that have a value for `key`."""
        own = {endpoint.partition("/")[2] for endpoint in self._station_endpoints([table])}
        giving = {each.name for each in self.scenario.ground_station if getattr(each, key) is not None}
        return bool(own) and own <= giving

    @property
    def bookings_in_seconds(self) -> bool:
        files = self.scenario.network.bookings
        return files is not None and not read_bookings(files).absolute

    @property
    def load(self) -> bool:
        """True if transactions are offered, or fill the blocks. Those of an application may come from a user."""
        scenario, workload = self.scenario, self.scenario.workload
        return bool(workload.transactions_per_s or workload.block_bytes or scenario.client or scenario.application)

    @property
    def transactions(self) -> bool:
        """True if a block may have content. An attacker, or a user's protocol, can make up its own."""
        return self.load or self._attacked or self.facts is None

    @cached_property
    def facts(self) -> ProtocolFacts | None:
        """The facts of a built-in protocol. None for a user's, which may read any setting."""
        name = self.scenario.consensus.protocol
        return load_protocol(name).facts if name in BUILT_IN and not isinstance(name, CommandName) else None

    @property
    def may_execute_on_arrival(self) -> bool:
        """False if the protocol is known to execute only committed blocks. No user's code is imported to find out."""
        consensus = self.scenario.consensus
        if isinstance(consensus.protocol, CommandName):
            return False
        if needs_import(consensus.protocol, consensus.protocol_folder):
            return True
        try:
            return can_execute_on_arrival(load_protocol(consensus.protocol))
        except LookupError:
            return True

    @property
    def all_propose(self) -> bool:
        return self.facts is not None and isinstance(self.facts.shape, Dag)

    @property
    def _attacked(self) -> bool:
        return any(fault.behaviour for fault in self.scenario.active_faults)

    @property
    def borrows_timeout(self) -> bool:
        """True if there are attackers or hosts that follow the chain, which time their steps by the view timeout."""
        return self._attacked or bool(self.scenario.follower or self.scenario.consensus.epochs)

    @property
    def own_timeouts(self) -> tuple[str, ...]:
        """The protocol's parameters that together replace `consensus.timeout_ms`, if all of them are given."""
        consensus = self.scenario.consensus
        if self.facts is None:
            return ()
        names: tuple[str, ...] = getattr(load_protocol(consensus.protocol).Parameters, "replace_timeout", ())
        return names if all(shared_parameters(self.scenario).get(name) is not None for name in names) else ()
