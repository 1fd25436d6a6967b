"""A search for habits with which one replica stops a protocol, or keeps another one out of it.

An assembler (`consensus.byzantine.message_assembler`) has one or two habits for a whole short run. Whatever lets the
others commit least is varied, and compared with a silent replica in the same place: a protocol that is as slow as with
a dead leader has not been harmed. All delays are below Δ and nothing is lost, so that whoever commits nothing for long
has been stopped.
"""

from __future__ import annotations

import json
import math
import os
import random
from copy import deepcopy
from dataclasses import dataclass, field
from functools import cache
from itertools import combinations
from typing import NamedTuple

from msgspec.structs import replace

from quorbit.consensus.byzantine.message_assembler import Habit
from quorbit.consensus.messages import Block
from quorbit.consensus.replica import Replica
from quorbit.consensus.types import ReplicaId
from quorbit.fuzz.draw import Tables, is_bearable
from quorbit.fuzz.trial import Trial, attempt
from quorbit.node.protocol_menu import load_protocol
from quorbit.node.random_streams import python_random
from quorbit.node.trace import Observer
from quorbit.node.watchdog import patience_s, watched
from quorbit.scenario import make_scenario
from quorbit.virtual.assemble import assemble
from quorbit.virtual.simulation import gc_disabled
from quorbit.world.build import build_world

DELTA_MS = 50.0
NEAR_MS = 2.0
"""The delay between the Byzantine replica and each other: it is the first to know, and to tell."""
FAR_MS = ((3, 43), (18, 43), (36, 43))
"""Intervals from which what the others' delays have on top is drawn, for each pair of them."""
SHORT, LONG = 10, 60
"""The length of a run in view timeouts, and that of one which is to show that somebody has been stopped."""
SILENCE = 2
"""View timeouts at the end of a short run without a commit somewhere after which it is worth a long one."""
DEAREST = 12_000
"""Deliveries after which a run is not worth its time."""
POOL, BEST = 12, 6
"""Number of runs that are remembered, and of those that are varied."""
NEW = 0.3
"""The share of runs that vary no other."""


class Stop(NamedTuple):
    """A scenario in which somebody was stopped, and what came of it."""

    tables: Tables
    trial: Trial

    @property
    def sentences(self) -> tuple[str, ...]:
        """One sentence for each failure."""
        return self.trial.sentences


@dataclass
class Search:
    """The account of a search."""

    runs: int = 0
    slowest: float = 1.0
    """The least that honest replicas committed, as a share of what they do beside a silent one."""
    worst: Tables | None = None
    """The run in which that was."""
    failures: dict[int, Stop] = field(default_factory=dict)
    """By the number of the run that led there."""

    def add(self, other: Search) -> None:
        """Merge the counts of another stretch."""
        self.runs += other.runs
        if other.slowest < self.slowest:
            self.slowest, self.worst = other.slowest, other.worst
        self.failures |= other.failures


class Pace(Observer):
    """Counts the commits of each replica, and notes its last one."""

    def __init__(self, n: int) -> None:
        self.commits, self.last_ns = [0] * n, [0] * n

    def committed(self, now_ns: int, replica: ReplicaId, block: Block) -> None:
        self.commits[replica] += 1
        self.last_ns[replica] = now_ns


class Played(NamedTuple):
    """What a short run has shown."""

    commits: float
    """The mean of the honest replicas."""
    silent_for: float
    """View timeouts for which some honest replica has committed nothing."""
    deliveries: int


def play_search(name: str, seed: int, begin: int, end: int) -> Search:
    """Runs `begin` to `end` - 1 of the search with this seed, up to the first that stops somebody. Each stretch begins
    anew."""
    protocol, dice, seen = load_protocol(name), python_random(seed, f"fuzz/{name}/search/{begin}"), Search()
    pool: list[tuple[float, Tables]] = []
    beside_silence = cache(lambda text: _play(json.loads(text), protocol))
    for number in range(begin, end):
        fresh = len(pool) < POOL or dice.random() < NEW
        tables = _new(dice, name, protocol) if fresh else _varied(dice, protocol, dice.choice(pool[:BEST])[1])
        seen.runs += 1
        played, silent = _play(tables, protocol), beside_silence(json.dumps(_silenced(tables)))
        if played.silent_for > SHORT - SILENCE > silent.silent_for:
            longer = _longer(tables)
            if (trial := attempt(longer)).failed and not attempt(_silenced(longer)).failed:
                seen.failures[number] = Stop(longer, trial)
                return seen
        if played.deliveries < DEAREST:
            share = played.commits / max(1.0, silent.commits)
            if share < seen.slowest:
                seen.slowest, seen.worst = share, tables
            # Without a price on messages it would end with floods.
            pool.append((share + played.deliveries / (2 * DEAREST), tables))
            pool = sorted(pool, key=lambda each: each[0])[:POOL]
    return seen


def _new(dice: random.Random, name: str, protocol: type[Replica]) -> Tables:
    """A committee that is as small as can bear one Byzantine replica, and that one with any habits."""
    n = protocol.facts.resilience + 1
    evil = dice.randrange(n)
    tables: Tables = {
        "title": f"fuzz {name}, search",
        "seed": dice.randrange(2**31),
        "duration_s": _patience_s(protocol) * SHORT,
        "consensus": {"protocol": name, "delta_ms": DELTA_MS},
        "committee": [{"on": "laboratory", "count": n}],
        "network": {"model": "fixed", "delay_ms": NEAR_MS},
        "workload": {"transactions_per_s": 10},
        "compute": {"signatures": "modelled", "sign_us": 0, "verify_us": 0},
        "fault": [{"kind": "byzantine", "behaviour": "assembler", "target": [f"replica/{evil}"], "window_s": [0.0]}],
        "expect": {"progress_after_s": 0.0},
    }
    if not is_bearable(tables, protocol.facts):
        n = tables["committee"][0]["count"] = n + 1
    tables["fault"][0]["habits"] = [str(Habit.drawn(dice, protocol.messages)) for _ in range(dice.randint(1, 2))]
    far_ms = dice.choice(FAR_MS)
    for one, other in combinations((each for each in range(n) if each != evil), 2):
        target = [f"link/lab/{one}~lab/{other}"]
        delay_ms = float(dice.randint(*far_ms))
        tables["fault"].append({"kind": "slow", "target": target, "window_s": [0.0], "delay_ms": delay_ms})
    return tables


def _varied(dice: random.Random, protocol: type[Replica], tables: Tables) -> Tables:
    """The same with another habit, another detail of one, or other delays."""
    varied = deepcopy(tables)
    habits = [*map(Habit.read, varied["fault"][0]["habits"])]
    number, other = dice.randrange(len(habits)), Habit.drawn(dice, protocol.messages)
    what = dice.choice(["habit", "detail", "detail", "detail", "more", "less", "delays"])
    if what == "habit":
        habits[number] = other
    elif what == "detail":
        name = dice.choice(other.__struct_fields__)
        habits[number] = replace(habits[number], **{name: getattr(other, name)})
    elif what == "more":
        habits = [*habits, other][-3:]
    elif what == "less":
        habits = habits[1:] or [other]
    else:
        dice.choice(varied["fault"][1:])["delay_ms"] = float(dice.randint(*dice.choice(FAR_MS)))
    varied["fault"][0]["habits"] = [*map(str, habits)]
    return varied


def _silenced(tables: Tables) -> Tables:
    fault = {key: value for key, value in tables["fault"][0].items() if key != "habits"}
    return tables | {"fault": [fault | {"behaviour": "silent"}, *tables["fault"][1:]]}


def _longer(tables: Tables) -> Tables:
    """The same for long enough to be sure that nobody will go on. It must have gone on after a quarter of that."""
    duration_s = tables["duration_s"] / SHORT * LONG
    return tables | {"duration_s": duration_s, "expect": {"progress_after_s": duration_s / 4}}


def _patience_s(protocol: type[Replica]) -> float:
    return (protocol.facts.timeout_deltas or 4) * DELTA_MS / 1e3


def _play(tables: Tables, protocol: type[Replica]) -> Played:
    """Run a scenario without making a result of it, which would take as long again."""
    scenario = make_scenario(tables)
    n, end_ns = scenario.committee[0].count or 0, round(scenario.duration_s * 1e9)
    pace = Pace(n)
    machine = assemble(build_world(scenario), protocol, [pace])
    try:
        with gc_disabled(), watched(machine.hosts, patience_s(os.environ)):
            while machine.clock.delivered < DEAREST and machine.clock.run(end_ns, DEAREST // 8):
                pass
    except (KeyboardInterrupt, MemoryError):
        raise
    except Exception:  # whatever a protocol raises stops it, and a longer run will tell of it
        return Played(0, math.inf, 0)
    honest = [each for each in range(n) if f"replica/{each}" not in tables["fault"][0]["target"]]
    silent_ns = machine.clock.now_ns - min(pace.last_ns[each] for each in honest)
    commits = sum(pace.commits[each] for each in honest) / len(honest)
    return Played(commits, silent_ns / 1e9 / _patience_s(protocol), machine.clock.delivered)
