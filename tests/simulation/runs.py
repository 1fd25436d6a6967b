"""What tests ask of a result: which checks failed, and how far each replica came."""

from typing import Any

import numpy as np
from hypothesis import strategies as st

from quorbit.network.arrays import IntArray
from quorbit.node.protocol_registry import load_protocol
from quorbit.protocol import Committee
from quorbit.result.model import Result
from tests.laboratory import MS, constant

SAFETY = {"agreement", "commit order", "validity", "transaction uniqueness", "no double vote", "certificate soundness"}
_END_NS = 2**62


def tolerated(protocol: str, n: int) -> int:
    """f: how many of `n` may fail."""
    facts = load_protocol(protocol).facts
    committee = Committee.of(n, resilience=facts.resilience)
    return committee.spare if facts.crashes_only else committee.f


def least(protocol: str) -> int:
    """The smallest committee in which one may fail."""
    return load_protocol(protocol).facts.resilience + 1


def failed(result: Result) -> set[str]:
    """The names of the checks that found something."""
    return {
        check["name"]
        for check in result.to_dict()["safety"]["checks"]
        if not check["ok"] and check["kind"] != "advisory"
    }


def heights(result: Result, until_ns: int = _END_NS) -> list[int]:
    """The highest block that each replica has committed, at the end or by then."""
    height = np.array(result.blocks["height"].to_pylist(), dtype=np.int64)
    row, replica = (result.arrivals[name].to_numpy() for name in ("row", "replica"))
    committed = result.arrivals["committed_ns"].fill_null(_END_NS + 1).to_numpy() <= until_ns
    n = int(replica.max()) + 1 if len(replica) else 0
    return [int(height[row[committed & (replica == i)]].max(initial=0)) for i in range(n)]


def kinds(result: Result) -> dict[str, int]:
    """Messages by kind."""
    return {kind: entry["messages"] for kind, entry in result.to_dict()["network"]["by_kind"].items()}


def crash(replica: int, begin_s: float, end_s: float | None = None) -> dict[str, Any]:
    """A fault table."""
    window = [begin_s] if end_s is None else [begin_s, end_s]
    return {"kind": "crash", "target": f"replica/{replica}", "window_s": window}


def partition(replicas: list[int], begin_s: float, end_s: float | None = None) -> dict[str, Any]:
    """A fault table: these on one side."""
    window = [begin_s] if end_s is None else [begin_s, end_s]
    return {"kind": "partition", "target": [f"replica/{i}" for i in replicas], "window_s": window}


def matrices(n: int, low_ms: int = 1, high_ms: int = 20) -> st.SearchStrategy[IntArray]:
    """int64[n, n]: constant or random delays."""

    def random(seed: int) -> IntArray:
        rng = np.random.default_rng(seed)
        delay_ns = rng.integers(low_ms * MS, high_ms * MS, (n, n), dtype=np.int64)
        np.fill_diagonal(delay_ns, 0)
        return delay_ns

    return st.one_of(
        st.integers(low_ms, high_ms).map(lambda delay_ms: constant(n, delay_ms)),
        st.integers(0, 2**32 - 1).map(random),
    )
