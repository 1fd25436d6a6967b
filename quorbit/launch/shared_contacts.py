"""Finds out whether nodes in real time get store and forward wrong, because each of them books contacts for itself.

A contact plan does not tell: that depends on the messages. So a trial run checks the first ones before the nodes
start, and the nodes' traces are checked afterwards, which also covers later contacts and the load of a served chain.
"""

import os
from contextlib import redirect_stdout, suppress
from copy import replace
from io import StringIO
from typing import Final

from quorbit.network.delivery.channel import Channel
from quorbit.network.delivery.early_arrivals import EarlyArrivals
from quorbit.node.contract import ProtocolError
from quorbit.node.user_files.file_use import RefusedWriteError
from quorbit.node.watchdog import patience_s, watched
from quorbit.scenario.files.code_files import CodeFiles
from quorbit.scenario.mistakes import Mistake
from quorbit.virtual.assemble import assemble
from quorbit.virtual.unasked_runs import leaving_no_trace
from quorbit.world.run_settings import Setup

TRIAL_MESSAGES: Final = 3_000
_SLICE, _MAX_SLICES = 250, 400
"""The number of events between two checks of the trial run, and the limit on those checks."""


def count_early_arrivals(setup: Setup, channel: Channel) -> EarlyArrivals:
    config = setup.config
    return EarlyArrivals(channel, config.conditions.faults, config.rng, setup.scenario.mqtt.lateness_budget_ms)


def refuse_shared_contacts(setup: Setup) -> None:
    """Raise `ScenarioError` if the first messages of a simulation show that nodes in real time would be early."""
    scenario, application = setup.scenario, setup.scenario.application
    if setup.world.network.contacts is None or (application is not None and application.is_external):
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
    compute = replace(setup.scenario.compute, signatures="modelled")
    world = replace(setup.world, scenario=replace(setup.scenario, compute=compute))
    run = assemble(world, batch_votes=False)
    arrivals = count_early_arrivals(setup, run.messaging.channel)
    try:
        with watched(run.hosts, patience_s(os.environ)):
            for _ in range(_MAX_SLICES):
                if not run.clock.run(setup.config.duration_ns, _SLICE) or arrivals.messages >= TRIAL_MESSAGES:
                    break
    finally:
        for host in run.hosts:
            host.close()
    return arrivals
