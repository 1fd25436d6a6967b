"""Both models with queues against ns-3. `tests/reference/README.md` has the method."""

import csv
import math
import tomllib
from pathlib import Path

import numpy as np
import pytest

from quorbit import Observer, simulate
from tests.ideal import make_scenario

FOLDER = Path(__file__).parents[1] / "reference" / "ns3"
DEFINITIONS = tomllib.loads((FOLDER / "cases.toml").read_text())
ROWS = list(csv.DictReader((FOLDER / "figures.csv").read_text().splitlines()))
WITH_DROPS = {row["case"] for row in ROWS if int(row["dropped_packets"])}
TOLERANCE = 0.15

pytestmark = pytest.mark.validate


class Times(Observer):
    """When each block was sent, and when each replica received and committed it."""

    def __init__(self):
        self.sent_ns, self.senders, self.arrived_ns, self.final_ns = {}, {}, {}, {}

    def sent(self, now_ns, envelope, due_ns, taken_ns):
        if (number := number_of(envelope.message)) is not None and number not in self.sent_ns:
            self.sent_ns[number], self.senders[number] = now_ns, envelope.sender

    def received(self, now_ns, replica, envelope):
        self.arrived_ns.setdefault((number_of(envelope.message), replica), now_ns)

    def committed(self, now_ns, replica, block):
        self.final_ns[block.height - 1, replica] = now_ns


def number_of(message):
    if message.kind == "data":
        return message.number
    return None if (block := message.proposes()) is None else block.height - 1


def measure(case, model):
    """Return the figures of a case by the names of their columns, and the run's result."""
    definition, times = DEFINITIONS["cases"][case], Times()
    scenario = make_scenario(DEFINITIONS["base"], [*definition["set"], f"network.model={model}"])
    result = simulate(scenario, observers=[times])
    n, (first, last) = len(result.replicas), definition["counted"]
    per_round = n if scenario.consensus.protocol.endswith("Rounds") else 1
    found = {"arrival": [], "final": []}
    for number in range(first * per_round, (last + 1) * per_round):
        sender, sent_ns = times.senders[number], times.sent_ns[number]
        others = [replica for replica in range(n) if replica != sender]
        found["arrival"] += [times.arrived_ns.get((number, replica), math.inf) - sent_ns for replica in others]
        if per_round > 1:
            received_ns = sorted(times.arrived_ns.get((number - sender + each, sender), math.inf) for each in others)
            found["final"].append(max(0, received_ns[(n + (n - 1) // 3) // 2 - 1] - sent_ns))
        elif times.final_ns:
            found["final"] += [times.final_ns[number, replica] - sent_ns for replica in range(n)]
    figures = {f"{name}_p{p}": np.percentile(ns, p) / 1e6 for name, ns in found.items() if ns for p in (50, 90)}
    return figures, result


def errors(case, figures):
    """Return by what share each figure lies outside the range of ns-3's senders."""
    rows, found = [row for row in ROWS if row["case"] == case], {}
    assert figures.keys() == {name for name, value in rows[0].items() if name[-4:-2] == "_p" and value}
    for name, own_ms in figures.items():
        theirs = sorted(float(row[name]) for row in rows)
        found[name] = own_ms / min(max(own_ms, theirs[0]), theirs[-1]) - 1
        print(f"{case}, {name}: {own_ms:,.0f} ms; ns-3 {theirs[0]:,.0f} to {theirs[-1]:,.0f}; {found[name]:+.1%}")
    return found


@pytest.mark.parametrize("model", ["full", "links"])
@pytest.mark.parametrize("case", [case for case in DEFINITIONS["cases"] if case not in WITH_DROPS])
@pytest.mark.ci_cases("*_pbft_2mbit-*", "*rotation*", "*dag*-full", "stations*-full")
def test_times_are_near_those_of_ns3(case, model):
    figures, result = measure(case, model)
    assert result.network.link_drops == 0
    assert max(map(abs, errors(case, figures).values())) <= TOLERANCE


@pytest.mark.parametrize("model", ["full", "links"])
@pytest.mark.parametrize("case", sorted(WITH_DROPS))
@pytest.mark.ci_cases("*-full")
def test_where_buffers_overflow_the_slowest_are_too_fast_and_the_run_says_so(case, model):
    figures, result = measure(case, model)
    assert -0.6 < errors(case, figures)["arrival_p90"] < -0.4
    assert "full_buffers" in [each.kind for each in result.caveats]
