"""The events of a stored run, brought back: by repeating it, or from what real nodes wrote down."""

from __future__ import annotations

from collections.abc import Callable
from importlib.metadata import version
from typing import TYPE_CHECKING, Final

from quorbit.launch.nodes_result import replay_result
from quorbit.node.protocol_menu import needs_import
from quorbit.report.trace.transcript import Happening, Transcript
from quorbit.scenario import Scenario, ScenarioError
from quorbit.scenario.check_protocol import load_scenario_protocol
from quorbit.virtual.simulation import Progress, simulate
from quorbit.world.resource_estimate import check_needs
from quorbit.world.run_settings import Setup

if TYPE_CHECKING:
    from pyarrow import Table

    from quorbit.consensus.replica import Replica
    from quorbit.result.model import Result


def loaded_protocol(scenario: Scenario) -> type[Replica]:
    """Return a scenario's protocol if it is Quorbit's own or this process has loaded it. Nothing else is imported,
    because the scenario of a stored run may name any code. Raises ScenarioError."""
    name, folder = scenario.consensus.protocol, scenario.consensus.protocol_folder
    if needs_import(name, folder):
        why = f"repeating this run takes its protocol {name!r}, which was not executed"
        raise ScenarioError([f"{why}; if you trust it, add --run-protocol"])
    return load_scenario_protocol(scenario)


def setup_of(result: Result) -> Setup:
    """Build the setup that repeats a stored run. Raises ScenarioError as `loaded_protocol` does, and if the network
    cannot be built here."""
    protocol = loaded_protocol(result.scenario)
    return Setup(result.sky, protocol)


MOST_SATELLITES: Final = 20_000
"""Greatest number of satellites between which a page looks for routes again: among a million that takes a minute."""


def finds_routes(result: Result) -> bool:
    """True if the routes of a run are soon found again."""
    constellation = result.sky.constellation
    return constellation is None or len(constellation) <= MOST_SATELLITES


class Witness:
    """Brings back the events of one run, as often as it is asked."""

    def __init__(self, result: Result, progress: Callable[[Progress], None] | None = None) -> None:
        """`progress` is told how far a repetition has come. Raises ScenarioError as `setup_of` does."""
        self.result = result
        self._progress = progress
        self.setup = setup_of(result)
        self.doubt = ""
        """A sentence if the repeated run was not the stored one; empty while there is no reason to doubt it."""

    def recall(
        self, wanted: Callable[[Happening], bool], until_ns: int | None = None, *, latest: bool = False
    ) -> list[Happening]:
        """The wanted events until then, or of the whole run; with `latest` see `Transcript`.

        Raises KeyboardInterrupt if Ctrl-C ends the repetition.
        """
        transcript = Transcript(self.setup, wanted, latest=latest)
        if self.result.engine.bus != "virtual":
            replay_result(self.result, [transcript])
            return transcript.happenings()
        check_needs(self.result.scenario)
        repeated = simulate(
            self.result.scenario,
            sky=self.result.sky,
            progress=self._progress,
            observers=[transcript],
            enough=None if until_ns is None else lambda: transcript.heard_ns > until_ns,
        )
        if repeated.partial and (until_ns is None or transcript.heard_ns <= until_ns):
            raise KeyboardInterrupt
        if not same_run(self.result, repeated):
            then, now = self.result.quorbit, version("quorbit")
            versions = "" if then == now else f" (it was {then}, this is {now})"
            self.doubt = (
                "repeated, this is not the run that was stored: the protocol or Quorbit has changed since"
                f"{versions}, or the protocol is random"
            )
        return transcript.happenings()


def same_run(stored: Result, repeated: Result) -> bool:
    """True if a repeated run is the stored one, as far as both went.

    Whole runs are compared by their digests, others by when blocks were proposed, held and committed.
    """
    if not stored.partial and not repeated.partial:
        return stored.digest == repeated.digest
    end_ns = round(min(stored.engine.virtual_s, repeated.engine.virtual_s) * 1e9)
    return all(
        _until(getattr(stored, table), time, end_ns) == _until(getattr(repeated, table), time, end_ns)
        for table, time in (("blocks", "proposed_ns"), ("arrivals", "held_ns"), ("arrivals", "committed_ns"))
    )


def _until(table: Table, time: str, end_ns: int) -> Table:
    """The rows that happened before the end, and what stood fast by then."""
    from pyarrow import compute

    fixed = {"proposed_ns": ["block"], "held_ns": ["row", "replica"], "committed_ns": ["row", "replica"]}[time]
    return table.select([*fixed, time]).filter(compute.less(table[time], end_ns)).replace_schema_metadata()
