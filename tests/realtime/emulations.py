"""Emulations for tests: whether this machine can have any, and runs of real programs over Starlink's first shell."""

import sys
from pathlib import Path
from typing import Any

import pytest

from quorbit.emulate.emulation import Emulation
from quorbit.emulate.emulation_result import EmulationResult
from quorbit.emulate.isolation import IsolatedMember, IsolationError, MemberNetwork
from quorbit.emulate.requirements import check_for_emulation
from quorbit.world.build import World, build_world
from tests.ideal import make_scenario
from tests.realtime.nodes import starlink

PROGRAMS = Path(__file__).parent / "programs"
PYTHON = sys.executable
LATE_MS = 1.0
"""Lateness that 99 % of the packets do not exceed on a machine with nothing else to do."""


def need_isolation() -> None:
    """Skip the test where programs cannot have a network of their own."""
    member = None
    try:
        member = IsolatedMember(MemberNetwork("10.0.0.1", 16, 1500, 100, offload=True))
        member.receive()
    except IsolationError as why:
        pytest.skip(str(why))
    finally:
        if member is not None:
            member.kill()
            member.wait()


def emulated(tables: dict[str, Any], folder: Path, tries: int = 3) -> tuple[EmulationResult, World]:
    """Run the programs of a scenario; again, up to so many times in all, if the machine is too busy to measure."""
    need_isolation()
    scenario = make_scenario(tables)
    check_for_emulation(scenario)
    world = build_world(scenario)
    folder.mkdir(exist_ok=True)
    for _ in range(tries):
        result = Emulation(world, folder).run()
        if result.lateness_ms.p99 < LATE_MS:
            break
    return result, world


def in_orbit(members: int, duration_s: float, *programs: dict[str, Any], **more: Any) -> dict[str, Any]:
    """Programs on satellites of Starlink's first shell."""
    return starlink("hotstuff", members, duration_s, program=list(programs), **more)
