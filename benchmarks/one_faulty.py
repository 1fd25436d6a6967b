"""The cost of one faulty replica, for every protocol: blocks, time and messages.

`python -m benchmarks.one_faulty [PROTOCOL ...]` prints the tables of `docs/protocol-measurements.md`.

A committee is as small as can
tolerate one Byzantine replica; where planes agree first, it is four planes of four. That replica does each thing of the
menu in turn, and what a search of 50 runs has found to slow the protocol most (see `quorbit.fuzz.search`). Each runs in
the same ten networks, whose pairs of replicas draw delays of 5 to 45 ms; Δ is 50 ms. Computing takes no time. What
costs most on average is shown.
"""

from __future__ import annotations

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
from quorbit.node.protocol_menu import PROTOCOLS, load_protocol
from quorbit.node.trace import Observer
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
"""Behaviours that need keys of their own: the search plays them."""

Tables = dict[str, Any]


class Cost(NamedTuple):
    """What a run came to, for the honest replicas."""

    blocks_per_s: float
    pause_ms: float
    """The longest time in which no honest replica committed."""
    messages: float
    """Messages that honest replicas sent for each block; infinite without one."""


class Books(Observer):
    """Notes the honest replicas' commits and counts their messages."""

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
        """Take note that somebody has committed now, or that the run is over."""
        self.pause_ns = max(self.pause_ns, now_ns - self.last_ns)
        self.last_ns = now_ns


def tables_of(name: str, network: int, fault: Tables | None) -> Tables:
    """A committee in one of the networks, with what replica 0 does there."""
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
    """Run a scenario and look at the honest replicas."""
    books = Books()
    simulate(make_scenario(tables), observers=[books])
    books.pause(round(DURATION_S * 1e9))
    blocks = len(books.blocks)
    return Cost(blocks / DURATION_S, books.pause_ns / 1e6, books.copies / blocks if blocks else inf)


def faults(name: str) -> Iterator[tuple[str, Tables]]:
    """What replica 0 tries, by name."""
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
    """The mean with its 95 % interval; a run without any block has no messages for one."""
    if inf in values:
        return "no blocks"
    return f"{fmean(values):,.{digits}f} ± {STUDENT * stdev(values) / sqrt(len(values)):,.{digits}f}"


def main(names: Sequence[str]) -> int:
    """Print one table for each kind of cost."""
    tolerant = (each for each in PROTOCOLS if each != "longest_chain" and not load_protocol(each).facts.crashes_only)
    costs = {label_of("consensus.protocol").value(name): worst_costs(name) for name in names or tolerant}
    for index, heading in enumerate(("Throughput retained (%)", "Longest stall (ms)", "Messages per block, relative")):
        print(f"| Protocol | {heading} | Worst attack |\n| --- | --: | --- |")
        for name, found in costs.items():
            print(f"| {name} | {found[index][0]} | `{found[index][1]}` |")
        print()
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
