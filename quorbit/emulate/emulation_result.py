"""The result of an emulation: the programs' outcomes, the traffic between them, and how late packets were."""

from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any, Final

import msgspec

from quorbit.emulate.event_times import EventTimes, EventWay
from quorbit.measure.result_structs import ReportPart, Unit, plain
from quorbit.migrations.emulations import EMULATION
from quorbit.result.model import FaultReport, LatenessPercentiles
from quorbit.result.output_folder import PROGRAM_FOLDERS, RUNNING_FILE
from quorbit.result.stored_run import RunFiles, TabledReport, decode_attributes
from quorbit.scenario import Scenario

if TYPE_CHECKING:
    from pyarrow import Table
else:
    Table = object

EMULATION_FILE: Final = "emulation.json"
"""The file in an emulation's folder that holds its result."""
_TABLES: Final = ("links", "loads", "log_events")
FILES: Final = RunFiles(EMULATION_FILE, EMULATION, _TABLES, "quorbit emulate", PROGRAM_FOLDERS)


class ProgramReport(ReportPart, frozen=True, kw_only=True):
    """The exit code, CPU time and output of one emulated program on one satellite or station."""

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
    """CPU time of the program and its child processes since its last start; left out if its member was down
    at the end."""
    printed: str = ""
    """Last line that it printed, shortened."""


class PairTraffic(ReportPart, frozen=True, kw_only=True):
    """The number, size and delay of the packets that one emulated satellite or station sent to another."""

    source: str = msgspec.field(name="from")
    """Endpoint of the sending member."""
    target: str = msgspec.field(name="to")
    """Endpoint of the receiving member."""
    packets: int
    """Number of packets that arrived."""
    bytes: Annotated[int, Unit("B")]
    """Size of these packets with their IP headers."""
    delay_ms: Annotated[float, Unit("ms")]
    """Mean time from sending to arrival."""


class EmulationResult(TabledReport, frozen=True, kw_only=True, eq=False):
    """A run of real programs: the content of `emulation.json`, and the tables beside it."""

    schema: str = FILES.format.name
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
    """CPU time that Quorbit spent forwarding packets."""
    packets: int
    """Number of packets that arrived. An offloaded segment counts as the packets that it represents."""
    lateness_ms: Annotated[LatenessPercentiles, Unit("ms")]
    """Time by which packets arrived after they were due, including the longest that they may have waited to be read."""
    invalid: str | None
    """Reason why the run says nothing about its network, and what to change; null for a valid run."""
    never_started: str | None = None
    """Names of the programs that were never started, or "the run", and what they waited for; null if all were."""
    congestion_control: str | None = None
    """Congestion control that the programs' TCP got; null if it was not recorded."""
    lost: Mapping[str, int]
    """Number of packets that never arrived, by reason."""
    programs: Sequence[ProgramReport]
    """Each program at each of its members."""
    pairs: Sequence[PairTraffic]
    """Packets by sender and receiver, where there were any."""
    start_unix_s: int | None = None
    """Unix time in whole seconds at which the first program started: what `{start}` stood for."""
    ready_s: Annotated[float | None, Unit("s")] = None
    """Time from the first program's start until all were ready. With `times_from = "ready"`, all other times count from
    that moment."""
    events: Sequence[EventTimes] = ()
    """Timing of each kind of event in the programs' logs, the earliest first."""
    event_ways: Sequence[EventWay] = ()
    """Timing of each kind of event by pair of members: from the member that first logged a key to each other member."""
    faults: Sequence[FaultReport]
    """Each fault of the scenario, and what it did."""
    warnings: Sequence[str]
    """Warnings that affect how the result should be read."""
    links: Table
    """One row for each directed link that carried anything; columns as in other runs."""
    loads: Table
    """One row for each link and window in which it carried anything."""
    log_events: Table
    """One row for each event, key and member."""

    @property
    def failed(self) -> list[ProgramReport]:
        """The programs that ended by themselves with an error."""
        return [program for program in self.programs if program.exit_code]

    def to_dict(self) -> dict[str, Any]:
        """Return the content of `emulation.json`."""
        parts = {key: plain(part) for key, part in self.reported(without=_TABLES)}
        return parts | {"scenario": self.scenario.resolved()}

    def write(self, folder: str | Path, *, running: bool = False) -> None:
        """Write emulation.json, the Parquet tables and scenario.toml into `folder`. Raises OSError.

        The run can be repeated from scenario.toml. Unless `running` is true, the file that marks the emulation as
        running is deleted.
        """
        folder = Path(folder)
        content, tables = self.to_dict(), {name: getattr(self, name) for name in _TABLES}
        FILES.write(folder, content, tables, self.scenario, content, has_begun=(folder / RUNNING_FILE).exists())
        if not running:
            (folder / RUNNING_FILE).unlink(missing_ok=True)

    @classmethod
    def read(cls, folder: str | Path) -> EmulationResult:
        """Load an emulation's result from `folder`, which an earlier release may have written.

        Raises OSError if the folder cannot be read, and ValueError if its content is invalid.
        """
        folder = Path(folder)
        found = FILES.read(folder)
        try:
            return cls(**decode_attributes(cls, found, (*_TABLES, "scenario")))
        except msgspec.ValidationError as error:
            raise FILES.damage_error(folder, f"{EMULATION_FILE} lacks something: {error}") from error
