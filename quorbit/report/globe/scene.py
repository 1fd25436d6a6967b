"""The scene: all data that the globe needs to draw a run, as a JSON manifest and one blob of packed columns.

A run does not store positions and links, so they are rebuilt from its scenario.
"""

import json
from bisect import bisect_right
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from math import ceil
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, NamedTuple

import numpy as np
import numpy.typing as npt
lazy import pyarrow as pa

from quorbit.consensus.replica import NUMBERED, ViewNames
from quorbit.measure.head_results import MainChain
from quorbit.network.arrays import NO_PLANE, SECOND_NS, BoolArray, FloatArray, IntArray
from quorbit.network.model import NetworkModel
from quorbit.network.space.frames import Epoch
from quorbit.network.space.sunlight import sun_itrs_km
from quorbit.network.space.terrestrial import MILLISECOND_NS
from quorbit.report.globe.drawn_network import MOST_CHOICES, DrawnNetwork, LinkLifetimes
from quorbit.report.globe.packed_columns import LARGEST_CODE, PackedColumns
from quorbit.report.membership_rows import epoch_starts_s
from quorbit.report.number_format import format_targets
from quorbit.report.stored_report_parts import ProtocolNotes, stored_notes, voting_of
from quorbit.report.summary import run_name
from quorbit.result.columns import COLUMNS
from quorbit.result.model import Result
from quorbit.result.outcome import unsent_blocks
from quorbit.scenario import Fault, Scenario
from quorbit.scenario.quantities import seconds
from quorbit.world.build import World
from quorbit.world.fault_windows import Episodes, active_intervals, outages_of

if TYPE_CHECKING:
    from pyarrow import ChunkedArray, Table

SCENE_SCHEMA: Final = "quorbit/scene/1"
KEYFRAME_S: Final = 300.0
"""Longest time between position keyframes. In low orbits, cubic interpolation is then accurate to 0.2 km."""
MAX_POSITIONS: Final = 4_000_000
"""Maximum number of stored positions, summed over all keyframes."""
MOST_DRAWN: Final = 100_000
"""Maximum number of satellites drawn. For a larger constellation, only every n-th plane is drawn."""
MOST_ARRIVALS: Final = 1_000_000
"""Maximum number of (block, voter) pairs in a scene."""
LINKS_S: Final = 300.0
"""Longest interval between two samples of the links. A satellite passes over a station in about ten minutes."""
LOAD_STEPS: Final = 16
"""Link loads are stored on a logarithmic scale with this many steps per doubling, which is accurate to 2.2 %."""
_TEXTS: Final = ("block", "parent", "event", "from", "to")
_LAND: Final = Path(__file__).with_name("land.json")


@dataclass(frozen=True)
class Scene:
    """All data that the browser needs to draw a run on the globe.

    `blob` holds compressed numeric arrays (columns). `manifest` is JSON data that describes the run and says where each
    column is stored.
    """

    # The columns, grouped by what one row represents:
    #
    # keyframe  `keyframe_s`; Earth-fixed `position` (km) and `velocity` (km/s) by endpoint and axis; `sun`, a unit
    #           vector
    # endpoint  `names`, one UTF-8 line each, satellites first; `relays`
    # member    `member`, the endpoint of each host, then of each client; `honest`, for hosts only; `followers`, the
    #           numbers of the hosts that follow
    # epoch     `epoch_s`, the time at which it began; `epoch_voters`, its hosts by seat. A run without epochs has
    #           one row.
    # link      `link`, its two endpoints; `link_begin_s`, `link_end_s`, `link_kind` (0 laser, 1 radio, 2 fibre);
    #           `link_extra_ms`, its delay beyond straight-line propagation. A link that is set up again has
    #           another row.
    # window    `window_s`, its start, plus the end of the last window; `busiest_mbps`; `loads`, its number of loads
    # load      `load_link`, the link's row, delta-encoded within each window; `load`, see `LOAD_STEPS`
    # block     `block_name`, 8 hexadecimal digits as a number; `proposed_s`, `parent` (a row, or -1), `height`,
    #           `view_names` (one UTF-8 line each), `proposer`, `transactions`, `final`, `stale`, `unsent`,
    #           `finality_ms`; `held_ms` and `committed_ms` by seat, from the proposal; `voters`, the host in each seat,
    #           if the committee changes; `updated_s`, the time of the positions that gave the delays at the proposal;
    #           `contacts_ms`, the earliest possible arrival, if messages wait for contacts
    # outage    `down`, an endpoint; `down_begin_s`, `down_end_s`
    # others    `view_change_s`, one row per abandoned view; `coast` and `coast_points`, see land.json
    manifest: dict[str, Any]
    blob: bytes


def why_no_globe(scenario: Scenario) -> str | None:
    """Return a sentence that explains why a scenario has no globe, or None if it has one."""
    if scenario.network.laboratory:
        return "This run has no globe: its replicas are in a laboratory network, which has no places."
    return None


class SceneRun(NamedTuple):
    """The blocks, link loads and events of a run that the globe shows. The run may still be in progress.

    The tables have the same format as those of a `Result`.
    """

    until_s: float
    honest: BoolArray
    blocks: Table
    arrivals: Table
    links: Table
    loads: Table
    events: Table
    violations: Sequence[str] = ()
    epochs_s: Sequence[float] = (0.0,)
    """The time at which each epoch began, for the epochs that the chain has reached."""
    warm_up_s: float = 0.0
    """The globe opens with a typical block from after this time."""
    main_chain: MainChain | None = None

    @classmethod
    def of(cls, result: Result) -> SceneRun:
        """Extract the blocks, link loads and events that the globe shows from a finished run's `result`."""
        honest = result.replicas["honest"].to_numpy(zero_copy_only=False)
        tables = result.blocks, result.arrivals, result.links, result.loads, result.events
        return cls(
            result.engine.virtual_s,
            honest,
            *tables,
            result.safety.violations,
            epoch_starts_s(result),
            result.counts_from_s,
            result.consensus.main_chain,
        )


def empty_table(name: str) -> Table:
    """Return the result table `name` with no rows, for scenes without blocks."""
    return pa.table({column: pa.array([], pa.string() if column in _TEXTS else pa.int64()) for column in COLUMNS[name]})


def scene_of(result: Result, world: World | None = None) -> Scene:
    """Build the data that the globe needs to draw a finished run.

    Pass `world` to reuse a network that is already built. Raises ValueError if the network is defined only by delays
    and has no positions to draw.
    """
    if (why := why_no_globe(result.scenario)) is not None:
        raise ValueError(why)
    world = result.sky if world is None else world
    run = SceneRun.of(result)
    until_s = shown_s(world, run.until_s, run.blocks["proposed_ns"].to_numpy())
    return SceneBuilder(world, until_s, notes=stored_notes(result), title=run_name(result)).scene(run)


class SceneBuilder:
    """Builds the data for the globe view of a run.

    Positions, links and the coastline are prepared once, because they do not depend on what happens in the run.
    """

    def __init__(
        self, world: World, until_s: float, *, alone: bool = False, notes: ProtocolNotes | None = None, title: str = ""
    ) -> None:
        """Prepare the positions and links that the globe shows for the first `until_s` seconds.

        Set `alone` to show the network without replicas. For a stored run, pass the saved `notes` on its protocol, so
        that the protocol need not be loaded.
        """
        self._world, self._until_s = world, until_s
        self._network = network = DrawnNetwork(world, round(until_s * SECOND_NS))
        self._drawn = drawn = _endpoints_to_draw(world, network)
        self._columns = columns = PackedColumns()
        _add_endpoints(columns, network, drawn, until_s, Epoch(world.date))
        columns.add_counts("member", np.searchsorted(drawn, network.at[: 0 if alone else None]))
        if network.links is not None:
            _add_links(columns, network.links)
        _add_land(columns)
        quorum, self._view_name = (None, NUMBERED) if alone else voting_of(world, notes)
        self._model = world.network
        self._about = _scenario_manifest(world, quorum) | {
            "title": title or world.scenario.title or world.scenario.consensus.protocol,
            "start": world.date.isoformat(),
            "satellites": network.satellites,
            "satellites_shown": int((drawn < network.satellites).sum()),
            "stations": len(network.names) - network.satellites,
            "shown_s": until_s,
            "links_s": network.every_s,
            "alone": alone,
        }

    def scene(self, run: SceneRun) -> Scene:
        """Add a run's blocks, link loads and outages to the prepared data, and return the scene."""
        columns, network = self._columns.copy(), self._network
        columns.add("honest", run.honest.astype("u1"))
        seats = _add_committees(columns, run, self._world)
        if network.links is not None:
            _add_loads(columns, run, network.links, network.names)
        _add_blocks(columns, run, seats, self._until_s, self._view_name, self._model, network)
        _add_disturbances(columns, run, self._world, network, self._drawn)
        about = {"duration_s": run.until_s, "violations": list(run.violations), "columns": columns.manifest}
        return Scene(self._about | about, columns.blob())


def shown_s(world: World, until_s: float, proposed_ns: IntArray) -> float:
    """Return how many seconds of a run the globe shows.

    This is `until_s`, or less if showing the whole run would need too much memory in the browser.
    """
    places = len(world.constellation) if world.constellation is not None else 1
    keyframes = MAX_POSITIONS // min(places, MOST_DRAWN)
    too_late_ns = np.sort(proposed_ns)[MOST_ARRIVALS // max(1, len(world.delays.endpoints)) :][:1]
    limits_s: list[float] = (too_late_ns / SECOND_NS).tolist()
    links_s = max(LINKS_S, world.scenario.network.reconfiguration_interval_s)
    limits_s += [KEYFRAME_S * keyframes, links_s * MOST_CHOICES]
    return min(until_s, *limits_s)


def _scenario_manifest(world: World, quorum: float | None) -> dict[str, Any]:
    """Return the scenario details that the globe page needs, such as protocol and faults, as JSON data."""
    scenario = world.scenario
    faults = [
        {
            "what": fault.behaviour or fault.kind,
            "target": format_targets(fault.targets, fault.during),
            "window_s": window_s,
        }
        for fault, episodes in zip(world.faults, world.episodes, strict=True)
        for window_s in _times_s(fault, episodes, seconds(scenario.run_s))
    ]
    return {
        "schema": SCENE_SCHEMA,
        "protocol": scenario.consensus.protocol,
        "quorum": quorum,
        "has_epochs": scenario.consensus.epochs is not None,
        "floods": scenario.network.dissemination == "flood",
        "faults": faults,
    }


def _times_s(fault: Fault, episodes: Episodes, until_ns: int) -> list[list[float]]:
    """Return the intervals in which a fault is active, each as [start, end], or as [start] if it never ends."""
    if not (fault.recurs or fault.idle):
        return [list(fault.window_s)]
    return [[begin_ns / SECOND_NS, end_ns / SECOND_NS] for begin_ns, end_ns in active_intervals(episodes, until_ns)]


# -- endpoints and links ---------------------------------------------------------------------------------------------


def _endpoints_to_draw(world: World, network: DrawnNetwork) -> IntArray:
    """Return the sorted indices of the endpoints that the globe draws. Normally these are all endpoints.

    A constellation of more than `MOST_DRAWN` satellites is thinned out by skipping orbital planes. Satellites that host
    a replica or a client are always kept.
    """
    places = np.arange(len(network.names))
    if network.satellites <= MOST_DRAWN or world.constellation is None:
        return places
    every = ceil(network.satellites / MOST_DRAWN)
    plane = world.constellation.plane_of
    # A satellite from an element set may belong to no plane.
    chosen = np.where(plane == NO_PLANE, places[: network.satellites], plane) % every == 0
    return np.union1d(np.concatenate((np.flatnonzero(chosen), places[network.satellites :])), network.at)


def _add_endpoints(
    columns: PackedColumns, network: DrawnNetwork, drawn: IntArray, until_s: float, epoch: Epoch
) -> None:
    keyframe_s = np.linspace(0.0, until_s, 1 + max(1, ceil(until_s / KEYFRAME_S)))
    positions, velocities, positions_km = [], [], network.position_function(drawn)
    for at_s in keyframe_s.tolist():
        positions.append(positions_km(at_s))
        # Central differences over a second: the third derivative of an orbit is far too small to matter.
        velocities.append(positions_km(at_s + 0.5) - positions_km(at_s - 0.5))
    columns.add("keyframe_s", keyframe_s)
    columns.add_coded("position", np.array(positions), "i2")
    columns.add_coded("velocity", np.array(velocities), "i2")
    sun_km = np.array([sun_itrs_km(epoch, at_s) for at_s in keyframe_s.tolist()])
    columns.add("sun", (sun_km / np.linalg.norm(sun_km, axis=1, keepdims=True)).astype("f4"))
    columns.add("names", _lines(network.names[place] for place in drawn.tolist()))
    columns.add("relays", network.relays[drawn].astype("u1"))


def _lines(texts: Iterable[str]) -> npt.NDArray[np.uint8]:
    """Encode texts as UTF-8, one per line."""
    return np.frombuffer("\n".join(texts).encode(), dtype=np.uint8)


def _add_links(columns: PackedColumns, links: LinkLifetimes) -> None:
    columns.add_counts("link", links.ends)
    columns.add("link_begin_s", (links.begin_ns / SECOND_NS).astype("f4"))
    columns.add("link_end_s", (links.end_ns / SECOND_NS).astype("f4"))
    columns.add("link_kind", links.kind.astype("u1"))
    columns.add("link_extra_ms", (links.extra_ns / MILLISECOND_NS).astype("f4"))


def load_window_ns(loads: Table) -> int:
    """Return the length in ns of the time windows in `loads`, a table of link traffic; one second if it is empty."""
    return loads["end_ns"][0].as_py() - loads["begin_ns"][0].as_py() if len(loads) else SECOND_NS


def _add_loads(columns: PackedColumns, run: SceneRun, links: LinkLifetimes, names: Sequence[str]) -> None:
    """Add each link's traffic per time window, in its busier direction, to the globe's `columns`."""
    begin_ns, size = (run.loads[name].to_numpy() for name in ("begin_ns", "bytes"))
    begins_ns = np.unique(begin_ns)
    window_ns = load_window_ns(run.loads)
    ends = _link_endpoints(run.links, names)[run.loads["link"].to_numpy()]
    row = links.rows_at(ends, begin_ns + window_ns)
    seen = row >= 0
    cell, load = np.unique(
        np.searchsorted(begins_ns, begin_ns[seen]) * len(links.ends) + row[seen], return_inverse=True
    )
    busier = np.zeros(len(cell), dtype=np.int64)
    np.maximum.at(busier, load, size[seen])
    window, link = np.divmod(cell, max(1, len(links.ends)))
    mbps = busier * 8e3 / window_ns
    peak_mbps = float(mbps.max(initial=0.0)) or 1.0
    busiest_mbps = np.zeros(len(begins_ns))
    np.maximum.at(busiest_mbps, window, mbps)
    columns.add("window_s", np.append(begins_ns, begins_ns[-1:] + window_ns) / SECOND_NS)
    columns.add("busiest_mbps", busiest_mbps)
    columns.add_counts("loads", np.bincount(window, minlength=len(begins_ns)))
    first = np.diff(window, prepend=-1) > 0
    columns.add_counts("load_link", np.where(first, link, np.diff(link, prepend=0)))
    steps = np.rint(LOAD_STEPS * np.log2(np.maximum(mbps, 1e-12) / peak_mbps))
    columns.add("load", np.maximum(0, LARGEST_CODE["u1"] + steps).astype("u1"), peak_mbps=peak_mbps)


def _link_endpoints(links: Table, names: Sequence[str]) -> IntArray:
    """Convert the endpoint names in the table `links` to indices in `names`. A name that is not listed gives -1.

    The result has one row per link, with the smaller index first.
    """
    number = {name: place for place, name in enumerate(names)}
    ends = [[number.get(name, -1) for name in links[end].to_pylist()] for end in ("from", "to")]
    return np.sort(np.array(ends, dtype=np.int64).T, axis=1)


# -- blocks and disturbances ------------------------------------------------------------------------------------------


def _add_committees(columns: PackedColumns, run: SceneRun, world: World) -> int:
    """Add each epoch's start time and committee, and the non-voting followers, to the globe's data (`columns`).

    Returns the size of the committee.
    """
    membership = world.membership if len(run.honest) else None
    committees = [range(len(run.honest))] if membership is None else membership.committees[: len(run.epochs_s)]
    columns.add("epoch_s", np.array(run.epochs_s, dtype="f8"))
    columns.add_counts("epoch_voters", np.array(committees, dtype=np.int64))
    columns.add_counts("followers", np.array(() if membership is None else membership.followers, dtype=np.int64))
    return len(committees[0])


def _add_blocks(
    columns: PackedColumns,
    run: SceneRun,
    seats: int,
    until_s: float,
    name_of: ViewNames,
    model: NetworkModel,
    network: DrawnNetwork,
) -> None:
    """Add the blocks proposed up to `until_s` to the globe's data (`columns`), with their reception and commit times.

    `seats` is the size of the committee.
    """
    proposed_ns = run.blocks["proposed_ns"].to_numpy()
    rows = np.flatnonzero(proposed_ns <= until_s * SECOND_NS)
    blocks = run.blocks.take(rows)
    names = blocks["block"].to_pylist()
    row_of = {name: row for row, name in enumerate(names)}
    columns.add("block_name", np.array([int(name[:8], 16) for name in names], dtype="u4"))
    columns.add("proposed_s", proposed_ns[rows] / SECOND_NS)
    columns.add("updated_s", network.updated_s(proposed_ns[rows]))
    columns.add("warm_up_s", np.array([run.warm_up_s]))
    columns.add_counts("parent", np.array([row_of.get(name, -1) for name in blocks["parent"].to_pylist()], dtype="i8"))
    for name in ("height", "proposer", "transactions"):
        columns.add_counts(name, blocks[name].to_numpy().astype(np.int64))
    columns.add("view_names", _lines(map(name_of, blocks["view"].to_pylist())))
    for name in ("final", "stale"):
        columns.add(name, blocks[name].to_numpy(zero_copy_only=False).astype("u1"))
    columns.add("unsent", unsent_blocks(run.blocks, run.main_chain)[rows].astype("u1"))
    columns.add("finality_ms", _milliseconds(blocks["finality_ns"]).astype("f4"))
    shape = len(run.blocks), seats
    if len(run.epochs_s) > 1:
        columns.add_counts("voters", run.arrivals["replica"].to_numpy().astype(np.int64).reshape(shape)[rows])
    for name in ("held", "committed"):
        at_ms = _milliseconds(run.arrivals[f"{name}_ns"]).reshape(shape)[rows]
        columns.add_coded_rows(f"{name}_ms", at_ms - proposed_ns[rows, None] / MILLISECOND_NS)
    if model.contacts is not None:
        ways_ms = model.travel_ms(proposed_ns[rows], blocks["proposer"].to_numpy())[:, :seats]
        columns.add_coded_rows("contacts_ms", np.where(np.isfinite(ways_ms), ways_ms, np.nan))


def _milliseconds(column: ChunkedArray) -> FloatArray:
    """Convert a table column of nanoseconds to a float array of milliseconds. Nulls become NaN."""
    known = column.is_valid().to_numpy()
    values_ms: FloatArray = np.where(known, column.fill_null(0).to_numpy() / MILLISECOND_NS, np.nan)
    return values_ms


def _add_disturbances(
    columns: PackedColumns, run: SceneRun, world: World, network: DrawnNetwork, drawn: IntArray
) -> None:
    """Add the downtimes of the drawn satellites and stations, and the times of view changes, to the globe's data."""
    number = {network.names[place]: row for row, place in enumerate(drawn.tolist())}
    down = [
        (number[endpoint], outage.begin_ns / SECOND_NS, min((outage.end_ns or np.inf) / SECOND_NS, run.until_s))
        for outage in outages_of(world.scenario, world.episodes)
        for endpoint in sorted(outage.endpoints & number.keys())
    ]
    down += [(number[network.names[network.at[replica]]], begin_s, end_s) for replica, begin_s, end_s in _crashes(run)]
    columns.add_counts("down", np.array([place for place, *_ in down], dtype=np.int64))
    columns.add("down_begin_s", np.array([begin_s for _, begin_s, _ in down], dtype="f4"))
    columns.add("down_end_s", np.array([end_s for *_, end_s in down], dtype="f4"))
    given_up: dict[tuple[int, int], float] = {}
    for event in run.events.to_pylist():
        if event["event"] == "view change":
            at_s = event["at_ns"] / SECOND_NS
            given_up.setdefault((bisect_right(run.epochs_s, at_s), event["view"]), at_s)  # each epoch has its own views
    columns.add("view_change_s", np.array(sorted(given_up.values()), dtype="f4"))


def _crashes(run: SceneRun) -> Iterator[tuple[int, float, float]]:
    """Yield the replica, start and end in seconds of each period in which a node was down."""
    since_s: dict[int, float] = {}
    for event in run.events.to_pylist():
        if event["event"] == "crash":
            since_s.setdefault(event["replica"], event["at_ns"] / SECOND_NS)
        elif event["event"] == "restart":
            yield event["replica"], since_s.pop(event["replica"], 0.0), event["at_ns"] / SECOND_NS
    yield from ((replica, begin_s, run.until_s) for replica, begin_s in since_s.items())


def _add_land(columns: PackedColumns) -> None:
    rings = json.loads(_LAND.read_text(encoding="utf-8"))["rings"]
    # Eurasia crosses the date line, so its longitudes run past the edge of the map. It is drawn on both sides.
    shifted = (np.reshape(ring, (-1, 2)) + np.array([shift, 0]) for ring in rings for shift in (-3600, 0, 3600))
    on_map = [ring for ring in shifted if (np.abs(ring[:, 0]) < 1800).any()]
    columns.add("coast", np.concatenate(on_map).astype("i2"))
    columns.add_counts("coast_points", np.array([len(ring) for ring in on_map]))
