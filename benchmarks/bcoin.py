"""Compares eight real bcoin nodes, emulated on Starlink's first shell, with a simulation of the same network.

`python -m benchmarks.bcoin` installs bcoin with npm into a temporary folder. Node 0 mines a block every two seconds,
and finally two nodes mine at once. The table gives three times until each node has a block: the propagation delay, the
time in a simulation where blocks are announced and then requested as in Bitcoin, and bcoin's time.
"""

import json
import subprocess
from collections import Counter, defaultdict
from pathlib import Path
from statistics import median
from tempfile import TemporaryDirectory
from typing import Any, Final

from benchmarks.links import SHELL
from quorbit.emulate.emulation import Emulation
from quorbit.emulate.emulation_result import EmulationResult
from quorbit.scenario import make_scenario
from quorbit.virtual.simulation import simulate
from quorbit.world.build import build_world

NODES: Final = 8
BLOCKS: Final = 10
FIRST_S: Final = 12
"""Time that the nodes have to find each other."""
_PACKAGE: Final = {"private": True, "dependencies": {"bcoin": "1.0.2"}, "overrides": {"leveldown": "6.1.1"}}


def tables(**more: Any) -> dict[str, Any]:
    """Return the scenario tables that the emulation and the simulation share, with the tables in `more` added."""
    return {
        "duration_s": FIRST_S + 2 * BLOCKS + 6,
        "committee": [{"on": "s1", "select": "spread", "count": NODES}],
        "shell": [SHELL],
        "network": {"model": "latency"},
        **more,
    }


def run_bcoin(folder: Path) -> EmulationResult:
    """Install bcoin in `folder`, run the nodes under emulation, and return the result with their block events."""
    (folder / "package.json").write_text(json.dumps(_PACKAGE))
    (folder / "node.js").write_bytes(Path(__file__).with_name("bcoin_node.js").read_bytes())
    subprocess.run(
        ["npm", "install", "--ignore-scripts", "--no-audit", "--no-fund", "--silent"], cwd=folder, check=True
    )
    first = f"{{start+{FIRST_S}}}"
    program = {
        "name": "bcoin",
        "command": ["node", str(folder / "node.js"), "{number}", "{address}", "{all}", first, str(BLOCKS)],
        "environment": {"NODE_BACKEND": "js"},  # without a compiler
        "event": [
            {"name": name, "pattern": f"^{name} (?P<block>\\w+) at (?P<ms>.+)", "key": "block", "time_s": "ms / 1000"}
            for name in ("mined", "has")
        ],
    }
    result = Emulation(build_world(make_scenario(tables(program=[program]))), folder).run()
    assert not result.failed, f"bcoin failed: see {folder}"
    return result


def run_virtual() -> list[float]:
    """Simulate announce-and-request gossip, and return the median time in ms until each replica receives a block of
    replica 0."""
    gossip = {"peers": NODES - 1, "push": 0, "lazy": NODES - 1}
    network = {"model": "latency", "dissemination": "gossip", "gossip": gossip}
    consensus = {"protocol": "longest_chain", "parameters": {"block_interval_s": 2}}
    more = {"network": network, "consensus": consensus, "workload": {"transactions_per_s": 0}}
    result = simulate(make_scenario(tables(**more) | {"duration_s": 600}))
    blocks, arrivals = result.blocks.to_pylist(), result.arrivals.to_pylist()
    took: dict[int, list[float]] = defaultdict(list)
    for each in arrivals:
        block = blocks[each["row"]]
        if block["proposer"] == 0 and each["held_ns"] is not None:
            took[each["replica"]].append((each["held_ns"] - block["proposed_ns"]) / 1e6)
    return [median(took[replica]) for replica in range(NODES)]


def main() -> None:
    """Print the table."""
    with TemporaryDirectory(prefix="quorbit-bcoin-") as folder:
        result = run_bcoin(Path(folder))
    virtual_ms = run_virtual()
    print(f"{'ms until a block of node 0 is there':<40}{'light':>9}{'virtual':>9}{'bcoin':>9}")
    of_node_0 = [way for way in result.event_ways if way.source == result.event_ways[0].source]
    for node, way in enumerate(of_node_0, start=1):
        print(f"{way.target:<40}{way.network_ms:>9.1f}{virtual_ms[node]:>9.1f}{way.after_ms:>9.1f}")
    events = result.log_events.to_pylist()
    last = [each["key"] for each in events if each["event"] == "mined"][-2:]
    sides = Counter(each["key"] for each in events if each["event"] == "has" and each["key"] in last)
    print(f"two blocks at once: {' nodes follow one, '.join(map(str, sides.values()))} the other")


if __name__ == "__main__":
    main()
