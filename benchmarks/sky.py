"""Benchmarks of the CPU time and memory of very large constellations with their links, each in its own process.

`python -m benchmarks.sky million/1m` prints the figures of one scenario as JSON.
"""

import json
import subprocess
import sys
from copy import replace
from pathlib import Path
from time import process_time

from quorbit.analysis.block_propagation import delays_from
from quorbit.scenario import load_scenario
from quorbit.world.build import build_world

_LATER_S = range(15, 90, 15)
_BLOCKS = 3


def measure() -> dict[str, float]:
    """Measure the million-satellite figures, and return them by their keys in `figures.FIGURES`."""
    million, fewer = costs("million/1m"), costs("million/100k")
    whole_s = [one["first_s"] + one["step_s"] + one["block_s"] for one in (million, fewer)]
    return {
        "million-first": million["first_s"],
        "million-step": million["step_s"],
        "million-block": million["block_s"],
        "million-memory": million["memory_mib"],
        "million-growth": (whole_s[0] / million["satellites"]) / (whole_s[1] / fewer["satellites"]),
    }


def costs(scenario: str) -> dict[str, float]:
    """Measure the cost of a scenario's constellation, without its committee, in a subprocess.

    The result has the CPU seconds of the first step (positions, links and link lengths), of each later step, and of
    propagating one block to all satellites. It also has the peak memory and the number of satellites.
    """
    command = [sys.executable, "-m", "benchmarks.sky", scenario]
    found: dict[str, float] = json.loads(subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True).stdout)
    return found


def _costs(name: str) -> dict[str, float]:
    scenario = replace(load_scenario(name), committee=())
    began_s = process_time()
    world = build_world(scenario)
    assert world.topology is not None
    assert world.constellation is not None
    assert len(world.topology.links_at(0.0).isl) > len(world.constellation)
    first_s = process_time() - began_s
    for at_s in _LATER_S:
        world.topology.links_at(at_s)
    step_s = (process_time() - began_s - first_s) / len(_LATER_S)
    ways = delays_from(world, [world.constellation.endpoints[0]]).mesh(0).ways
    block_s = []
    for node in range(_BLOCKS):
        begun_s = process_time()
        delay_ns, _ = ways.arrivals(node)
        block_s.append(process_time() - begun_s)
        assert (delay_ns[: len(world.constellation)] >= 0).all(), "a block that does not arrive measures nothing"
    # `getrusage` is not used, because its peak includes the memory of the parent process.
    peak_kib = int(Path("/proc/self/status").read_text().partition("VmHWM:")[2].split()[0])
    return {
        "satellites": len(world.constellation),
        "first_s": first_s,
        "step_s": step_s,
        "block_s": min(block_s),
        "memory_mib": peak_kib / 1024,
    }


if __name__ == "__main__":
    print(json.dumps(_costs(sys.argv[1])))
