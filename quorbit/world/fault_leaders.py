"""Puts replicas in place of the fault target "leader". `quorbit.virtual.leader_search` finds them.

Unlike a drawn target, the leader never enters the scenario: a stored run that is changed may have another leader.
"""

from collections.abc import Iterator, Mapping
from copy import replace
from typing import NamedTuple

from quorbit.run_warnings import Kind, RunWarning
from quorbit.scenario import Fault, Scenario
from quorbit.scenario.merge.key_sources import with_derived
from quorbit.scenario.models import LEADER


class Leader(NamedTuple):
    """The proposers on both sides of the time at which a fault begins, in a run without that fault."""

    replica: int | None
    """The first one from then on; None if no further block is proposed."""
    previous: int | None = None
    """The last one before; None if there is none, or if that is not known."""


FaultLeaders = Mapping[int, Leader]
"""The leader of each fault on the leader, by the fault's number."""


def with_named_leaders(scenario: Scenario, leaders: FaultLeaders) -> Scenario:
    """Return a copy whose faults name their leader as a replica. A fault whose leader is not known becomes idle."""
    if not any(fault.is_on_leader for fault in scenario.fault):
        return scenario
    faults = tuple(_named(fault, leaders.get(number)) for number, fault in enumerate(scenario.fault))
    return with_derived(scenario, fault=faults)


def _named(fault: Fault, leader: Leader | None) -> Fault:
    if not fault.is_on_leader:
        return fault
    if leader is None or leader.replica is None:
        return replace(fault, count=0, share=None)
    names = (f"replica/{leader.replica}" if name == LEADER else name for name in fault.targets)
    return replace(fault, target=tuple(dict.fromkeys(names)))


def leader_warnings(scenario: Scenario, leaders: FaultLeaders) -> Iterator[RunWarning]:
    """Yield a warning for each fault on the leader that is idle."""
    for number, fault in enumerate(scenario.fault):
        if fault.is_on_leader and number not in leaders:
            yield RunWarning(
                Kind.UNKNOWN_LEADER,
                f"fault[{number}]",
                f"fault[{number}] is left out here, because only a run shows which replica leads",
            )
        elif fault.is_on_leader and leaders[number].replica is None:
            yield RunWarning(
                Kind.UNKNOWN_LEADER,
                f"fault[{number}]",
                f"fault[{number}] changes nothing: no block is proposed between {fault.begin_s:g} s and the end of the"
                " run, so the leader is not known",
            )
