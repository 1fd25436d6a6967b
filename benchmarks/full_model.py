"""Benchmarks of the default network: its CPU time per block, relative to the ideal network or to `links`.

The goal is 1.5 times the ideal network. The targets are 0.45 times `links` for large blocks, and 1.2 where links fill.
"""

from typing import Final, NamedTuple

from benchmarks.engine import run_for_result
from benchmarks.trees import Tree

_STARLINK: Final = "{ planes = 72, satellites_per_plane = 22, phasing = 1, altitude_km = 550, inclination_deg = 53.0 }"
_IRIDIUM: Final = (
    '{ pattern = "walker_star", planes = 6, satellites_per_plane = 11, phasing = 2, altitude_km = 780,'
    ' inclination_deg = 86.4, seam = "open" }'
)
_POLAR: Final = (
    '{ pattern = "walker_star", planes = 12, satellites_per_plane = 49, altitude_km = 1200, inclination_deg = 87.9 }'
)
_IDEAL: Final = ("network.model=latency",)
_LINKS: Final = ("network.model=links", "network.transport.kind=tcp", "network.transport.warm=true")
_ROUNDS: Final = 3
"""The least of this many times counts, since other load on the machine only adds time."""


class Case(NamedTuple):
    shell: str
    protocol: str
    replicas: int
    block_bytes: int
    rate_gbps: float
    duration_s: float
    reference: tuple[str, ...]
    """The settings of the model with which the default network is compared."""
    settings: tuple[str, ...] = ()
    model: tuple[str, ...] = ("network.model=full",)

    def cpu_s_per_block(self, tree: Tree, *model: str) -> float:
        scenario = (
            f"duration_s = {self.duration_s}\nshell = [{self.shell}]\nnetwork.isl_rate_gbps = {self.rate_gbps}\n"
            f'consensus = {{ protocol = "{self.protocol}", delta_ms = 10_000 }}\ncompute.signatures = "modelled"\n'
            f'committee = [{{ on = "s1", select = "random", count = {self.replicas} }}]\n'
            f"workload.block_bytes = {self.block_bytes}\n"
        )
        result, _ = run_for_result(scenario, *self.settings, *model, tree=tree, options=["--no-cross-check"])
        return float(result["engine"]["cpu_s"] / result["consensus"]["proposed_blocks"])

    def ratio(self, tree: Tree) -> float:
        models = self.model, self.reference
        rounds = [[self.cpu_s_per_block(tree, *model) for model in models] for _ in range(_ROUNDS)]
        full_s, reference_s = map(min, zip(*rounds, strict=True))
        return float(full_s / reference_s)


_GOSSIP: Final = "network.dissemination=gossip"
_MINED: Final = _GOSSIP, "consensus.parameters={block_interval_s=4, confirmations=1}"
_MINUTES: Final = "consensus.parameters.block_interval_s=60"
_SHREDS: Final = ("network.dissemination=shreds",)
CASES: Final = {
    "full-pbft-100": Case(_STARLINK, "pbft", 100, 100_000, 100, 3, _IDEAL),
    "full-pbft-1000": Case(_STARLINK, "pbft", 1000, 100_000, 100, 0.85, _IDEAL),
    "full-tendermint-60": Case(_IRIDIUM, "tendermint", 60, 1_000_000, 0.1, 28, _LINKS),
    "full-hotstuff-100": Case(_STARLINK, "hotstuff", 100, 2_000_000, 1, 13, _LINKS),
    "full-gossip-50": Case(_STARLINK, "longest_chain", 50, 500_000, 1, 24, _LINKS, _MINED),
    "full-mysticeti-20": Case(_IRIDIUM, "mysticeti", 20, 100_000, 0.1, 3, _LINKS),
    "full-votes-50": Case(_IRIDIUM, "simplex", 50, 1000, 0.001, 9, _LINKS),
    "full-shreds-64": Case(_POLAR, "hotstuff", 64, 500_000, 0.1, 3, _IDEAL, _SHREDS),
    "full-direct-200": Case(_STARLINK, "longest_chain", 200, 1_000_000, 100, 600, _IDEAL, (_MINUTES,)),
    "full-gossip-200": Case(_STARLINK, "longest_chain", 200, 1_000_000, 100, 600, _IDEAL, (_MINUTES, _GOSSIP)),
    "full-gossiped-votes-30": Case(_STARLINK, "tendermint", 30, 100_000, 100, 2, _IDEAL, (_GOSSIP,)),
    "full-loss-100": Case(_STARLINK, "hotstuff", 100, 100_000, 100, 15, _IDEAL, ("network.loss=0.001",)),
    "default-shreds-40": Case(_STARLINK, "hotstuff", 40, 500_000, 100, 3, _IDEAL, _SHREDS, model=()),
}


def full_model(tree: Tree) -> dict[str, float]:
    return {name: case.ratio(tree) for name, case in CASES.items()}
