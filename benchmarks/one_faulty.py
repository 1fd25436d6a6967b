"""The cost of one Byzantine replica for every protocol, in throughput, stall time and messages.

`python -m benchmarks.one_faulty [PROTOCOL ...]` prints one table for each kind of cost.

The committee is the smallest that tolerates one Byzantine replica, or four planes of four for a protocol that agrees
plane by plane. That replica tries each built-in behaviour, and the worst habits found in 50 runs of
`quorbit.fuzz.search`. Each behaviour runs in the same ten networks, with pairwise delays of 5 to 45 ms, Δ = 50 ms and
no CPU cost. The tables show the behaviour with the highest mean cost.
"""

import sys
from collections.abc import Iterator, Sequence
from math import inf, sqrt
from statistics import fmean, stdev
from typing import Any, Final, NamedTuple

from quorbit import make_scenario, simulate
from quorbit.consensus.byzantine import BEHAVIOURS
from quorbit.consensus.messages import Block
from quorbit.consensus.types import ReplicaId
from quorbit.fuzz.draw import is_within_fault_bound
from quorbit.fuzz.search import play_search
from quorbit.network.arrays import IntArray
from quorbit.node.protocol_registry import PROTOCOLS, load_protocol
from quorbit.node.trace_observers import Observer
from quorbit.node.wire import Envelope
from quorbit.scenario.models import label_of

DELTA_MS: Final = 50.0
DURATION_S: Final = 3.0
NETWORKS: Final = 10
SEARCHED: Final = 50
STUDENT: Final = 2.262
"""The 97.5th percentile of Student's t with 9 degrees of freedom, for ten networks."""
EVIL: Final = 0
UNFIT: Final = frozenset({"twins", "assembler"})
"""Behaviours that are not tried with default settings, because they need further keys."""

Tables = dict[str, Any]


class Cost(NamedTuple):
    """The honest replicas' throughput, longest stall and message count in one run."""

    blocks_per_s: float
    pause_ms: float
    """The longest time in which no honest replica committed."""
    messages: float
    """The number of messages that honest replicas sent per committed block; infinite if no block was committed."""


class Books(Observer):
    """An observer that records the honest replicas' commits and counts their messages."""

    _reads_placeholders = True

    def __init__(self) -> None:
        self.blocks: set[bytes] = set()
        self.last_ns = self.pause_ns = self.copies = 0

    def sent(self, now_ns: int, envelope: Envelope, due_ns: IntArray, taken_ns: int) -> None:
        self.copies += len(due_ns) * (envelope.sender != EVIL)

    def committed(self, now_ns: int, replica: ReplicaId, block: Block) -> None:
        if replica != EVIL:
            self.blocks.add(block.id)
            self.pause(now_ns)

    def pause(self, now_ns: int) -> None:
        """Update the longest stall at `now_ns`, the time of a commit or of the end of the run."""
        self.pause_ns = max(self.pause_ns, now_ns - self.last_ns)
        self.last_ns = now_ns


def tables_of(name: str, network: int, fault: Tables | None) -> Tables:
    """Return the scenario for protocol `name` in the random network number `network`. Replica 0 has `fault`, unless
    that is None."""
    facts, n = load_protocol(name).facts, load_protocol(name).facts.resilience + 1
    tables: Tables = {
        "seed": network,
        "duration_s": DURATION_S,
        "consensus": {"protocol": name, "delta_ms": DELTA_MS},
        "committee": [{"on": "laboratory", "count": n}],
        "network": {"model": "pairs", "delay_low_ms": 5, "delay_high_ms": 45},
        "workload": {"transactions_per_s": 0},
        "compute": {"signatures": "modelled", "sign_us": 0, "verify_us": 0},
        "expect": {},
        "fault": [{"kind": "byzantine", "target": [f"replica/{EVIL}"], "window_s": [0.0], "behaviour": "silent"}],
    }
    if facts.by_plane:
        # Without planes it would be PBFT. Replica 0 represents its plane, where a faulty one does most harm.
        tables["committee"][0]["count"], tables["consensus"]["parameters"] = n * n, {"plane_size": n}
    elif not is_within_fault_bound(tables, facts):
        tables["committee"][0]["count"] = n + 1
    if fault is None:
        del tables["fault"]
    else:
        tables["fault"][0] |= fault
    return tables


def cost(tables: Tables) -> Cost:
    """Run a scenario and return the honest replicas' throughput, longest stall and messages per block."""
    books = Books()
    simulate(make_scenario(tables), observers=[books])
    books.pause(round(DURATION_S * 1e9))
    blocks = len(books.blocks)
    return Cost(blocks / DURATION_S, books.pause_ns / 1e6, books.copies / blocks if blocks else inf)


def faults(name: str) -> Iterator[tuple[str, Tables]]:
    """Yield the name and fault keys of each Byzantine behaviour to try against the protocol `name`."""
    for behaviour, each in BEHAVIOURS.items():
        if each.suits in ("all", "leaders") and each.aims_at == "replicas" and behaviour not in UNFIT:
            yield behaviour, {"behaviour": behaviour}
    worst = play_search(name, 1, 0, SEARCHED).worst
    if worst is not None:
        yield "assembler", {"behaviour": "assembler", "habits": worst["fault"][0]["habits"]}


def worst_costs(name: str) -> tuple[tuple[str, str], ...]:
    """Return a protocol's worst throughput, stall and message count, each with the behaviour that causes it."""
    usual = [cost(tables_of(name, network, None)) for network in range(NETWORKS)]
    tried = {
        behaviour: [cost(tables_of(name, network, fault)) for network in range(NETWORKS)]
        for behaviour, fault in faults(name)
    }
    blocks = {
        each: [100 * ours.blocks_per_s / theirs.blocks_per_s for ours, theirs in zip(costs, usual, strict=True)]
        for each, costs in tried.items()
    }
    pauses = {each: [ours.pause_ms for ours in costs] for each, costs in tried.items()}
    messages = {
        each: [ours.messages / theirs.messages for ours, theirs in zip(costs, usual, strict=True)]
        for each, costs in tried.items()
    }
    fewest = min(blocks, key=lambda each: fmean(blocks[each]))
    longest = max(pauses, key=lambda each: fmean(pauses[each]))
    most = max(messages, key=lambda each: fmean(messages[each]))
    return (_mean(blocks[fewest]), fewest), (_mean(pauses[longest]), longest), (_mean(messages[most], 1), most)


def _mean(values: Sequence[float], digits: int = 0) -> str:
    """Format the mean of `values` with its 95 % confidence interval, or "no blocks" if any value is infinite."""
    if inf in values:
        return "no blocks"
    return f"{fmean(values):,.{digits}f} ± {STUDENT * stdev(values) / sqrt(len(values)):,.{digits}f}"


def main(names: Sequence[str]) -> int:
    """Print one table for each kind of cost."""
    facts = {name: load_protocol(name).facts for name in PROTOCOLS}
    tolerant = (name for name, each in facts.items() if not (each.forks or each.crashes_only))
    costs = {label_of("consensus.protocol").value(name): worst_costs(name) for name in names or tolerant}
    for index, heading in enumerate(("Throughput retained (%)", "Longest stall (ms)", "Messages per block, relative")):
        print(f"| Protocol | {heading} | Worst attack |\n| --- | --: | --- |")
        for name, found in costs.items():
            print(f"| {name} | {found[index][0]} | `{found[index][1]}` |")
        print()
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
