"""Tells lasers from other links in the targets of faults on messages, because a laser also relays."""

from collections.abc import Iterator
from copy import replace
from typing import Final

import numpy as np

from quorbit.network.arrays import IntArray
from quorbit.network.delivery.faults import Losing
from quorbit.network.space.isl import pairs_in
from quorbit.network.space.link_names import between_replicas, joins_satellites
from quorbit.network.space.links import Topology
from quorbit.scenario import Fault, Scenario
from quorbit.scenario.fault_kinds import FAULTS, is_loss_on_lasers
from quorbit.scenario.features import Feature, features_of
from quorbit.scenario.merge.key_sources import with_derived
from quorbit.scenario.mistakes import Mistake
from quorbit.world.fault_targets import Directory

_SAMPLES_S: Final = range(0, 5_760, 720)
"""Times around a low orbit. Lasers between planes are off near the poles, so one moment does not show them all."""


class Lasers:
    """Finds out which targets are lasers."""

    def __init__(self, directory: Directory, topology: Topology | None) -> None:
        self._directory = directory
        self._topology = topology
        self._linked: dict[int, IntArray] = {}

    def include(self, target: str) -> bool:
        """Return True if a laser joins the ends of `target` at some time of an orbit."""
        if self._topology is None or not joins_satellites(target):
            return False
        index = self._topology.constellation.endpoints.index
        pairs = [sorted(map(index, link)) for link in self._directory.resolve([target]).links]
        wanted = np.array(sorted(pairs), dtype=np.int64).reshape(-1, 2)
        return any(pairs_in(wanted, self._linked_at(self._topology, at_s)).any() for at_s in _SAMPLES_S)

    def _linked_at(self, topology: Topology, at_s: int) -> IntArray:
        if at_s not in self._linked:
            self._linked[at_s] = topology.links_at(at_s).isl
        return self._linked[at_s]

    def join_hosts_instead(self, target: str) -> bool:
        """Return True for a link between satellites that is no laser, and has hosts at both ends."""
        return joins_satellites(target) and bool(self._directory.resolve([target]).pairs) and not self.include(target)


def with_lossy_lasers(scenario: Scenario, lasers: Lasers) -> Scenario:
    """Return a copy in which a loss has either only lasers as its targets, or none.

    The lasers of a loss that has other targets too become a further fault. Satellites without a laser between them
    stand for their hosts.
    """
    if not any(is_loss_on_lasers(each.kind, each.targets) for each in scenario.active_faults):
        return scenario
    faults, further = [], list[Fault]()
    for fault in scenario.fault:
        own, *others = _split(fault, lasers) if fault.kind == Losing.name and not fault.idle else [fault]
        faults.append(own)
        further += others
    # Loading puts the dishes' faults last, and a stored scenario must keep the numbers of the others.
    dishes = next((number for number, fault in enumerate(faults) if fault.of_dish), len(faults))
    return with_derived(scenario, fault=(*faults[:dishes], *further, *faults[dishes:]))


def _split(loss: Fault, lasers: Lasers) -> list[Fault]:
    names = tuple(between_replicas(name) if lasers.join_hosts_instead(name) else name for name in loss.targets)
    parts = tuple(name for name in names if not joins_satellites(name)), tuple(filter(joins_satellites, names))
    return [loss if part == loss.targets else replace(loss, target=part) for part in parts if part]


def laser_mistakes(scenario: Scenario, lasers: Lasers) -> Iterator[Mistake]:
    """Yield a mistake for each link between satellites on which a fault on messages cannot act as it says."""
    for number, fault in enumerate(scenario.fault):
        if FAULTS[fault.kind].harms == "messages" and not fault.idle:
            for target in filter(joins_satellites, fault.targets):
                if text := _describe_mistake(scenario, fault, target, lasers):
                    yield Mistake(("fault", number, "target"), text, target)


def _describe_mistake(scenario: Scenario, fault: Fault, target: str, lasers: Lasers) -> str:
    is_loss = fault.kind == Losing.name
    if not lasers.include(target):
        is_idle = is_loss and not lasers.join_hosts_instead(target)  # other kinds get the usual error
        return "affects nothing: it is no laser, and lacks a replica at one end" if is_idle else ""
    remedy = f'for only the messages between the replicas at its ends, write "{between_replicas(target)}"'
    if not is_loss:
        return f"is a laser, and {fault.kind} would spare all that it relays; {remedy}"
    if Feature.STORE_AND_FORWARD in features_of(scenario):
        return f"is a laser, and a relay that drops stored messages is not modelled; use an outage, or {remedy}"
    return ""
