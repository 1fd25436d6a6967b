"""Splits a run's finality as its page does, and measures what a limit costs by a second whole run."""

from quorbit import simulate
from quorbit.report.page.time_bars import finality_bar
from quorbit.scenario.assumptions.limits import find_lifts, with_changes
from quorbit.scenario.checks.protocol import load_scenario_protocol


def shown_parts(result):
    """Return the parts of the page's bar in ms, by their labels."""
    return {part["called"]: part["ms"] for part in finality_bar(result)}


def gain_without(result, limit):
    """Return by how many ms the median finality falls in a whole run without this limit."""
    lifts = find_lifts(result.scenario, load_scenario_protocol(result.scenario))
    lifted = simulate(with_changes(result.scenario, lifts[limit]))
    return result.consensus.finality_ms.p50 - lifted.consensus.finality_ms.p50
