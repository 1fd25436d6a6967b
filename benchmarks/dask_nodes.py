"""Benchmark of real nodes on a Dask cluster: 16 HotStuff replicas on two workers of this machine.

`python -m benchmarks.dask_nodes` prints only this row of `python -m benchmarks.nodes`.
"""

from importlib.util import find_spec

lazy from distributed import LocalCluster

from benchmarks.links import SHELL
from quorbit.launch.launcher import Options, simulate_on_nodes
from quorbit.scenario import make_scenario
from quorbit.virtual.simulation import simulate
from quorbit.world.build import build_world
lazy from quorbit.launch.cluster import Cluster

NAME = "16 replicas on two Dask workers"


def dask_row(duration_s: float = 60.0) -> str:
    """Run the benchmark, and describe its validity, lateness, finality and clock offsets in one line."""
    if find_spec("distributed") is None:
        return f"{NAME}: not run, because Dask is not installed"
    tables = {
        "consensus": {"protocol": "hotstuff", "delta_ms": 250},
        "committee": [{"on": "s1", "select": "spread", "count": 16}],
    }
    tables |= {"network": {"model": "latency"}, "workload": {"transactions_per_s": 1000}}
    scenario = make_scenario({**tables, "duration_s": duration_s, "shell": [SHELL], "mqtt": {"clock": "wall"}})
    with (
        LocalCluster(n_workers=2, threads_per_worker=1, dashboard_address=None) as local,
        Cluster(local.scheduler_address, scenario) as cluster,
    ):
        result = simulate_on_nodes(scenario, build_world(scenario), Options(cluster=cluster, processes=2))
    assert result.ok, result.safety.violations
    engine, virtual_ms = result.engine, simulate(scenario).consensus.finality_ms.p50
    clocks = ", ".join(f"{each.clock_offset_ms:+.1f} ± {each.clock_uncertainty_ms:.1f}" for each in engine.workers)
    return (
        f"{NAME}, {duration_s:g} s: {'invalid' if result.invalid else 'valid'}, p99 {engine.lateness_ms.p99:.2f} ms, "
        f"median finality {result.consensus.finality_ms.p50:.1f} ms against {virtual_ms:.1f} in virtual time, "
        f"clock offsets {clocks} ms"
    )


if __name__ == "__main__":
    print(dask_row())
