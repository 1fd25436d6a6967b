"""A protocol's declared pace is the pace of its runs, and everything that needs a block interval reads it."""

from typing import Annotated

import msgspec
import pytest

from quorbit import load_scenario, simulate
from quorbit.consensus.pace import pace_keys, pace_of, units_per_s
from quorbit.node.protocol_registry import BUILT_IN, load_protocol
from quorbit.protocol import PACE, ProtocolFacts, Replica
from quorbit.world.build import build_world
from quorbit.world.run_settings import scenario_pace
from tests.ideal import make_scenario


@pytest.mark.parametrize("name", BUILT_IN)
def test_finality_takes_the_declared_number_of_blocks(name):
    protocol = load_protocol(name)
    key = pace_keys(protocol)[0]
    consensus = {"protocol": name, "delta_ms": 100, "parameters": {key: 2 * units_per_s(key)}}
    tables = {
        "consensus": consensus,
        "committee": [{"on": "laboratory", "count": 6}],
        "network": {"model": "fixed", "delay_ms": 10},
        "compute": {"signatures": "modelled"},
        "workload": {"transactions_per_s": 10},
    }
    pace = scenario_pace(make_scenario(tables), protocol)
    result = simulate(make_scenario(tables | {"duration_blocks": pace.least_blocks}))
    assert result.scenario.duration_s == 2 * pace.least_blocks
    assert not result.consensus.view_changes
    assert 1 + result.consensus.finality_ms.p50 / 2000 == pytest.approx(pace.finality_blocks, rel=0.4)


def test_a_protocol_marks_its_pace_or_uses_a_usual_name():
    class Marked(Replica):
        facts = ProtocolFacts(name="marked", finality_blocks=9)
        Parameters = msgspec.defstruct("Parameters", [("tick_us", Annotated[float, PACE], 2500), ("slot_ms", int, 9)])

    class Unmarked(Replica):
        facts = ProtocolFacts(name="unmarked")
        Parameters = msgspec.defstruct("Parameters", [("block_interval_s", str, "x"), ("round_interval_ms", int, 40)])

    paces = [pace_of(each, each.Parameters(), 100) for each in (Marked, Unmarked)]
    assert [(each.key, each.interval_s, each.finality_blocks) for each in paces] == [
        ("tick_us", 0.0025, 9),
        ("round_interval_ms", 0.04, 1),
    ]


def test_slots_count_as_blocks():
    assert load_scenario("ethereum", ["duration_blocks=200"]).duration_s == 2400
    three_days = load_scenario("ethereum", ["duration_s=259200"])
    assert len(build_world(three_days).hosts) == 100, "the memory guard lets it pass"
