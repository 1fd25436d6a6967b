"""The scenarios of the attacks that `quorbit.fuzz.pauses` judges, each drawn so that its attackers can do harm."""

import random
from typing import Final

from quorbit.consensus.replica import Dag, Lockstep
from quorbit.fuzz.draw import POLAR_SHELL, POLAR_STATION, Tables, is_within_fault_bound
from quorbit.node.protocol_registry import PROTOCOLS, load_protocol

BY_TWO: Final = " by two"
_BEHAVIOURS: Final = ("drip", "ask_for_everything", "propose_in_advance", "forge_content")
ATTACKS: Final = (*_BEHAVIOURS, *(behaviour + BY_TWO for behaviour in _BEHAVIOURS))
"""Each behaviour with one attacker, and with two that cooperate."""
LARGE_BLOCK_BYTES: Final = (40_000, 200_000)
"""The range of block sizes at which a single block fills the first answer to a replica that catches up."""


def draw_attack(rng: random.Random, name: str, attack: str) -> Tables:
    """Draw a scenario for one of `ATTACKS`, with the smallest committee that tolerates its attackers."""
    facts, begin_s = load_protocol(name).facts, round(rng.uniform(14, 18), 2)
    behaviour = attack.removesuffix(BY_TWO)
    # Two attackers would exceed the fault bound of a plane.
    attackers = 1 if attack == behaviour or facts.by_plane else 2
    # Replica 0 leads first where a leader stays until it fails.
    tables: Tables = {
        "title": f"fuzz {name}, {attack}",
        "seed": rng.randrange(2**31),
        "duration_s": 10.0,
        "consensus": {"protocol": name, "delta_ms": 100.0},
        "committee": [{"on": "laboratory", "count": attackers * facts.resilience + 1}],
        "network": {"model": "fixed", "delay_ms": float(rng.randint(25, 40))},
        "workload": {"transactions_per_s": 20},
        "compute": {"signatures": "modelled", "sign_us": 0, "verify_us": 0},
        "fault": [_byzantine(behaviour, range(attackers), 1.0)],
        "expect": {},
    }
    tables["committee"][0]["count"] += not is_within_fault_bound(tables, facts)
    n = tables["committee"][0]["count"]
    if behaviour == "drip":
        if "fetch_on_restart" in load_protocol(name).Parameters.__struct_fields__:  # it would ask honest replicas first
            tables["consensus"]["parameters"] = {"fetch_on_restart": False}
        return tables | (_drip_alone(begin_s) if attackers == 1 else _lure_and_drip(rng, n, begin_s))
    if behaviour == "ask_for_everything":
        return tables | _bulk_requests(rng, name, n, attackers, begin_s)
    if behaviour == "forge_content" and name in PROTOCOLS and not (isinstance(facts.shape, Dag) or facts.by_plane):
        tables["consensus"]["epochs"] = {"length_s": 4, "lead_s": 2, "count": n}
        tables["committee"][0]["count"] = 2 * n
        tables |= {"workload": {}, "application": {"name": "ledger"}}
        tables["client"] = [{"at": f"lab/{attackers}", "transactions_per_s": 10}]
    return tables


def _names(replicas: range | list[int]) -> list[str]:
    return [f"replica/{each}" for each in replicas]


def _byzantine(behaviour: str, replicas: range | list[int], *window_s: float) -> Tables:
    return {"kind": "byzantine", "behaviour": behaviour, "target": _names(replicas), "window_s": [*window_s]}


def _drip_alone(back_s: float) -> Tables:
    """Return the tables in which replica 1 drips old blocks to replica 3, which returns at `back_s`."""
    drip = _byzantine("drip", [1], back_s) | {"victims": _names([3])}
    crash = {"kind": "crash", "target": _names([3]), "window_s": [0.5, back_s]}
    return {"fault": [drip, crash], "duration_s": back_s + 10}


def _lure_and_drip(rng: random.Random, n: int, back_s: float) -> Tables:
    """Draw the tables in which one attacker attracts a returning replica's requests, and the other drips answers.

    Both stop voting shortly before. The chain then needs the victim, which hears of its gap from the lure first.
    """
    lure, dripper, victim = range(n - 3, n)
    stop_s = round(back_s - rng.uniform(0.3, 1), 2)
    faults = [
        _byzantine("lure", [lure], stop_s) | {"victims": _names([dripper, victim])},
        _byzantine("drip", [dripper], back_s) | {"victims": _names([victim])},
        _byzantine("silent", [dripper], stop_s, back_s),
        {"kind": "crash", "target": _names([victim]), "window_s": [0.5, back_s]},
    ]
    return {"fault": faults, "workload": {"block_bytes": rng.randint(*LARGE_BLOCK_BYTES)}, "duration_s": back_s + 10}


def _bulk_requests(rng: random.Random, name: str, n: int, attackers: int, begin_s: float) -> Tables:
    """Draw the tables in which attackers on thin links ask for a long chain. Two also face a voter's slow uplink."""
    delta_ms, slowest_mbps = 200.0, 10
    tables: Tables = {
        "consensus": {"protocol": name, "delta_ms": delta_ms},
        "committee": [{"on": POLAR_SHELL["name"], "select": "spread", "count": n}],
        "shell": [POLAR_SHELL],
        "network": {"model": "links", "isl_rate_gbps": slowest_mbps / 1e3},
        "workload": {"transactions_per_s": 20, "transaction_bytes": 30_000 // (n - 1)},
        "fault": [_byzantine("ask_for_everything", range(2, 2 + attackers), begin_s + 5)],
        "duration_s": begin_s + 17,
    }
    if attackers > 1:
        tables["committee"] = [tables["committee"][0] | {"count": n - 1}, {"on": "ground"}]
        tables["ground_station"] = [POLAR_STATION]
        slowest_mbps = rng.choice((4, 6))
        tables["network"]["gsl_rate_mbps"] = {"up": slowest_mbps, "down": 100}
    if isinstance(load_protocol(name).facts.shape, Lockstep):
        # Epochs never grow, so the backlog of a pause can stop the chain unless a full block is sent within Δ.
        bytes_per_delta = slowest_mbps * 1e6 / 8 * delta_ms / 1e3
        tables["workload"]["block_max_bytes"] = round(bytes_per_delta / (n - 1))
    return tables
