"""`quorbit sky --domains` and `--data`: how many failures stop the chain, and how many lose coded data in orbit."""

import json
from collections.abc import Mapping, Sequence
from typing import Any, Final

import typer

from quorbit.analysis.data_availability import Coding, data_in_orbit
from quorbit.analysis.domains import domain_rows
from quorbit.commands.progress import ProgressLine
from quorbit.commands.sky_tables import data_tables, domain_table
from quorbit.commands.terminal import print_json, print_line, print_table, warn
from quorbit.escaping import command_line
from quorbit.report.number_format import NAMED, number
from quorbit.scenario import Scenario
from quorbit.scenario.checks.protocol import reverts
from quorbit.scenario.quantities import in_short
from quorbit.world.build import World, build_world
from quorbit.world.contact_waits import snapshot_option_warning

_MOST_COLUMNS: Final = 10_000_000
_BY_CONTACTS: Final = (
    "Messages wait here, so places count as linked if they have a contact in the {hours:g} h from {at} s on. This"
    " assumes that contacts recur, and that no message expires or lacks room; it does not say how long a quorum waits."
)


def show_domains(
    scenario: Scenario, at_s: float, domains: bool, data: str | None, again: Sequence[object], as_json: bool
) -> None:
    """Print how many failures the scenario's network survives at time `at_s`.

    If `domains` is set, print how many groups of nodes, such as orbital planes, must fail to stop the chain. If `data`
    gives an erasure code such as "64/128", print how many orbital planes can fail without data loss.

    `again` is the command line that runs the scenario. The output uses it to suggest a run in which the chain stops.
    """
    coding = _coding_of(data)
    found: dict[str, Any] = {}
    with ProgressLine("building the network") as line:
        world = build_world(scenario, line.begin, to_run=False)
        if domains:
            world = world.with_voters_at(at_s)
            try:
                found["domains"] = domain_rows(world, coding, at_s, line.each)
            except ValueError as error:
                raise typer.BadParameter(str(error), param_hint="--domains") from None
            for row in found["domains"]:
                row["run"] = _command_with_cut(world, row, at_s, again) if row["cut"] else None
            if span_ns := world.network.connectivity_span_ns:
                found["assumes"] = _BY_CONTACTS.format(hours=span_ns / 3600e9, at=number(at_s))
        if data is not None:
            if world.constellation is None:
                raise typer.BadParameter("needs satellites, which keep the data", param_hint="--data")
            line.begin("finding routes")
            found["data"] = data_in_orbit(world, coding, at_s)
    warn([*world.warnings, *(snapshot_option_warning(world, "--data") if data is not None else ())])
    if as_json:
        print_json(found)
        return
    if domains:
        print_table(domain_table(found["domains"]))
        if "assumes" in found:
            print_line(f"\n{found['assumes']}")
        cut = next((row for row in found["domains"] if row["run"]), None)
        if reverts(scenario.consensus.protocol):
            print_line(
                "\nNo votes decide here, so there is no quorum to lose: each part may go on with a chain of its own."
            )
        elif cut is None:
            print_line("\nNo quorum is connected at that time, even without further failures.")
        else:
            until = "" if cut["cut_until_s"] is None else f" until {number(cut['cut_until_s'])} s"
            print_line(
                f"\nNo quorum is connected without {in_short(cut['cut'], NAMED)}{until}, "
                f"as this run shows:\n{cut['run']}"
            )
    if domains and data:
        print_line("")
    if data is not None:
        print_table(data_tables(found["data"]))


def _coding_of(written: str | None) -> Coding:
    """Parse `--data`: "64/128" means that 64 of 128 pieces suffice. None gives the default code."""
    if written is None:
        return Coding()
    needed, _, columns = written.partition("/")
    try:
        coding = Coding(int(needed), int(columns))
    except ValueError:
        text = f"{written}: must be how many columns suffice, and how many there are, such as 64/128"
        raise typer.BadParameter(text, param_hint="--data") from None
    if coding.columns > _MOST_COLUMNS:
        raise typer.BadParameter(f"{written}: must have at most {_MOST_COLUMNS:,} columns", param_hint="--data")
    return coding


def _command_with_cut(world: World, row: Mapping[str, Any], at_s: float, again: Sequence[object]) -> str:
    """Return a command line that demonstrates how an outage stops the chain.

    `again` is the command line that runs the scenario. An option is appended that takes down everything listed in
    `row["cut"]` at time `at_s`.
    """
    targets = ", ".join(json.dumps(name, ensure_ascii=False) for name in row["cut"])
    window_s = ", ".join(f"{time_s:.12g}" for time_s in (at_s, row["cut_until_s"]) if time_s is not None)
    fault = f'fault.{len(world.scenario.fault)}={{kind="outage", target=[{targets}], window_s=[{window_s}]}}'
    return command_line(*again, "--set", fault)
