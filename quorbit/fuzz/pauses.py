"""Attacks with well-formed messages, judged by the longest pause in which no new transaction becomes final.

Each run is compared with one in which the attackers are only silent, because the protocol has to bear that anyway.
"""

import os
from typing import Final

from quorbit.consensus.messages import Block
from quorbit.consensus.replica import Replica
from quorbit.consensus.types import BlockId, ReplicaId
from quorbit.fuzz.attack_scenarios import ATTACKS, draw_attack
from quorbit.fuzz.draw import Tables
from quorbit.fuzz.search import Search, Stall
from quorbit.fuzz.trial import IDLE, Trial
from quorbit.node.protocol_registry import load_protocol
from quorbit.node.random_streams import python_random
from quorbit.node.trace_observers import Observer
from quorbit.node.watchdog import patience_s
from quorbit.scenario import make_scenario
from quorbit.virtual.simulation import simulate

LONGEST_PAUSE: Final = "longest pause"
FACTOR, ALLOWANCE_DELTAS = 2, 24
"""An attack may cause a pause of `FACTOR` times that of a silent replica, plus `ALLOWANCE_DELTAS` times Δ."""


class _LongestPause(Observer):
    """Measures the longest time between two first commits of blocks with transactions."""

    def __init__(self) -> None:
        self.longest_ns = self.last_ns = 0
        self._seen: set[BlockId] = set()

    def committed(self, now_ns: int, replica: ReplicaId, block: Block) -> None:
        if block.payload.count and block.id not in self._seen:
            self._seen.add(block.id)
            self.longest_ns, self.last_ns = max(self.longest_ns, now_ns - self.last_ns), max(self.last_ns, now_ns)


def play_attack(name: str, seed: int, number: int) -> Search:
    """Play attack `number` against the protocol `name`. The kinds of attack take turns."""
    protocol = load_protocol(name)
    if protocol.facts.crashes_only or protocol.facts.forks:
        return Search()
    tables = draw_attack(python_random(seed, f"fuzz/{name}/pauses/{number}"), name, ATTACKS[number % len(ATTACKS)])
    trial = judge_attack(tables, protocol)
    return Search(runs=1, failures={number: Stall(tables, trial)} if trial.failed else {})


def judge_attack(tables: Tables, protocol: type[Replica]) -> Trial:
    """Run the scenario of an attack. Return the checks that fail, unless silence fails them too."""
    pause_s, failed = _play(tables, protocol)
    allowance_s = ALLOWANCE_DELTAS * tables["consensus"]["delta_ms"] / 1e3
    if not failed and pause_s <= allowance_s:
        return Trial((), ())
    silent_s, excused = _play(tables | {"fault": [*map(_silenced, tables["fault"])]}, protocol)
    failed = {check: sentence for check, sentence in failed.items() if check not in excused or "error" in check}
    if pause_s > FACTOR * silent_s + allowance_s:
        attacks = " and ".join(each["behaviour"] for each in tables["fault"] if each != _silenced(each))
        failed[LONGEST_PAUSE] = (
            f"{LONGEST_PAUSE}: no new transaction became final for {pause_s:.1f} s under {attacks}, but for"
            f" only {silent_s:.1f} s if the attackers are silent"
        )
    return Trial(tuple(failed), tuple(failed.values()))


def _silenced(fault: Tables) -> Tables:
    if fault["kind"] != "byzantine":
        return fault
    return {key: value for key, value in fault.items() if key != "victims"} | {"behaviour": "silent"}


def _play(tables: Tables, protocol: type[Replica]) -> tuple[float, dict[str, str]]:
    """Run a scenario. Return its longest pause in seconds, and a sentence for each check that it fails."""
    scenario, pause = make_scenario(tables), _LongestPause()
    try:
        result = simulate(scenario, protocol=protocol, observers=[pause], patience_s=patience_s(os.environ))
    except KeyboardInterrupt, MemoryError:
        raise
    except Exception as error:  # any exception of a protocol is a finding
        return 0.0, {f"error: {type(error).__name__}": f"{type(error).__name__}: {error}"}
    failed = {name: sentence for name, sentence in result.safety.failures().items() if name != IDLE}
    return max(pause.longest_ns / 1e9, scenario.duration_s - pause.last_ns / 1e9), failed
