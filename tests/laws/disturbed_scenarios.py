"""Draws a small healthy scenario and up to three disturbances, of which some are harmless."""

from copy import deepcopy
from dataclasses import dataclass

import tomli_w

from tests.ideal import make_scenario

PROTOCOLS = ("hotstuff", "jolteon", "hotstuff2", "monadbft", "raft", "pbft", "tendermint", "simplex", "streamlet")
CITIES = ["London", "New York", "Frankfurt", "Tokyo"]
SHORT_TIMEOUT = "consensus.delta_ms"


def laboratory(rng):
    protocol = rng.choice([*PROTOCOLS, "minimmit", "alpenglow", "mysticeti", "autobahn"])
    replicas = {"minimmit": 6, "alpenglow": 6, "mysticeti": 4, "autobahn": 4}.get(protocol) or rng.choice([4, 7])
    return {
        "duration_s": 4 if protocol in ("mysticeti", "autobahn", "minimmit", "alpenglow") else 7,
        "consensus": {"protocol": protocol, "delta_ms": 150},
        "committee": [{"on": "laboratory", "count": replicas}],
        "network": {"model": "fixed", "delay_ms": 50, "transport": {"kind": rng.choice(["none", "none", "tcp"])}},
        "workload": {"transactions_per_s": 100},
    }


def clients(rng):
    return {
        "duration_s": 10,
        "ground_stations": CITIES,
        "consensus": {
            "protocol": rng.choice(PROTOCOLS[:-1]),
            "delta_ms": 200,
            "parameters": {"block_interval_ms": 250},
        },
        "committee": [{"on": "terrestrial", "count": 4}],
        "client": [{"at": "net/London", "transactions_per_s": 30}, {"at": "net/Tokyo", "transactions_per_s": 8}],
    }


def orbit(rng):
    return clients(rng) | {
        "constellation": "iridium",
        "committee": [{"on": "orbit", "count": 4, "select": "random"}],
        "client": [{"at": "gs/London", "transactions_per_s": 20}, {"at": "gs/Tokyo", "transactions_per_s": 8}],
    }


def miners(rng):
    return {
        "duration_s": 500,
        "consensus": {"protocol": "longest_chain", "parameters": {"block_interval_s": 5}},
        "committee": [{"on": "laboratory", "count": 2, "name": "pool", "weight": 3}, {"on": "laboratory", "count": 5}],
        "network": {"model": "fixed", "delay_ms": 100},
        "workload": {"transactions_per_s": 2},
    }


def preset(rng):
    return {"chain": "cosmos_hub", "duration_s": 70, "committee": [{"name": "producers", "count": 4, "weight": 1}]}


FAMILIES = (laboratory, clients, orbit, miners, preset)


def list_disturbances(tables, rng):
    """Return the strong and the slight disturbances that fit a scenario: faults, or (dotted key, value)."""
    end_s, pick = tables["duration_s"], rng.choice
    replicas = sum(group["count"] for group in tables["committee"])
    mines = tables.get("consensus", {}).get("protocol") == "longest_chain"

    def fault(kind, window=(0,), hit=1, **keys):
        target = [f"replica/{each}" for each in sorted(rng.sample(range(replicas), hit))]
        return {"kind": kind, "target": target, "window_s": [round(each * end_s, 3) for each in window], **keys}

    attacks = ["selfish_mining", "silent"] if mines else ["silent", "silent_leader", "withhold_block", "equivocate"]
    some = pick([1, 1, replicas // 2])
    strong = [
        fault("crash", [pick([0, 0.2])], some),
        fault("crash", [0.2, 0.5], some),
        fault("partition", [0.2, 0.5], some),
        fault("byzantine", behaviour=pick(attacks)),
        fault("slow", [pick([0, 0.2])], some, delay_ms=pick([100, 300]) * (10 if mines else 1)),
        fault("loss", rate=pick([0.05, 0.3])),
    ]
    slight = [
        fault("slow", delay_ms=1),
        fault("duplicate", rate=0.3),
        fault("loss", rate=0.002),
        fault("crash", [0.8, 0.801]),
        fault("byzantine", behaviour="replay"),
    ]
    for client in tables.get("client", [])[1:]:
        strong += 2 * [fault("outage", [0.2, 0.6]) | {"target": client["at"]}]
        strong.append(fault("byzantine", behaviour="censor", victims=client["at"]))
    if "consensus" in tables and not mines:
        strong += 2 * [(SHORT_TIMEOUT, pick([2, 5, 10]))]
    strong += [("compute.verify_us", 20_000), ("workload.block_max_bytes", 1000)] if "chain" not in tables else []
    return strong, slight


@dataclass(frozen=True)
class Draw:
    tables: dict
    disturbances: list
    """The faults come first, so that each has its number in the scenario."""

    def tables_without(self, undone):
        """An undone fault draws nobody. It keeps its place, because a fault's number seeds its random choices."""
        tables = deepcopy(self.tables) | {"fault": []}
        for number, each in enumerate(self.disturbances):
            if isinstance(each, dict):
                tables["fault"].append(each | {"count": 0} if number in undone else each)
            elif number not in undone:
                table, key = each[0].split(".")
                tables.setdefault(table, {})[key] = each[1]
        return tables

    def scenario_without(self, undone):
        return make_scenario(self.tables_without(undone))

    def __str__(self):
        return (
            f"quorbit run FILE, and with --set fault.N.count=0, where FILE is\n{tomli_w.dumps(self.tables_without(()))}"
        )


def draw(family, rng):
    tables = family(rng) | {"seed": rng.randrange(1000), "compute": {"signatures": "modelled"}}
    strong, slight = list_disturbances(tables, rng)
    strong_count, slight_count = rng.choice([(1, 0), (1, 1), (1, 1), (2, 1), (2, 0), (0, 2)])
    chosen = []
    for each in rng.sample(strong, strong_count) + rng.sample(slight, slight_count):
        if each not in chosen:
            chosen.append(each)
    rng.shuffle(chosen)
    return Draw(tables, sorted(chosen, key=lambda each: not isinstance(each, dict)))
