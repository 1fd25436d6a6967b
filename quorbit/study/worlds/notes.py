"""The notes of a comparison with `--worlds`: where the hosts are, and what that assumes."""

from collections.abc import Collection, Iterator, Mapping
from math import inf
from typing import Final

from quorbit.consensus.replica import leaders_rotate
from quorbit.scenario import Scenario
from quorbit.scenario.assumptions.alternatives import has_access_delay, uses_ground_links
from quorbit.scenario.checks.protocol import load_scenario_protocol
from quorbit.scenario.host_values import HostLinks, links_of_group
from quorbit.scenario.labels import Label
from quorbit.scenario.name_lookup import TERRESTRIAL
from quorbit.study.design.factors import Design, join_words
from quorbit.study.design.names import as_line
from quorbit.study.design.study_file import Study
from quorbit.study.findings import Caveat
from quorbit.study.worlds.host_moves import MOVED, gateways_of, has_laser_rate, has_rates_per_message
from quorbit.study.worlds.network_variants import minutes_above_cities
from quorbit.study.worlds.orbit_study import has_own_access, stands_still
from quorbit.world.run_settings import protocol_parameters, scenario_pace

MOVE, STILL, GROUND_LINKS, FIBRE = "move", "still", "ideal_ground_links", "estimated_fibre"
"""The kinds of notes: the placement, satellites that stand still, and what the ground links and the fibre assume."""
IN_A_ROW: Final = "leaders_in_a_row"
"""The kind of the note that the hosts which `--share` has moved lead one after the other."""
STILL_BIAS: Final = 0.05
"""Still satellites acquire no lasers, which lowered the presets' propagation by 4 to 5 % on the filed model. As a
relay, they lowered Cardano's by 3 % with one antenna, and by under 1 % with many."""
_SUMMARIES: Final = {
    STILL: f"satellites stand still, so the filed model is up to {100 * STILL_BIAS:g} % too fast",
    GROUND_LINKS: "some ground links are idealised",
    FIBRE: "delays over fibre are estimated from distance",
}
"""What figures say in place of the whole notes."""


def note_worlds(
    study: Study, before: Collection[Scenario], moved: Mapping[str, Scenario], design: Design
) -> list[Caveat]:
    """Return what a comparison assumes. `before` are the user's scenarios, and `moved` those of all worlds by name."""
    first = next(iter(before))
    has_own_satellites = bool(first.shell)
    texts = {
        MOVE: _describe_start(before) if has_own_satellites else _describe_move(before, study),
        STILL: "" if has_own_satellites else _describe_stillness(before),
        GROUND_LINKS: " ".join(_describe_ground_links(moved, design)),
        FIBRE: _describe_fibre(moved.values()),
        "model": first.real_chain.validation_for(first.consensus.protocol) if first.real_chain else "",
    }
    placement = "start above their cities" if has_own_satellites else "are on random satellites"
    summaries = _SUMMARIES | {MOVE: "hosts stay in their cities" if study.relay else f"hosts in orbit {placement}"}
    notes = [Caveat(kind, [], summaries.get(kind, ""), text, marked=False) for kind, text in texts.items() if text]
    if study.share is not None and (names := [name for name, each in moved.items() if _moved_lead_in_a_row(each)]):
        clause = "the moved hosts lead in a row, and a block needs several leaders, so medians can miss the move's cost"
        notes.append(Caveat(IN_A_ROW, names, "", as_line(design, clause, names), marked=False))
    return notes


def _moved_lead_in_a_row(scenario: Scenario) -> bool:
    """Return True if fewer blocks wait for a moved leader than in a random order, in which most blocks might.

    Moved hosts get consecutive numbers. That matters if leaders follow the numbers, and a block needs the next ones.
    """
    protocol = load_scenario_protocol(scenario)
    parameters = protocol_parameters(scenario, protocol)
    facts, tables = protocol.facts_with(parameters), scenario.committee
    is_by_stake = facts.by_stake and len({*table.weights for table in tables}) > 1
    in_turn = scenario.consensus.leaders == "in_turn" and leaders_rotate(protocol, parameters) and not is_by_stake
    needs_several = facts.has_leaders and not facts.forks and scenario_pace(scenario, protocol).finality_blocks > 1
    moved = [table.count or 0 for table in tables if (table.name or "").endswith(MOVED)]
    return in_turn and needs_several and max(moved, default=0) > 1 and len(moved) < len(tables)


def _describe_start(scenarios: Collection[Scenario]) -> str:
    text = f"Relayed hosts send at {_uplink(scenarios)}."
    text += " In orbit, each host starts on the satellite nearest to its city."
    distinct = {repr((each.shell, each.ground_station, each.committee)): each for each in scenarios}
    minutes = [minutes_above_cities(each) for each in distinct.values()]
    if not (passing := [each for each in minutes if each is not None]):
        return text
    some = "" if len(passing) == len(minutes) else " in some variants"
    return f"{text} That does not last{some}: within {max(passing)} min, half of them are below their cities' horizons."


def _describe_move(scenarios: Collection[Scenario], study: Study) -> str:
    scenario = next(iter(scenarios))
    if study.relay:
        access = "the scenario's" if has_own_access(scenario) else "Starlink's"
        text = f"Hosts send everything through the satellites, with {access} access delay, at {_uplink(scenarios)}."
    else:
        text = "Each repetition draws the satellites" + ("." if study.share is None else ", and which hosts move.")
    if scenario.network.limits_hosts:
        text += " Hosts keep their stakes, uplinks, processors and parameters."
    elif has_rates_per_message(scenario):
        rate = "the rate of network.isl_rate_gbps" if has_laser_rate(scenario) else "the fibre's rate"
        text += f" Hosts keep their stakes, processors and parameters, and lasers get {rate}."
    else:
        text += " Hosts keep their stakes, processors and parameters, but without a transport only links have rates."
    if gateways := gateways_of(scenario, study.share, relay=study.relay):
        text += f" Gateways in {join_words([each.city_name for each in gateways])} join the satellites to the fibre."
    return text


def _uplink(scenarios: Collection[Scenario]) -> str:
    most_mbps = max(
        getattr(station.gsl_rate_mbps, "up", None) or scenario.network.gsl_rate_mbps.up
        for scenario in scenarios
        for station in scenario.ground_station
    )
    return "any rate" if most_mbps == inf else f"up to {Label('', 'Mbit/s').value(most_mbps)}"


def _describe_stillness(scenarios: Collection[Scenario]) -> str:
    still = [stands_still(each) or each.network.reconfiguration_interval_s == inf for each in scenarios]
    if not any(still):
        return ""
    settings = "network.update_interval_s=1"
    if any(each.network.reconfiguration_interval_s == inf for each in scenarios):
        settings += " network.reconfiguration_interval_s=15"
    return (
        f"Satellites stand still during {'a run' if all(still) else 'some runs'}, so there are no handovers. That makes"
        f" the filed model up to {100 * STILL_BIAS:g} % too fast; --set {settings} lets them move."
    )


def _describe_ground_links(moved: Mapping[str, Scenario], design: Design) -> Iterator[str]:
    variants: dict[str, list[str]] = {}
    for name, scenario in moved.items():
        stations = [each for each in scenario.ground_station if each.has_antenna]
        if not (stations and uses_ground_links(scenario)):
            continue
        is_unlimited = scenario.network.gsl_policy == "all" and not all(each.antennas for each in stations)
        lacks = ["unlimited antennas"] * is_unlimited + ["no access delay"] * (not has_access_delay(scenario))
        if lacks:
            variants.setdefault(f"stations have {join_words(lacks)}, which favours the satellites", []).append(name)
        if HostLinks(antenna=True, fibre=True) in (links_of_group(scenario, each) for each in scenario.committee):
            variants.setdefault("hosts also use their stations' fibre, because of network.hybrid", []).append(name)
    return (as_line(design, clause, names) for clause, names in variants.items())


def _describe_fibre(scenarios: Collection[Scenario]) -> str:
    on_fibre = (each for each in scenarios if any(table.on == TERRESTRIAL for table in each.committee))
    if all(each.network.terrestrial != "fibre" for each in on_fibre):
        return ""
    # WonderNetwork's round trips between Europe and East Asia are 1.4 to 2.4 times the estimate.
    return (
        "Delays over fibre are estimated from distance. Real routes, as from Europe to East Asia, can take twice as"
        " long; network.terrestrial takes measured round trips."
    )
