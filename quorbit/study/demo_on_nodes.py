"""The last part of `quorbit demo`: a few seconds on real nodes, compared with the same run in virtual time."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from quorbit.launch import LaunchError
from quorbit.launch.brokers import choose_broker
from quorbit.launch.launcher import Options, simulate_on_nodes
from quorbit.virtual.simulation import simulate
from quorbit.world.build import build_world

if TYPE_CHECKING:
    from quorbit.result.model import Result
    from quorbit.scenario import Scenario
    from quorbit.study.plan import Plan

DURATION_S: Final = 6.0
BLOCK_INTERVAL_MS: Final = 250
"""The pause between blocks. It is shorter than in the study, so that several blocks become final in `DURATION_S`."""
_VARIANT: Final = ("In orbit", "Tuned TCP")


def compare_on_nodes(plan: Plan) -> str:
    """Run a short version of the demo on real node processes, and return a sentence that compares it with a simulation.

    If that is not possible, for example without an MQTT broker, the sentence says why.
    """
    try:
        broker = choose_broker()
    except ValueError as error:
        return f"Real nodes were left out, because {error}."
    scenario = short_variant(plan)
    world = build_world(scenario)
    try:
        real = simulate_on_nodes(scenario, world, Options(broker=broker, tell=lambda sentence: None))
    except (LaunchError, OSError) as error:
        return f"Real nodes could not run on this machine: {str(error).splitlines()[0]}"
    if real.partial:
        raise KeyboardInterrupt
    return describe_comparison(real, simulate(scenario, sky=world))


def short_variant(plan: Plan) -> Scenario:
    """Return the demo's in-orbit scenario with tuned TCP, `DURATION_S` seconds and more frequent blocks."""
    committees, transports = plan.design.factors
    name = next(
        name
        for name, (committee, transport) in plan.design.variants.items()
        if (committees.levels[committee].text, transports.levels[transport].text) == _VARIANT
    )
    variant = plan.sweep.variants[name]
    consensus = variant.consensus.model_copy(update={"parameters": {"block_interval_ms": BLOCK_INTERVAL_MS}})
    return variant.model_copy(update={"duration_s": DURATION_S, "consensus": consensus})


def describe_comparison(real: Result, virtual: Result) -> str:
    """Return a sentence that compares the median finality of a run on real nodes with that of its simulation."""
    what = f"the first {DURATION_S:g} s in orbit over tuned TCP"
    ours, theirs = real.consensus.finality_ms, virtual.consensus.finality_ms
    if real.invalid is not None or ours is None or theirs is None:
        return (
            f"This machine was too busy to run {what} on real nodes in real time. "
            "Try again later with: quorbit run smoke --bus mqtt --time-scale auto"
        )
    return (
        f"On {len(real.replicas)} real node processes over {real.engine.broker}, {what} give {ours.count} blocks "
        f"with a median finality of {ours.p50:,.3f} ms, and in virtual time {theirs.p50:,.3f} ms. "
        "Connections are still cold then."
    )
