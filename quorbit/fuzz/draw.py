"""Random scenarios for fuzzing a protocol: a committee, a network, temporary faults and at most f faulty replicas.

A scenario is drawn as the tables of a scenario file, so a failing one can be saved and run again.
"""

import math
import random
from collections.abc import Callable, Collection, Iterator, Sequence
from functools import cache
from itertools import combinations
from typing import Any

import msgspec

from quorbit.consensus.byzantine import BEHAVIOURS
from quorbit.consensus.epochs.handover_lies import BACKDATER, LIARS
from quorbit.consensus.key_roles import list_parameters
from quorbit.consensus.replica import Chained, Checkpoints, Dag, ProtocolFacts, Replica, overrides
from quorbit.consensus.types import Committee, Planes, ReplicaId, View, round_robin
from quorbit.network.delivery.faults import FaultKind
from quorbit.network.spreading import DISSEMINATIONS, delays_needed
from quorbit.network.spreading.gossip import Gossip
from quorbit.node.protocol_registry import BUILT_IN, load_protocol
from quorbit.node.random_streams import python_random
from quorbit.scenario.fault_kinds import FAULTS
from quorbit.scenario.name_lookup import LABORATORY

Tables = dict[str, Any]

SIZES = {2: (3, 3, 4, 5, 5, 7), 3: (4, 4, 5, 6, 7, 7, 10), 5: (6, 6, 7, 11, 12)}
"""Committee sizes to draw from, by the protocol's resilience. Small committees expose the most bugs and run fastest."""
PLANES = ((4, 16), (4, 16), (4, 28), (3, 12), (5, 20), (4, 18))
"""Pairs of plane size and committee size, for protocols that agree plane by plane."""
TIMEOUTS = (3, 15)
"""The minimum and maximum duration of the period with temporary faults, in view timeouts."""
RECOVERY = 40
"""The minimum time that replicas get to commit again after the network heals, in view timeouts. They get three times
the duration of the faults if that is longer, because timeouts double."""
SAFETY_EPOCHS = 5
"""The epochs for which a protocol with checkpoints runs after the network heals, if it need not recover."""
ALONE = 0.25
"""The probability that a scenario has a given kind of fault, for kinds that are drawn from their own random stream."""
ALONE_BYZANTINE = 0.15
"""The probability of adding a given `drawn_alone` behaviour to a replica that is already Byzantine."""
TUNED = 0.3
"""The fraction of scenarios in which the protocol's parameters are drawn at random instead of left at their
defaults."""
FIXED_PARAMETERS = ("family", "free_jumps", "slot_ms", "boost_percent")
"""Protocol parameters that are never drawn, because they change the protocol's guarantees."""
STAKED = 0.15
"""The fraction of scenarios for which unequal stakes are drawn. Stakes that break the fault bound are discarded."""
ELECTED = 0.25
"""The fraction of scenarios in which leaders are chosen from recent voters, if the protocol supports that."""
KEPT = 0.15
"""The fraction of that protocol's scenarios in which a leader stays until a timeout."""
STATIONS = {"quito": (-0.2, -78.5), "nairobi": (-1.3, 36.8), "tokyo": (35.7, 139.7), "lisbon": (38.7, -9.1)}
POLAR_SHELL = {
    "name": "s",
    "pattern": "walker_star",
    "planes": 6,
    "satellites_per_plane": 11,
    "phasing": 2,
    "altitude_km": 780,
    "inclination_deg": 86.4,
}
POLAR_STATION = {"name": "svalbard", "latitude_deg": 78.2, "longitude_deg": 15.4}
"""A station that always sees a satellite of `POLAR_SHELL`."""
CONNECTED_LINKS = {"model": "latency", "isl_max_range_km": 8000, "isl_grazing_altitude_km": 0}
"""Network settings under which every shell that this module draws is connected. Without TCP, faults drop messages."""
SLEEPERS = 25
"""Every `SLEEPERS`-th scenario has a replica that is down for a long time. Such scenarios are much slower to run.
With a built-in protocol, every second one has a slow uplink too."""
FLAPPING = 5
"""Every `FLAPPING`-th scenario has a replica that crashes while it catches up."""
HANDOVERS = 10
"""Every `HANDOVERS`-th scenario of a built-in protocol has epochs or followers."""
CHANGING_PEERS = 10
"""Every `CHANGING_PEERS`-th scenario has gossip among few peers, of which lost ones are replaced."""
SLEEP = (150, 400)
"""The minimum and maximum downtime in the scenarios of `draw_sleeper`, in multiples of Δ."""
REPLACEMENT = (0.2, 4)
"""The minimum and maximum time after which a lost peer is replaced, in multiples of Δ."""
ORBITS_MS = 150.0
"""An upper bound on the one-way delay of any route in the drawn shells, in ms. Δ is this times the number of one-way
delays that a broadcast takes."""


def fault_unit_s(facts: ProtocolFacts, delta_ms: float) -> float:
    """Return the unit of time for faults and recoveries: a view's timeout, or a third of an epoch of checkpoints."""
    if isinstance(facts.shape, Checkpoints):
        return facts.shape.epoch_s(delta_ms) / 3
    return delta_ms / 1e3 * (facts.timeout_deltas or 4)


def draw(protocol: str, seed: int, number: int, in_orbit: float = 0.25) -> Tables:
    """Draw the tables of scenario `number`: with satellites with probability `in_orbit`, else synthetic delays."""
    replica_class = load_protocol(protocol)
    facts = replica_class.facts
    rng = python_random(seed, f"fuzz/{protocol}/{number}")
    lottery = facts.reverts
    plane_size, n = rng.choice(PLANES) if facts.by_plane else (None, rng.choice(SIZES[facts.resilience]))
    place, delta_ms = _draw_shell(rng, n) if rng.random() < in_orbit else _draw_laboratory(rng, n)
    if "shell" in place:
        place["network"] |= (load := _draw_link_model(python_random(seed, f"fuzz/{protocol}/{number}/load")))
        delta_ms *= delays_needed(load.get("dissemination", "unicast"), load.get("compact", {}).get("enabled", False))
    consensus: Tables = {"protocol": protocol, "delta_ms": delta_ms}
    tuning = python_random(seed, f"fuzz/{protocol}/{number}/parameters")
    if not lottery and tuning.random() < TUNED and (parameters := draw_parameters(tuning, replica_class, delta_ms)):
        consensus["parameters"] = parameters
    if plane_size is not None:
        consensus["parameters"] = consensus.get("parameters", {}) | {"plane_size": plane_size}
    leader_draw = python_random(seed, f"fuzz/{protocol}/{number}/leaders").random()
    if facts.recent_voters and leader_draw < ELECTED + KEPT:
        consensus["leaders"] = "recent_voters" if leader_draw < ELECTED else "until_timeout"
    timeout_s = fault_unit_s(facts, delta_ms)
    if lottery:
        # With this many confirmations and blocks this rare, no confirmed honest block is reversed.
        consensus["parameters"] = {"block_interval_s": round(delta_ms / 20, 3), "confirmations": 20}
        timeout_s = delta_ms / 1e3
    heal_s = round(timeout_s * rng.uniform(*TIMEOUTS), 3)
    faulty = _draw_faulty(rng, facts, n) if plane_size is None else _draw_faulty_by_plane(rng, _planes(n, plane_size))
    if facts.by_stake:
        stakes_rng = python_random(seed, f"fuzz/{protocol}/{number}/stakes")
        place["committee"] = _draw_stakes(stakes_rng, place | {"consensus": consensus}, facts, faulty)
    faults = [
        _draw_temporary_fault(rng, kind, n, heal_s, delta_ms, lottery)
        for rng, kind in _draw_fault_kinds(
            rng, lambda name: python_random(seed, f"fuzz/{protocol}/{number}/{name}"), lottery
        )
    ]
    for replica in faulty:
        faults += _draw_adversary(rng, facts, replica, n, heal_s)
    if faulty and not (lottery or facts.crashes_only):
        faults += _draw_extra_behaviours(
            lambda name: python_random(seed, f"fuzz/{protocol}/{number}/{name}"), faults, faulty
        )
    end_s = heal_s + max(3 * heal_s, RECOVERY * timeout_s)
    if lottery:
        end_s = heal_s + 60 * delta_ms / 20
    recovers = must_recover(place | {"consensus": consensus, "fault": faults}, facts, faulty)
    expect: Tables = {"progress_after_s": heal_s} if recovers else {}
    if lottery:
        expect["reversals_at_most"] = 0
    if isinstance(facts.shape, Checkpoints):
        end_s = end_s if expect else heal_s + SAFETY_EPOCHS * facts.shape.epoch_s(delta_ms)
        # Forgetting means reading the whole chain again, which is too slow to do after every Δ.
        rarely = {"delay_ms": round(1e3 * timeout_s, 3)}
        faults = [fault | rarely if fault.get("behaviour") == "amnesia" else fault for fault in faults]
    return {
        "title": f"fuzz {protocol}, seed {seed}, scenario {number}",
        "seed": rng.randrange(2**31),
        "duration_s": round(end_s, 3),
        "consensus": consensus,
        **place,
        "workload": {"transactions_per_s": 100 if timeout_s < 2 else 10},
        "compute": {"signatures": "modelled", "sign_us": 0, "verify_us": 0},
        "fault": faults,
        "expect": expect,
    }


def draw_sleeper(protocol: str, seed: int, number: int) -> Tables:
    """Draw a scenario that tests how a satellite catches up over slow links after a long crash."""
    # The normal load is light: a block can be sent to all replicas over one link in half the delay bound Δ. An
    # overloaded link is therefore caused by the catching up.
    facts, rng = load_protocol(protocol).facts, python_random(seed, f"fuzz/{protocol}/{number}/sleeper")
    n = max(facts.resilience + 1, facts.shape.chain + 2 if isinstance(facts.shape, Chained) else 0)
    place, delta_ms = _draw_shell(rng, n)
    place = {"committee": [{"on": "s1", "select": "spread", "count": n}], "shell": place["shell"]}
    rate_mbps = rng.choice([5, 10, 20])
    bytes_per_s, delta_s = rate_mbps * 1e6 / 8, delta_ms / 1e3
    sleep_s = round(delta_s * rng.uniform(*SLEEP), 1)
    return {
        "title": f"fuzz {protocol}, seed {seed}, scenario {number}",
        "seed": rng.randrange(2**31),
        "duration_s": round(1 + 3 * sleep_s + RECOVERY * delta_s * (facts.timeout_deltas or 4), 1),
        "consensus": {"protocol": protocol, "delta_ms": delta_ms},
        **place,
        "network": {**CONNECTED_LINKS, "model": "links", "isl_rate_gbps": rate_mbps / 1e3},
        "workload": {
            "transaction_bytes": 1000,
            "transactions_per_s": round(bytes_per_s * rng.uniform(0.05, 0.12) / 1000),
            "block_max_bytes": round(bytes_per_s * delta_s / 2 / (n - 1)),
        },
        "compute": {"signatures": "modelled", "sign_us": 0, "verify_us": 0},
        "fault": [{"kind": "crash", "target": [f"replica/{rng.randrange(n)}"], "window_s": [1.0, 1 + sleep_s]}],
        # Late enough that the run goes on while the replica catches up, and afterwards.
        "expect": {"progress_after_s": round(1 + 1.5 * sleep_s, 1)},
    }


def with_slow_uplink(sleeper: Tables) -> Tables:
    """Add a follower on the ground to a scenario of `draw_sleeper`, which is down for as long as the replica.

    Its uplink is slower than the chain, but its downlink is fast. Neither must keep any host from catching up.
    """
    n, (crash,) = committee_size(sleeper), sleeper["fault"]
    uplink_mbps = round(sleeper["network"]["isl_rate_gbps"] * 1e3 / 25, 3)
    return sleeper | {
        "committee": [sleeper["committee"][0] | {"on": POLAR_SHELL["name"]}],
        "follower": [{"on": "ground"}],
        "shell": [POLAR_SHELL],
        "ground_station": [POLAR_STATION],
        "network": sleeper["network"] | {"gsl_rate_mbps": {"up": uplink_mbps, "down": 100}},
        "fault": [crash, crash | {"target": [f"replica/{n}"]}],
    }


def draw_flapping(protocol: str, seed: int, number: int) -> Tables:
    """Draw a scenario in which one replica crashes repeatedly while it still fetches the blocks that it missed."""
    facts, rng = load_protocol(protocol).facts, python_random(seed, f"fuzz/{protocol}/{number}/flapping")
    n = max(facts.resilience + 1, facts.shape.chain + 2 if isinstance(facts.shape, Chained) else 0)
    place, delta_ms = _draw_laboratory(rng, n)
    delta_s, target = delta_ms / 1e3, [f"replica/{rng.randrange(n)}"]
    timeout_s = fault_unit_s(facts, delta_ms)
    faults, begin_s = [], rng.uniform(0, 2) * timeout_s
    for _ in range(rng.randint(3, 8)):
        end_s = begin_s + rng.uniform(1, 10) * timeout_s
        faults.append({"kind": "crash", "target": target, "window_s": [round(begin_s, 4), round(end_s, 4)]})
        begin_s = end_s + rng.uniform(0.2, 3) * delta_s
    return {
        "title": f"fuzz {protocol}, seed {seed}, scenario {number}",
        "seed": rng.randrange(2**31),
        "duration_s": round(2 * begin_s + RECOVERY * timeout_s, 3),
        "consensus": {"protocol": protocol, "delta_ms": delta_ms},
        **place,
        "workload": {"transactions_per_s": 10},
        "compute": {"signatures": "modelled", "sign_us": 0, "verify_us": 0},
        "fault": faults,
        "expect": {"progress_after_s": round(begin_s + timeout_s, 3)},
    }


def draw_handovers(protocol: str, seed: int, number: int) -> Tables:
    """Draw a scenario that tests the handover between committees, with short epochs and faults around their ends.

    The scenario may also have followers, which copy the chain without voting. If the protocol does not support epochs,
    only followers are tested.
    """
    # At most f of all candidates are faulty, so every committee is within the fault bound.
    replica_class, rng = load_protocol(protocol), python_random(seed, f"fuzz/{protocol}/{number}/handovers")
    facts, delta_ms = replica_class.facts, 40
    n, changes = rng.choice(SIZES[facts.resilience][:-1]), not (isinstance(facts.shape, Dag) or facts.by_plane)
    candidates, followers = (
        n + rng.choice((0, rng.randint(1, n), 5 * n)) * changes,
        rng.choice((0, 0, 3) if changes else (3,)),
    )
    timeout_s = delta_ms / 1e3 * (facts.timeout_deltas or 4)
    length_s = round(max(timeout_s, 0.16) * rng.uniform(1.5, 4), 3)
    consensus: Tables = {"protocol": protocol, "delta_ms": delta_ms}
    if changes:
        lead_s, state_bytes = round(length_s * rng.choice((0, 0.1, 0.5)), 3), rng.choice((0, 100_000))
        consensus["epochs"] = {"length_s": length_s, "count": n, "lead_s": lead_s, "state_bytes": state_bytes}
    hosts, heal_s = candidates + followers, round(4 * length_s, 3)
    faults = [_draw_boundary_fault(rng, hosts, length_s, timeout_s) for _ in range(rng.randint(1, 6))]
    faulty = rng.sample(range(candidates), len(_draw_faulty(rng, facts, n)))
    menu = (*LIARS, BACKDATER)
    for replica in faulty:
        lie = {"kind": "byzantine", "behaviour": rng.choice(menu), "target": [f"replica/{replica}"], "window_s": [0.0]}
        lies = rng.random() < 0.4 and not facts.crashes_only and not isinstance(facts.shape, Dag)
        faults += [lie] if lies else _draw_adversary(rng, facts, replica, candidates, heal_s)
    one_committee = {"committee": [{"on": LABORATORY, "count": n}], "consensus": {"protocol": protocol}}
    recovers = all(must_recover(one_committee, facts, seats) for seats in combinations(range(n), len(faulty)))
    end_s = heal_s + max(3 * heal_s, RECOVERY * timeout_s) if recovers else 1.5 * heal_s
    tables = {
        "title": f"fuzz {protocol}, seed {seed}, scenario {number}",
        "seed": rng.randrange(2**31),
        "duration_s": round(end_s, 3),
        "consensus": consensus,
        "committee": [{"on": LABORATORY, "count": candidates}],
        **({"follower": [{"on": LABORATORY, "count": followers}]} if followers else {}),
        "network": {"model": "uniform", "delay_low_ms": rng.choice((10, 25)), "delay_high_ms": delta_ms - 5},
        "workload": {"transactions_per_s": 100},
        "compute": {"signatures": "modelled", "sign_us": rng.choice((0, 500)), "verify_us": 0},
        "fault": faults,
        "expect": {"progress_after_s": heal_s} if recovers else {},
    }
    return tables | _draw_handover_load(rng, tables, candidates)


def _draw_handover_load(rng: random.Random, tables: Tables, candidates: int) -> Tables:
    """Draw clients, an application and a transport for the handover scenario `tables`. Return the changed tables."""
    changed: Tables = {}
    if rng.random() < 0.6:
        # A slow client's last transaction before a handover is the one that gets stranded.
        places = rng.sample(range(candidates), rng.randint(1, 3))
        changed["client"] = [{"at": f"lab/{at}", "transactions_per_s": rng.choice((2, 10, 40))} for at in places]
        changed["workload"] = {"block_max_bytes": rng.choice((2_000, 100_000))}
        if rng.random() < 0.3:
            changed["application"] = {}
    elif rng.random() < 0.5:
        # Enough bytes that catching up takes several answers.
        changed["workload"] = tables["workload"] | {"transaction_bytes": 2_000}
    if rng.random() < 0.15:
        # A handshake and a small block over a new connection must fit into Δ.
        transport = {"kind": rng.choice(("tcp", "quic")), "warm": False, "give_up_s": math.inf, "lanes": "one"}
        changed["network"] = {"model": "uniform", "delay_low_ms": 4, "delay_high_ms": 10, "transport": transport}
        changed["workload"] = (tables | changed)["workload"] | {"block_max_bytes": 10_000}
    return changed


def _draw_boundary_fault(rng: random.Random, hosts: int, length_s: float, timeout_s: float) -> Tables:
    """Draw a crash, a partition, message loss or delay that begins near the end of an epoch."""
    begin_s = max(0.0, length_s * rng.randint(1, 3) + rng.uniform(-1, 1) * min(timeout_s, length_s / 2))
    window_s = [round(begin_s, 3), round(min(begin_s + 0.002 + rng.expovariate(1 / length_s), 4 * length_s), 3)]
    target = [f"replica/{host}" for host in sorted(rng.sample(range(hosts), rng.randint(1, max(1, hosts // 2))))]
    kind = rng.choice(("crash", "crash", "partition", "loss", "slow"))
    delay_ms = round(1e3 * timeout_s * rng.uniform(0.2, 2))
    settings: dict[str, Tables] = {"loss": {"rate": 0.5}, "slow": {"delay_ms": delay_ms}}
    return {"kind": kind, "target": target, "window_s": window_s, **settings.get(kind, {})}


def draw_changing_peers(protocol: str, seed: int, number: int) -> Tables:
    """Draw a scenario of mixed faults in which replicas gossip, and replace the peers that a crash or a cut takes."""
    tables = draw(protocol, seed, number, in_orbit=0)
    rng = python_random(seed, f"fuzz/{protocol}/{number}/peers")
    # With half of the replicas as peers, any two have a peer in common. Two hops must fit into Δ.
    peers, hops = committee_size(tables) // 2, 2
    replace_ms = round(tables["consensus"]["delta_ms"] * rng.uniform(*REPLACEMENT), 3)
    gossip = Gossip.draw(rng) | {"peers": peers, "replace_ms": replace_ms}
    delays = {key: value / (hops * Gossip.delays) for key, value in tables["network"].items() if key.endswith("_ms")}
    tables["network"] = tables["network"] | delays | {"dissemination": Gossip.name, Gossip.name: gossip}
    return _with_late_crash(rng, tables) if load_protocol(protocol).facts.reverts else tables


def _with_late_crash(rng: random.Random, tables: Tables) -> Tables:
    """Crash an honest miner once blocks exist. The other faults end so early that new peers rarely have a tip."""
    interval_s = tables["consensus"]["parameters"]["block_interval_s"]
    begin_s = interval_s * rng.uniform(1, 3)
    window_s = [round(begin_s, 3), round(begin_s + interval_s * rng.uniform(0.1, 2), 3)]
    miner = rng.choice(sorted(set(range(committee_size(tables))) - faulty_replicas(tables)))
    crash = {"kind": "crash", "target": [f"replica/{miner}"], "window_s": window_s}
    healed = {"progress_after_s": window_s[1]} if "progress_after_s" in tables["expect"] else {}
    return tables | {"fault": [*tables["fault"], crash], "expect": tables["expect"] | healed}


def draw_for_campaign(protocol: str, seed: int, number: int) -> Tables:
    """Draw random scenario `number` of this `seed` for fuzzing `protocol`.

    Most scenarios mix random faults, some of them over gossip with changing peers. Others test how a crashed replica
    catches up, or the handover between epochs. Longest-chain protocols get only the mixed faults, and other protocols
    with forks also repeated crashes.
    """
    facts = load_protocol(protocol).facts
    if number % CHANGING_PEERS == 3:
        return draw_changing_peers(protocol, seed, number)
    if facts.forks_until_final:
        return (draw_flapping if number % FLAPPING == 1 else draw)(protocol, seed, number)
    if not facts.reverts:
        if number % SLEEPERS == 4:
            sleeper = draw_sleeper(protocol, seed, number)
            return with_slow_uplink(sleeper) if number // SLEEPERS % 2 and protocol in BUILT_IN else sleeper
        if number % FLAPPING == 1:
            return draw_flapping(protocol, seed, number)
        if number % HANDOVERS == 7 and protocol in BUILT_IN:
            return draw_handovers(protocol, seed, number)
    return draw(protocol, seed, number)


def committee_size(tables: Tables) -> int:
    return len(_weights(tables))


def _weights(tables: Tables) -> tuple[float, ...]:
    everywhere = len(tables.get("ground_station", ()))
    return tuple(
        block.get("weight", 1.0) for block in tables["committee"] for _ in range(block.get("count", everywhere))
    )


def committee_of(tables: Tables, facts: ProtocolFacts) -> Committee:
    """Return the committee of the scenario `tables`, with the quorum rules of the protocol that `facts` describes."""
    weights = _weights(tables)
    plane_size = tables.get("consensus", {}).get("parameters", {}).get("plane_size")
    return Committee.of(
        len(weights),
        resilience=facts.resilience,
        weights=weights,
        by_stake=facts.by_stake,
        two_rounds=facts.two_rounds,
        planes=() if plane_size is None else _planes(len(weights), plane_size),
    )


def _planes(n: int, size: int) -> Planes:
    everybody = tuple(map(ReplicaId, range(n)))
    return tuple(everybody[first : first + size] for first in range(0, n, size))


def faulty_replicas(tables: Tables) -> frozenset[int]:
    """Return the replicas of a scenario that are Byzantine at any time or crash permanently."""
    return frozenset(
        int(name.removeprefix("replica/"))
        for fault in tables["fault"]
        if fault["kind"] == "byzantine" or (fault["kind"] == "crash" and len(fault["window_s"]) == 1)
        for name in fault["target"]
    )


def is_within_fault_bound(tables: Tables, facts: ProtocolFacts) -> bool:
    """Return True if a protocol is expected to pass the scenario `tables`, because it tolerates the faulty replicas.

    `facts` describes the protocol. If the scenario expects commits, the protocol must guarantee liveness too.
    """
    faulty = faulty_replicas(tables)
    if facts.crashes_only and any(fault["kind"] == "byzantine" for fault in tables["fault"]):
        return False
    if (epochs := tables.get("consensus", {}).get("epochs")) is not None:
        # The faulty replicas may all be in one committee.
        committee = committee_of({"committee": [{"count": epochs["count"]}]}, facts)
        return len(faulty) <= _tolerated_votes(committee, facts)
    few = _tolerates(faulty, committee_of(tables, facts), facts)
    return few and ("progress_after_s" not in tables["expect"] or must_recover(tables, facts, faulty))


def _tolerates(faulty: Collection[int], committee: Committee, facts: ProtocolFacts) -> bool:
    """Return True if the protocol that `facts` describes tolerates the failure of all replicas in `faulty`."""
    replicas = [ReplicaId(replica) for replica in faulty]
    return (
        committee.bears(replicas) if facts.by_plane else committee.votes(replicas) <= _tolerated_votes(committee, facts)
    )


def _tolerated_votes(committee: Committee, facts: ProtocolFacts) -> int:
    """Return how much stake may be permanently faulty under the protocol. Without stakes, this counts replicas."""
    return committee.spare if facts.crashes_only else committee.f


def _draw_stakes(rng: random.Random, place: Tables, facts: ProtocolFacts, faulty: Sequence[int]) -> list[Tables]:
    """Return the `[[committee]]` tables of the scenario `place`, in some calls with random stakes added."""
    # The stakes are discarded if the `faulty` replicas would exceed the fault bound, or if one replica would be a
    # quorum.
    groups: list[Tables] = place["committee"]
    if rng.random() >= STAKED:
        return groups
    if groups[0]["on"] == LABORATORY:
        groups = [{"on": LABORATORY, "count": 1} for _ in range(groups[0]["count"])]
    staked = [group | {"weight": float(rng.randint(1, 5))} for group in groups]
    committee = committee_of(place | {"committee": staked}, facts)
    alone = max(committee.stakes or [0]) >= committee.quorum
    return staked if _tolerates(faulty, committee, facts) and not alone else groups


def _draw_laboratory(rng: random.Random, n: int) -> tuple[Tables, float]:
    """Draw the tables of a network with synthetic delays. Return them and a bound on the delays in ms."""
    # The bound sometimes equals the longest delay.
    low_ms = rng.randint(1, 30)
    high_ms = low_ms + rng.randint(1, 60)
    model = rng.choice(["fixed", "fixed", "uniform", "uniform", "pairs", "pairs", "pairs"])
    network: Tables = {"model": model, "delay_low_ms": low_ms, "delay_high_ms": high_ms}
    if model == "fixed":
        network = {"model": model, "delay_ms": high_ms}
    elif rng.random() < 0.5:
        network["delay_low_ms"] = round(high_ms * 0.9, 1)
    loose_ms = round(high_ms * rng.uniform(1.0, 2.0)) + 1
    delta_ms = float(rng.choice([loose_ms, loose_ms, loose_ms, high_ms + 0.001, high_ms]))
    return {"committee": [{"on": "laboratory", "count": n}], "network": network}, delta_ms


def _draw_shell(rng: random.Random, n: int) -> tuple[Tables, float]:
    """Draw a small shell with replicas on satellites and stations. Return its tables and its delay bound in ms."""
    shell: Tables = {
        "name": "s1",
        "pattern": rng.choice(["walker_delta", "walker_star"]),
        "planes": rng.randint(6, 9),
        "satellites_per_plane": rng.randint(8, 12),
        "phasing": 1,
        "altitude_km": rng.choice([780, 1200, 1600]),
        "inclination_deg": rng.choice([53.0, 70.0, 86.4]),
    }
    cities = rng.sample(sorted(STATIONS), rng.randint(0, min(n - 1, len(STATIONS))))
    tables: Tables = {
        "committee": [{"on": "s1", "select": "spread", "count": n - len(cities)}],
        "shell": [shell],
        "network": dict(CONNECTED_LINKS),
    }
    if cities:
        tables["committee"].append({"on": "ground"})
        tables["ground_station"] = [
            {"name": name, "latitude_deg": STATIONS[name][0], "longitude_deg": STATIONS[name][1]} for name in cities
        ]
        tables["network"]["gsl_max_range_km"] = 4500
    return tables, ORBITS_MS


def _draw_link_model(rng: random.Random) -> Tables:
    """Draw the `network` keys for rate-limited links and a method of broadcasting; none in 60 % of the calls."""
    if rng.random() < 0.6:
        return {}
    dissemination = rng.choice(list(DISSEMINATIONS.values()))
    network: Tables = {
        "model": "links",
        "dissemination": dissemination.name,
        "isl_rate_gbps": rng.choice([0.1, 100]),
        "vanished_links": rng.choice(["lose", "reroute"]),
    }
    if keys := dissemination.draw(rng):
        network[dissemination.name] = keys
    if dissemination.compacts:
        network["compact"] = {"enabled": rng.random() < 0.5, "misses": 0.5}
    return network


def _draw_faulty(rng: random.Random, facts: ProtocolFacts, n: int) -> list[int]:
    """Draw the permanently faulty replicas of a committee of `n`, at most as many as the protocol tolerates."""
    # The faulty replicas have consecutive numbers, so the honest ones do too. This matters to chained protocols, which
    # need several honest leaders in a row to commit.
    count = rng.randint(0, _tolerated_votes(Committee.of(n, resilience=facts.resilience), facts))
    first = rng.randrange(n)
    return sorted((first + i) % n for i in range(count))


def _draw_faulty_by_plane(rng: random.Random, planes: Planes) -> list[int]:
    """Draw a tolerable set of permanently faulty replicas for a protocol that groups them by orbital plane."""
    # The protocol agrees within each plane, and then between planes. Up to f planes may have any number of faulty
    # replicas. In every other plane fewer than a third are faulty, and the first replica, which votes for the plane, is
    # honest.
    lost = rng.sample(planes, rng.randint(0, Committee.of(len(planes)).f))
    faulty: list[int] = []
    for plane in planes:
        others, few = plane[1:], rng.randint(0, (len(plane) - 1) // 3)
        faulty += rng.sample(plane, rng.randint(1, len(plane))) if plane in lost else rng.sample(others, few)
    return sorted(faulty)


def must_recover(tables: Tables, facts: ProtocolFacts, faulty: Collection[int]) -> bool:
    """Return True if the protocol must keep committing in this scenario while the replicas in `faulty` stay faulty.

    `facts` describes the protocol. It may stall if it needs several honest leaders in a row, or chooses its own.
    """
    name = tables.get("consensus", {}).get("protocol")
    if name is not None and overrides(load_protocol(name), "choose_leaders"):
        return not faulty
    if isinstance(facts.shape, Checkpoints):
        # Finality needs nearly all honest votes in consecutive epochs, and faulty proposers and aggregators cost some.
        return not faulty
    if not isinstance(facts.shape, Chained):
        return True
    leaders = tables.get("consensus", {}).get("leaders")
    if leaders == "recent_voters":
        # A faulty replica may then be chosen as the leader any number of times.
        return not faulty
    if leaders == "until_timeout":
        # One honest leader suffices, but a Byzantine one can time its failures so that the rotation returns to it.
        return not any(fault["kind"] == "byzantine" for fault in tables.get("fault", ()))
    committee = committee_of(tables, facts)
    live = "".join("x" if round_robin(committee, View(view)) in faulty else "." for view in range(3 * committee.n))
    # A commit rule of k chained blocks needs k+1 honest leaders in a row; the last one collects the votes.
    return "." * (facts.shape.chain + 1) in live


def _draw_fault_kinds(
    rng: random.Random, rng_for: Callable[[str], random.Random], lottery: bool
) -> Iterator[tuple[random.Random, type[FaultKind]]]:
    """Choose which kinds of temporary fault a random scenario gets.

    Yields each kind together with the random generator for drawing its details. Set `lottery` for a longest-chain
    protocol, which gets no network partitions.
    """
    # Most kinds share the generator `rng`. Some have their own, which `rng_for` returns for the kind's name.
    kinds = [kind for kind in FAULTS.values() if not (lottery and kind.divides)]
    # Crashes sort last. This order must stay, so that a seed keeps drawing the same scenarios.
    shared = sorted((kind for kind in kinds if kind.drawn == "with the others"), key=lambda kind: kind.harms)
    for _ in range(rng.randint(0, 4)):
        yield rng, rng.choice(shared)
    for kind in kinds:
        own = rng_for(kind.name)
        if kind.drawn == "alone" and own.random() < ALONE:
            yield own, kind


def _draw_temporary_fault(
    rng: random.Random, kind: type[FaultKind], n: int, heal_s: float, delta_ms: float, lottery: bool
) -> Tables:
    """Draw a network fault or crash of this `kind` for some of `n` replicas. The fault ends by the time `heal_s`.

    Set `lottery` for a longest-chain protocol, to keep any added delay within the delay bound `delta_ms`.
    """
    begin_s = round(rng.uniform(0, heal_s * 0.9), 3)
    end_s = round(min(heal_s, begin_s + rng.expovariate(4 / heal_s) + 0.001), 3)
    members = rng.sample(range(n), 1 if kind.harms == "replicas" else rng.randint(1, n // 2))
    return {
        "kind": kind.name,
        "target": [f"replica/{i}" for i in sorted(members)],
        "window_s": [begin_s, max(end_s, round(begin_s + 0.001, 3))],
        **kind.draw(rng, delta_ms, in_time=lottery),
    }


def _draw_adversary(rng: random.Random, facts: ProtocolFacts, replica: int, n: int, heal_s: float) -> list[Tables]:
    """Draw the faults of one permanently faulty replica: one or two Byzantine behaviours, or a permanent crash."""
    target = [f"replica/{replica}"]
    if facts.crashes_only or rng.random() < 0.15:
        return [{"kind": "crash", "target": target, "window_s": [round(rng.uniform(0, heal_s), 3)]}]
    shared = {name: each for name, each in BEHAVIOURS.items() if not each.drawn_alone and not each.only_aimed}
    # Behaviours that target clients are left to the engine campaign, whose scenarios have clients.
    menu = [name for name, each in shared.items() if each.suits in _suits(facts) and each.aims_at == "replicas"]
    faults = []
    # A flood is used alone, because it hides other behaviours and is slow to simulate.
    chosen = rng.sample(menu, rng.choice([1, 1, 2]))
    for behaviour in chosen if "flood" not in chosen else ["flood"]:
        begin_s = 0.0 if rng.random() < 0.7 else round(rng.uniform(0, heal_s), 3)
        fault: Tables = {"kind": "byzantine", "behaviour": behaviour, "target": target, "window_s": [begin_s]}
        if "victims" in BEHAVIOURS[behaviour].takes and rng.random() < 0.7:
            others = [i for i in range(n) if i != replica]
            victims = rng.sample(others, rng.randint(1, len(others)))
            fault["victims"] = [f"replica/{i}" for i in sorted(victims)]
        faults.append(fault)
    return faults


def _draw_extra_behaviours(
    rng_for: Callable[[str], random.Random], faults: Sequence[Tables], faulty: Sequence[int]
) -> Iterator[Tables]:
    """Yield random extra faults, each of which gives another attack to a replica that is already Byzantine."""
    # Each behaviour has its own random generator, which `rng_for` returns.
    for behaviour in (name for name, each in BEHAVIOURS.items() if each.drawn_alone):
        rng = rng_for(behaviour)
        target = [f"replica/{rng.choice(faulty)}"]
        others = [fault.get("behaviour") for fault in faults if fault["target"] == target]
        if rng.random() < ALONE_BYZANTINE and any(others) and "flood" not in others:
            yield {"kind": "byzantine", "behaviour": behaviour, "target": target, "window_s": [0.0]}


def draw_parameters(rng: random.Random, protocol: type[Replica], delta_ms: float) -> Tables:
    """Draw some of a protocol's parameters, by name. Durations are in proportion to `delta_ms`."""
    # Only parameters that a built-in protocol also has are drawn, because the valid range of others is unknown.
    # Durations are at most a few Δ, so that no replica waits for longer than a view lasts.
    chosen = {}
    for field in list_parameters(protocol.Parameters):
        if (field.name, repr(field.default)) not in _known_parameters():
            continue
        value: object = None
        if field.default in (True, False) and field.hint.kind is bool:
            value = rng.random() < 0.5
        elif field.name.endswith("_ms"):
            value = round(delta_ms * (rng.uniform(0, 1) if field.default == 0 else rng.uniform(0.5, 4)), 3)
        elif isinstance(field.default, int | float):
            value = type(field.default)(rng.choice([1, 2, 4, field.default]))
        if rng.random() < 0.5 and value is not None and field.name not in FIXED_PARAMETERS:
            chosen[field.name] = value
    try:
        msgspec.convert(chosen, protocol.Parameters)
    except msgspec.ValidationError:  # a user's protocol may allow less than ours
        return {}
    return chosen


@cache
def _known_parameters() -> frozenset[tuple[str, str]]:
    """Return (name, repr of the default value) for every parameter of the built-in protocols."""
    fields = (*msgspec.structs.fields(load_protocol(name).Parameters) for name in BUILT_IN)
    return frozenset((field.name, repr(field.default)) for field in fields)


def _suits(facts: ProtocolFacts) -> tuple[str, ...]:
    # Private mining sometimes reverses a longest chain at any share of the mining power, which is not a bug.
    return ("all", "leaders") if facts.has_leaders else ("all",)
