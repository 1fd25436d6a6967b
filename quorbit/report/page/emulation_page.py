"""The outputs of an emulation: its terminal summary, and its HTML report with the globe."""

import re
from collections import Counter
from collections.abc import Iterator, Sequence
from itertools import zip_longest
from pathlib import Path
from typing import Final

import numpy as np
from markupsafe import Markup
from rich.console import Group
from rich.table import Table
from rich.text import Text

from quorbit.emulate.event_times import later_rows, rows_in
from quorbit.escaping import command_line
from quorbit.measure.statistics import MS, percentile
from quorbit.report.figures.event_timeline import CAPTION, event_summary, event_timeline
from quorbit.report.figures.themed_svg import themed_svg
from quorbit.report.globe.page import render_scene_page
from quorbit.report.globe.scene import Scene, SceneBuilder, SceneRun, empty_table, shown_s, why_no_globe
from quorbit.report.number_format import (
    counted,
    counted_in,
    describe_lateness,
    format_targets,
    format_time_range,
    in_unit,
    number,
)
from quorbit.report.page.run_page import build_if_possible, page_template, report_style
from quorbit.report.run_tables import BAD
from quorbit.report.summary import status_marks
from quorbit.scenario.models import values_toml
from quorbit.time_units import TimeUnit, column_unit, format_duration
from quorbit.world.build import build_world
lazy from quorbit.emulate.emulation_result import EmulationResult

MOST_PAIRS: Final = 30
"""Maximum number of endpoint pairs in a table."""
MOST_PROGRAMS: Final = 20
"""Maximum number of programs in the table of programs."""
_NUMBER: Final = re.compile(r"(?<![\w.:/-])\d+(?:\.\d+)?(?![\w:/-]|\.\d)")
"""Matches a number that is not part of a name, version, time of day or address."""
MOST_IN_LINE: Final = 80
"""Maximum length in characters of a program's last log line in the terminal summary."""
PROGRAM_HEADER: Final = ("member", "program", "CPU, s", "last log line")
HEADER: Final = ("from", "to", "packets", "MB", "delay, ms")


def emulation_page(result: EmulationResult, folder: Path) -> str:
    """Return the HTML report of the emulation stored in `folder`."""
    scenario, ran = result.scenario, headline(result)
    text = answer_from_events(result) or answer_from_last_lines(result) or ran
    lacking: dict[str, None] = {}
    globe = (
        "" if why_no_globe(scenario) else build_if_possible(lambda: render_scene_page(emulation_scene(result)), lacking)
    )
    return page_template(Path(__file__).with_name("emulation.html")).render(
        title=scenario.title or ran,
        style=Markup(report_style()),
        question=scenario.question or scenario.title,
        expectation=scenario.expectation,
        ran="" if text == ran else ran,
        headline=text + status_marks(partial=result.partial, invalid=result.invalid),
        warnings=[*result.warnings, *filter(None, (result.invalid, result.never_started))],
        lacking=list(lacking),
        globe=globe,
        program_header=PROGRAM_HEADER,
        programs=program_rows(result),
        figures=[_figure(result, each.event, place) for place, each in enumerate(result.events) if each.after_ms],
        caption=CAPTION,
        way_header=event_latency_header(result),
        events=event_latency_rows(result),
        header=HEADER,
        pairs=pair_rows(result),
        facts=list(emulation_facts(result)),
        scenario=values_toml(scenario),
        repeat=command_line("quorbit", "emulate", folder / "scenario.toml"),
        version=result.quorbit,
    )


def _figure(result: EmulationResult, event: str, place: int) -> Markup:
    """Render the latency timeline of `event` as SVG. Its number on the page, `place`, keeps its ids unique."""
    figure = event_timeline(result, event)
    return Markup(themed_svg(figure, f"event-{place}", event, event_summary(result, event)))


def emulation_scene(result: EmulationResult) -> Scene:
    """Build the globe scene of an emulation: endpoints, links and link loads, but no blocks."""
    world = build_world(result.scenario)
    blocks, arrivals, events = (empty_table(name) for name in ("blocks", "arrivals", "events"))
    honest = np.ones(len(world.delays.endpoints), dtype=np.bool_)
    run = SceneRun(result.lasted_s, honest, blocks, arrivals, result.links, result.loads, events)
    scene = SceneBuilder(world, shown_s(world, result.lasted_s, np.zeros(0, dtype=np.int64))).scene(run)
    programs = ", ".join(dict.fromkeys(program.name for program in result.programs))
    return Scene(scene.manifest | {"protocol": programs, "quorum": None}, scene.blob)


def emulation_table(result: EmulationResult) -> Group:
    """Build the terminal summary of an emulation: title, answer, event latencies, programs, traffic and other facts."""
    programs = Table(box=None)
    for name in PROGRAM_HEADER:
        programs.add_column(name, justify="right" if name == "CPU, s" else "left")
    for *about, line in program_rows(result):
        programs.add_row(*about, line if len(line) <= MOST_IN_LINE else f"{line[: MOST_IN_LINE - 1]}…")
    events = _pair_table(event_latency_header(result), event_latency_rows(result))
    pairs = _pair_table(HEADER, pair_rows(result))
    facts = Table(show_header=False, box=None)
    for name, text in emulation_facts(result):
        facts.add_row(name, text)
    title = Text.assemble(
        (headline(result), "bold"), (status_marks(partial=result.partial, invalid=result.invalid), BAD)
    )
    answer = [answer_from_events(result)] if answer_from_events(result) else []
    parts = [part for table in (events, programs, pairs) if table.rows for part in (table, "")]
    return Group(title, *answer, "", *parts, facts)


def _pair_table(header: Sequence[str], rows: Sequence[Sequence[str]]) -> Table:
    """Build a table whose rows have two endpoint names followed by right-aligned numbers."""
    table = Table(box=None)
    for place, name in enumerate(header):
        table.add_column(name, justify="right" if place > 1 else "left")
    for row in rows:
        table.add_row(*row)
    return table


def headline(result: EmulationResult) -> str:
    """Return an emulation's title, which names the programs, the number of emulated hosts, and the duration."""
    names = " and ".join(dict.fromkeys(program.name for program in result.programs))
    members = len({program.member for program in result.programs})
    return f"{names} at {counted(members, 'member')}, {format_duration(result.lasted_s, digits=3)}"


def answer_from_events(result: EmulationResult) -> str:
    """Summarise the latencies in an emulation's logs in one sentence, such as "Commit after 40 to 90 ms".

    The range runs from the 5th to the 95th percentile. Returns "" unless the scenario asks a `question` and the run
    measured valid latencies.
    """
    # Latency is measured from the first log event about the same subject, such as a block.
    if not result.scenario.question or result.invalid:
        return ""
    later, text = later_rows(rows_in(result.log_events)), []
    for event in (each.event for each in result.events if each.after_ms is not None):
        took_ms = np.sort([row.after_ns / MS for row in later[event]])
        text.append(f"{event} after {format_time_range(percentile(took_ms, 0.05), percentile(took_ms, 0.95))}")
    sentence = " and ".join(filter(None, (", ".join(text[:-1]), *text[-1:])))
    return sentence[:1].upper() + sentence[1:]


def answer_from_last_lines(result: EmulationResult) -> str:
    """Summarise an emulation by merging the last log lines of its programs into one line.

    For example, "took 5 ms" and "took 9 ms" become "Took 5 to 9 ms". Returns "" if there is no such summary.
    """
    # A summary needs a scenario that asks a question, a valid run that did not fail, and lines that differ only in
    # their numbers.
    if not result.scenario.question or result.failed or result.invalid:
        return ""
    lines = _last_log_lines(result)
    words = {tuple(_NUMBER.split(line)) for line in lines}
    if len(words) != 1 or not any(map(_NUMBER.search, lines)):
        return ""
    (between,) = words
    numbers = [_range(found) for found in zip(*map(_NUMBER.findall, lines), strict=True)]
    text = "".join(*pair for pair in zip_longest(between, numbers, fillvalue=""))
    return text[:1].upper() + text[1:]


def _range(numbers: Sequence[str]) -> str:
    """Format numbers given as strings as "smallest to largest", without changing how each is written."""
    least, most = (choose(numbers, key=float) for choose in (min, max))
    return least if float(least) == float(most) else f"{least} to {most}"


def _last_log_lines(result: EmulationResult) -> list[str]:
    """Return the last log line of each program in an emulation. Servers are skipped."""
    # A program counts as a server if the scenario gives it a `ready` text.
    servers = {program.title for program in result.scenario.program if program.ready is not None}
    return [program.printed for program in result.programs if program.printed and program.name not in servers]


def program_rows(result: EmulationResult) -> list[tuple[str, str, str, str]]:
    """Return a table row for each program in an emulation: host number, name, CPU time and last log line.

    If many programs share a name, only a few of them are listed.
    """
    kinds = Counter(program.name for program in result.programs)
    most, seen, rows = MOST_PROGRAMS // max(1, len(kinds)), Counter[str](), []
    for program in result.programs:
        seen[program.name] += 1
        if seen[program.name] <= max(1, most) or program.exit_code:
            cpu = "–" if program.cpu_s is None else f"{program.cpu_s:.2f}"
            rows.append((str(program.member), program.name, cpu, program.printed))
    return rows[:MOST_PROGRAMS]


def event_latency_header(result: EmulationResult) -> list[str]:
    """Return the column headings of the table of event latencies."""
    units = _event_units(result)
    return ["from", "to", "network, ms", *(f"{event}, {unit.name}" for event, unit in units.items())]


def event_latency_rows(result: EmulationResult) -> list[list[str]]:
    """Return a table row for each pair of emulated hosts: their network delay and each log event's median latency."""
    units, pairs = _event_units(result), dict.fromkeys((way.source, way.target) for way in result.event_ways)
    found = {(way.source, way.target, way.event): way for way in result.event_ways}
    rows = []
    for pair in list(pairs)[:MOST_PAIRS]:
        ways = [found.get((*pair, event)) for event in units]
        network_ms = next(way.network_ms for way in ways if way is not None)
        took = [in_unit(way.after_ms if way else None, unit) for way, unit in zip(ways, units.values(), strict=True)]
        rows.append([*pair, number(network_ms), *took])
    return rows


def _event_units(result: EmulationResult) -> dict[str, TimeUnit]:
    """Choose a display unit, such as ms or s, for the latency of each kind of log event.

    The result is keyed by event name, fastest event first. Events without latencies are omitted.
    """
    return {each.event: column_unit([each.after_ms.p50]) for each in result.events if each.after_ms is not None}


def pair_rows(result: EmulationResult) -> list[tuple[str, ...]]:
    """Return a row of packets, MB and delay for each of the `MOST_PAIRS` busiest directed pairs of hosts."""
    chosen = sorted(result.pairs, key=lambda pair: -pair.packets)[:MOST_PAIRS]
    return [
        (pair.source, pair.target, number(pair.packets), number(pair.bytes / 1e6), f"{pair.delay_ms:.2f}")
        for pair in result.pairs
        if pair in chosen
    ]


def emulation_facts(result: EmulationResult) -> Iterator[tuple[str, str]]:
    """Yield (label, text) rows for the summary of an emulation.

    The rows give the start-up time, the congestion control, the packets' number, lateness and losses, faults and
    exit codes.
    """
    if (pairs := len({(way.source, way.target) for way in result.event_ways})) > MOST_PAIRS:
        yield "events", f"those of {MOST_PAIRS} of {pairs:,} pairs are shown"
    if len(result.pairs) > MOST_PAIRS:
        yield "pairs", f"the busiest {MOST_PAIRS} of {len(result.pairs):,} are shown"
    if result.ready_s is not None and any(program.ready is not None for program in result.scenario.program):
        since = "; all times count from then" if result.scenario.times_from == "ready" else ""
        yield "ready", f"after {format_duration(result.ready_s, digits=3)}{since}"
    if result.congestion_control is not None:
        yield "TCP", f"congestion control {result.congestion_control}"
    yield "packets", f"{number(result.packets)} in {result.cpu_s:.2f} CPU-s"
    yield "late, ms", describe_lateness(result.lateness_ms, number)
    if result.lost:
        yield (
            "lost",
            ", ".join(f"{number(count)} {why.replace('_', ' ')}" for why, count in sorted(result.lost.items())),
        )
    for fault in result.faults:
        yield (
            f"fault: {fault.kind}",
            f"{format_targets(fault.target, fault.during)}: {counted_in(fault.effect.count, fault.effect.unit)}",
        )
    ended = Counter((program.name, program.exit_code) for program in result.programs if program.exit_code is not None)
    for (name, code), count in ended.items():
        yield name, f"ended by itself with exit code {code}, at {count} of its members"
