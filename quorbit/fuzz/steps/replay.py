"""Replays a fuzzer script, a recorded list of deliveries, timers and restarts, to shrink it or describe its events."""

from collections.abc import Iterator
from copy import replace
from typing import Any, Final

from quorbit.consensus.effects import Committed, Entered, Reason, Rejected
from quorbit.consensus.messages import Block
from quorbit.consensus.types import ReplicaId, View
from quorbit.fuzz.steps.run import RECOVERIES, STALLED, Run
from quorbit.fuzz.steps.script import Script
from quorbit.fuzz.trial import Trial
from quorbit.network.arrays import IntArray
from quorbit.node.external.command import command_of
from quorbit.node.trace_observers import Observer
from quorbit.node.wire import Envelope
from quorbit.report.trace.event_lines import Line
from quorbit.report.trace.event_words import phrase
from quorbit.report.trace.excerpts import Excerpt
from quorbit.report.trace.transcript import Occurrence

SHRINKING_EVENTS: Final = 150_000
"""Limit on the total events spent on shrinking a script. Unlike a time limit, it is the same on every machine."""
PROGRAM_SHRINKING_EVENTS: Final = 25_000
"""The same limit for a replica program, whose events take several times as long."""
FAIR_LINES: Final = 30
"""The number of lines shown of the fair phase. All are shown if it ends with a safety violation."""


def replay(script: Script, stalled: float = STALLED) -> Trial:
    """Run `script`, then allow `stalled` view timeouts for recovery on a timely network. Return the outcome."""
    return Run(script).play(script.steps, stalled)


def shrink_script(script: Script, check: str) -> tuple[Script, Trial]:
    """Remove steps from `script` for as long as it still fails `check`. Return the rest and its outcome."""
    # Ever smaller sequences of steps are removed, as in delta debugging. To save time, replicas get only a quarter of
    # the usual time to recover in these attempts. The final script is checked again with the full time.
    shorter, events = [script], 0
    limit = SHRINKING_EVENTS if command_of(script.protocol) is None else PROGRAM_SHRINKING_EVENTS

    def keep_if_failing(candidate: Script) -> None:
        nonlocal events
        if events < limit and candidate != shorter[-1]:
            trial = replay(candidate, STALLED / 4)
            events += trial.deliveries
            if check in trial.failed:
                shorter.append(candidate)

    before = 0
    while before < len(shorter):
        before = len(shorter)
        for simpler in _simpler_settings(shorter[-1]):
            keep_if_failing(replace(shorter[-1], **simpler))
        size = len(shorter[-1].steps)
        while size:
            for end in range(len(shorter[-1].steps), 0, -size):
                steps = shorter[-1].steps
                keep_if_failing(replace(shorter[-1], steps=steps[: max(0, end - size)] + steps[end:]))
            size //= 2
    index, stride = len(shorter) - 1, 1
    while check not in (trial := replay(shorter[index])).failed and index:
        index, stride = max(0, index - stride), 2 * stride
    return shorter[index], trial


def _simpler_settings(script: Script) -> Iterator[dict[str, Any]]:
    if not any(step.verb in ("echo", "forge", "corrupt", "postdate", "certify", "rewind") for step in script.steps):
        yield {"byzantine": None, "behaviours": ()}
    yield {"behaviours": ()}
    for name in script.behaviours:
        yield {"behaviours": (name,)}
    yield {"repeats": False}
    yield {"in_transit": "lost"}
    yield {"parameters": {key: value for key, value in script.parameters.items() if key == "plane_size"}}


def describe(script: Script) -> tuple[Excerpt, Trial]:
    """Run `script`, and return a readable log with one line per event, and the outcome."""
    narrator = Narrator()
    run = narrator.run = Run(script, [narrator])
    run.on_event = narrator.begin
    trial = run.play(script.steps)
    lines = narrator.lines(whole=bool(trial.failed) and not run.stall)
    if trial.failed:
        where = "after waiting until now" if run.stall else "in the event above"
        lines.append(Line(run.now_ns / 1e9, (), f"FAILED {where}: {'; '.join(trial.sentences)}"))
    byzantine = "" if script.byzantine is None else f", of which replica {script.byzantine} is Byzantine"
    verdict = "; ".join(trial.sentences) or "no check fails, and " + (
        "all honest replicas commit again" if RECOVERIES in trial.features else "progress could not be judged"
    )
    return Excerpt(f"{script.protocol}, {script.replicas} replicas{byzantine}: {verdict}", lines), trial


class Narrator(Observer):
    """An observer that records each event of a fuzzer run as text, with the replica's reaction to it."""

    run: Run

    def __init__(self) -> None:
        self._events: list[tuple[int, int, str, bool, list[str]]] = []
        """Time, replica and cause of each event, whether it belongs to the fair phase, and its effects."""

    def begin(self, me: int, event: Envelope | str) -> None:
        """Start the record of an event at replica `me`. Effects that follow are added to this record."""
        if isinstance(event, Envelope):
            forged = " (forged)" if self.run.forging else ""
            event = phrase(event.message, self.run.view_name).of(f"{event.sender}{forged}", several=False)
            event = f"hears that {event}"
        self._events.append((self.run.now_ns, me, event, self.run.progress.fair, []))

    def lines(self, *, whole: bool) -> list[Line]:
        """Return the log of the steps and of the recovery, which is cut at `FAIR_LINES` lines unless `whole`."""
        # Every scripted event has a line. During the recovery, only events with an effect have one.
        steps: list[Line] = []
        fair: list[Line] = []
        for number, (at_ns, me, cause, is_fair, effects) in enumerate(self._events, 1):
            text = f"replica {me}: {cause}" if me >= 0 else cause
            if effects:
                text += f" -> {', '.join(effects)}"
            if effects or me < 0 or not is_fair or (whole and number == len(self._events)):
                (fair if is_fair else steps).append(Line(at_ns / 1e9, (me,) if me >= 0 else (), text))
        return steps + (fair if whole else fair[:FAIR_LINES])

    def _note(self, what: Occurrence, to: int | None = None) -> None:
        said = " ".join(phrase(what, self.run.view_name)).strip()
        self._events[-1][-1].append(said if to is None else f"{said} (to {to})")

    def sent(self, now_ns: int, envelope: Envelope, due_ns: IntArray, taken_ns: int) -> None:
        if not self.run.forging:
            self._note(envelope.message, envelope.to)

    def entered(self, now_ns: int, replica: ReplicaId, view: View, timed_out: bool) -> None:
        self._note(Entered(view, timed_out))

    def committed(self, now_ns: int, replica: ReplicaId, block: Block) -> None:
        self._note(Committed(block))

    def rejected(self, now_ns: int, replica: ReplicaId, sender: ReplicaId, reason: str) -> None:
        self._note(Rejected(sender, Reason[reason.upper()]))
