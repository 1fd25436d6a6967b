"""Finds the replicas that faults on the leader hit, with trial runs.

A run is deterministic, so a trial without a fault equals the run until that fault begins. The trial goes on until the
next proposal, whose proposer is the leader. This needs no help from the protocol.
"""

from collections.abc import Callable, Collection
from concurrent.futures import BrokenExecutor
from contextlib import redirect_stdout, suppress
from copy import replace
from io import StringIO
from typing import NamedTuple

from quorbit.consensus.messages import Block, Message
from quorbit.consensus.replica import Replica
from quorbit.consensus.types import BlockId, ReplicaId
from quorbit.node.contract import ProtocolError
from quorbit.node.fresh_modules import SecondImportError
from quorbit.node.isolated_calls import isolated
from quorbit.node.log_handlers import muting_handlers
from quorbit.node.run_isolation import is_isolating
from quorbit.node.trace_observers import Observer
from quorbit.node.user_files.file_use import RefusedWriteError, refusing_writes
from quorbit.node.watchdog import HANDLER_TIMEOUT_S
from quorbit.scenario.checks.protocol import load_scenario_attacks, load_scenario_protocol
from quorbit.scenario.files.code_files import CodeFiles
from quorbit.scenario.mistakes import Mistake, ScenarioError
from quorbit.scenario.models import Scenario
from quorbit.scenario.quantities import seconds
from quorbit.virtual.assemble import assemble
from quorbit.virtual.event_loop import Progress, run_events
from quorbit.virtual.unasked_runs import are_reruns_asked, describe_write, leaving_no_trace, reruns_asked
from quorbit.world.build import World, build_world
from quorbit.world.fault_leaders import FaultLeaders, Leader
lazy from quorbit.node.worker_process import call_in_new_process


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
    Raises what `simulate` raises, and ScenarioError if the user's code would write a file in a trial.
    """
    if protocol is not None and world.leaders:  # they are those of the scenario's own protocol
        world = world.with_leaders({})
    faults = enumerate(world.scenario.fault)
    begins_ns = {
        number: seconds(fault.begin_s) for number, fault in faults if fault.is_on_leader and number not in world.leaders
    }

    for begin_ns in sorted(set(begins_ns.values())):
        numbers = [number for number, at_ns in begins_ns.items() if at_ns == begin_ns]
        try:
            leader = _Trial(begin_ns, draw, patience_s).find_leader(world, protocol, progress, last_resort)
        except RefusedWriteError as error:
            raise _ask_for_replica(world.scenario, numbers[0], error) from None
        world = world.with_leaders({**world.leaders, **dict.fromkeys(numbers, leader)})
    return world


class _Trial(NamedTuple):
    """A run up to the first proposal after `begin_ns`, which must change neither the user's modules nor files."""

    begin_ns: int
    draw: int
    patience_s: float

    def find_leader(
        self,
        world: World,
        protocol: type[Replica] | None,
        progress: Callable[[Progress], None] | None,
        last_resort: Callable[[str], None] | None,
    ) -> Leader:
        if self.begin_ns >= world.network.duration_ns:
            return Leader(None)
        code = CodeFiles.of(world.scenario, protocol)
        if code.is_empty:
            return self.run(world, protocol, progress, last_resort)
        if protocol is not None or not is_isolating():  # a given class belongs to the modules that are loaded
            with leaving_no_trace(code, shares_modules=True), muting_handlers():
                return self.run(world, protocol, progress, last_resort)
        if not code.has_unloaded_modules:  # the trial could use up their only import
            no_trace = leaving_no_trace(code, shares_modules=False)
            with suppress(SecondImportError), no_trace, muting_handlers(), isolated():
                return self.run(world, None, progress, last_resort)
        try:
            return call_in_new_process(
                _run_alone, self, world.scenario, world.leaders, code.modules, are_reruns_asked()
            )
        except BrokenExecutor:
            raise ProtocolError("the process of the trial run that finds the leader has died") from None

    def run(
        self,
        world: World,
        protocol: type[Replica] | None,
        progress: Callable[[Progress], None] | None,
        last_resort: Callable[[str], None] | None,
    ) -> Leader:
        watch = _ProposerWatch(self.begin_ns)
        with redirect_stdout(StringIO()):  # the run itself shows what a protocol prints
            if protocol is None:
                load_scenario_protocol(world.scenario)
                load_scenario_attacks(world.scenario)
            machine = assemble(_without_external_application(world), protocol, [watch], draw=self.draw)
            run_events(machine, progress, watch.has_leader, self.patience_s, last_resort)
        return watch.leader


def _run_alone(
    trial: _Trial, scenario: Scenario, leaders: FaultLeaders, modules: Collection[str], may_write: bool
) -> Leader:
    """Make a trial as the first run of this process. `modules` are those of the scenario's code."""
    with reruns_asked(may_write), refusing_writes(() if may_write else modules), redirect_stdout(StringIO()):
        world = build_world(scenario, warn=False).with_leaders(leaders)
        with leaving_no_trace(CodeFiles.of(scenario), shares_modules=False), muting_handlers():
            return trial.run(world, None, None, None)


def _ask_for_replica(scenario: Scenario, number: int, write: RefusedWriteError) -> ScenarioError:
    state = "now has the trial's data" if write.is_too_late else "must not keep a trial's data"
    why = f"is found by a trial run, and {describe_write(write.path)}, which {state}"
    remedy = 'name a replica instead, such as "replica/0", which leads first unless consensus.first_leader differs'
    return scenario.error([Mistake(("fault", number, "target"), f"{why}; {remedy}", "leader")])


def _without_external_application(world: World) -> World:
    """Leave out an application that runs as a program of its own, because a trial would change its state."""
    application = world.scenario.application
    if application is None or not application.is_external:
        return world
    return replace(world, scenario=replace(world.scenario, application=None))
