"""The files that `quorbit sky` writes: delays as CSV, links as GraphML, and the globe page."""

from collections.abc import Iterable, Iterator, Sequence
from copy import replace
from itertools import chain, permutations
from pathlib import Path
from typing import NamedTuple

import typer

from quorbit.atomic_files import atomic_file, write_atomically
from quorbit.commands.progress import ProgressLine
from quorbit.commands.terminal import print_page, report_write_errors, warn
from quorbit.escaping import write_csv
from quorbit.network.arrays import UNREACHABLE
from quorbit.network.delay_map import DelayMap
lazy from quorbit.analysis.link_graph import link_graph, write_graph
lazy from quorbit.analysis.network_statistics import span_s
lazy from quorbit.report.globe.page import render_scene_page
lazy from quorbit.report.globe.sky_scene import sky_scene
lazy from quorbit.scenario import Scenario
lazy from quorbit.world.build import World, build_world


class DelayRow(NamedTuple):
    """The delay and the route from one endpoint to another, at one time."""

    source: str
    target: str
    at_s: float
    one_way_ms: float | None
    """The delay, with nanosecond precision, or None if the pair has no route."""
    hops: int
    path: tuple[str, ...]

    def exported(self) -> dict[str, object]:
        """Return the row for CSV and JSON, whose path is one text."""
        return self._asdict() | {"path": " ".join(self.path)}


def delay_rows(delays: DelayMap, at_s: Iterable[float]) -> Iterator[DelayRow]:
    """Yield a row for each time and each ordered pair of endpoints."""
    replica_at = {endpoint: replica for replica, endpoint in enumerate(delays.endpoints)}
    for instant_s in at_s:
        snapshot = delays.at(round(instant_s * 1e9))
        for (source_name, source), (target_name, target) in permutations(replica_at.items(), 2):
            delay_ns = int(snapshot.delay_ns[source, target])
            delay_ms = None if delay_ns == UNREACHABLE else delay_ns / 1e6
            route = snapshot.routes.path(source, target) if snapshot.routes is not None else ()
            yield DelayRow(source_name, target_name, instant_s, delay_ms, int(snapshot.hops[source, target]), route)


def write_delays(file: Path, rows: Iterable[DelayRow]) -> None:
    """Write the delays between endpoints to a CSV file, which a scenario can read with `model = "matrix"`."""
    with (
        report_write_errors(file, "--delays"),
        atomic_file(file) as unfinished,
        unfinished.open("w", newline="", encoding="utf-8") as stream,
    ):
        write_csv(stream, chain([DelayRow._fields], ([*row.exported().values()] for row in rows)))


def write_links(file: Path, world: World, at_s: float) -> None:
    """Write all satellites, stations and links at `at_s` as a GraphML file."""
    if world.topology is None:
        raise typer.BadParameter(
            "this scenario has no satellites, so there are no links to write", param_hint="--graph"
        )
    with report_write_errors(file, "--graph"), atomic_file(file) as unfinished:
        write_graph(unfinished, link_graph(world.topology, at_s, world.links_at(at_s)))


def write_view(file: Path, scenario: Scenario, at_s: Sequence[float], show: bool) -> None:
    """Write an HTML page that shows the constellation on a globe. With `show`, open it in the browser."""
    with ProgressLine("building the network") as line:
        # Replicas are not drawn, and the scenario need not define any.
        world = build_world(replace(scenario, committee=(), follower=(), client=()), line.begin, to_run=False)
        line.begin("drawing")
        try:
            page = render_scene_page(sky_scene(world, span_s(scenario, at_s)))
        except ValueError as error:
            raise typer.BadParameter(str(error), param_hint="--view") from None
    warn(world.warnings)
    with report_write_errors(file, "--out"):
        write_atomically(file, page)
    print_page(file, show)
