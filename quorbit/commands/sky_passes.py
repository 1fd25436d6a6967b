"""`quorbit sky --passes`: writes the passes over ground stations as a table, or all contacts as a plan for ION."""

from collections.abc import Sequence
from pathlib import Path
from typing import Final

import typer

from quorbit.analysis.pass_list import pass_table
from quorbit.analysis.station_coverage import why_uncounted
from quorbit.atomic_files import atomic_file
from quorbit.bounds.contact_timeouts import timing_span_ns
from quorbit.commands.progress import ProgressLine
from quorbit.commands.terminal import print_line, report_write_errors, warn
from quorbit.escaping import write_csv
from quorbit.network.arrays import SECOND_NS
from quorbit.network.routes.contacts import ContactPlan
from quorbit.network.space.constants import DAY_S
from quorbit.report.exports.ion_plan import ion_commands
from quorbit.scenario import Scenario
from quorbit.scenario.quantities import seconds
from quorbit.time_units import format_duration
from quorbit.world.build import World, build_world
from quorbit.world.contact_waits import contacts_until

ION_ENDINGS: Final = (".ionrc", ".rc", ".ion")


def write_passes(file: Path, scenario: Scenario, at_s: Sequence[float]) -> None:
    """Write the satellites' passes over ground stations to `file`, up to the last time in `at_s`.

    The format is CSV, unless a suffix such as `.ionrc` asks for a contact plan for NASA's ION software. If `at_s` is
    empty, the file covers the whole run, and at least one day.
    """
    as_ion = file.suffix.lower() in ION_ENDINGS
    if file.suffix.lower() in (".json", ".xlsx"):
        raise typer.BadParameter(f"{file}: must end in .csv for a table, or in .ionrc for ION", param_hint="--passes")
    with ProgressLine("building the network") as line:
        world = build_world(scenario, line.begin, to_run=False, warn=scenario.network.bookings is not None)
        if not world.delays.endpoints and world.constellation is not None:
            world = world.over(world.delays_between(world.stations or world.constellation.endpoints[:1]))
            needed_s = max(scenario.duration_s, DAY_S)
        else:
            needed_s = max(scenario.duration_s, DAY_S, timing_span_ns(world) / SECOND_NS)
        line.begin("finding passes")
        until_s = max(at_s, default=0.0) or needed_s
        plan, table = (_ion_plan(world, until_s), []) if as_ion else (None, _table(world, until_s))
    commands, changes = ([], []) if plan is None else ion_commands(plan, world.scenario.start)
    warn([*world.warnings, *(f"{file}: {change}" for change in changes)])
    with (
        report_write_errors(file, "--passes"),
        atomic_file(file) as unfinished,
        unfinished.open("w", newline="", encoding="utf-8") as stream,
    ):
        if plan is None:
            write_csv(stream, table)
        else:
            stream.writelines(f"{command}\n" for command in commands)
    contacts = sum(command.startswith("a contact +") for command in commands)
    count, one, many = (len(table) - 1, "pass", "passes") if plan is None else (contacts, "contact", "contacts")
    print_line(f"{count:,} {one if count == 1 else many} in {format_duration(until_s)} written to {file}")


def _table(world: World, until_s: float) -> list[Sequence[object]]:
    topology, orbits = world.topology, world.network.orbits
    if topology is None or not topology.stations:
        raise typer.BadParameter("needs satellites and at least one ground station", param_hint="--passes")
    if (why := why_uncounted(world, until_s)) is not None:
        raise typer.BadParameter(f"{why}; ask for an earlier end with --at", param_hint="--passes")
    if orbits is None or world.network.contacts is None:
        return pass_table(topology, until_s, None)
    return pass_table(orbits.topology, until_s, orbits.ground_schedule(seconds(until_s)))


def _ion_plan(world: World, until_s: float) -> ContactPlan:
    if world.network.contacts is None:
        text = "a contact plan for ION needs store_and_forward = true in [network]"
        raise typer.BadParameter(text, param_hint="--passes")
    plan = contacts_until(world, seconds(until_s))
    # A contact that outlasts the run keeps the delay that it has in the run, so that the file gives the same run.
    in_run_ns = {
        each[:3]: each.delay_ns
        for each in contacts_until(world, min(seconds(until_s), world.network.duration_ns)).contacts
    }
    return plan._replace(
        contacts=tuple(each._replace(delay_ns=in_run_ns.get(each[:3], each.delay_ns)) for each in plan.contacts)
    )
