"""The result of an emulation: what programs did, what travelled between them, and whether it was on time."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any, Final

import msgspec

from quorbit.emulate.event_times import EventTimes, EventWay, log_events_table
from quorbit.measure.report_part import ReportPart, Unit, plain
from quorbit.result.model import FaultReport, LatenessPercentiles
from quorbit.result.stored_run import RunFiles, TabledReport, attributes
from quorbit.scenario import Scenario
from quorbit.stored_format import StoredFormat

if TYPE_CHECKING:
    from pyarrow import Table
else:
    Table = object

EMULATION_FILE: Final = "emulation.json"
"""The file in a run's folder that has its numbers."""
RUNNING_FILE: Final = "running.json"
"""The file that stands there until then, and says how to enter the members."""
_TABLES: Final = ("links", "loads", "log_events")
_FORMAT: Final = StoredFormat(
    "emulation", 3, {1: lambda found: found, 2: lambda found: {**found, "log_events": log_events_table(())}}
)
"""What 2 has that 1 lacked is the digest, by which tables of another run are noticed; 3 has events from logs."""
_FILES: Final = RunFiles(EMULATION_FILE, _FORMAT, _TABLES, "quorbit emulate")


class ProgramReport(ReportPart, frozen=True, kw_only=True):
    """A program at one member."""

    name: str
    """Name of the program."""
    member: int
    """Number of the member at which it ran."""
    starts: int
    """Number of times that it was started: once, and once more after each crash."""
    exit_code: int | None
    """Exit code with which it ended by itself, negative for a signal; null if it ran to the end."""
    ended_s: Annotated[float | None, Unit("s")]
    """Time at which it ended by itself."""
    cpu_s: Annotated[float | None, Unit("s")] = None
    """CPU time that it took since it was last started, with all that it started itself; left out where its member was
    down at the end."""
    printed: str = ""
    """Last line that it printed, shortened."""


class PairTraffic(ReportPart, frozen=True, kw_only=True):
    """The packets from one member to another."""

    source: str = msgspec.field(name="from")
    """Place of the member that sent them."""
    target: str = msgspec.field(name="to")
    """Place of the member that they reached."""
    packets: int
    """Number of packets that arrived."""
    bytes: Annotated[int, Unit("B")]
    """Size of these packets with their IP headers."""
    delay_ms: Annotated[float, Unit("ms")]
    """Mean time from sending to arrival."""


class EmulationResult(TabledReport, frozen=True, kw_only=True, eq=False):
    """A run of real programs: the content of `emulation.json`, and the tables beside it."""

    schema: str = _FILES.format.name
    """Name and version of this layout."""
    quorbit: str
    """Version of Quorbit that made the result."""
    scenario: Scenario
    """The scenario with every default filled in, and its programs."""
    partial: bool
    """True if the run was stopped before its end."""
    lasted_s: Annotated[float, Unit("s")]
    """Time from the start of the first programs to the end."""
    cpu_s: Annotated[float, Unit("s")]
    """CPU time that carrying the packets took."""
    packets: int
    """Number of packets that arrived. A large segment that the kernel would cut counts as its pieces."""
    lateness_ms: Annotated[LatenessPercentiles, Unit("ms")]
    """Time by which packets arrived late, with the longest time for which they may have waited unseen before."""
    invalid: str | None
    """Reason why the run says nothing about its network, and what to change; null for a valid run."""
    never_started: str | None = None
    """Names of the programs that were never started, or "the run", and what they waited for; null if all were."""
    lost: Mapping[str, int]
    """Number of packets that never arrived, by reason."""
    programs: Sequence[ProgramReport]
    """Each program at each of its members."""
    pairs: Sequence[PairTraffic]
    """Packets by sender and receiver, where there were any."""
    start_unix_s: int | None = None
    """Unix time in whole seconds at which the first program started: what `{start}` stood for."""
    ready_s: Annotated[float | None, Unit("s")] = None
    """Time from then until all programs were ready. Where the scenario says `times_from = "ready"`, all other times
    count from that moment."""
    events: Sequence[EventTimes] = ()
    """Each event that programs told in their logs, the soonest first."""
    event_ways: Sequence[EventWay] = ()
    """The same by member: how long things took from where they began to each other member."""
    faults: Sequence[FaultReport]
    """Each fault of the scenario, and what it did."""
    warnings: Sequence[str]
    """Sentences about the network that a reader must not overlook."""
    links: Table
    """One row for each directed link that carried anything; columns as in other runs."""
    loads: Table
    """One row for each link and window in which it carried anything."""
    log_events: Table
    """One row for each event, thing and member: see `event_times`."""

    @property
    def failed(self) -> list[ProgramReport]:
        """The programs that ended by themselves with an error."""
        return [program for program in self.programs if program.exit_code]

    def to_dict(self) -> dict[str, Any]:
        """The content of `emulation.json`."""
        parts = {key: plain(part) for key, part in self.reported() if key not in _TABLES}
        return parts | {"scenario": self.scenario.resolved()}

    def write(self, folder: str | Path, *, running: bool = False) -> None:
        """Write emulation.json, the Parquet tables and scenario.toml, which repeats the run. Raises OSError.

        An emulation that is still `running` keeps its claim on the folder.
        """
        folder = Path(folder)
        _FILES.write(folder, self.to_dict(), {name: getattr(self, name) for name in _TABLES}, self.scenario)
        if not running:
            (folder / RUNNING_FILE).unlink(missing_ok=True)

    @classmethod
    def read(cls, folder: str | Path) -> EmulationResult:
        """Read what `write` has written, in this release or an earlier one. Raises OSError and ValueError."""
        folder = Path(folder)
        found = _FILES.read(folder)
        try:
            return cls(**attributes(cls, found, (*_TABLES, "scenario")))
        except msgspec.ValidationError as error:
            raise _FILES.not_whole(folder, f"{EMULATION_FILE} lacks something: {error}") from error
