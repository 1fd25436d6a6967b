"""Repeats the first blocks of a run with something changed, to measure what that change does."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from math import inf
from typing import TYPE_CHECKING, Final, NamedTuple

from quorbit.node.watchdog import HANDLER_TIMEOUT_S
from quorbit.virtual.assemble import Machine, assemble
from quorbit.virtual.event_loop import result_of, run_events
from quorbit.virtual.leader_search import find_leaders

if TYPE_CHECKING:
    from quorbit.measure.block_log import BlockLog
    from quorbit.result.build_result import EngineReport
    from quorbit.result.model import Result
    from quorbit.world.build import World

EVENTS_PER_CHECK: Final = 250
"""A rerun goes on for up to this many events after it has enough. The usual number would double a small one."""


class FirstBlocks(NamedTuple):
    """A run that was ended early."""

    machine: Machine
    report: EngineReport

    @property
    def block_log(self) -> BlockLog:
        return self.machine.watch.block_log

    @property
    def events(self) -> int:
        """The number of events that were scheduled: a cost that, unlike CPU time, is the same on every machine."""
        return self.machine.clock.scheduled

    def result(self, warm_up_s: float = 0.0) -> Result:
        """Build the result. Its `running` part leaves out the blocks that were proposed before `warm_up_s`."""
        return result_of(self.machine, replace(self.report, warm_up_s=warm_up_s))


def rerun_blocks(world: World, enough: Callable[[BlockLog], bool], most_events: float = inf) -> FirstBlocks:
    """Run a world's scenario until `enough(block_log)`, for `most_events`, or to its end.

    Raises what `simulate` raises, and KeyboardInterrupt on Ctrl-C.
    """
    machine = assemble(find_leaders(world))

    def is_over() -> bool:
        return machine.clock.scheduled > most_events or enough(machine.watch.block_log)

    return FirstBlocks(machine, run_events(machine, None, is_over, HANDLER_TIMEOUT_S, None, EVENTS_PER_CHECK))
