"""A trial: one scenario run to see if a check fails, with a record of what the protocol went through."""

from __future__ import annotations

import os
from dataclasses import dataclass, field

from quorbit.consensus.messages import Block, Message, Vote, votes_in
from quorbit.consensus.replica import Replica
from quorbit.consensus.types import ReplicaId, View
from quorbit.fuzz.draw import Tables, given_up, size
from quorbit.network.arrays import IntArray
from quorbit.node.trace import Observer
from quorbit.node.watchdog import patience_s
from quorbit.node.wire import Envelope
from quorbit.result.model import Result
from quorbit.scenario import make_scenario
from quorbit.scenario.fault_kinds import FAULTS
from quorbit.scenario.quantities import seconds
from quorbit.virtual.simulation import simulate

IDLE = "something happened"
"""The check whose failure means little here: a fault drawn at random may have nothing to do, unless it is `certain`."""
FEATURES = ("view changes", "locks", "equivocations", "restarts", "partitions", "fetches", "adversaries", "orbits")


class RunFeatures(Observer):
    """Observer that notes which of the interesting events happened in a run."""

    def __init__(self, heal_ns: int | None, everybody: frozenset[int]) -> None:
        """`everybody` must commit something after `heal_ns`, unless that is None."""
        self._heal_ns = heal_ns
        self._stuck = set(everybody)
        self.view_changes = False
        self.locks = False
        """True if a replica gave up a view in which it had voted, and so may be locked on that block."""
        self.equivocations = False
        """True if a replica proposed two blocks in one view, or cast two different votes in one phase."""
        self.restarts = False
        self._voted: dict[ReplicaId, View] = {}
        self._proposed: dict[tuple[ReplicaId, View, int], bytes] = {}
        self._votes: dict[tuple[ReplicaId, str, View, int], bytes] = {}

    def entered(self, now_ns: int, replica: ReplicaId, view: View, timed_out: bool) -> None:
        if timed_out:
            self.view_changes = True
            self.locks |= self._voted.get(replica, -1) >= view - 1

    def proposed(self, now_ns: int, replica: ReplicaId, block: Block, message: Message) -> None:
        place = (replica, block.view, block.height)
        self.equivocations |= self._proposed.setdefault(place, block.id) != block.id

    def sent(self, now_ns: int, envelope: Envelope, due_ns: IntArray, taken_ns: int) -> None:
        if isinstance(envelope.message, Vote):
            self._voted[envelope.sender] = envelope.message.view
        for phase, view, height, block in votes_in(envelope.message):
            self.equivocations |= self._votes.setdefault((envelope.sender, phase, view, height), block) != block

    def restarted(self, now_ns: int, replica: ReplicaId) -> None:
        self.restarts = True

    def committed(self, now_ns: int, replica: ReplicaId, block: Block) -> None:
        if self._heal_ns is not None and now_ns > self._heal_ns:
            self._stuck.discard(replica)

    def all_went_on(self) -> bool:
        """True once every awaited replica has committed after the network healed."""
        return not self._stuck


@dataclass(frozen=True)
class Trial:
    """Outcome of one scenario."""

    failed: tuple[str, ...]
    """Names of the checks that failed; an exception of the protocol counts as one."""
    sentences: tuple[str, ...]
    """The first violation of each."""
    features: frozenset[str] = field(default_factory=frozenset)
    behaviours: frozenset[str] = field(default_factory=frozenset)
    deliveries: int = 0
    blocks: int = 0
    digest: str = ""


def attempt(tables: Tables, protocol: type[Replica] | None = None) -> Trial:
    """Run a scenario's tables; `protocol` stands in for the one they name.

    Raises `ScenarioError` where they make no scenario.
    """
    scenario = make_scenario(tables)
    story = RunFeatures(*_awaited(tables))
    try:
        result = simulate(
            scenario, protocol=protocol, observers=[story], enough=story.all_went_on, patience_s=patience_s(os.environ)
        )
    except (KeyboardInterrupt, MemoryError):
        raise
    except Exception as error:  # whatever a protocol raises is what is looked for
        return Trial((f"error: {type(error).__name__}",), (f"{type(error).__name__}: {error}",))
    return _judged(tables, result, story)


def _awaited(tables: Tables) -> tuple[int | None, frozenset[int]]:
    """The time in ns at which the network heals, and the replicas that must commit afterwards.

    These are all but the Byzantine ones and those that are down for good.
    """
    heal_s = tables["expect"].get("progress_after_s")
    if heal_s is None:
        return None, frozenset({-1})
    return seconds(heal_s), frozenset(range(size(tables))) - given_up(tables)


def _judged(tables: Tables, result: Result, story: RunFeatures) -> Trial:
    ignored = set() if _idle(result) else {IDLE}
    if "progress_after_s" not in tables.get("expect", {}):
        ignored.add("progress")
    failed = tuple(check.name for check in result.safety.checks if not check.ok and check.name not in ignored)
    behaviours = frozenset(
        table["behaviour"]
        for table, fault in zip(tables["fault"], result.faults, strict=True)
        if table["kind"] == "byzantine" and fault.effect.count
    )
    happened = {
        "view changes": story.view_changes,
        "locks": story.locks,
        "equivocations": story.equivocations,
        "restarts": story.restarts,
        "partitions": any(fault.kind == "partition" and fault.effect.count for fault in result.faults),
        "fetches": any(kind.startswith("fetch") for kind in result.network.by_kind),
        "adversaries": bool(behaviours),
        "orbits": "shell" in tables,
    }
    return Trial(
        failed,
        tuple(next((each for each in result.safety.violations if each.startswith(name)), name) for name in failed),
        frozenset(name for name, seen in happened.items() if seen),
        behaviours,
        result.engine.deliveries,
        result.consensus.committed_blocks,
        result.digest,
    )


def _idle(result: Result) -> bool:
    """True if a fault did nothing that does something whatever happens, unless another of its kind was there first."""
    # The orbit or chance may well strike nobody.
    certain = [fault for fault in result.faults if FAULTS[fault.kind].certain and fault.struck_s is None]
    alone = [fault for fault in certain if sum(fault.kind == other.kind for other in certain) == 1]
    return any(not fault.effect.count for fault in alone)
