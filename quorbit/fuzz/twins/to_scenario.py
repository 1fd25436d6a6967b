"""Converts a played Twins schedule to a scenario, so that `quorbit run` can reproduce its failure."""

from quorbit.fuzz.draw import Tables
from quorbit.fuzz.twins.arena import DELAY_NS, DELTA_NS, Arena
from quorbit.fuzz.twins.checks import Outcome

_DOWN_NS = 1_000
"""The downtime of a restarting replica, which is shorter than the gap between any two events."""


def schedule_tables(arena: Arena, name: str, outcome: Outcome) -> Tables:
    """Return the tables of a scenario that reproduces the schedule in `outcome`, and lasts at least as long."""
    over_ns = len(outcome.choices) * arena.round_ns
    expect: Tables = {"progress_after_s": over_ns / 1e9} if outcome.stalled else {}
    return {
        "title": "twins",
        "duration_s": (max(outcome.ended_ns, over_ns if outcome.stalled else 0) + arena.round_ns) / 1e9,
        "consensus": {"protocol": name, "delta_ms": DELTA_NS / 1e6},
        "committee": [{"on": "laboratory", "count": arena.space.committee.n}],
        "network": {"model": "fixed", "delay_ms": DELAY_NS / 1e6},
        "workload": {"transactions_per_s": 10_000, "transaction_bytes": 1, "block_max_bytes": 1},
        "compute": {"signatures": "modelled", "sign_us": 0, "verify_us": 0},
        "fault": _faults(arena, outcome),
        "expect": expect,
    }


def _faults(arena: Arena, outcome: Outcome) -> list[Tables]:
    """Return the `[[fault]]` tables with which a scenario reproduces the Twins schedule in `outcome`."""
    # They describe the duplicated replica's Byzantine behaviours and delayed messages, each round's leader and
    # partition, and the restarts.
    schedule = arena.schedule(outcome.choices)
    target = [f"replica/{arena.space.twin}"]
    faults: list[Tables] = [
        {"kind": "byzantine", "behaviour": behaviour, "target": target, "window_s": [0]}
        for behaviour in outcome.behaviours
    ]
    for said_ns, spoken_ns in outcome.held_back.items():
        delay_ns = (spoken_ns or outcome.ended_ns + arena.round_ns) - said_ns
        window_s = [said_ns / 1e9, (said_ns + 1) / 1e9]
        late: Tables = {"kind": "byzantine", "behaviour": "slow", "target": target, "window_s": window_s}
        faults.append(late | {"delay_ms": delay_ns / 1e6})
    twins: Tables = {
        "kind": "byzantine",
        "behaviour": "twins",
        "target": target,
        "window_s": [0],
        "leaders": list(schedule.leaders),
        "partitions": [[list(group) for group in groups] for groups in schedule.partitions],
    }
    if schedule.votes_reach:
        twins["votes_reach"] = [[list(group) for group in groups] for groups in schedule.votes_reach]
    restarts: list[Tables] = [
        {"kind": "crash", "target": [f"replica/{node}"], "window_s": [(at_ns - _DOWN_NS) / 1e9, at_ns / 1e9]}
        for at_ns, node in outcome.restarts
    ]
    return [*faults, twins, *restarts]
