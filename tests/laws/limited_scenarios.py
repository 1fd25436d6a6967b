"""Draws scenarios in which one limit decides by construction, while others are present but harmless."""

import random

LIMITS = ["loss", "uplinks", "link_rates", "processors", "slow_start", "relaying", "pacing"]
CITIES = ["London", "New York", "Tokyo", "Sydney", "Singapore", "Frankfurt", "Mumbai", "Los Angeles", "Madrid"]
CHAINED = ["hotstuff", "jolteon", "hotstuff2", "monadbft"]
DAGS = ["mysticeti", "mahi_mahi"]
OTHERS = ["pbft", "tendermint", "simplex", "minimmit", "raft"]
MINERS = "longest_chain"


def draw(number):
    """Return the name of a limit, and a scenario's tables. Every fourth scenario has 40 to 100 replicas."""
    rng = random.Random(number)
    limit, is_large = LIMITS[number % len(LIMITS)], number % 4 == 3
    protocol = rng.choice(rng.choice(families_for(limit, is_large)))
    n = rng.choice([40, 64, 100] if is_large else [7, 10, 13])
    size = rng.choice([100_000, 200_000]) if limit in ("loss", "uplinks", "link_rates", "slow_start") else 5000
    group = {"on": "orbit", "count": n, "select": "random", "uplink_mbps": 200 * n}
    tables = {
        "seed": number,
        "duration_blocks": 20,
        "committee": [group],
        "consensus": {"protocol": protocol, "delta_ms": 5000},
        "network": {"model": "full", "loss": rng.choice([0, 1e-6]), "transport": {"restart_after_idle": False}},
        "compute": {"signatures": "modelled"},
        "workload": {"block_bytes": size},
    }
    if protocol == MINERS:
        tables["consensus"] = {"protocol": protocol, "parameters": {"block_interval_s": 30}}
    if limit == "link_rates" or rng.random() < 0.5:
        tables["shell"] = [{"planes": 12, "satellites_per_plane": 12, "altitude_km": 1200, "inclination_deg": 55}]
    else:
        del group["select"]
        group.update(on="terrestrial", cities=dict.fromkeys(rng.sample(CITIES, 7), 1))
        needs_full_blocks = limit == "slow_start" or (limit == "uplinks" and protocol in DAGS)
        if protocol != MINERS and not (needs_full_blocks or is_large):
            tables["workload"] = {"transaction_bytes": size // 10, "block_max_bytes": size}
            tables["client"] = [{"at": f"net/{city}", "transactions_per_s": 20} for city in ("berlin", "seoul")]
    add_limit(limit, tables, size, rng)
    return limit, tables


def families_for(limit, is_large):
    dags = [] if is_large else [DAGS]
    if limit == "pacing":  # only where later blocks make a block final
        return [CHAINED, *dags]
    if limit == "slow_start":  # only where a sender idles between its blocks
        return [CHAINED, ["tendermint", "simplex"], [MINERS]]
    if limit == "relaying" and is_large:  # gossip of n² votes takes many minutes
        return [CHAINED, [MINERS]]
    return [CHAINED, OTHERS, [MINERS], *dags]


def add_limit(limit, tables, size, rng):
    """Make the limit add about a second, where light takes a tenth of that."""
    (group,), network, protocol = tables["committee"], tables["network"], tables["consensus"]["protocol"]
    added_s = rng.uniform(0.6, 1.5)
    mbps = round(8e-6 * size * group["count"] / added_s, 1)
    match limit:
        case "loss":
            network["loss"] = rng.choice([0.02, 0.03])
        case "uplinks":
            group["uplink_mbps"] = rng.choice([mbps, [mbps * rng.choice([1, 2]) for _ in range(group["count"])]])
        case "link_rates":
            network["isl_rate_gbps"] = mbps / 3e3
        case "processors":
            tables["compute"]["verify_us"] = round(
                1e6 * added_s / (3 if protocol in (MINERS, "raft") else group["count"])
            )
        case "slow_start":
            del network["transport"]
        case "relaying":
            network.update(dissemination="gossip", gossip={"peers": 3, "push": 0, "lazy": 8})
        case "pacing":
            key = "round_interval_ms" if protocol in DAGS else "block_interval_ms"
            tables["consensus"]["parameters"] = {key: round(1e3 * added_s)}
