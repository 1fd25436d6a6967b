"""`quorbit sky`: shows a scenario's satellites, links and routes without running a protocol."""

import os
from collections.abc import Sequence
from copy import replace
from dataclasses import asdict
from itertools import combinations
from pathlib import Path
from typing import Annotated, Final

import typer

from quorbit.commands.options import AsJson, ScenarioFile, Seed, Sets, Show, settings_of
from quorbit.commands.progress import ProgressLine
from quorbit.commands.run_folder import check_output
from quorbit.commands.stored_code import RunProtocol, check_stored_file
from quorbit.commands.terminal import DONE, print_json, print_line, print_table, report_user_errors, warn
lazy from quorbit.analysis.block_propagation import arrival_rows
lazy from quorbit.analysis.network_statistics import route_histories, span_s, survey
lazy from quorbit.analysis.station_coverage import watched_s, why_uncounted
lazy from quorbit.bounds.run_setup import contact_row
lazy from quorbit.commands.sky_domains import show_domains
lazy from quorbit.commands.sky_exports import delay_rows, write_delays, write_links, write_view
lazy from quorbit.commands.sky_passes import write_passes
lazy from quorbit.commands.sky_tables import arrival_tables, route_tables, sky_tables
lazy from quorbit.network.delay_map import DelayMap
lazy from quorbit.node.capacity import LIFT_LIMIT_HINT, LIMITS_VARIABLE
lazy from quorbit.node.protocol_registry import protocol_of
lazy from quorbit.report.exports.testbed_delays import TESTBEDS
lazy from quorbit.scenario import Scenario
lazy from quorbit.scenario.load import load_scenario, with_cities
lazy from quorbit.scenario.merge.default_length import MINUTE_S, has_default_length
lazy from quorbit.scenario.merge.run_length import given_limit_s
lazy from quorbit.scenario.name_lookup import Places
lazy from quorbit.scenario.quantities import MAX_TIME_S, MAX_TIME_TEXT
lazy from quorbit.scenario.value_lists import values_of
lazy from quorbit.world.build import World, build_world
lazy from quorbit.world.contact_waits import describe_disconnected_replicas, longest_wait_s, snapshot_option_warning
lazy from quorbit.world.resource_estimate import change_needs, require_resources

_STEPS_S: Final = (1, 2, 5, 10, 15, 30, 60, 120, 300, 600, 900, 1800, 3600)
_MOST_STEPS: Final = 12
_MOST_CHOICES: Final = 1_000_000
"""Maximum number of link reconfigurations to compute. That many take minutes for one satellite, and hours for
a shell."""
At = Annotated[
    list[str] | None,
    typer.Option(
        metavar="S …",
        help="Times in seconds after the start, e.g. 0..86400:3600. Changes are counted up to the last.",
    ),
]
Delays = Annotated[
    Path | None,
    typer.Option(
        metavar="FILE", help="Write the delays between the replicas, or between the places of --between, as CSV."
    ),
]
Between = Annotated[
    list[str] | None,
    typer.Option(metavar="PLACE …", help="Show the route between these places over time, e.g. gs/tokyo gs/london."),
]
SpreadFrom = Annotated[
    list[str] | None,
    typer.Option(
        metavar="PLACE …", help="Show when an empty block from this place has reached all satellites, e.g. gs/london."
    ),
]
GraphFile = Annotated[
    Path | None,
    typer.Option(metavar="FILE", help="Write satellites, stations and links as GraphML, with their positions."),
]
PassFile = Annotated[
    Path | None,
    typer.Option(
        metavar="FILE", help="Write the passes over ground stations as CSV, or all contacts for ION (.ionrc)."
    ),
]
Domains = Annotated[
    bool,
    typer.Option("--domains", help="Show how many planes, shells or operators must fail before no quorum is left."),
]
Data = Annotated[
    str | None,
    typer.Option(
        metavar="K/N", help="Show what clients learn of data in N coded columns, of which K rebuild it, e.g. 64/128."
    ),
]
Export = Annotated[
    str | None,
    typer.Option(
        metavar="netem|shadow|cometbft", help="Print the delays between replicas for a testbed of another kind."
    ),
]
View = Annotated[
    bool, typer.Option("--view", help="Write a page with the constellation on a globe, up to the last time of --at.")
]
ViewFile = Annotated[
    Path | None, typer.Option("-o", "--out", metavar="FILE", help="File for --view. [default: sky.html]")
]


@report_user_errors
def sky(
    scenario: ScenarioFile,
    at: At = None,
    delays: Delays = None,
    between: Between = None,
    spread_from: SpreadFrom = None,
    graph: GraphFile = None,
    domains: Domains = False,
    data: Data = None,
    export: Export = None,
    view: View = False,
    out: ViewFile = None,
    show: Show = False,
    seed: Seed = None,
    sets: Sets = None,
    as_json: AsJson = False,
    passes: PassFile = None,
    run_protocol: RunProtocol = False,
) -> int:
    """Show the network: satellites, links, routes, delays."""
    at_s = _seconds_of(at or ())
    if spread_from and (between or delays or graph):
        raise typer.BadParameter("goes with --at alone", param_hint="--spread-from")
    if (domains or data) and (spread_from or between or delays or graph or export or len(at_s) > 1):
        raise typer.BadParameter("goes with one time --at alone", param_hint="--domains" if domains else "--data")
    if view and (domains or data or spread_from or between or delays or graph or export or as_json):
        raise typer.BadParameter("goes with --at, --out and --open alone", param_hint="--view")
    if passes and (view or domains or data or spread_from or between or delays or graph or export or as_json):
        raise typer.BadParameter("goes with --at alone", param_hint="--passes")
    if (out or show) and not view:
        raise typer.BadParameter("goes with --view", param_hint="--out" if out else "--open")
    check_stored_file(scenario, run_protocol)
    loaded, settings, at_s = _load_for_times(scenario, settings_of(seed, sets), at_s, domains=domains)
    for option, file in {"--out": out, "--delays": delays, "--graph": graph, "--passes": passes}.items():
        check_output(file, option, loaded.files())
    loaded = with_cities(loaded, [*(between or ()), *(spread_from or ())])
    if view:
        write_view(out or Path("sky.html"), loaded, at_s, show)
    elif passes:
        _check_span(loaded, max((*at_s, loaded.duration_s)), delays=False)
        write_passes(passes, loaded, at_s)
    elif domains or data:
        if domains:
            _check_span(loaded, loaded.duration_s, delays=False)  # a cut is followed to the end of the run
        again = ("quorbit", "run", scenario, *(*("--set", setting) for setting in settings))
        show_domains(loaded, at_s[0] if at_s else 0.0, domains, data, again, as_json)
    elif spread_from:
        _show_arrivals(loaded, at_s or (0.0,), spread_from, as_json)
    elif export is not None:
        _export_delays(loaded, at_s, export)
    else:
        _show_network(loaded, at_s, between or (), delays, graph, as_json)
    return DONE


def _load_for_times(
    file: Path, settings: tuple[str, ...], at_s: tuple[float, ...], *, domains: bool
) -> tuple[Scenario, tuple[str, ...], tuple[float, ...]]:
    """Load a scenario whose run covers the times of flight `at_s`. Return it, its settings and the times to show."""
    loaded, more = load_scenario(file, settings, to_run=domains), []
    if loaded.duration_blocks is not None or has_default_length(loaded):  # only a run can tell how long blocks take
        length_s = given_limit_s(loaded) or MINUTE_S
        settings = (*(each for each in settings if not each.startswith("duration_")), f"duration_s={length_s:.12g}")
        loaded = load_scenario(file, settings, to_run=domains)
    if loaded.at_s:  # a window only supplies the default time
        at_s = at_s or (loaded.at_s,)
        more.append("at_s=0")
    last_s = max(at_s, default=0.0)
    if last_s >= loaded.duration_s and (domains or any(fault.recurs for fault in loaded.fault)):
        # Extend the run: a cut is demonstrated by a run, and orbit-driven faults exist only until its end.
        more.append(f"duration_s={min(last_s + 60, MAX_TIME_S):.12g}")
    settings = (*settings, *more)
    return load_scenario(file, settings, to_run=domains) if more else loaded, settings, at_s


def _seconds_of(written: Sequence[str]) -> tuple[float, ...]:
    """Parse the values of `--at` into seconds. They are numbers, or ranges such as 0..86400:3600."""
    try:
        at_s = tuple(float(value) for text in written for value in values_of(text))
    except ValueError as error:
        why = str(error) if any(".." in text for text in written) else "must be seconds, such as 60 or 0..86400:3600"
        raise typer.BadParameter(why, param_hint="'--at'") from None
    for instant_s in at_s:
        if not 0 <= instant_s <= MAX_TIME_S:
            raise typer.BadParameter(f"{instant_s:g}: must be between 0 and {MAX_TIME_TEXT}", param_hint="'--at'")
    return at_s


def _show_network(
    scenario: Scenario,
    at_s: Sequence[float],
    between: Sequence[str],
    delays: Path | None,
    graph: Path | None,
    as_json: bool,
) -> None:
    """Print a scenario's satellites, links and routes at the times `at_s`.

    If `between` lists endpoints, only the routes between them are printed. `delays` and `graph` are optional output
    files, for the delays (CSV) and the links (GraphML).
    """
    with ProgressLine("building the network") as line:
        until_s = span_s(scenario, at_s)
        _check_span(scenario, until_s, delays=bool(between))
        world = build_world(scenario, line.begin, to_run=False)
        world = world if between else world.with_voters_at(at_s[0] if at_s else 0.0)
        routed = _delays_between(world, between) if between else _usual_delays(world)
        if delays is not None:
            _check_senders(routed, "--delays")
        at_s = at_s or (times_until(until_s) if between and not routed.constant else (0.0,))
        if graph is not None:
            write_links(graph, world, at_s[0])
        found = survey(scenario, at_s, world, routed, line.each) if as_json or not between else {}
        if found and world.delays.endpoints and world.network.contacts is not None:
            longest_wait_s(world, line.begin)
            found["contacts"] = _contacts(world)
        if found and (nodes := _names_in_file(world)):
            found["nodes"] = [{"endpoint": endpoint, "node": name} for endpoint, name in nodes.items()]
        if between:
            found["between"] = _histories(routed, until_s, line)
            if world.over(routed).network.contacts is not None:
                found["longest_wait_s"] = longest_wait_s(world.over(routed), line.begin)
        has_rows = routed.endpoints and (between or as_json or delays is not None)
        rows = list(delay_rows(routed, line.each(at_s, "finding delays"))) if has_rows else []
        if delays is not None:
            write_delays(delays, rows)
    warn(world.warnings)
    if "contacts" in found and found["contacts"]["longest_wait_s"] is None:
        warn([describe_disconnected_replicas(world)])
    if "stations" in found and (why := why_uncounted(world, watched_s(world, at_s))) is not None:
        warn([why])
    if as_json:
        print_json(found | {"delays": [row.exported() for row in rows]})
    else:
        print_table(route_tables(found, rows) if between else sky_tables(found))


def _names_in_file(world: World) -> dict[str, str]:
    """Return the name that a contact plan or a table of delays has for each endpoint, such as lab/4."""
    return {f"lab/{number}": name for number, name in enumerate(Places(world.scenario).names_in_file)}


def _check_span(scenario: Scenario, until_s: float, *, delays: bool) -> None:
    """Raise an error if computing the network from time 0 to `until_s` would be too expensive.

    If `delays` is set, the cost of computing the delays is included.
    """
    interval_s = scenario.network.reconfiguration_interval_s
    if scenario.shell and until_s > _MOST_CHOICES * interval_s and os.environ.get(LIMITS_VARIABLE) != "off":
        raise typer.BadParameter(
            f"the {until_s:g} s from the start have more than {_MOST_CHOICES:,} link reconfigurations; ask for an"
            f" earlier end, move start, or raise network.reconfiguration_interval_s = {interval_s:g};"
            f" {LIFT_LIMIT_HINT}",
            param_hint="--at or duration_s",
        )
    require_resources(scenario, change_needs(scenario, until_s, delays=delays))


def _contacts(world: World) -> dict[str, object]:
    consensus = world.scenario.consensus
    try:
        return contact_row(world, protocol_of(consensus.protocol, consensus.protocol_folder))
    except LookupError as error:
        raise typer.BadParameter(str(error), param_hint="consensus.protocol") from None


def times_until(until_s: float) -> tuple[float, ...]:
    """Return about a dozen evenly spaced times from 0 to `until_s`, with a convenient spacing such as 10 s."""
    step_s = next((step_s for step_s in _STEPS_S if until_s <= step_s * _MOST_STEPS), until_s / _MOST_STEPS)
    return tuple(float(step * step_s) for step in range(int(until_s / step_s) + 1))


def _usual_delays(world: World) -> DelayMap:
    """Return the delays between all replicas, or between all ground stations if the scenario has no replicas."""
    return world.delays if world.delays.endpoints else world.delays_between(world.stations)


def _check_senders(delays: DelayMap, option: str) -> None:
    if not delays.endpoints:
        raise typer.BadParameter("needs a committee or ground stations", param_hint=option)


def _delays_between(world: World, names: Sequence[str]) -> DelayMap:
    try:
        delays = world.delays_between(names)
    except ValueError as error:
        raise typer.BadParameter(str(error), param_hint="--between") from None
    if len(set(delays.endpoints)) < max(2, len(names)):
        text = f"{' '.join(names)}: needs two places or more, all different, such as tokyo london"
        raise typer.BadParameter(text, param_hint="--between")
    return delays


def _histories(delays: DelayMap, until_s: float, line: ProgressLine) -> list[dict[str, object]]:
    pairs = list(combinations(range(len(delays.endpoints)), 2))
    histories = route_histories(delays, pairs, round(until_s * 1e9), line.each)
    start = delays.at(0)
    jitter_ms = (start.mean_delay_ns - start.delay_ns) / 1e6
    return [
        asdict(history) | {"jitter_ms": round(float(jitter_ms[pair]), 3)}
        for history, pair in zip(histories, pairs, strict=True)
    ]


def _show_arrivals(scenario: Scenario, at_s: Sequence[float], places: Sequence[str], as_json: bool) -> None:
    """Print how long a block from each endpoint in `places` takes to reach all satellites."""
    with ProgressLine("building the network") as line:
        world = build_world(replace(scenario, committee=(), follower=(), client=()), line.begin, to_run=False)
        try:
            rows = arrival_rows(world, places, at_s, line.each)
        except ValueError as error:
            raise typer.BadParameter(str(error), param_hint="--spread-from") from None
    warn([*world.warnings, *snapshot_option_warning(world, "--spread-from")])
    if as_json:
        satellites = 0 if world.constellation is None else len(world.constellation)
        print_json({"satellites": satellites, "arrivals": rows})
    else:
        print_table(arrival_tables(rows))


def _export_delays(scenario: Scenario, at_s: Sequence[float], form: str) -> None:
    """Print the delays between replicas as input for another testbed. `form` names that testbed, such as "netem".

    `at_s` gives the start and the end of the period to export. The end defaults to the end of the run.
    """
    if form not in TESTBEDS:
        raise typer.BadParameter(f"{form}: must be {', '.join(TESTBEDS)}", param_hint="--export")
    with ProgressLine("building the network") as line:
        last_s = at_s[-1] if len(at_s) > 1 else scenario.duration_s
        _check_span(scenario, last_s, delays=True)
        world = build_world(scenario, line.begin, to_run=False).with_voters_at(at_s[0] if at_s else 0.0)
        if world.network.contacts is not None:
            text = "messages that wait for a contact have no delay that a testbed could keep"
            raise typer.BadParameter(text, param_hint="--export")
        delays = _usual_delays(world)
        _check_senders(delays, "--export")
        line.begin("finding delays")
        try:
            text = TESTBEDS[form](delays, at_s[0] if at_s else 0.0, last_s)
        except ValueError as error:
            raise typer.BadParameter(str(error), param_hint="--export") from None
    warn(world.warnings if scenario.consensus.epochs else ())
    print_line(text.rstrip("\n"))
