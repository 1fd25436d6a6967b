"""A trial: one run of a fuzzed scenario, with the checks that failed and the kinds of event that occurred."""

import os
from collections import Counter
from dataclasses import dataclass, field

from quorbit.checks.catching_up import CATCHING_UP
from quorbit.checks.stranded_transactions import ALLOWED_INTERVALS
from quorbit.consensus.membership import epoch_of
from quorbit.consensus.messages import Block, Message, Vote, votes_in
from quorbit.consensus.replica import Replica
from quorbit.consensus.types import BlockId, ReplicaId, View
from quorbit.fuzz.draw import Tables, committee_size, faulty_replicas
from quorbit.network.arrays import IntArray
from quorbit.node.trace_observers import Observer
from quorbit.node.transactions.mempool_handover import offer_interval_ns
from quorbit.node.watchdog import patience_s
from quorbit.node.wire import Envelope
from quorbit.result.model import Result
from quorbit.scenario import make_scenario
from quorbit.scenario.fault_kinds import FAULTS
from quorbit.scenario.quantities import milliseconds, seconds
from quorbit.virtual.simulation import simulate

IDLE = "something happened"
"""The name of the check that every fault had an effect. A random fault may have none, so a failure of this check counts
only for kinds of fault that are `certain`."""
FEATURES = ("view changes", "locks", "equivocations", "restarts", "partitions", "fetches", "adversaries", "orbits")


class RunFeatures(Observer):
    """Records whether a run had view changes, locks, equivocations and restarts, and whether it recovered."""

    def __init__(self, heal_ns: int | None, awaited: frozenset[int]) -> None:
        """Check that `awaited` commit again after `heal_ns`, the faults' end; None if no recovery is expected."""
        self._heal_ns = heal_ns
        self._stuck = set(awaited)
        self._old: set[BlockId] = set()
        """The blocks that were committed before the faults ended. A replica that commits one is still catching up."""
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
        if self._heal_ns is None:
            return
        if now_ns <= self._heal_ns:
            self._old.add(block.id)
        elif block.id not in self._old:
            self._stuck.discard(replica)

    def all_recovered(self) -> bool:
        """Return True once every replica that is expected to recover has committed a block from after the faults."""
        return not self._stuck


class EpochFeatures(RunFeatures):
    """An observer of a fuzzed run whose committee changes each epoch. It records whether the run recovers from faults.

    To recover, the committee of a later epoch must commit a block, and so must all non-voting followers. A run with
    clients then goes on for long enough to show a transaction that was left at a former voter.
    """

    def __init__(self, tables: Tables) -> None:
        heal_ns, hosts = _awaited(tables)
        super().__init__(heal_ns, frozenset(host for host in hosts if not 0 <= host < committee_size(tables)))
        epochs = tables["consensus"]["epochs"]
        self._epoch = 1 + (heal_ns or 0) // seconds(epochs["length_s"])
        """The first epoch that begins after the network has healed."""
        self._needed = epochs["count"] - len(faulty_replicas(tables))
        self._candidates = committee_size(tables)
        self._commits = Counter[BlockId]()
        self._committee_recovered = False
        interval_ns = offer_interval_ns(epochs["count"], 2 * milliseconds(tables["consensus"]["delta_ms"]))
        self._until_ns = (heal_ns or 0) + (ALLOWED_INTERVALS + 2) * interval_ns * ("client" in tables)
        self._committed_ns = 0

    def committed(self, now_ns: int, replica: ReplicaId, block: Block) -> None:
        super().committed(now_ns, replica, block)
        self._committed_ns = now_ns
        if epoch_of(block) >= self._epoch and replica < self._candidates:
            self._commits[block.id] += 1
            self._committee_recovered |= self._commits[block.id] >= self._needed

    @property
    def is_stuck(self) -> bool:
        """True if the scenario expects the committee to commit again after the faults end, but it has not."""
        return self._heal_ns is not None and not self._committee_recovered

    def all_recovered(self) -> bool:
        return self._committee_recovered and self._committed_ns >= self._until_ns and super().all_recovered()


@dataclass(frozen=True)
class Trial:
    """The outcome of one fuzzer run: which checks failed, and what the run exercised."""

    failed: tuple[str, ...]
    """The names of the checks that failed. An exception in the protocol counts as a failed check."""
    sentences: tuple[str, ...]
    """The description of the first violation of each failed check."""
    features: frozenset[str] = field(default_factory=frozenset)
    behaviours: frozenset[str] = field(default_factory=frozenset)
    deliveries: int = 0
    blocks: int = 0
    digest: str = ""
    overdue: bool = False
    """True if a handler of a step schedule did not return in time."""


def attempt(tables: Tables, protocol: type[Replica] | None = None) -> Trial:
    """Run the scenario in `tables`, and return the outcome: which checks failed and which kinds of event occurred.

    If `protocol` is given, it replaces the scenario's protocol. Raises `ScenarioError` if the scenario is invalid.
    """
    scenario = make_scenario(tables)
    observed = EpochFeatures(tables) if "epochs" in tables["consensus"] else RunFeatures(*_awaited(tables))
    try:
        result = simulate(
            scenario,
            protocol=protocol,
            observers=[observed],
            enough=observed.all_recovered,
            patience_s=patience_s(os.environ),
        )
    except KeyboardInterrupt, MemoryError:
        raise
    except Exception as error:  # any exception of a protocol is a finding
        return Trial((f"error: {type(error).__name__}",), (f"{type(error).__name__}: {error}",))
    return _make_trial(tables, result, observed)


def _awaited(tables: Tables) -> tuple[int | None, frozenset[int]]:
    """Return the time in ns at which a fuzzed scenario's faults are over, and the replicas that must commit after it.

    Byzantine and permanently crashed replicas need not commit. The time is None if the scenario expects no progress.
    """
    heal_s = tables["expect"].get("progress_after_s")
    if heal_s is None:
        return None, frozenset({-1})
    hosts = committee_size(tables) + sum(table.get("count", 1) for table in tables.get("follower", ()))
    return seconds(heal_s), frozenset(range(hosts)) - faulty_replicas(tables)


def _make_trial(tables: Tables, result: Result, observed: RunFeatures) -> Trial:
    ignored = set() if _has_idle_fault(result) else {IDLE}
    if "progress_after_s" not in tables.get("expect", {}):
        ignored.add("progress")
    if result.partial and isinstance(observed, EpochFeatures):
        ignored.add("recovery")  # the run ended early because it had recovered, perhaps before every seat had
    failed = {name: sentence for name, sentence in result.safety.failures().items() if name not in ignored}
    behaviours = frozenset(fault.behaviour for fault in result.faults if fault.behaviour and fault.effect.count)
    if isinstance(observed, EpochFeatures) and observed.is_stuck and failed.keys() <= {CATCHING_UP}:
        sentence = "recovery: no epoch that began after the faults had ended was committed by its honest voters"
        return Trial(("recovery",), (sentence,), deliveries=result.engine.deliveries, digest=result.digest)
    happened = {
        "view changes": observed.view_changes,
        "locks": observed.locks,
        "equivocations": observed.equivocations,
        "restarts": observed.restarts,
        "partitions": any(fault.kind == "partition" and fault.effect.count for fault in result.faults),
        "fetches": any(kind.startswith("fetch") for kind in result.network.by_kind),
        "adversaries": bool(behaviours),
        "orbits": "shell" in tables,
    }
    return Trial(
        tuple(failed),
        tuple(failed.values()),
        frozenset(name for name, seen in happened.items() if seen),
        behaviours,
        result.engine.deliveries,
        result.consensus.committed_blocks,
        result.digest,
    )


def _has_idle_fault(result: Result) -> bool:
    """Return True if the run has a fault that should have had an effect but had none."""
    # A fault that depends on the orbit or on randomness may affect no replica.
    certain = [fault for fault in result.faults if FAULTS[fault.kind].certain and fault.struck_s is None]
    # Only a fault that is the only one of its kind in `certain` is checked.
    alone = [fault for fault in certain if sum(fault.kind == other.kind for other in certain) == 1]
    return any(not fault.effect.count for fault in alone)
