"""The result of a run: what happened, whether it was safe, what it cost, and how near the bound it came."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from functools import cached_property
from importlib import import_module
from pathlib import Path
from types import ModuleType
from typing import TYPE_CHECKING, Annotated, Any, Final

import msgspec

from quorbit.bounds.compare import BoundComparison
from quorbit.checks.invariants import Violation
from quorbit.measure.computing import ComputeMetrics
from quorbit.measure.metrics import ConsensusMetrics, PropagationMetrics
from quorbit.measure.network_load import NetworkMetrics
from quorbit.measure.recorder import KeptMessages
from quorbit.measure.recovery import FaultRecovery
from quorbit.measure.report_part import LESS, MORE, NEITHER, OR_INF, Beside, ReportPart, Unit, plain
from quorbit.measure.throughput import WorkloadMetrics
from quorbit.result.columns import COLUMNS
from quorbit.result.earlier_results import MIGRATIONS
from quorbit.result.stored_run import RunFiles, TabledReport, attributes
from quorbit.scenario import Scenario
from quorbit.stored_format import StoredFormat
from quorbit.time_units import length_text

if TYPE_CHECKING:
    from pyarrow import Table

    from quorbit.world.build import World
else:
    # Takes 30 MB, which a run does not need before it is over; annotations are read at runtime and need a name.
    Table = object

TABLES: Final = tuple(COLUMNS)
"""The tables of a result, which are not in `result.json` but each in a Parquet file of its name."""
FILES: Final = RunFiles("result.json", StoredFormat("result", 5, MIGRATIONS), TABLES, "quorbit run")
SCHEMA: Final = FILES.format.name


class LatenessPercentiles(ReportPart, frozen=True, kw_only=True):
    """Percentiles of how late nodes got their messages."""

    p50: Annotated[float, OR_INF]
    """Lateness that half of the deliveries did not exceed."""
    p99: Annotated[float, OR_INF]
    """Lateness that 99 % of the deliveries did not exceed."""
    max: Annotated[float, OR_INF]
    """Largest lateness; infinite if a message never came."""


class EngineMetrics(ReportPart, frozen=True, kw_only=True):
    """The `engine` part of a result."""

    bus: str
    """Carrier of the messages: virtual, or mqtt."""
    virtual_s: Annotated[float, Unit("s"), NEITHER]
    """Virtual time that passed; over MQTT, emulated time."""
    wall_s: Annotated[float, Unit("s")]
    """Wall time of the run, without building the network."""
    cpu_s: Annotated[float, Unit("s")]
    """CPU time of the run on one core; over MQTT, of all nodes together."""
    deliveries: Annotated[int, NEITHER]
    """Number of messages that arrived, also where the receiver was down."""
    deliveries_per_s: Annotated[int | None, Unit("1/s"), MORE]
    """Number of deliveries per second of CPU time."""
    signatures_verified: Annotated[int, NEITHER]
    """Number of distinct signatures that were verified, each once."""
    peak_rss_mb: Annotated[float | None, Unit("MB")]
    """Largest memory of the process so far; over MQTT, of any node. It is null where the system does not tell."""
    name: str | None = None
    """Engine that ran: events, batched_votes, batched_mining or nodes. The first three give the same results. Runs
    that were stored by 0.2.0 or earlier do not have it."""
    ruled_out: str | None = None
    """Reason why a faster engine did not run, such as a feature that it does not support. Only for longest chains and
    for committees of 100 replicas or more."""
    broker: str | None = None
    """Name of the broker that was started, or URL of the broker that was used. Only over MQTT."""
    time_scale: Annotated[float | None, NEITHER] = None
    """Number of wall seconds for each emulated second. Only over MQTT."""
    lateness_ms: Annotated[LatenessPercentiles | None, Unit("ms")] = None
    """Time in emulated ms by which messages reached their replicas late, over deliveries. A message is due when its
    delay has passed and its receiver's modelled CPU is free. Only over MQTT."""
    invalid: Annotated[str | None, Beside("broker")] = None
    """Reason why the run says nothing about its network: too many messages were later than `mqtt.lateness_budget_ms`.
    It is null for a valid run. Only over MQTT."""
    undelivered: int | None = None
    """Number of messages that never came, though they were due at a node that ran from then on; `lateness_ms` counts
    them as later than all others. Only over MQTT."""
    frames_refused: Mapping[str, int] | None = None
    """Number of frames that nodes dropped, by reason. Only over MQTT."""
    frames_resent: int | None = None
    """Number of messages sent again because a node had missed them. Only over MQTT."""
    broker_outages_s: Annotated[Sequence[tuple[float, float]] | None, Unit("s")] = None
    """Windows [begin, end] of emulated time in which a node had no broker. Only over MQTT."""
    node_deaths: int | None = None
    """Number of processes that were killed, by the scenario or otherwise. Only over MQTT."""


class CheckOutcome(ReportPart, frozen=True, kw_only=True):
    """The outcome of one check."""

    name: str
    """Name of the check."""
    ok: bool
    """True if the check found nothing wrong."""
    applies: bool
    """False if the check has nothing to say about this run: then the run has not passed it either."""
    detail: str
    """Scope of the check, or the reason why it does not apply."""


class SafetyReport(ReportPart, frozen=True, kw_only=True):
    """Outcome of all checks, beside what the scenario expects."""

    ok: bool
    """True if every check found what the scenario expects."""
    checks: Sequence[CheckOutcome]
    """Outcome of each check."""
    violations: Sequence[str]
    """Violations in words: the first few of each check."""
    first_violation: Violation | None = None
    """The first violation of the first check that failed. Only where one has a place in the run."""


class EffectCount(ReportPart, frozen=True, kw_only=True):
    """The effect of a fault, as a count."""

    count: int
    """Number of things that the fault affected, such as messages or crashes."""
    unit: str
    """Kind of things that the fault affected."""


class FaultReport(ReportPart, frozen=True, kw_only=True):
    """A fault of the scenario."""

    kind: str
    """Kind of the fault."""
    target: Sequence[str]
    """Targets of the fault, as the scenario names them."""
    window_s: Annotated[Sequence[float], Unit("s")]
    """Begin of the fault and, if it ends before the run, its end."""
    effect: EffectCount
    """Effect of the fault. If the fault changed nothing, `warnings` names it. If it can have no effect at all, such as
    an outage of a laser that does not exist, the check `something happened` fails."""
    behaviour: str | None = None
    """Behaviour of Byzantine replicas; only for faults of the kind `byzantine`."""
    during: str | None = None
    """Condition under which the fault strikes; only for faults that follow the orbit."""
    struck_s: Annotated[Sequence[tuple[float, float]] | None, Unit("s")] = None
    """Times at which the fault struck, each from begin to end; only for faults that follow the orbit and crashes that
    are drawn."""
    recovery: Annotated[FaultRecovery | None, LESS] = None
    """Progress of the honest replicas during the fault and after it; only for faults that end before the run does."""

    def times_s(self, until_s: float) -> Sequence[tuple[float, float]]:
        """The times at which the fault was on, each from its begin to its end, in a run that lasted `until_s`."""
        begin_s, end_s = (*self.window_s, until_s)[:2]
        return [(begin_s, end_s)] if self.struck_s is None else self.struck_s


class Result(TabledReport, frozen=True, kw_only=True, eq=False, dict=True):
    """One run: the content of `result.json` as attributes, and the tables that it was computed from.

    `result.consensus.finality_ms.p50` is a number; `to_dict()` gives everything as plain dictionaries. The tables
    become data frames with `.to_pandas()`; their times are integer nanoseconds since the start.
    """

    schema: str = SCHEMA
    """Name and version of this layout."""
    quorbit: str
    """Version of Quorbit that made the result."""
    scenario: Scenario
    """The scenario with every default filled in, in human units."""
    seed: Annotated[int, NEITHER]
    """The root seed, from which all chance is split by name."""
    digest: str
    """BLAKE2b hash over everything that happened, 64 hex digits; equal for equal scenario and seed."""
    partial: bool
    """True if the run was stopped before its end."""
    engine: Annotated[EngineMetrics, LESS]
    """How the run was carried out, and its cost on this machine."""
    safety: Annotated[SafetyReport, NEITHER]
    """Outcome of all checks, beside what the scenario expects."""
    consensus: ConsensusMetrics
    """Decisions: how many, how fast, and by whom."""
    compute: Annotated[ComputeMetrics, LESS]
    """Work of the replicas' modelled CPUs."""
    propagation: Annotated[PropagationMetrics, LESS]
    """Spread of blocks. A replica holds a block when it has the full valid block and all its ancestors."""
    network: Annotated[NetworkMetrics, LESS]
    """Messages and their bytes: who sent them, over which links, and how many were lost."""
    workload: WorkloadMetrics
    """Transactions: how many became final, after how long, and whether the load was stable."""
    bound: Annotated[BoundComparison, LESS]
    """Measured finality beside the least that the network's delays allow."""
    faults: Annotated[Sequence[FaultReport], NEITHER]
    """Each fault of the scenario, and what it did."""
    warnings: Sequence[str]
    """Sentences about this run that a reader of its result must not overlook."""
    recorded: Annotated[KeptMessages, NEITHER]
    """Messages that are kept with the result."""
    blocks: Table
    """One row for each block."""
    arrivals: Table
    """One row for each block and replica, with the times at which the replica held and committed the block."""
    links: Table
    """One row for each directed link that carried anything."""
    loads: Table
    """One row for each link and second in which it carried anything."""
    replicas: Table
    """One row for each replica, with its part of the final chain and its bandwidth."""
    messages: Table
    """One row for each receiver of a message that was kept."""
    events: Table
    """One row for each view change, crash and restart of a replica, and for each choice of new links."""
    records: Table
    """One row for each event of a real node. In virtual time there are none: they come back by repeating the run."""

    def __repr__(self) -> str:
        """One line: at a prompt, all of the numbers and tables would fill the screen."""
        state = "FAILED" if not self.ok else "INVALID" if self.invalid else "ok"
        run = f"{self.scenario.consensus.protocol}, {length_text(self.engine.virtual_s)}, seed {self.seed}"
        return f"<Result: {run}, {'partial, ' * self.partial}{state}, digest {self.digest[:16]}>"

    def _repr_html_(self) -> str:
        """What notebooks show: the answer, a table and a figure."""
        html: str = _report("notebook").notebook_html(self)
        return html

    @property
    def plot(self) -> Any:
        """The figures of this run: `result.plot.finality()` and its like return matplotlib's `Figure`."""
        return _report("figures.gallery").Gallery(self)

    @cached_property
    def sky(self) -> World:
        """The network of the run, built again when something first asks for it."""
        from quorbit.world.build import build_world

        return build_world(self.scenario, to_run=False, warn=False)

    @property
    def ok(self) -> bool:
        """True if every check found what the scenario expects."""
        return self.safety.ok

    @property
    def invalid(self) -> str | None:
        """Reason why a run over real processes says nothing about its network; None if it does."""
        return self.engine.invalid

    def to_dict(self) -> dict[str, Any]:
        """The content of `result.json`: numbers, texts, lists and dictionaries only."""
        parts = {key: plain(part) for key, part in self.reported() if key not in TABLES}
        return parts | {"scenario": self.scenario.resolved()}

    def write(self, folder: str | Path) -> None:
        """Write the artefacts: result.json, the Parquet tables, and scenario.toml with all that it names, even the
        user's own protocol.

        They replace those of an earlier run together, once all are written: one run's numbers never stand beside
        another's tables. Raises OSError.
        """
        folder, tables = Path(folder), {name: getattr(self, name) for name in TABLES}
        if FILES.write(folder, self.to_dict(), tables, self.scenario).has_protocol:
            _report("protocol_notes").store_notes(self, folder)

    @classmethod
    def read(cls, folder: str | Path) -> Result:
        """Read what `write` has written, in this release or an earlier one.

        No code is executed, and the scenario is not checked: only `sky`, and whatever repeats the run, asks for a
        protocol and for memory. Raises OSError where there is no run, and ValueError with a sentence for one that is
        not whole or was written by a later release.
        """
        folder = Path(folder)
        found = FILES.read(folder)
        try:
            return cls(**attributes(cls, found, (*TABLES, "scenario")))
        except msgspec.ValidationError as error:
            raise FILES.not_whole(folder, f"{FILES.numbers} lacks something: {error}") from error


def _report(module: str) -> ModuleType:
    """A module of `quorbit.report`, which stands above this one: it is found by name, and only when it is needed."""
    return import_module(f"quorbit.report.{module}")
