"""Validation of `[[program]]` tables for `quorbit emulate`: locations, names, placeholders and log formulas."""

import re
from collections.abc import Iterator

from quorbit.scenario.formulas import Formula
from quorbit.scenario.key_path import KeyPath
from quorbit.scenario.mistakes import Mistake
from quorbit.scenario.name_lookup import Places
from quorbit.scenario.programs import NODE_PLACEHOLDER, Program, is_file_name


def check_program(places: Places, program: Program, path: KeyPath) -> Iterator[Mistake]:
    """Check one program's locations, placeholders and log events, and that its name is valid and unique."""
    for target in program.targets:
        if target.startswith("link/"):
            yield Mistake((*path, "at"), "programs run at endpoints, not on links", target)
        elif (why := places.target_mistake(target)) is not None:
            yield Mistake((*path, "at"), why, target)
    if not is_file_name(program.title):
        yield Mistake((*path, "name"), "must be a name for a file", program.title)
    titles = [other.title for other in places.draft.program[: int(path[1])]]
    if program.title in titles:
        yield Mistake((*path, "name"), "is taken; each program needs its own", program.title)
    yield from _check_members(places, program, path)
    yield from _check_events(program, path)


def _check_members(places: Places, program: Program, path: KeyPath) -> Iterator[Mistake]:
    """Check that the replica numbers in placeholders such as {address:3} exist."""
    words = [((*path, "command", place), word) for place, word in enumerate(program.command)]
    variables = [((*path, "environment", name), value) for name, value in program.environment.items()]
    for place, text in words + variables:
        for found in NODE_PLACEHOLDER.finditer(text):
            if found[2] and int(found[2]) >= places.replicas:
                yield Mistake(place, f"{found[0]}: the last node is {places.replicas - 1}", text)


def _check_events(program: Program, path: KeyPath) -> Iterator[Mistake]:
    """Check that the formulas in a program's log events use only known variables.

    The known variables are `start`, `printed`, and the named groups of the event's regular expression.
    """
    for place, event in enumerate(program.event):
        known = [*re.compile(event.pattern).groupindex, "start", "printed"]
        for key, text in (("key", event.key), ("time_s", event.time_s)):
            for name in sorted(Formula(text).names - {*known}):
                why = f"{name} is not a named group of the pattern, as in (?P<{name}>\\d+)"
                yield Mistake((*path, "event", place, key), why, text)
