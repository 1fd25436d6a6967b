"""The liveness search: looks for behaviour with which one Byzantine replica stalls some or all honest replicas.

In each short run, the Byzantine replica follows a few habits: rules for the messages that it builds and sends (see
`consensus.byzantine.message_assembler`). The runs with the fewest commits are mutated further. Each run is compared
with one in which that replica is silent, because a slowdown that a crash would also cause is not a finding. All delays
are below Δ and no message is lost, so a replica that commits nothing for long has stalled.
"""

import json
import math
import os
import random
from copy import deepcopy, replace
from dataclasses import dataclass, field
from functools import cache
from itertools import combinations
from typing import NamedTuple

from quorbit.consensus.byzantine.message_assembler import Habit
from quorbit.consensus.messages import Block
from quorbit.consensus.replica import Replica
from quorbit.consensus.types import ReplicaId
from quorbit.fuzz.cancellation import until_cancelled
from quorbit.fuzz.draw import Tables, is_within_fault_bound
from quorbit.fuzz.trial import Trial, attempt
from quorbit.node.protocol_registry import load_protocol
from quorbit.node.random_streams import python_random
from quorbit.node.trace_observers import Observer
from quorbit.node.watchdog import patience_s, watched
from quorbit.scenario import make_scenario
from quorbit.virtual.assemble import assemble
from quorbit.virtual.event_loop import collector_for
from quorbit.world.build import build_world

DELTA_MS = 50.0
NEAR_MS = 2.0
"""The delay between the Byzantine replica and every honest one. It is short, so that the attacker always acts first."""
FAR_MS = ((3, 43), (18, 43), (36, 43))
"""The ranges from which the extra delay between each pair of honest replicas is drawn."""
SHORT, LONG = 10, 60
"""The durations of a search run and of the run that confirms a stall, in view timeouts."""
SILENCE = 2
"""A short run is repeated as a long one if an honest replica committed nothing after its first `SILENCE` view
timeouts."""
MAX_DELIVERIES = 12_000
"""The number of message deliveries after which a short run is abandoned as too expensive."""
POOL, BEST = 12, 6
"""The number of best runs that are kept, and the number of those from which the next run is mutated."""
NEW = 0.3
"""The fraction of runs that are drawn afresh instead of mutated from an earlier run."""


class Stall(NamedTuple):
    """A scenario in which an honest replica stopped committing, with the outcome of its run."""

    tables: Tables
    trial: Trial

    @property
    def sentences(self) -> tuple[str, ...]:
        """One sentence for each failure."""
        return self.trial.sentences


@dataclass
class Search:
    """The results of a search for Byzantine behaviour that stops honest replicas from committing."""

    runs: int = 0
    slowest: float = 1.0
    """The lowest commit count of honest replicas in any run, relative to the same run with a silent Byzantine
    replica."""
    worst: Tables | None = None
    """The scenario of the run that set `slowest`."""
    failures: dict[int, Stall] = field(default_factory=dict)
    """The confirmed stalls, by run number."""

    def add(self, other: Search) -> None:
        self.runs += other.runs
        if other.slowest < self.slowest:
            self.slowest, self.worst = other.slowest, other.worst
        self.failures |= other.failures


class CommitCounter(Observer):
    """An observer that counts each replica's commits and records the time of its last one."""

    def __init__(self, n: int) -> None:
        self.commits, self.last_ns = [0] * n, [0] * n

    def committed(self, now_ns: int, replica: ReplicaId, block: Block) -> None:
        self.commits[replica] += 1
        self.last_ns[replica] = now_ns


class ShortRun(NamedTuple):
    """How much the honest replicas committed in one short test run with a Byzantine replica."""

    commits: float
    """The mean number of commits per honest replica."""
    silent_for: float
    """The longest time since an honest replica's last commit at the end of the run, in view timeouts."""
    deliveries: int


def play_search(name: str, seed: int, begin: int, end: int) -> Search:
    """Search the runs `begin` to `end` - 1 for Byzantine behaviour that stalls `name`, up to the first stall."""
    # Each run is either random or a mutation of an earlier run of the same call.
    protocol, rng, seen = load_protocol(name), python_random(seed, f"fuzz/{name}/search/{begin}"), Search()
    pool: list[tuple[float, Tables]] = []

    @cache
    def beside_silence(text: str) -> ShortRun:
        tables = json.loads(text)
        tables["consensus"]["protocol"] = name  # JSON keeps only the text of a program's name
        return _play(tables, protocol)

    for number in until_cancelled(range(begin, end)):
        fresh = len(pool) < POOL or rng.random() < NEW
        tables = (
            _draw_scenario(rng, name, protocol)
            if fresh
            else _mutate_scenario(rng, protocol, rng.choice(pool[:BEST])[1])
        )
        seen.runs += 1
        played, silent = _play(tables, protocol), beside_silence(json.dumps(_with_silent_replica(tables)))
        if played.silent_for > SHORT - SILENCE > silent.silent_for:
            longer = _extend_scenario(tables)
            if (trial := attempt(longer)).failed and not attempt(_with_silent_replica(longer)).failed:
                seen.failures[number] = Stall(longer, trial)
                return seen
        if played.deliveries < MAX_DELIVERIES:
            share = played.commits / max(1.0, silent.commits)
            if share < seen.slowest:
                seen.slowest, seen.worst = share, tables
            # Penalise deliveries, or the search would converge on flooding.
            pool.append((share + played.deliveries / (2 * MAX_DELIVERIES), tables))
            pool = sorted(pool, key=lambda each: each[0])[:POOL]
    return seen


def _draw_scenario(rng: random.Random, name: str, protocol: type[Replica]) -> Tables:
    """Draw a scenario with the smallest committee that tolerates one Byzantine replica."""
    n = protocol.facts.resilience + 1
    byzantine = rng.randrange(n)
    tables: Tables = {
        "title": f"fuzz {name}, search",
        "seed": rng.randrange(2**31),
        "duration_s": _view_timeout_s(protocol) * SHORT,
        "consensus": {"protocol": name, "delta_ms": DELTA_MS},
        "committee": [{"on": "laboratory", "count": n}],
        "network": {"model": "fixed", "delay_ms": NEAR_MS},
        "workload": {"transactions_per_s": 10},
        "compute": {"signatures": "modelled", "sign_us": 0, "verify_us": 0},
        "fault": [
            {"kind": "byzantine", "behaviour": "assembler", "target": [f"replica/{byzantine}"], "window_s": [0.0]}
        ],
        "expect": {"progress_after_s": 0.0},
    }
    if not is_within_fault_bound(tables, protocol.facts):
        n = tables["committee"][0]["count"] = n + 1
    tables["fault"][0]["habits"] = [str(Habit.drawn(rng, protocol.messages)) for _ in range(rng.randint(1, 2))]
    far_ms = rng.choice(FAR_MS)
    for one, other in combinations((each for each in range(n) if each != byzantine), 2):
        target = [f"link/lab/{one}~lab/{other}"]
        delay_ms = float(rng.randint(*far_ms))
        tables["fault"].append({"kind": "slow", "target": target, "window_s": [0.0], "delay_ms": delay_ms})
    return tables


def _mutate_scenario(rng: random.Random, protocol: type[Replica], tables: Tables) -> Tables:
    """Return a copy of a scenario with one random change to the Byzantine replica's attacks or to a link's delay."""
    varied = deepcopy(tables)
    habits = [*map(Habit.read, varied["fault"][0]["habits"])]
    number, other = rng.randrange(len(habits)), Habit.drawn(rng, protocol.messages)
    what = rng.choice(["habit", "detail", "detail", "detail", "more", "less", "delays"])
    if what == "habit":
        habits[number] = other
    elif what == "detail":
        name = rng.choice(other.__struct_fields__)
        habits[number] = replace(habits[number], **{name: getattr(other, name)})
    elif what == "more":
        habits = [*habits, other][-3:]
    elif what == "less":
        habits = habits[1:] or [other]
    else:
        rng.choice(varied["fault"][1:])["delay_ms"] = float(rng.randint(*rng.choice(FAR_MS)))
    varied["fault"][0]["habits"] = [*map(str, habits)]
    return varied


def _with_silent_replica(tables: Tables) -> Tables:
    fault = {key: value for key, value in tables["fault"][0].items() if key != "habits"}
    return tables | {"fault": [fault | {"behaviour": "silent"}, *tables["fault"][1:]]}


def _extend_scenario(tables: Tables) -> Tables:
    """Return a longer copy of the scenario `tables`, to confirm that a replica has really stopped committing."""
    # The copy lasts `LONG` view timeouts, and requires commits after the first quarter of the run.
    duration_s = tables["duration_s"] / SHORT * LONG
    return tables | {"duration_s": duration_s, "expect": {"progress_after_s": duration_s / 4}}


def _view_timeout_s(protocol: type[Replica]) -> float:
    return (protocol.facts.timeout_deltas or 4) * DELTA_MS / 1e3


def _play(tables: Tables, protocol: type[Replica]) -> ShortRun:
    """Run a scenario and measure its commits. This skips building a full `Result`, which would double the run time."""
    scenario = make_scenario(tables)
    n, end_ns = scenario.committee[0].count or 0, round(scenario.duration_s * 1e9)
    pace = CommitCounter(n)
    machine = assemble(build_world(scenario), protocol, [pace])
    try:
        with collector_for(classes=[protocol]), watched(machine.hosts, patience_s(os.environ)):
            while machine.clock.delivered < MAX_DELIVERIES and machine.clock.run(end_ns, MAX_DELIVERIES // 8):
                pass
    except KeyboardInterrupt, MemoryError:
        raise
    except Exception:  # an exception counts as a stall; the longer run then reports it
        return ShortRun(0, math.inf, 0)
    honest = [each for each in range(n) if f"replica/{each}" not in tables["fault"][0]["target"]]
    silent_ns = machine.clock.now_ns - min(pace.last_ns[each] for each in honest)
    commits = sum(pace.commits[each] for each in honest) / len(honest)
    return ShortRun(commits, silent_ns / 1e9 / _view_timeout_s(protocol), machine.clock.delivered)
