"""Follows the replicas of an algorithm without a chain: when its run ends, and whether all of them have finished."""

from collections.abc import Callable
from copy import replace
from typing import Final

from quorbit.checks.invariants import Verdict, Violation, not_applicable
from quorbit.consensus.messages import Block
from quorbit.consensus.types import ReplicaId
from quorbit.network.arrays import NEVER_NS, IntArray
from quorbit.node.contract import BreachError
from quorbit.node.trace_observers import Observer
from quorbit.node.wire import Envelope
from quorbit.scenario.quantities import in_short
from quorbit.world.run_settings import Setup

PROGRESS: Final = "progress"
_MOST_NAMED: Final = 6


class FinishLog(Observer):
    """An observer that keeps the time at which each honest replica first finished. A later crash does not undo that.

    A run waits for every honest replica, until it has finished or is down for the rest of the run. So a replica that
    will restart in time is waited for: otherwise a crash would make an algorithm look faster, and hide its recovery.
    """

    def __init__(self, setup: Setup) -> None:
        self.end_ns: int | None = None
        """The time at which the run is complete, as far as is known. Another replica's finish may bring it forward."""
        self.on_end: Callable[[int], None] = lambda end_ns: None
        """Called with each new value of `end_ns`."""
        self.last_sent_ns: int | None = None
        self._honest, self._duration_ns = setup.honest, setup.config.duration_ns
        self._finished_ns: dict[int, int] = {}
        self._gone_ns: dict[int, int] = {}
        """The time of the crash from which a replica does not return before the scenario's length is over."""
        planned = setup if setup.observed_down is None else replace(setup, observed_down=None)
        for replica in self._honest:
            for begin_ns, end_ns in planned.down[replica]:
                if begin_ns <= self._duration_ns and (end_ns is None or end_ns >= self._duration_ns):
                    self._gone_ns[replica] = begin_ns
        self._awaited = set(self._honest) - self._gone_ns.keys()

    def finished(self, now_ns: int, replica: ReplicaId) -> None:
        # A busy CPU may be ahead of the run's clock, and so beyond its end.
        if replica not in self._honest or replica in self._finished_ns or now_ns > self._duration_ns:
            return
        self._finished_ns[replica] = now_ns
        self._awaited.discard(replica)
        if not self._awaited:
            times_ns = self._finished_ns, self._gone_ns
            self.end_ns = max(min(each.get(host, NEVER_NS) for each in times_ns) for host in self._honest)
            self.on_end(self.end_ns)

    def sent(self, now_ns: int, envelope: Envelope, due_ns: IntArray, taken_ns: int) -> None:
        self.last_sent_ns = max(now_ns, self.last_sent_ns or 0)

    def committed(self, now_ns: int, replica: ReplicaId, block: Block) -> None:
        raise BreachError("emitted Committed, but its facts have chainless=True; remove one of them")

    def times_ns(self, until_ns: int) -> list[int]:
        """Return the times up to `until_ns` at which replicas finished."""
        return [at_ns for at_ns in self._finished_ns.values() if at_ns <= until_ns]

    def unfinished(self, until_ns: int) -> list[int]:
        """Return the honest replicas that had not finished by `until_ns`, including those that had crashed."""
        return sorted(each for each in self._honest if self._finished_ns.get(each, NEVER_NS) > until_ns)

    def awaited(self, until_ns: int) -> list[int]:
        """Return the replicas for which the run was still waiting at `until_ns`."""
        return [each for each in self.unfinished(until_ns) if self._gone_ns.get(each, NEVER_NS) > until_ns]

    def verdict(self, until_ns: int, *, expected: bool, stopped_early: bool) -> Verdict:
        """Check that all replicas have finished if any has. If progress is not `expected`, check that not all have."""
        finished, awaited = len(self.times_ns(until_ns)), self.awaited(until_ns)
        detail = f"{finished:,} of {len(self._honest):,} honest replicas finished"
        is_complete = bool(finished) and not awaited
        if stopped_early and not is_complete:
            return not_applicable(PROGRESS, "liveness", f"the run was stopped when {detail}")
        if not expected:
            violations = ("the replicas finished, but the scenario expects no progress",) if is_complete else ()
            return Verdict(PROGRESS, "liveness", not is_complete, f"{detail}, not all expected", violations)
        if not finished:
            return not_applicable(PROGRESS, "liveness", "no replica finished")
        if is_complete:
            return Verdict(PROGRESS, "liveness", True, detail)
        sentence = f"only {detail}, and not {name_replicas(awaited)}"
        first = Violation(check=PROGRESS, sentence=sentence, at_s=None, replicas=awaited, blocks=())
        return Verdict(PROGRESS, "liveness", False, detail, (sentence,), first)


def name_replicas(replicas: list[int]) -> str:
    return f"replica{'s' if replicas[1:] else ''} {in_short(replicas, _MOST_NAMED)}"
