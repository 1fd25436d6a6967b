"""The conditions that the keys of several tables share, or that look beyond a key's own table.

A key lists them in its annotation, the most basic first, because a warning names the first that fails. `used` is the
scenario's `UsedParts`.
"""

from math import isfinite
from typing import Any, Final

from quorbit.consensus.key_roles import Needs


def choice(key: str, *values: str) -> Needs:
    """Return the condition that `key`, which is dotted and in the same table, has one of `values`."""
    name = key.rpartition(".")[2]
    menu = " or ".join(f'"{value}"' for value in values)
    return Needs(lambda table, _: getattr(table, name) in values, f"without {key} = {menu}")


GEOMETRY: Final = Needs(
    lambda _, used: not used.scenario.network.laboratory,
    'in a laboratory network, which has no places; use network.model = "latency", "full" or "links"',
)
SHELLS: Final = Needs(lambda _, used: used.has_shells, "without satellites; add a constellation")
SATELLITES: Final = Needs(
    lambda _, used: used.satellites,
    'while no message crosses a satellite; that takes a constellation, and committee.on = "orbit" or "ground"',
)
ISLS: Final = Needs(
    lambda _, used: used.isls,
    "while no message crosses a link between satellites; that takes a constellation with such links (shell.isl),"
    ' and committee.on = "orbit" or "ground"',
)
GROUND_LINKS: Final = Needs(
    lambda _, used: used.linked_stations,
    "while no host or gateway on the ground has a link to a satellite; that takes a constellation, and"
    ' committee.on = "ground"',
)
NEW_LINKS: Final = Needs(
    lambda network, used: isfinite(network.reconfiguration_interval_s) or used.outages,
    "while the links of the start stay; set network.reconfiguration_interval_s = 15",
)
FIBRE: Final = Needs(
    lambda network, used: used.fibre or network.terrestrial == "none",
    'while no message crosses fibre; use committee.on = "terrestrial", or network.hybrid = true',
)
HOST_RATES: Final = Needs(
    lambda _, used: used.scenario.network.limits_hosts,
    'in a model in which only links have rates; use network.transport.kind = "tcp", "quic" or "udp"',
)
FIBRE_OR_HOST_RATE: Final = Needs(
    lambda network, used: (
        FIBRE.holds(network, used) or (network.terrestrial_rate_of != "link" and network.limits_hosts)
    ),
    FIBRE.otherwise,
)
RANDOM_PEERS: Final = Needs(
    lambda _, used: used.scenario.network.dissemination == "gossip" and not used.scenario.network.gossip.peers_file,
    'without random peers; use network.dissemination = "gossip", and no network.gossip.peers_file',
)
SHARED_ISL_RATE: Final = Needs(
    lambda _, used: any(shell.isl_rate_gbps is None for shell in used.scenario.shell),
    "while every shell has its own; set shell.isl_rate_gbps",
    outranked=True,
)
NODES: Final = Needs(
    lambda _, used: not used.scenario._without_nodes, "in virtual time; node processes need --bus mqtt"
)
REAL_TIME: Final = Needs(
    lambda mqtt, used: mqtt.clock != "stepped" or bool(used.scenario.program),
    "with the stepped clock, under which no message is late",
)
BOOKINGS_IN_SECONDS: Final = Needs(lambda _, used: used.bookings_in_seconds, "without network.bookings in seconds")

STATION_IN_USE: Final = Needs(
    lambda station, used: station.name in used.stations or used.picks_stations,
    lambda used: (
        f'on a run, because committee.cities gives each replica a station of its own, such as "{used.site_at_station}"'
        if used.site_at_station
        else "on a run, because no replica, client or route is there; for a replica at each, give a [[committee]] table"
        f' on = "{"ground" if used.satellites else "terrestrial"}" and select = "all"'
        + (", or make them gateways with network.hybrid = true" if used.has_shells else "")
    ),
)
STATION_WITH_REPLICA: Final = Needs(
    lambda station, used: station.name in used.replica_stations,
    "at a station without a replica; name it in committee.select, or move its replica with quorbit compare --worlds",
)


def _advise_on_own_line(used: Any) -> str:
    """Say how to limit a host's own line. In a file of radios, a column with the key's name does not."""
    stations, from_file = used.scenario.ground_station, used.scenario._sources.tables
    rows = (each for index, each in enumerate(stations) if ("ground_station", index) in from_file)
    if any(each.gsl_rate_mbps and each.gsl_rate_mbps.down and each.uplink_mbps is None for each in rows):
        return "To limit a host's own line, give the file a column uplink_mbps and no downlink"
    return "The rate of a host's own line is uplink_mbps"


LINKED_STATION: Final = Needs(
    # A station that nothing uses is either named as a whole, or a spare entry of a catalogue.
    lambda station, used: station.name in used.linked_stations or station.name not in used.stations,
    lambda used: (
        'at a station that uses no link to a satellite; that takes a constellation, and committee.on = "ground". '
        + _advise_on_own_line(used)
    ),
)


def or_as_uplink(need: Needs) -> Needs:
    """Loosen `need` for a station whose two uplink keys agree, as they do if they come from one column of a table."""

    def acts_somehow(station: Any, used: Any) -> bool:
        rates = station.gsl_rate_mbps
        if rates is None or rates.up != station.uplink_mbps:
            return False
        as_host = not rates.down and STATION_WITH_REPLICA.holds(station, used) and HOST_RATES.holds(station, used)
        return bool(as_host or LINKED_STATION.holds(station, used))

    return Needs(lambda station, used: need.holds(station, used) or acts_somehow(station, used), need.otherwise)


MASKS: Final = Needs(
    lambda _, used: used.scenario.network.gsl_max_range_km is None,
    "with network.gsl_max_range_km, which replaces all elevation masks; give one",
)


def station_without(*keys: str) -> Needs:
    """Return the condition that a station with ground links leaves out one of its `keys`, so `[network]` decides."""

    def lacks(table: object, key: str) -> bool:
        for name in key.split("."):
            table = getattr(table, name, None)
        return table is None

    return Needs(
        lambda _, used: any(lacks(station, key) for station in used.linked_stations.values() for key in keys),
        f"while every station, or its dish, has a value of its own; set ground_station.{keys[0]}",
        outranked=True,
    )


def host_without(key: str) -> Needs:
    """Return the condition that a replica of a `[[committee]]` table gets its `key` from there, and not its station."""
    return Needs(
        lambda table, used: not used.stations_give(key, table),
        f"while each of the group's stations has its own; change ground_station.{key}, or remove that column",
        outranked=True,
    )


OWN_ORDER: Final = Needs(
    lambda table, _: table.select == "random" or not isinstance(table.select, str),
    'unless committee.select is a list, or "random"',
)
TRANSACTIONS: Final = Needs(
    lambda _, used: used.transactions, "while blocks are empty; set workload.transactions_per_s above 0"
)
CLIENTS: Final = Needs(lambda _, used: bool(used.scenario.client or used.scenario.application), "without a [[client]]")
FULL_BLOCKS: Final = Needs(lambda workload, _: workload.block_bytes is not None, "without workload.block_bytes")
LEADERS: Final = Needs(
    lambda _, used: used.facts is None or used.facts.has_leaders,
    "in a protocol whose leaders do not take turns; change the seed instead",
)
VIEWS: Final = Needs(
    lambda _, used: used.facts is None or used.facts.timeout_deltas is not None or used.borrows_timeout,
    "in a protocol without view timeouts; quorbit protocols NAME lists its own parameters",
)
SHARED_TIMEOUT: Final = Needs(
    lambda _, used: not used.own_timeouts or used.borrows_timeout,
    lambda used: f"while consensus.parameters has {', '.join(used.own_timeouts)}; change those",
)
ONE_PROPOSER: Final = Needs(
    lambda _, used: not used.all_propose, "in a protocol in which all replicas propose; leave it out"
)
EXECUTION_ON_ARRIVAL: Final = Needs(
    lambda compute, used: compute.execute == "on_commit" or used.may_execute_on_arrival,
    "in this protocol, which executes a block after its commit; it is for longest_chain, gasper and their variants",
)
