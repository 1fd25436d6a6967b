"""Finds out whether nodes in real time get store and forward wrong, because each of them books contacts for itself.

A contact plan does not tell: that depends on the messages. So a trial run checks the first ones before the nodes
start, and the nodes' traces are checked afterwards, which also covers later contacts and the load of a served chain.
"""

from __future__ import annotations

import os
from collections import defaultdict
from contextlib import redirect_stdout, suppress
from dataclasses import replace
from io import StringIO
from typing import TYPE_CHECKING, Final

from quorbit.network.delivery.store_and_forward import StoreAndForward
from quorbit.node.contract import ProtocolError
from quorbit.node.user_files.file_use import RefusedWriteError
from quorbit.node.watchdog import patience_s, watched
from quorbit.scenario.files.code_files import CodeFiles
from quorbit.scenario.mistakes import Mistake
from quorbit.virtual.assemble import assemble
from quorbit.virtual.unasked_runs import leaving_no_trace

if TYPE_CHECKING:
    from quorbit.network.delivery.channel import Channel
    from quorbit.world.run_settings import Setup

NOTABLE_SHARE: Final = 0.1
"""A message is early if it lacks this share of its delay, and also more than `mqtt.lateness_budget_ms`."""
TOLERATED_SHARE: Final = 0.01
"""The share of messages that may be early, as so many may be late."""
TRIAL_MESSAGES: Final = 3_000
_SLICE, _MAX_SLICES = 250, 400
"""The number of events between two checks of the trial run, and the limit on those checks."""


class EarlyArrivals:
    """Counts the messages of a `channel` that arrive early if each sender has the contacts to itself."""

    def __init__(self, setup: Setup, channel: Channel) -> None:
        self.messages = self.early = 0
        if not isinstance(channel, StoreAndForward):
            return
        self._setup, self._rules = setup, channel.rules
        self._budget_ns = setup.scenario.mqtt.lateness_budget_ms * 1e6
        self._shared, self._own = self._new_channel(), defaultdict[int, StoreAndForward](self._new_channel)
        channel.on_message = self._compare

    def _new_channel(self) -> StoreAndForward:
        """Return an idle network without random effects. It has the partitions, after which messages come in bursts."""
        config, endpoints = self._setup.config, len(self._rules.plan.members)
        faults = [(spec, spec.fault(endpoints, config.rng)) for spec in config.conditions.faults]
        return StoreAndForward(self._rules, [(spec, fault) for spec, fault in faults if fault.divides])

    def _compare(self, source: int, target: int, size_bytes: int, now_ns: int) -> None:
        end_ns = self._rules.duration_ns
        arrivals_ns = (each.carry_one(source, target, size_bytes, now_ns) for each in (self._shared, self._own[source]))
        shared_ns, own_ns = (min(at_ns, end_ns) if at_ns >= 0 else end_ns for at_ns in arrivals_ns)
        self.messages += 1
        self.early += shared_ns - own_ns > max(self._budget_ns, NOTABLE_SHARE * (shared_ns - now_ns))

    @property
    def problem(self) -> str | None:
        """Why the times of real-time nodes are wrong; None if they are right."""
        if self.early <= TOLERATED_SHARE * self.messages:
            return None
        return (
            f"{100 * self.early / self.messages:.0f} % of messages must queue behind those of other senders for a"
            " contact, which nodes in real time cannot know; use the stepped clock, on one machine"
        )


def refuse_shared_contacts(setup: Setup) -> None:
    """Raise `ScenarioError` if the first messages of a simulation show that nodes in real time would be early."""
    scenario, application = setup.scenario, setup.scenario.application
    if setup.config.conditions.storage is None or (application is not None and application.is_external):
        return
    problem = None
    # The nodes report a protocol's error, and show what it prints.
    with (
        suppress(RefusedWriteError, ProtocolError),
        redirect_stdout(StringIO()),
        leaving_no_trace(CodeFiles.of(scenario), shares_modules=True),
    ):
        problem = _run_trial(setup).problem
    if problem is not None:
        raise scenario.error([Mistake(("mqtt", "clock"), problem, scenario.mqtt.clock or "model")])


def _run_trial(setup: Setup) -> EarlyArrivals:
    compute = setup.scenario.compute.model_copy(update={"signatures": "modelled"})
    world = replace(setup.world, scenario=setup.scenario.model_copy(update={"compute": compute}))
    run = assemble(world, batch_votes=False)
    arrivals = EarlyArrivals(setup, run.messaging.channel)
    try:
        with watched(run.hosts, patience_s(os.environ)):
            for _ in range(_MAX_SLICES):
                if not run.clock.run(setup.config.duration_ns, _SLICE) or arrivals.messages >= TRIAL_MESSAGES:
                    break
    finally:
        for host in run.hosts:
            host.close()
    return arrivals
