"""Checks that a replica program is deterministic, by recording a run and replaying it into a fresh process."""

import time
from collections.abc import Iterable
from contextlib import suppress
from typing import Any, Final

import msgspec

from quorbit.network.clock import TimeStandsStillError
from quorbit.node.contract import ProtocolError
from quorbit.node.external.command import CommandName
from quorbit.node.external.process import ProgramError, ProgramProcess, handler_timeout_s, quote, recording
from quorbit.scenario import Scenario, ScenarioError
from quorbit.virtual.simulation import simulate

MAX_LINES: Final = 20_000
"""The number of lines after which a recorded run stops. Nondeterminism that shows only later is not found."""
_CONTEXT_BYTES: Final = 40


def find_nondeterminism(scenarios: Iterable[Scenario], max_lines: int = MAX_LINES) -> str | None:
    """Check that an external replica program is deterministic, by recording `scenarios` and replaying its input.

    Returns a description of the first answer that differs, or None if all are the same. About `max_lines` lines of
    input are recorded per scenario.
    """
    inputs: list[bytes] = []
    outputs: list[bytes] = []
    scenarios = list(scenarios)
    # A failure of the program ends the recording. The runs that follow this check report it.
    with (
        recording(lambda line, is_answer: (outputs if is_answer else inputs).append(line)),
        suppress(ProtocolError, ScenarioError, TimeStandsStillError),
    ):
        for scenario in scenarios:
            _run_briefly(scenario, inputs, len(inputs) + max_lines)
    name = scenarios[0].consensus.protocol
    assert isinstance(name, CommandName), "callers check only replica programs"
    time.sleep(1 - time.time() % 1)  # a seed such as time(NULL) changes only once per second
    try:
        process = ProgramProcess(name.command)
    except ProgramError:
        return None
    try:
        if found := _compare_answers(process, inputs, outputs):
            remedy = "take time from now_ns and random numbers from seed, and do not iterate over hash maps"
            return f"{name} is not deterministic: in a second process, {found}; {remedy}"
        # Runs share a process, so state that outlives a replica would make a run depend on the runs before it.
        if found := _compare_answers(process, inputs, outputs):
            remedy = "keep all state, including random generators, in the replica of each seat"
            return f"{name} is not deterministic: in a second run in one process, {found}; {remedy}"
    finally:
        process.stop()
    return None


def _run_briefly(scenario: Scenario, recorded: list[bytes], limit: int) -> None:
    """Simulate a scenario until it ends, or until the list `recorded` has more than `limit` lines."""
    simulate(scenario, enough=lambda: len(recorded) > limit)


def _compare_answers(process: ProgramProcess, inputs: list[bytes], outputs: list[bytes]) -> str | None:
    """Send the recorded `inputs` to a replica program again, and compare its answers with the recorded `outputs`.

    Returns a description of the first difference, or None if there is none.
    """
    # The first input, `hello`, was already sent when the process started.
    timeout_s = handler_timeout_s()
    for index, expected in enumerate(outputs):
        try:
            answer = process.exchange(inputs[index], timeout_s) if index else process.greeting
        except ProgramError as error:
            return f"at {_describe_line(inputs, index)}, {error}"
        if answer != expected and _parse(answer) != _parse(expected):
            differs_at = next(at for at, (one, other) in enumerate(zip(answer, expected, strict=False)) if one != other)
            begin = max(0, differs_at - _CONTEXT_BYTES)
            cut = "…".encode() if begin else b""
            first, second = (quote(cut + line[begin:]) for line in (expected, answer))
            return f"the answer to {_describe_line(inputs, index)} was {second}, not {first}"
    return None


def _parse(line: bytes) -> object:
    """Parse a line of JSON, to compare lines regardless of key order. Invalid JSON is returned as is."""
    try:
        return msgspec.json.decode(line)
    except ValueError, msgspec.MsgspecError, RecursionError:
        return line


def _describe_line(inputs: list[bytes], index: int) -> str:
    """Describe the input line at `index` for an error message, with its line number, event, replica and time."""
    earlier: list[dict[str, Any]] = [msgspec.json.decode(line) for line in reversed(inputs[: index + 1])]
    event = next(each for each in earlier if "event" in each)
    if "seat" not in event:
        return "line 1 (hello)"
    me = next(each["me"] for each in earlier if "me" in each and each["seat"] == event["seat"])
    return f"line {index + 1} ({event['event']} of replica {me} at {event['now_ns'] / 1e9:g} s)"
