"""Expand placeholders such as `{address}` and `{peers}` in the commands and environments of emulated programs."""

import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from ipaddress import IPv4Address
from pathlib import Path
from typing import Final

from quorbit.emulate.isolation import StartedProgram
from quorbit.scenario import Program
from quorbit.scenario.programs import NODE_PLACEHOLDER
lazy from quorbit.world.build import World

NETWORK: Final = IPv4Address("10.0.0.0")
PREFIX_BITS: Final = 16
_OF_SEVERAL: Final = re.compile(r"(?<!\$)\{(all|peers)(?::((?:[^{}]|\{[^{}]*\})*))?\}")
_START: Final = re.compile(r"(?<!\$)\{start([+-]\d+)?\}")


@dataclass(frozen=True)
class Place:
    """The values that replace the placeholders for one emulated host: its number, endpoint, folder and IP address."""

    number: int
    place: str
    folder: Path

    @property
    def address(self) -> IPv4Address:
        return NETWORK + self.number + 1


def places_in(world: World, folder: Path) -> list[Place]:
    """Return the placeholder values of each emulated host. Each host gets its own subfolder of the run's `folder`."""
    files = folder.absolute() / "files"
    return [Place(number, place, files / str(number)) for number, place in enumerate(world.delays.endpoints)]


def expand_placeholders(text: str, own: Place, places: Sequence[Place], start_s: int) -> str:
    """Expand placeholders such as `{address}` in `text` for the emulated host `own`. `places` lists all hosts.

    `{start}` becomes the Unix time `start_s`. `{all:TEXT}` repeats TEXT for every host, and `{peers:TEXT}` for every
    other host. Unknown braces and shell variables such as `${start}` are left alone.
    """

    def listed(found: re.Match[str]) -> str:
        each = found[2] or "{address}"
        return ",".join(
            _expand_for_member(each, place, places) for place in places if found[1] == "all" or place is not own
        )

    text = _START.sub(lambda found: str(start_s + int(found[1] or 0)), text)
    return _expand_for_member(_OF_SEVERAL.sub(listed, text), own, places)


def _expand_for_member(text: str, own: Place, places: Sequence[Place]) -> str:
    """Replace `{number}`, `{address}`, `{place}` and `{folder}` in `text` by the values of the emulated host `own`.

    A placeholder with an index, such as `{address:3}`, takes its value from `places[3]` instead.
    """
    return NODE_PLACEHOLDER.sub(lambda found: str(getattr(places[int(found[2])] if found[2] else own, found[1])), text)


def started_at(
    program: Program, world: World, places: Sequence[Place], logs: Path, start_s: int
) -> Iterator[tuple[int, StartedProgram]]:
    """Yield (host number, program with placeholders expanded) for each emulated host on which `program` runs."""
    for member in sorted(world.target(program.targets).replicas):
        own = places[member]
        yield (
            member,
            StartedProgram(
                name=program.title,
                command=[expand_placeholders(word, own, places, start_s) for word in program.command],
                environment={
                    name: expand_placeholders(value, own, places, start_s)
                    for name, value in program.environment.items()
                },
                folder=str(own.folder),
                log=str(logs.absolute() / f"{member}-{program.title}.log"),
            ),
        )
