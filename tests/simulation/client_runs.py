"""Runs with clients, and what tests ask of them: who sent what to whom, and what became final."""

from collections.abc import Sequence
from pathlib import Path
from typing import Any

from quorbit.measure.dag_as_chain import as_child_of
from quorbit.node.protocol_registry import load_protocol
from quorbit.node.trace_observers import Observer
from quorbit.protocol import GENESIS, Block, Dag
from quorbit.result.model import Result
from quorbit.virtual.simulation import simulate
from tests.ideal import make_scenario

FREE = {"signatures": "modelled", "sign_us": 0, "verify_us": 0}
MINING = {"protocol": "longest_chain", "parameters": {"block_interval_s": 0.5, "confirmations": 6}}


class Diary(Observer):
    """Who sent what, and which blocks were proposed and committed; those of a DAG in the one order they come to."""

    def __init__(self, shape: object = None) -> None:
        self._is_dag = isinstance(shape, Dag)
        self._last: dict[int, Block] = {}
        self.passages: list[tuple[int, int, int | None, str, int]] = []
        self.blocks: dict[bytes, Block] = {}
        self.final: dict[int, Block] = {}
        self.proposals: list[tuple[int, Block]] = []

    def carried(self, now_ns: int, source: int, target: int | None, kind: str, size_bytes: int, due_ns: Any) -> None:
        self.passages.append((now_ns, source, target, kind, size_bytes))

    def proposed(self, now_ns: int, replica: int, block: Block, message: Any) -> None:
        self.blocks[block.id] = block
        self.proposals.append((now_ns, block))

    def committed(self, now_ns: int, replica: int, block: Block) -> None:
        if self._is_dag:
            block = self._last[replica] = as_child_of(self._last.get(replica, GENESIS), block)
        self.final[block.height] = block

    def of_kind(self, kind: str) -> list[tuple[int, int, int | None, int]]:
        """(when, source, target, bytes)."""
        return [(now_ns, *who, size) for now_ns, *who, said, size in self.passages if said == kind]


def run(
    clients: Sequence[dict[str, Any]],
    *,
    n: int = 4,
    protocol: str = "pbft",
    duration_s: float = 4.0,
    protocol_class: Any = None,
    **tables: Any,
) -> tuple[Result, Diary]:
    """A laboratory of `n` with 10 ms between all, and costs of nothing, unless `tables` say otherwise."""
    consensus = {"protocol": protocol, "delta_ms": 50.0, **tables.pop("consensus", {})}
    scenario = make_scenario(
        {
            "duration_s": duration_s,
            "committee": [{"on": "laboratory", "count": n}],
            "network": {"model": "fixed", "delay_ms": 10.0},
            "compute": FREE,
            "consensus": consensus,
            "client": list(clients),
            **tables,
        }
    )
    diary = Diary(load_protocol(protocol).facts.shape if protocol_class is None else None)
    return simulate(scenario, protocol=protocol_class, observers=[diary]), diary


def trace(folder: Path, *at_s: float, sizes: Sequence[int] = ()) -> str:
    """A file of transactions at these times."""
    header = "at_s,bytes" if sizes else "at_s"
    rows = [f"{at},{size}" for at, size in zip(at_s, sizes, strict=True)] if sizes else [f"{at}" for at in at_s]
    file = folder / f"{len(list(folder.iterdir()))}.csv"
    file.write_text("\n".join([header, *rows]) + "\n")
    return str(file)
