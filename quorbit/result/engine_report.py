"""What an engine knows at the end of a run, and its observers do not."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field

from quorbit.checks.invariants import (
    Verdict,
)
from quorbit.measure.lead_in import LeadIn
from quorbit.network.traffic_statistics import NetworkUsage
from quorbit.network.transport.silences import Silence
from quorbit.node.cpu import Work
from quorbit.run_warnings import RunWarning
from quorbit.scenario.quantities import seconds
from quorbit.world.fault_effects import FaultEffect
from quorbit.world.run_settings import Setup


@dataclass(frozen=True, kw_only=True)
class EngineReport:
    """The counters and statistics that the simulator, or the launcher of real nodes, reports at the end of a run."""

    bus: str
    reached_ns: int
    """Virtual or emulated time at which the run ended."""
    partial: bool
    """True if the run was stopped before its end."""
    wall_s: float
    cpu_s: float
    peak_rss_mb: float | None
    deliveries: int
    verifications: int
    work: Sequence[Work]
    """Work of each replica's modelled CPU."""
    receiver_down: int
    """Number of messages that arrived while their receiver was down."""
    effects: Sequence[FaultEffect]
    carried: NetworkUsage
    warnings: Sequence[RunWarning] = ()
    records: Sequence[tuple[int, bytes]] = ()
    """(replica, encoded event) pairs of real nodes. They are stored because repeating the run would not
    reproduce them."""
    verdicts: Sequence[Verdict] = ()
    """Outcomes of the checks that only this engine makes."""
    more: Mapping[str, object] = field(default_factory=dict)
    """Keys of the result's `engine` part that only this engine has, with their values."""
    lead_in: LeadIn | None = None
    """Only for a window, or a run that counts blocks, that got past its lead-in."""
    counted_blocks: int | None = None
    missed_events: Sequence[tuple[str, float]] = ()
    """What repeats too rarely for a count of blocks, each with the time in seconds within which it shows."""

    @property
    def since_ns(self) -> int:
        """The time from which metrics count."""
        return 0 if self.lead_in is None else self.lead_in.end_ns

    @property
    def begun(self) -> Sequence[FaultEffect]:
        """The faults that began before the run ended, or was stopped. One that drew nobody never begins."""
        return [fault for fault in self.effects if fault.target and seconds(fault.window_s[0]) < self.reached_ns]

    def silences(self, setup: Setup) -> list[Silence]:
        """List the periods in which connections between hosts stayed silent after their paths had returned."""
        counters = self.carried.transport
        return [] if counters is None else list(counters.silences.among(setup.hosts, self.reached_ns))
