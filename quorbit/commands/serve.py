"""`quorbit serve`: runs a scenario's chain on real nodes that answer CometBFT's RPC, until Ctrl-C."""

import os
import sys
from contextlib import ExitStack
from importlib.util import find_spec
from pathlib import Path
from typing import Annotated, Final

import typer

from quorbit.commands.options import ArtefactsFolder, ScenarioFile, Seed, Sets, settings_of
from quorbit.commands.run import build_with_progress, launch_with_progress, print_and_store, start_live_view
from quorbit.commands.run_folder import RUNS, check_run_folder, run_folder
from quorbit.commands.terminal import check_writable, print_line, report_user_errors, warn
from quorbit.commands.unix_only import why_no_nodes
from quorbit.install_advice import install_command
from quorbit.run_warnings import Kind, not_yet_printed, with_fields, without
lazy from quorbit.launch.access import broker_named
lazy from quorbit.launch.clock_choice import with_chosen_clock
lazy from quorbit.launch.launcher import NodesProgress, Options
lazy from quorbit.launch.serving import Serving, claim_ports
lazy from quorbit.launch.supported_on_nodes import check_for_nodes
lazy from quorbit.node.rpc.settings import PORT_STEP, url_of
lazy from quorbit.report.globe.scene import why_no_globe
lazy from quorbit.result.model import Result
lazy from quorbit.scenario import Scenario, load_scenario
lazy from quorbit.scenario.cities import suggest_city
lazy from quorbit.scenario.load import with_cities
lazy from quorbit.scenario.mistakes import Mistake
lazy from quorbit.world.build import World, build_world

LONGEST_S: Final = 86_400
"""The duration of a served run that nothing ends. Eclipses and other recurring faults are computed for all of it."""
STARTUP_CALLS: Final = 6
"""The number of progress reports, two per second, after which the URLs are printed even if a replica is down."""


@report_user_errors
def serve(
    scenario: ScenarioFile,
    location: Annotated[
        str | None,
        typer.Option(
            "--from", metavar="PLACE", help="Delay requests and replies as if clients were at this city or endpoint."
        ),
    ] = None,
    port: Annotated[
        int, typer.Option(metavar="N", min=0, help="Port of node 0; each next node adds 10. 0 chooses free ports.")
    ] = 26657,
    seed: Seed = None,
    sets: Sets = None,
    out: ArtefactsFolder = None,
    live: Annotated[bool, typer.Option("--live/--no-live", help="Show the globe in a browser.")] = True,
) -> int:
    """Run a chain that accepts transactions, until Ctrl-C.

    Each node answers a part of CometBFT's RPC on loopback. The file's duration_s is not used: without Ctrl-C, the chain
    runs for a day, or as long as `--set duration_s=N` says. Then the result is printed and stored.
    """
    if (why := why_no_nodes()) is not None:
        raise typer.BadParameter(why)
    if find_spec("aiohttp") is None:
        raise typer.BadParameter(f"serving needs the package aiohttp: {install_command('aiohttp')}")
    loaded = _load_to_serve(scenario, settings_of(seed, sets), location)
    check_for_nodes(loaded, served=True)
    if out is None:  # the folder's name depends on how long the chain runs
        check_writable(RUNS, "--out")
    else:
        check_run_folder(out, loaded)
    try:
        broker = broker_named(loaded.mqtt.broker, os.environ)
    except (ValueError, OSError) as error:
        raise typer.BadParameter(str(error), param_hint="mqtt.broker") from None
    world = build_with_progress(loaded)
    serving = _choose_serving(world, port, location)

    def store(result: Result) -> int:
        folder = out or run_folder(scenario.stem, result.scenario, "serve")
        return print_and_store(result, folder, out, as_json=False, report=False, verbose=False)

    with ExitStack() as cleanup:
        view = None
        if live and why_no_globe(loaded) is None:
            # The globe gets a world of its own, because its thread and the launcher's both compute links.
            view = start_live_view(cleanup, build_world(loaded, warn=False), open_ended=True)
        announcement, kept = _Announcement(serving), list["Result"]()
        options = Options(progress=announcement, broker=broker, serving=serving, keep=kept.append)
        try:
            return store(launch_with_progress(loaded, world, options, view, announcement.warned))
        finally:
            for result in kept:  # the error is printed after its partial result
                others = without(map(with_fields, result.warnings), Kind.FAILURE)
                warn(not_yet_printed(others, [*world.warnings, *announcement.warned]))
                store(result)


def _load_to_serve(file: Path, settings: tuple[str, ...], location: str | None) -> Scenario:
    """Load a scenario for `quorbit serve`, which runs until Ctrl-C and has no simulated clients.

    If `location` names a city, a ground station is added there.
    """
    settings = (f"duration_s={LONGEST_S}", *settings)
    scenario = load_scenario(file, settings)
    if scenario.application is None:
        remedy = 'is needed to serve a chain; add [application] name = "ledger", or try quorbit serve ledger'
        raise scenario.error([Mistake(("application",), remedy)])
    if scenario.client:
        print("the scenario's [[client]] tables are not used: transactions come from you", file=sys.stderr)
        scenario = load_scenario(file, (*settings, "client=[]"))
    scenario = with_chosen_clock(scenario, needs_real_time=True)
    return scenario if location is None or scenario.network.laboratory else with_cities(scenario, [location])


def _choose_serving(world: World, first_port: int, location: str | None) -> Serving:
    """Choose an RPC port for each replica, and the place from which the user's requests enter the network.

    `first_port` is the value of `--port`, and `location` is the value of `--from`.
    """
    try:
        endpoint = None if location is None else world.endpoint(location)
    except ValueError as error:
        hint = suggest_city(location or "") or "; a [[ground_station]] adds a place"
        raise typer.BadParameter(f"{error}{hint}", param_hint="--from") from None
    try:
        wanted = [first_port and first_port + PORT_STEP * replica for replica in range(len(world.delays.endpoints))]
        return Serving(claim_ports(wanted), endpoint)
    except ValueError as error:
        raise typer.BadParameter(f"{error}; choose another, or 0 for free ports", param_hint="--port") from None


class _Announcement:
    """A progress callback that prints the nodes' URLs once the chain has started, and each new warning."""

    def __init__(self, serving: Serving) -> None:
        self.warned: list[str] = []
        self._serving = serving
        self._printed = False
        self._calls = 0

    def __call__(self, progress: NodesProgress) -> None:
        warn(new := progress.warnings[len(self.warned) :])
        self.warned += new
        if self._printed or progress.virtual_s <= 0:
            return
        self._calls += 1
        if self._calls < STARTUP_CALLS and not all(node.up for node in progress.nodes):
            return
        self._printed = True
        for node, port in zip(progress.nodes, self._serving.ports, strict=True):
            print_line(f"node {node.replica}  {url_of(port)}  {node.endpoint}  pid {node.pid}")
        where = f" to clients at {self._serving.location}" if self._serving.location else ""
        print(f"serving{where}; Ctrl-C ends it and stores the result", file=sys.stderr, flush=True)
