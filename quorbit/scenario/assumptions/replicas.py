"""Assumptions about the replicas: their places, processors and load, and what Byzantine ones relay."""

from typing import Final

from quorbit.scenario.assumptions.alternatives import (
    Alternative,
    Assumption,
    is_in_orbit,
)
from quorbit.scenario.chains import places_of_chains
from quorbit.scenario.cities import cities
from quorbit.scenario.compute import Compute, preset_times
from quorbit.scenario.fault_kinds import FAULTS
from quorbit.scenario.models import Scenario, label_of
from quorbit.scenario.name_lookup import GROUND, TERRESTRIAL, committee_key, shells_of

_HOLDERS: Final[dict[str | None, str]] = {"round": "Each round orders", "replica": "In each round, each replica adds"}


def placement(scenario: Scenario) -> Assumption | None:
    rules = {"spread": "evenly spaced in the order of their endpoints", "first": "at the first endpoints"}
    rules |= {"stratified": "at a random endpoint in each of equal parts", "random": "at random endpoints"}
    chosen = {at: str(each.select) for at, each in enumerate(scenario.committee) if each.count and each.select in rules}
    if not chosen or scenario.network.laboratory:
        return None
    source = "Which endpoints host replicas is seldom known in advance."
    others = [
        Alternative(f"{rule} placement", [f"{committee_key(scenario, at)}.select={rule}" for at in chosen], source)
        for rule in ("stratified", "random")
        if set(chosen.values()) != {rule}
    ]
    text = f"Replicas are {', or '.join(dict.fromkeys(rules[rule] for rule in chosen.values()))}."
    return Assumption(text, "committee.select", others)


def places(scenario: Scenario) -> Assumption | None:
    """Offer the places of real chains' nodes to replicas that are chosen among the 50 large cities."""
    network, stations = scenario.network, [station.name for station in scenario.ground_station if station.has_antenna]
    counts = {
        at: table.count or len(stations)
        for at, table in enumerate(scenario.committee)
        if table.on in (GROUND, TERRESTRIAL) and isinstance(table.select, str)
    }
    if not counts or not cities().keys() <= set(stations):
        return None
    others = []
    # New sites would lack the fibre of a gateway, and the rows of a file.
    for name, shares in places_of_chains().items() if network.terrestrial == "fibre" and not network.hybrid else ():
        table = ",".join(f'"{city}"={share:g}' for city, share in shares.items())
        settings = [f"{committee_key(scenario, at)}.cities={{{table}}}" for at in counts]
        settings += [f"{committee_key(scenario, at)}.count={count}" for at, count in counts.items()]
        others.append(
            Alternative(f"the places of {name}", settings, f"The countries of its nodes, as in the preset of {name}.")
        )
    return Assumption("Replicas on the ground are in large cities on all continents.", "committee.cities", others)


_PROCESSORS: Final = {
    "radiation_hardened": ("radiation-hardened processors", "A GR740, scaled from a server by published benchmarks."),
    "server": ("a server's processors", "Measured on one core of an AMD EPYC."),
}
"""The name and the source of each preset as an alternative."""


def _describe_processor(who: str, compute: Compute) -> str:
    times = f"{compute.sign_us:g} µs to sign and {compute.verify_us:g} µs to verify a signature"
    execution = f"{compute.execute_us:g} µs per transaction" if compute.execute_us else "no time"
    return f"{who} takes {times}. Execution takes {execution}."


def _processors_by_group(scenario: Scenario) -> Assumption:
    groups = dict(enumerate(scenario.group_computes))
    text = " ".join(_describe_processor(f"Each replica of committee[{at}]", each) for at, each in groups.items())
    soft = [at for at in groups if shells_of(scenario.committee[at]) and groups[at].preset != "radiation_hardened"]
    preset = "radiation_hardened" if soft else "server"
    changed = soft or [at for at in groups if groups[at].preset != preset]
    name, source = _PROCESSORS[preset]
    other = Alternative(
        name, [f'{committee_key(scenario, at)}.compute={{preset="{preset}"}}' for at in changed], source
    )
    return Assumption(text, "committee.compute", [other] if changed else [])


def processors(scenario: Scenario) -> Assumption:
    if any(table.compute is not None for table in scenario.committee):
        return _processors_by_group(scenario)
    compute = scenario.compute
    hardened = is_in_orbit(scenario) and compute.preset != "radiation_hardened"
    preset = "radiation_hardened" if hardened else "server"
    # A hardened processor must not make anything faster.
    new = preset_times(preset, compute.verification)
    slower = [key for key in new if hardened and (getattr(compute, key) or 0) > new[key]]
    settings = [f"compute.preset={preset}", *(f"compute.{key}={getattr(compute, key):.10g}" for key in slower)]
    name, source = _PROCESSORS[preset]
    others = [Alternative(name, settings, source)] if preset != compute.preset else []
    if not others and scenario.real_chain is not None:
        settings += [f"compute.{key}={4 * (getattr(compute, key) or 0):.6g}" for key in new]
        others = [Alternative("processors four times as slow", settings, "A guess for small or shared machines.")]
    return Assumption(_describe_processor("Each replica", compute), "compute", others)


def block_size(scenario: Scenario) -> Assumption:
    workload, source = scenario.workload, "The load of a chain is seldom known to within a factor of ten."
    limit = label_of("workload.block_max_bytes").value(workload.block_max_bytes)
    if workload.block_bytes is not None:
        larger = Alternative("ten times the block size", [f"workload.block_bytes={10 * workload.block_bytes}"], source)
        holder = _HOLDERS.get(workload.block_bytes_of, "Every block holds")
        return Assumption(f"{holder} {limit} of transactions.", "workload.block_bytes", [larger])
    rates = {f"client.{index}": client.transactions_per_s for index, client in enumerate(scenario.client)}
    rates["workload"] = workload.transactions_per_s
    settings = [f"{name}.transactions_per_s={10 * rate:.10g}" for name, rate in rates.items() if rate]
    others = [Alternative("ten times the load", settings, source)] if settings else []
    if not (scenario.client or scenario.application or workload.batches) and workload.block_max_bytes:
        full = [f"workload.block_bytes={workload.block_max_bytes}"]
        others = [Alternative("full blocks", full, "A chain in demand fills its blocks up to their limit.")]
    return Assumption(f"Blocks hold the transactions that are waiting, up to {limit}.", "workload", others)


def describe_relaying(scenario: Scenario) -> str:
    """Return the clause for a scenario with `byzantine_relays`. A blackhole may cover them under another name."""
    holes = any(FAULTS[fault.kind].harms == "relays" or fault.relay_loss for fault in scenario.active_faults)
    relays = "Byzantine satellites that are no blackholes" if holes else "Byzantine satellites"
    return f"{relays} still relay the messages of others"


def byzantine_relays(scenario: Scenario) -> Assumption | None:
    if not (scenario.byzantine_relays and is_in_orbit(scenario)):
        return None
    settings = [f"fault.{at}.relay_loss=1" for at, fault in enumerate(scenario.fault) if fault.kind == "byzantine"]
    drop = Alternative("Byzantine satellites that drop everything", settings, "An attacker may control the router too.")
    return Assumption(f"{describe_relaying(scenario)}.", "fault.relay_loss", [drop])
