"""Benchmarks of real chains in orbit, whose time goes to links and routes."""

from benchmarks.engine import WITHOUT_QUEUES, run_command
from benchmarks.realistic import STARLINK
from benchmarks.trees import Tree

_DISH = (
    "constellation=starlink",
    WITHOUT_QUEUES,
    "ground_stations=['Sydney']",
    "ground_station=[{name='Perth',dish='starlink'}]",
    "committee.1={name='mine',on='ground',select=['gs/Perth']}",
)
_WHOLE_ORBIT = ("duration_s=5700", "consensus.parameters.block_interval_ms=29000", "consensus.delta_ms=30000")
_TWO_VARIANTS = """
import sys, time
from quorbit import load_scenario, simulate
for size in (30000, 60000):
    began_s = time.process_time()
    simulate(load_scenario("cardano", [*sys.argv[1:], f"workload.block_bytes={size}"]))
    print(time.process_time() - began_s)
"""


def _in_orbit(constellation: str, rate_gbps: float, tables: int = 1) -> list[str]:
    """Return the settings that move a preset. Lasers get the hosts' rate, so that all baselines do the same work."""
    moves = [f"committee.{table}.{key}" for table in range(tables) for key in ("on=orbit", "select=random")]
    return [f"constellation={constellation}", WITHOUT_QUEUES, f"network.isl_rate_gbps={rate_gbps}", *moves]


def chains_in_orbit(tree: Tree) -> dict[str, float]:
    commands = {
        "bitcoin-filed": ("bitcoin", *_in_orbit("starlink", 0.02, tables=2)),
        "cardano-dish": ("cardano", *_DISH),
        "cardano-filed": ("cardano", *_in_orbit("starlink", 0.1)),
        "cardano-flown": ("cardano", *_in_orbit("starlink_2026", 0.1)),
    }
    return {name: run_command(*words, tree=tree)[1] for name, words in commands.items()}


def second_variant(tree: Tree) -> dict[str, float]:
    printed, _ = tree.python("-c", _TWO_VARIANTS, *_in_orbit("starlink", 0.1))
    first_s, second_s = map(float, printed.split())
    return {"second-variant": second_s / first_s}


def whole_orbit(tree: Tree) -> dict[str, float]:
    return {"whole-orbit": run_command(STARLINK, *_WHOLE_ORBIT, tree=tree)[1]}
