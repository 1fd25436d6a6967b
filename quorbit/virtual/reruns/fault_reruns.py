"""Repeats a whole run without some of its faults, within a budget.

Costs are counted in events, so that the answer is the same on every machine.
"""

from collections.abc import Mapping
from contextlib import redirect_stdout
from io import StringIO
from math import inf
from typing import Final

from quorbit.diagnosis.fault_cost import FaultCost
from quorbit.network.arrays import SECOND_NS
from quorbit.network.spreading.gossip import Gossip
from quorbit.node.external.command import command_of
from quorbit.result.build_result import build_result
from quorbit.result.compared_figures import list_figures
from quorbit.result.fault_findings import (
    DRAWS,
    MANY_FAULTS,
    Faults,
    FiguresWithout,
    can_rerun_faults,
    judge_faults,
    list_acting_faults,
    may_be_random,
)
from quorbit.result.model import Result
from quorbit.scenario.assumptions.limits import with_changes, without_faults
from quorbit.scenario.name_lookup import Places
from quorbit.virtual.assemble import Machine
from quorbit.virtual.reruns.first_blocks import rerun_until
from quorbit.world.build import World, build_world

BUDGET: Final = 400_000
"""The events that all reruns together may cost: about ten CPU seconds."""

# Costs, as multiples of an event that the clock schedules. They fit the examples within a factor of about two.
_DELIVERY: Final = 0.3
_PROGRAM_DELIVERY: Final = 10.0
_SIGNED_MESSAGE: Final = 7.5
_SATELLITE_UPDATE: Final = 0.2
_SATELLITE_ROUTE: Final = 0.01
_RESULT: Final = 2_500.0


def measure_fault_costs(result: Result, *, forced: bool) -> list[FaultCost] | None:
    """Return the reruns that fit into the budget; None if there are none. `forced` ignores the budget."""
    acting = list_acting_faults(result)
    if not acting or not can_rerun_faults(result):
        return None
    reruns = _FaultReruns(result, inf if forced else BUDGET)
    figures_without: FiguresWithout = reruns.figures_without
    if len(acting) >= MANY_FAULTS and (together := figures_without(acting)):
        reruns.expect_at_most_the_run()
        if not reruns.can_afford(len(acting) / 2):
            figures_without = {acting: together}.get
    findings = judge_faults(result, figures_without)
    own = {each.key: each.value for each in list_figures(result)}
    needs_draws = any(cost.changes and may_be_random(result, cost) for cost in findings.all_costs)
    if needs_draws and reruns.figures_without((), 1) != own:  # if it repeats the run, the network is not random
        for draw in range(2, DRAWS + 1):
            reruns.figures_without((), draw)
    return [FaultCost(without=list(faults), figures=figures) for (faults, _), figures in reruns.made.items()] or None


class _FaultReruns:
    def __init__(self, result: Result, budget: float) -> None:
        scenario, engine = result.scenario, result.engine
        self._scenario, self._left = scenario, budget
        self._satellites = sum(map(Places(scenario).satellites, scenario.shell))
        self._gossiping = result.committee_size * (scenario.network.dissemination == Gossip.name)
        """The hosts that need their routes for a single block. Other senders' routes cost less than their messages."""
        self._delivery = _DELIVERY if command_of(scenario.consensus.protocol) is None else _PROGRAM_DELIVERY
        self._run_cost = self._cost(engine.deliveries, engine.signatures_verified, engine.virtual_s)
        self._expected = self._run_cost
        self._world: World | None = None
        self.made: dict[tuple[Faults, int], Mapping[str, float]] = {}
        """The figures of each rerun that was not given up, by its faults and its draw; empty if it failed."""

    def can_afford(self, reruns: float) -> bool:
        return reruns * self._expected <= self._left

    def expect_at_most_the_run(self) -> None:
        """Prepare for single removals. Most resemble the run, which is cheap if its faults stop or slow the chain."""
        self._expected = min(self._expected, self._run_cost)

    def figures_without(self, faults: Faults, draw: int = 0) -> Mapping[str, float] | None:
        if (faults, draw) not in self.made and self.can_afford(1):
            try:
                with redirect_stdout(StringIO()):  # the run itself has shown what a protocol prints
                    figures = self._rerun(faults, draw)
            except Exception:  # whatever it is, it must not cost the user a finished run
                figures = {}
            if figures is not None:
                self.made[faults, draw] = figures
        return self.made.get((faults, draw))

    def _rerun(self, faults: Faults, draw: int) -> Mapping[str, float] | None:
        """Return None if the budget ran out, and no figures if the memory reached its limit."""
        scenario = with_changes(self._scenario, without_faults(faults))
        self._world = build_world(scenario, before=self._world, to_run=False, warn=False)
        machine, report = rerun_until(self._world, lambda machine: self._spent(machine) > self._left, draw)
        self._expected = self._spent(machine)
        self._left -= self._expected
        if report.partial:
            return None if self._left < 0 else {}
        rerun = build_result(machine.setup, machine.watch, machine.mempool, report)
        return {each.key: each.value for each in list_figures(rerun)}

    def _spent(self, machine: Machine) -> float:
        clock = machine.clock
        return clock.scheduled + self._cost(clock.delivered, machine.notary.verifications, clock.now_ns / SECOND_NS)

    def _cost(self, deliveries: int, signed_messages: int, virtual_s: float) -> float:
        """Return the part of a run's cost that its result also shows."""
        network = self._scenario.network
        updates = min(virtual_s / network.update_interval_s, signed_messages)  # idle routes cost nothing
        messages = self._delivery * deliveries + _SIGNED_MESSAGE * signed_messages
        tables = min(1 + virtual_s // network.reconfiguration_interval_s, signed_messages)
        routes = _SATELLITE_ROUTE * self._gossiping * tables
        return _RESULT + messages + self._satellites * (_SATELLITE_UPDATE * updates + routes)
