"""Finds the mistakes in a scenario that show only once its satellites and hosts are placed."""

from collections.abc import Iterator
from pathlib import Path

from quorbit.consensus.byzantine import declaration_of
from quorbit.network.space.constellation import Constellation
from quorbit.network.space.isl import read_pairs
from quorbit.scenario import Scenario
from quorbit.scenario.fault_kinds import FAULTS, is_loss_on_lasers
from quorbit.scenario.mistakes import Mistake
from quorbit.scenario.models import LEADER
from quorbit.world.fault_targets import Directory, victims_of


def isl_mistakes(scenario: Scenario, constellation: Constellation | None) -> Iterator[Mistake]:
    """Yield the mistakes in files that list a shell's inter-satellite links."""
    if constellation is None:
        return
    for number, table in enumerate(scenario.shell):
        if not isinstance(table.isl, Path):
            continue
        try:
            read_pairs(table.isl, constellation, number)
        except (ValueError, OSError) as error:
            yield from (Mistake(("shell", number, "isl"), line) for line in str(error).splitlines())


def dropped_satellite_mistakes(scenario: Scenario, constellation: Constellation | None) -> Iterator[Mistake]:
    """Yield a mistake for each client on a satellite that was dropped because its element set cannot be propagated."""
    for number, client in enumerate(scenario.client):
        if client.at.startswith("sat/") and constellation is not None and client.at not in constellation.endpoints:
            text = "was left out: its element set is unusable at the start time"
            yield Mistake(("client", number, "at"), text, client.at)


def absent_replica_mistakes(scenario: Scenario, hosts: int) -> Iterator[Mistake]:
    """Yield a mistake for each fault or client that names a nonexistent replica, in a run with `hosts` hosts."""
    # This cannot be checked earlier: only the geometry shows how many candidates ever vote, and how many followers
    # share an endpoint with a replica.
    named = [(("client", number, "to"), client.to) for number, client in enumerate(scenario.client)]
    for number, fault in enumerate(scenario.fault):
        for key, names in (("target", fault.targets), ("victims", fault.victim_names or ())):
            named += ((("fault", number, key), name) for name in names)
    for path, name in named:
        if hosts and name.startswith("replica/") and int(name.removeprefix("replica/")) >= hosts:
            yield Mistake(path, f"matches nothing; this run has replica/0 to replica/{hosts - 1}", name)


def drawn_fault_mistakes(written: Scenario, drawn: Scenario, directory: Directory) -> list[Mistake]:
    """Return the mistakes of the `drawn` faults, where possible as `written`, whose targets the user knows."""
    found = list(_fault_mistakes(drawn, directory))
    if not found:
        return []
    return list(_fault_mistakes(written, directory)) or found


def _fault_mistakes(scenario: Scenario, directory: Directory) -> Iterator[Mistake]:
    """Yield a mistake for each fault that cannot affect its target or victims."""
    for number, fault in enumerate(scenario.fault):
        if fault.idle or fault.of_dish:  # a dish may serve no host
            continue
        for victim in fault.victim_names or ():
            if fault.behaviour is not None and not victims_of(fault.behaviour, directory.resolve([victim])):
                text = f"names no {declaration_of(fault.behaviour).aims_at.removesuffix('s')}"
                yield Mistake(("fault", number, "victims"), text, victim)
        for target in (name for name in fault.targets if name != LEADER):
            there, kind = directory.resolve([target]), FAULTS[fault.kind]
            of_places = kind.harms in ("places", "relays") or is_loss_on_lasers(fault.kind, [target])
            if of_places and not (there.endpoints or there.links):
                text = "affects nothing: it has no replica and relays no traffic"
            elif not of_places and not (there.replicas or there.pairs or (kind.on_clients and there.clients)):
                text = f"affects no replica, and {fault.kind} needs one"
            elif fault.during is not None and not any(place.startswith("sat/") for place in there.endpoints):
                text = f"has no satellite, and only satellites can be in the {fault.during}"
            else:
                continue
            yield Mistake(("fault", number, "target"), text, target)
