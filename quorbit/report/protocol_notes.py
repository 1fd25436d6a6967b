"""The parts of a run's pages that need its protocol.

Drawing a stored run never imports a protocol. For a protocol that is not Quorbit's own, these parts are therefore
computed when the run is written, and stored beside the copy of the protocol.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from contextlib import redirect_stderr, redirect_stdout
from io import StringIO
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Final

import msgspec

from quorbit.atomic_files import write_whole
from quorbit.consensus.replica import NUMBERED, Lottery, ViewNames
from quorbit.network.clock import TimeStandsStillError
from quorbit.node.contract import ProtocolError
from quorbit.node.protocol_source import KEPT
from quorbit.report.limits import limits
from quorbit.report.repeating import loaded_protocol
from quorbit.report.trace.excerpts import Excerpt, around_failure
from quorbit.scenario import ScenarioError
from quorbit.scenario.portable import PROTOCOL_FOLDER
from quorbit.world.run_settings import Setup

if TYPE_CHECKING:
    from quorbit.result.model import Result
    from quorbit.virtual.simulation import Progress
    from quorbit.world.build import World

NOTES_FILE: Final = Path(KEPT, "page.json")
"""The place of the notes in the folder of a kept protocol."""

Voting = tuple[float | None, ViewNames]
"""The quorum as a number of average replicas, None for mined blocks or if unknown, and the names of views."""


class ProtocolNotes(msgspec.Struct, frozen=True, kw_only=True):
    """The content of `NOTES_FILE`."""

    digest: str
    """Digest of the run that the notes belong to."""
    quorum: float | None = None
    view_names: Mapping[int, str] = {}
    """Names of the views that have blocks, where they are not simply numbered."""
    finality_parts_ms: Mapping[str, Annotated[float, msgspec.Meta(ge=0)]] = {}
    failure: Excerpt | None = None


def stored_notes(result: Result) -> ProtocolNotes | None:
    """Read the notes that were stored with a run. Return None if there are none, or only damaged or foreign ones."""
    return _read(result.scenario.consensus.protocol_folder, result.digest)


def store_notes(result: Result, folder: Path) -> None:
    """Add the notes to a run that has been written to `folder` with its protocol, unless they were copied there.

    This repeats the first blocks of the run, and a failed run up to its failure. Raises OSError.
    """
    kept = folder / PROTOCOL_FOLDER
    if result.partial or _read(kept, result.digest) is not None:  # after Ctrl-C, nobody wants to wait
        return
    try:
        loaded_protocol(result.scenario)
        with redirect_stdout(StringIO()), redirect_stderr(StringIO()):  # the protocol has printed all that before
            notes = _compute(result)
    except (ScenarioError, ProtocolError, TimeStandsStillError):
        return  # the run is stored all the same, and its page says what it lacks
    write_whole(kept / NOTES_FILE, msgspec.json.encode(notes))


def finality_parts_ms(result: Result) -> Mapping[str, float]:
    """Return the `limits` of a run by name, if it has any. Raises ScenarioError if that needs an import."""
    if (notes := stored_notes(result)) is not None:
        return notes.finality_parts_ms
    found = limits(result)
    return {} if found is None else {name: float(ms) for name, ms in found._asdict().items()}


def failure_excerpt(result: Result, progress: Callable[[Progress], None] | None = None) -> Excerpt | None:
    """Return the events that led to a run's first violation. Raises ScenarioError if that needs an import."""
    notes = stored_notes(result)
    return around_failure(result, progress) if notes is None else notes.failure


def voting_of(world: World, notes: ProtocolNotes | None = None) -> Voting:
    """Return the quorum and the names of views, from a run's `notes` or from its protocol if that is loaded."""
    if notes is not None:
        names = notes.view_names
        return notes.quorum, lambda view: names.get(view) or NUMBERED(view)
    try:
        setup = Setup(world, loaded_protocol(world.scenario))
    except ScenarioError:
        return None, NUMBERED
    if isinstance(setup.facts.shape, Lottery):
        return None, setup.view_name
    committee = setup.committee
    return committee.quorum * committee.n / committee.total, setup.view_name


def _compute(result: Result) -> ProtocolNotes:
    quorum, name_of = (None, NUMBERED) if result.scenario.network.laboratory else voting_of(result.sky)
    views = dict.fromkeys(result.blocks["view"].to_pylist())
    return ProtocolNotes(
        digest=result.digest,
        quorum=quorum,
        view_names={view: name for view in views if (name := name_of(view)) != NUMBERED(view)},
        finality_parts_ms=finality_parts_ms(result),
        failure=failure_excerpt(result),
    )


def _read(kept: Path | None, digest: str) -> ProtocolNotes | None:
    if kept is None:
        return None
    try:
        notes = msgspec.json.decode((kept / NOTES_FILE).read_bytes(), type=ProtocolNotes)
    except (OSError, ValueError, msgspec.MsgspecError):
        return None
    return notes if notes.digest == digest else None
