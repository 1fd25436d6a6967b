"""Finds the replicas that faults on the leader hit, with trial runs.

A run is deterministic, so a trial without a fault equals the run until that fault begins. The trial goes on until the
next proposal, whose proposer is the leader. This needs no help from the protocol.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import redirect_stdout
from dataclasses import replace
from io import StringIO
from typing import TYPE_CHECKING

from quorbit.node.isolated_calls import Purpose, isolated
from quorbit.node.trace_observers import Observer
from quorbit.node.watchdog import HANDLER_TIMEOUT_S
from quorbit.scenario.checks.protocol import load_scenario_attacks, load_scenario_protocol
from quorbit.scenario.quantities import seconds
from quorbit.virtual.assemble import assemble
from quorbit.virtual.event_loop import Progress, run_events
from quorbit.world.fault_leaders import Leader

if TYPE_CHECKING:
    from quorbit.consensus.messages import Block, Message
    from quorbit.consensus.replica import Replica
    from quorbit.consensus.types import BlockId, ReplicaId
    from quorbit.world.build import World


class _ProposerWatch(Observer):
    """Notes the proposers before and after the time `begin_ns`."""

    def __init__(self, begin_ns: int) -> None:
        self._begin_ns = begin_ns
        self._known: set[BlockId] = set()
        self.leader = Leader(None)

    def has_leader(self) -> bool:
        return self.leader.replica is not None

    def proposed(self, now_ns: int, replica: ReplicaId, block: Block, message: Message) -> None:
        if self.has_leader() or block.id in self._known:  # another replica may pass a proposal on
            return
        self._known.add(block.id)
        if now_ns < self._begin_ns:
            self.leader = Leader(None, previous=int(replica))
        else:
            self.leader = self.leader._replace(replica=int(replica))


def find_leaders(
    world: World,
    protocol: type[Replica] | None = None,
    progress: Callable[[Progress], None] | None = None,
    patience_s: float = HANDLER_TIMEOUT_S,
    last_resort: Callable[[str], None] | None = None,
    draw: int = 0,
) -> World:
    """Return `world` with the leader of each fault on the leader. The rest is as in `simulate` and `assemble`.

    Faults that begin together hit the same replica. A later one hits the replica that leads after the earlier ones.
    Raises what `simulate` raises, and KeyboardInterrupt on Ctrl-C.
    """
    if protocol is not None and world.leaders:  # they are those of the scenario's own protocol
        world = world.with_leaders({})
    faults = enumerate(world.scenario.fault)
    begins_ns = {
        number: seconds(fault.begin_s) for number, fault in faults if fault.is_on_leader and number not in world.leaders
    }

    def run_trial(world: World, begin_ns: int) -> Leader:
        watch = _ProposerWatch(begin_ns)
        if begin_ns < world.network.duration_ns:
            with redirect_stdout(StringIO()):  # the run itself shows what a protocol prints
                if protocol is None:
                    load_scenario_protocol(world.scenario)
                    load_scenario_attacks(world.scenario)
                machine = assemble(_without_external_application(world), protocol, [watch], draw=draw)
                run_events(machine, progress, watch.has_leader, patience_s, last_resort)
        return watch.leader

    # A trial must not change the user's modules for the run. But a given class belongs to those that are loaded.
    find_leader = isolated(Purpose.TRIAL)(run_trial) if protocol is None else run_trial
    for begin_ns in sorted(set(begins_ns.values())):
        leader = find_leader(world, begin_ns)
        found = {number: leader for number, at_ns in begins_ns.items() if at_ns == begin_ns}
        world = world.with_leaders({**world.leaders, **found})
    return world


def _without_external_application(world: World) -> World:
    """Leave out an application that runs as a program of its own, because a trial would change its state."""
    application = world.scenario.application
    if application is None or not application.is_external:
        return world
    return replace(world, scenario=world.scenario.model_copy(update={"application": None}))
