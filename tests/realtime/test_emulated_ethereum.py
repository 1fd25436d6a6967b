"""An Ethereum client in orbit: the example that comes with Quorbit, in real and in virtual time."""

import shutil
from collections import defaultdict
from pathlib import Path
from statistics import median

import pytest

from quorbit.emulate.emulation import Emulation
from quorbit.result.model import Result
from quorbit.scenario import load_scenario
from quorbit.virtual.simulation import simulate
from quorbit.world.build import build_world
from tests.realtime.emulations import need_isolation

pytestmark = [pytest.mark.validate, pytest.mark.realtime]
NO_DELAY = """
const { subscribe } = require("node:diagnostics_channel");
for (const side of ["client", "server"]) subscribe(`net.${side}.socket`, ({ socket }) => socket.setNoDelay());
"""
"""Turns Nagle's algorithm off, as the scenario's comments do."""
OWN_MS = 40.0
"""What Lodestar may add to the time of a block: some 10 ms, and more on a busy machine."""
SLOT_S = 3.0


def spread_ms(result: Result) -> dict[tuple[str, str], float]:
    """The median time until a replica holds a block, by the places of the proposer and of the replica."""
    blocks, places = result.blocks.to_pylist(), build_world(result.scenario).delays.endpoints
    took = defaultdict(list)
    for arrival in result.arrivals.to_pylist():
        block = blocks[arrival["row"]]
        if arrival["held_ns"] is not None:
            way = places[block["proposer"]], places[arrival["replica"]]
            took[way].append((arrival["held_ns"] - block["proposed_ns"]) / 1e6)
    return {way: median(all_ms) for way, all_ms in took.items()}


@pytest.mark.skipif(
    shutil.which("lodestar") is None, reason="lodestar is not installed; scenarios/ethereum_in_orbit.toml says how"
)
def test_lodestars_blocks_take_what_a_virtual_run_says(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """And each is final with the first epoch that begins 16 to 23 slots after it."""
    need_isolation()
    (tmp_path / "no-delay.cjs").write_text(NO_DELAY)
    monkeypatch.setenv("NODE_OPTIONS", f"--require {tmp_path}/no-delay.cjs")
    scenario = load_scenario("ethereum_in_orbit")
    result = Emulation(build_world(scenario), tmp_path).run()
    assert not result.failed
    virtual_ms = spread_ms(simulate(scenario))
    received = {(way.source, way.target): way.after_ms for way in result.event_ways if way.event == "received"}
    assert len(received) == 4 * 3, "each node has proposed blocks, and all others had them"
    for way, took_ms in received.items():
        assert virtual_ms[way] - 1 < took_ms < virtual_ms[way] + OWN_MS, way
    (final,) = (each.after_ms for each in result.events if each.event == "final")
    assert final is not None
    assert 15 * SLOT_S < final.p50 / 1e3 < 24 * SLOT_S
