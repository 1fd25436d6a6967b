"""Benchmarks of whole commands with the settings that findings use: transports, gossip, DAGs and faults in transit."""

from pathlib import Path

from benchmarks.engine import peak_mib, run_command
from benchmarks.trees import Tree

STARLINK = Path(__file__).with_name("starlink_over_tcp.toml").read_text(encoding="utf-8")
_IDEAL = "network.transport={}"
_MYSTICETI = ("consensus.protocol=mysticeti", "consensus.parameters={}", "workload.block_bytes=10000")
_BLACKHOLES = '[[fault]]\nkind = "blackhole"\ntarget = "shell/s1"\namong = "satellites"\ncount = 4\nwindow_s = [0]\n'

_MINERS_IN_CITIES = (
    """
duration_blocks = 60
ground_stations = "cities"
consensus = { protocol = "longest_chain", delta_ms = 5000, parameters.block_interval_s = 12 }
compute = { signatures = "modelled", sign_us = 0, verify_us = 0 }
network = { model = "latency", dissemination = "gossip" }
"""
    + '[[committee]]\non = "terrestrial"\n' * 6
)
"""Six miners in each of 50 cities."""
_ANNOUNCED = (
    "workload.block_bytes=1024",
    "network.gossip={ peers = 20, push = 0, lazy = 20, retry_ms = 0, announcement_bytes = 1024 }",
    "network.validation_us=1410",
)
"""Gossip like Cardano's: every block is announced to all peers, and sent on request."""
_PUSHED = (
    "workload.block_bytes=50000",
    "network.gossip={ peers = 8, push = 8, lazy = 0 }",
    "network.terrestrial_rate_gbps=0.05",
    'network.transport={ kind = "tcp", warm = false, handshake_trips = 0 }',
)
"""Gossip like Ethereum's: every block is sent in full to all peers, over TCP."""


def miners_over_tcp(tree: Tree) -> dict[str, float]:
    mining = "consensus.protocol=longest_chain", "consensus.parameters={ block_interval_s = 1 }"
    engine, cpu_s = run_command(STARLINK, *mining, "committee.0.count=1000", "duration_s=1000", tree=tree)
    return {"miners-tcp": cpu_s, "miners-tcp-memory": peak_mib(engine)}


def gossip_in_cities(tree: Tree) -> dict[str, float]:
    announced_s, pushed_s = (run_command(_MINERS_IN_CITIES, *each, tree=tree)[1] for each in (_ANNOUNCED, _PUSHED))
    return {"cities-announced": announced_s, "cities-pushed": pushed_s}


def dag(tree: Tree) -> dict[str, float]:
    _, ideal_s = run_command(STARLINK, *_MYSTICETI, _IDEAL, "duration_s=0.45", tree=tree)
    _, over_tcp_s = run_command(STARLINK, *_MYSTICETI, "duration_s=0.45", tree=tree)
    return {"dag-100": ideal_s, "dag-100-tcp": over_tcp_s}


def dag_memory(tree: Tree) -> dict[str, float]:
    engine, _ = run_command(STARLINK, *_MYSTICETI, _IDEAL, "committee.0.count=20", "duration_s=100", tree=tree)
    return {"dag-20-memory": peak_mib(engine)}


def blackholes(tree: Tree) -> dict[str, float]:
    _, cpu_s = run_command(f"{STARLINK}\n{_BLACKHOLES}", "committee.0.count=1000", "duration_s=0.95", tree=tree)
    return {"pbft-1000-blackholes": cpu_s}
