"""Random scenarios for fuzzing Quorbit itself (`quorbit fuzz --engine`), which combine all scenario features.

The committee, the adversaries and the first faults come from `draw`. The other keys are drawn from the scenario schema,
so a new key or menu entry is fuzzed automatically. Keys that scenario validation rejects are then removed.
"""

import math
import random
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from functools import cache
from typing import Any

import msgspec

from quorbit.fuzz.draw import ORBITS_MS, STATIONS, Tables, committee_size, draw
from quorbit.network.delivery.delay_models import MODELS
from quorbit.network.space.conditions import CONDITIONS
from quorbit.network.spreading import DISSEMINATIONS, delays_needed
from quorbit.node.protocol_registry import load_protocol
from quorbit.node.random_streams import python_random
from quorbit.scenario import Scenario, ScenarioError, make_scenario
from quorbit.scenario.checks.protocol import is_lottery, reverts
from quorbit.scenario.checks.timeline import needs_timeline
from quorbit.scenario.fault_kinds import FAULTS
from quorbit.scenario.key_path import KeyPath
from quorbit.scenario.reference import JsonSchema, scenario_schema
from quorbit.world.build import World, build_world
from quorbit.world.run_settings import scenario_pace

RngFactory = Callable[[str], random.Random]
"""Returns a separate random generator for each name, so that drawing a new key leaves all other draws unchanged."""

IN_ORBIT = 0.6
"""The share of scenarios with satellites."""
WITH_APPLICATION = 0.25
"""The share of scenarios with clients in which the replicas run the ledger."""
WITH_EPOCHS = 0.2
WITH_FOLLOWERS = 0.15
"""The shares of scenarios that are given epochs, and followers. The repair takes them from protocols that have none."""
LENGTHS = (20, 60)
"""The minimum and maximum duration of a run, in multiples of the Δ that `draw` chose. Mining runs are `MINING` times as
long."""
MINING = 5
USUAL_LOAD = 1000
COUNTING_BLOCKS = 0.15
"""The share of scenarios that lose their timed faults, so that they can count blocks."""
TRANSPORTS = ("tcp", "tcp", "quic", *[None] * 7)
"""The choices for a scenario's transport. With None, the transport is drawn from the schema like any other key."""
NOT_FROM_SCHEMA = (
    *("seed", "duration_s", "consensus", "client", "follower", "application", "fault", "expect", "mqtt"),
    *("chain", "real_chain"),
)
"""Top-level scenario keys that are not filled from the schema: other code draws them, or they are left out."""
LATER_CHOICES = ("udp",)
"""Values that are not drawn, because one more choice would change what each seed draws for their key."""
OPTIONAL_TABLES = ("batches", "compute")
"""Tables that turn a feature on by being present. They are drawn as rarely as any other key."""
SHARES = (0.05, 0.2, 0.5)
"""The choices for the fraction of keys that a scenario sets. Some scenarios set few keys, because one feature may hide
the bug of another (Groce et al., "Swarm Testing", ISSTA 2012)."""
RANGES = {
    "_us": (1, 2_000),
    "_ms": (2, 60),
    "_per_s": (1, 500),
    "_s": (0.3, 5),
    "_km": (500, 9_000),
    "_deg": (1, 80),
    "_m": (1, 4_000),
    "_bytes": (100, 100_000),
    "_mb": (0.001, 10),
    "_mbps": (0.5, 1_000),
    "_gbps": (0.001, 100),
}
"""The range of values drawn for a numeric key, by the unit in its name. The unit ends the name or precedes "per"."""
PLAIN = (1, 8)
SHARE = (0.01, 0.3)
UNLIMITED = 0.1
"""The probability that a floating-point key is drawn as infinity."""
ATTEMPTS = 30


def combine(protocols: Sequence[str], seed: int, number: int) -> Tables:
    """Draw a scenario that mixes many features, to fuzz the simulator. `seed` and `number` determine it."""
    # The scenario has at most f Byzantine replicas. Its delay bound Δ is long enough for a broadcast without queueing.
    # The run is not required to commit any block.

    def rng_for(name: str) -> random.Random:
        return python_random(seed, f"fuzz/engine/{number}/{name}")

    protocol = rng_for("protocol").choice(protocols)
    tables = draw(protocol, seed, number, IN_ORBIT)
    tables["title"] = f"fuzz --engine, seed {seed}, scenario {number}"
    # `_repair` later removes the faults that begin after this new end.
    deltas = rng_for("duration").uniform(*LENGTHS) * (MINING if is_lottery(protocol) else 1)
    tables["duration_s"] = round(deltas * min(tables["consensus"]["delta_ms"], ORBITS_MS) / 1e3, 3)
    del tables["workload"], tables["compute"], tables["expect"]
    voters = committee_size(tables)
    if "shell" in tables:
        _add_locations(rng_for("places"), tables)
    _add_epochs(rng_for("epochs"), tables, voters)
    _add_followers(rng_for("followers"), tables)
    _choose_network(rng_for("network"), tables["network"])
    if (kind := rng_for("transport").choice(TRANSPORTS)) is not None:
        tables["network"]["transport"] = {"kind": kind}
    _add_clients(rng_for("clients"), tables)
    if "client" in tables and not reverts(protocol) and rng_for("application").random() < WITH_APPLICATION:
        tables["application"] = {}
    _add_faults(rng_for, tables)
    _add_censor(rng_for("censor"), tables)
    _add_orbital_fault(rng_for("orbit"), tables)
    share = rng_for("share").choice(SHARES)
    _set_keys(rng_for, share, tables)
    counts_blocks = rng_for("length").random() < COUNTING_BLOCKS
    if counts_blocks:
        tables["fault"] = [fault for fault in tables["fault"] if "window_s" not in fault]
    world = _repair(rng_for("mending"), tables)
    if counts_blocks and not needs_timeline(world.scenario):
        _count_blocks(rng_for("blocks"), tables, world.scenario)
    tables["consensus"]["delta_ms"] = max(tables["consensus"]["delta_ms"], _broadcast_ms(world))
    return {"compute": {}, **_with_plain_choices(tables), "expect": {}}


def _with_plain_choices(tables: Tables) -> Tables:
    """Return a copy with a load, and with the simplest network wherever no other was drawn.

    TCP would hide the messages that faults drop, and warm connections would hide their handshakes.
    """
    network = {"model": "latency", **tables["network"]}
    plain = {} if MODELS[network["model"]].own_transport else {"kind": "none", "warm": False}
    network["transport"] = {**plain, "give_up_s": math.inf, "lanes": "one", **network.get("transport", {})}
    workload = tables.get("workload", {})
    if not (tables.get("client") or "application" in tables or "block_bytes" in workload):
        workload = {"transactions_per_s": USUAL_LOAD, **workload}
    return {**tables, "network": network, "workload": workload}


# Shells, stations, epochs, followers, clients and faults, which cannot be drawn from the schema alone


def _add_locations(rng: random.Random, tables: Tables) -> None:
    """Randomly add a second shell, ground stations, replicas on fibre and operators to a scenario with one shell."""
    first = tables["shell"][0]
    if rng.random() < 0.4:
        links_to = [first["name"]] if rng.random() < 0.7 else []
        second = {**first, "name": "s2", "altitude_km": first["altitude_km"] + 100, "links_to": links_to}
        tables["shell"].append(second)
        if rng.random() < 0.5:
            tables["committee"].append({"on": "s2", "count": rng.randint(1, 3)})
    if rng.random() < 0.5:
        tables.setdefault("ground_station", [_station(name) for name in rng.sample(sorted(STATIONS), 2)])
        if rng.random() < 0.5:
            tables["committee"].append({"on": "terrestrial"})
            tables["network"] |= {"terrestrial": "fibre", "hybrid": True}
    for place in (*tables["shell"], *tables.get("ground_station", ())):
        if rng.random() < 0.3:
            place["operator"] = rng.choice(["a", "b"])
    for block in tables["committee"]:
        block["select"] = rng.choice(["spread", "random", "first"]) if "count" in block else "all"


def _station(name: str) -> Tables:
    latitude_deg, longitude_deg = STATIONS[name]
    return {"name": name, "latitude_deg": latitude_deg, "longitude_deg": longitude_deg}


def _add_epochs(rng: random.Random, tables: Tables, voters: int) -> None:
    """Sometimes divide the run into two to six epochs, and add candidates.

    Each epoch has as many `voters` as the faults were drawn for, so every committee is within the fault bound.
    """
    if rng.random() >= WITH_EPOCHS or load_protocol(tables["consensus"]["protocol"]).facts.by_plane:
        return
    tables["committee"][0]["count"] += rng.randint(0, voters)
    length_s = round(tables["duration_s"] / rng.uniform(1.5, 6), 3)
    tables["consensus"]["epochs"] = {
        "length_s": length_s,
        "count": voters,
        "select": rng.choice(["random", "random", "sunlit"]),
        "lead_s": round(length_s * rng.choice([0, 0.1, 0.5]), 3),
        "state_bytes": rng.choice([0, 100_000]),
    }


def _add_followers(rng: random.Random, tables: Tables) -> None:
    if rng.random() < WITH_FOLLOWERS:
        select = rng.choice(["spread", "random"])
        tables["follower"] = [{"on": tables["committee"][0]["on"], "select": select, "count": rng.randint(1, 4)}]


def _choose_network(rng: random.Random, network: Tables) -> None:
    """Put a random delay model, and often a random broadcast method, into a scenario's `network` table.

    A synthetic network stays synthetic, and a satellite network keeps using satellite geometry. Models that need a data
    file are never chosen.
    """
    laboratory = MODELS[network["model"]].laboratory
    model = rng.choice([each for each in MODELS.values() if each.laboratory == laboratory and each.file is None])
    network["model"] = model.name
    # In ascending order, as the ends of an interval must be.
    values_ms = sorted(round(rng.uniform(*RANGES["_ms"]), 1) for _ in model.keys)
    network |= {key.name: value_ms for key, value_ms in zip(model.keys, values_ms, strict=True)}
    dissemination = rng.choice([*DISSEMINATIONS.values()])
    if rng.random() < 0.6:
        network |= {"dissemination": dissemination.name}
        if keys := dissemination.draw(rng):
            network[dissemination.name] = keys


def _add_clients(rng: random.Random, tables: Tables) -> None:
    if rng.random() < 0.4:
        places = _endpoints(tables)
        tables["client"] = [
            {
                "at": rng.choice(places),
                "to": rng.choice(["nearest", "replica/0"]),
                "transactions_per_s": rng.randint(1, 200),
            }
            for _ in range(rng.randint(1, 4))
        ]


def _add_faults(rng_for: RngFactory, tables: Tables) -> None:
    """Add each kind of network fault with probability 1/4, with a random target and time window."""
    endpoints = _endpoints(tables)
    for kind in FAULTS.values():
        rng = rng_for(f"fault/{kind.name}")
        if kind.harms == "replicas" or rng.random() > 0.25:
            continue
        begin_s, end_s = sorted(round(rng.uniform(0, tables["duration_s"]), 3) for _ in range(2))
        fault = {
            "kind": kind.name,
            "target": [rng.choice([*_groups(tables), *rng.sample(endpoints, 2), f"link/{'~'.join(endpoints[:2])}"])],
            "window_s": [begin_s, end_s] if rng.random() < 0.7 else [begin_s],
            **kind.draw(rng, tables["consensus"]["delta_ms"], in_time=False),
        }
        tables["fault"].append(fault)


def _count_blocks(rng: random.Random, tables: Tables, scenario: Scenario) -> None:
    """End the run after a few blocks, with `duration_s` as its limit, unless it has a block interval."""
    if not scenario_pace(scenario, load_protocol(scenario.consensus.protocol)).interval_s:
        tables["duration_blocks"] = rng.randint(*PLAIN)


def _add_censor(rng: random.Random, tables: Tables) -> None:
    """Randomly make a replica that is already Byzantine censor one client's transactions."""
    byzantine = [fault["target"] for fault in tables["fault"] if fault["kind"] == "byzantine"]
    if byzantine and "client" in tables and rng.random() < 0.5:
        victims = rng.choice(tables["client"])["at"]
        target = rng.choice(byzantine)
        tables["fault"].append({"kind": "byzantine", "behaviour": "censor", "target": target, "victims": victims})


def _add_orbital_fault(rng: random.Random, tables: Tables) -> None:
    """Sometimes add a copy of a fault that is active only under an orbital condition, such as eclipse."""
    if "shell" not in tables or not tables["fault"] or rng.random() > 0.5:
        return
    fault = {**rng.choice(tables["fault"]), "during": rng.choice(sorted(CONDITIONS))}
    if (fault["kind"], fault["during"]) == ("crash", "belt") and rng.random() < 0.5:
        # Runs are short, so computers have to crash much more often than real ones.
        fault |= {"crashes_per_day": 10.0 ** rng.randint(4, 7), "reboot_s": round(rng.uniform(0.1, 5), 3)}
    elif rng.random() < 0.5:
        fault["after_s"] = round(rng.uniform(0, 1_000), 3)
    tables["fault"].append(fault)


def _endpoints(tables: Tables) -> list[str]:
    """Return the names of at least two endpoints that exist in the scenario."""
    shells = [shell["name"] for shell in tables.get("shell", ())]
    stations = [station["name"] for station in tables.get("ground_station", ())]
    found = [f"sat/{shell}/{plane:02d}/{index:02d}" for shell in shells for plane in (0, 1) for index in (0, 1)]
    found += [f"{kind}/{name}" for name in stations for kind in ("gs", "net")]
    return found or ["lab/0", "lab/1", "lab/2"]


def _groups(tables: Tables) -> Iterator[str]:
    """Yield names with which a fault can target a group of the scenario's endpoints, such as "all" or "plane/s1/0"."""
    yield "all"
    for shell in tables.get("shell", ()):
        yield from (f"shell/{shell['name']}", f"plane/{shell['name']}/0")
    for place in (*tables.get("shell", ()), *tables.get("ground_station", ())):
        if "operator" in place:
            yield f"operator/{place['operator']}"


# All other keys, drawn from the schema


@cache
def _schema() -> JsonSchema:
    return scenario_schema()


def _resolve_reference(schema: JsonSchema) -> JsonSchema:
    """Return the definition that `schema` refers to with `$ref`, or `schema` itself if it is not a reference."""
    found: JsonSchema = _schema()["$defs"][schema["$ref"].rpartition("/")[2]] if "$ref" in schema else schema
    return found


def _set_keys(rng_for: RngFactory, share: float, tables: Tables) -> None:
    """Give each unset key, including the protocol's parameters, a random value with the probability `share`."""
    # The replicas and stakes must stay those that faults and epochs were drawn for. Stations keep their links.
    fixed = {"count", "weight"} if load_protocol(tables["consensus"]["protocol"]).facts.by_stake else {"count"}
    if any(block["on"] in ("ground", "terrestrial") for block in tables["committee"]):
        fixed |= {"customer", "fibre_only", "fibre"}
    for key, schema in _schema()["properties"].items():
        if key in NOT_FROM_SCHEMA:
            continue
        for number, item in enumerate(tables.get(key, ()) if schema.get("type") == "array" else ()):
            keys = _item_schema(schema["items"], item)["properties"]
            known = {"properties": {name: each for name, each in keys.items() if name not in fixed}}
            _fill_table(rng_for, share, item, known, f"{key}/{number}")
        if "$ref" in schema:
            _fill_table(rng_for, share, tables.setdefault(key, {}), _resolve_reference(schema), key)
    consensus = tables["consensus"]
    consensus["parameters"] = {}
    (parameters,) = msgspec.json.schema_components([load_protocol(consensus["protocol"]).Parameters])[1].values()
    _fill_table(rng_for, share, consensus["parameters"], parameters, "parameters")


def _item_schema(items: JsonSchema, item: Tables) -> JsonSchema:
    """Return the JSON Schema of the list entry `item`, among the alternatives that `items` offers."""
    # Among alternatives, the entry's `pattern` key selects one.
    kinds = [_resolve_reference(kind) for kind in items.get("oneOf", [items])]
    return next(kind for kind in kinds if len(kinds) == 1 or kind["properties"]["pattern"]["const"] == item["pattern"])


def _fill_table(rng_for: RngFactory, share: float, table: Tables, schema: JsonSchema, path: str) -> None:
    for key, each in schema["properties"].items():
        inner = _resolve_reference(each)
        rng = rng_for(f"{path}/{key}")
        if key in OPTIONAL_TABLES and rng.random() >= share:
            continue
        if "properties" in inner:
            _fill_table(rng_for, share, table.setdefault(key, {}), inner, f"{path}/{key}")
        elif rng.random() < share and key not in table and (value := _draw_value(rng, key, inner)) is not None:
            table[key] = value


def _draw_value(rng: random.Random, key: str, schema: JsonSchema) -> object:
    """Draw a value for `key` from its schema. Return None for strings, lists and files, which depend on other keys."""
    if "enum" in schema:
        return rng.choice([each for each in schema["enum"] if each not in LATER_CHOICES])
    for alternative in schema.get("anyOf", ()):
        if (value := _draw_value(rng, key, alternative)) is not None:
            return value
    kind = schema.get("type")
    if kind == "boolean":
        return rng.random() < 0.5
    return _draw_number(rng, key, schema) if kind in ("integer", "number") else None


def _draw_number(rng: random.Random, key: str, schema: JsonSchema) -> float:
    """Draw a number for `key`, log-uniformly from the range that suits its unit and within the schema's limits."""
    if schema["type"] == "integer" and "minimum" not in schema and not schema.get("default"):
        return rng.randint(-1, 1)
    low: float
    high: float
    low, high = next((RANGES[unit] for unit in RANGES if key.endswith(unit) or f"{unit}_per" in key), PLAIN)
    if schema.get("maximum") == 1:
        low, high = SHARE
    low, high = max(low, schema.get("minimum", low)), min(high, schema.get("maximum", high))
    value = math.exp(rng.uniform(math.log(low), math.log(high)))
    if schema["type"] == "integer":
        return round(value)
    return math.inf if rng.random() < UNLIMITED else float(f"{value:.3g}")


# Repairing invalid combinations


def _repair(rng: random.Random, tables: Tables) -> World:
    """Make the scenario `tables` valid by removing rejected keys and drawing missing ones.

    Returns the `World` built from the valid scenario. Raises `ScenarioError` if the scenario is still invalid after
    `ATTEMPTS` repairs.
    """
    for attempt in range(ATTEMPTS):
        try:
            return build_world(make_scenario(_with_plain_choices(tables)))
        except ScenarioError as error:
            wrong = error
            if not error.keys:
                break
            # Faults and clients are removed entirely, the last first, so that the other indices stay valid.
            wholes = ("fault", "client")
            paths = [*dict.fromkeys(path[:2] if path[0] in wholes else path for path in error.keys)][::-1]
            for path in sorted(paths, key=lambda path: path if path[0] in wholes else (), reverse=True):
                with suppress(KeyError, IndexError):  # its table is gone already, or it is a fault that a dish adds
                    _repair_key(rng, tables, path, late=attempt % 8 > 5)
    raise wrong


def _repair_key(rng: random.Random, tables: Tables, path: KeyPath, *, late: bool) -> None:
    """Remove the invalid key at `path`, or give it a random value or, if `late`, its default if it has one."""
    # A key that `tables` sets is removed. Otherwise the rejected value is inherited, for example from a preset, and
    # must be overridden.
    if (path[0], path[-1]) == ("committee", "on"):
        # Keep the committee, since its size sets the fault bound. The cause is a lack of ground links.
        for shell in tables["shell"]:
            shell.pop("ground_links", None)
        return
    table: Any = tables
    for part in path[:-1]:
        table = table[part]
    key = path[-1]
    if isinstance(key, int) or key in table:
        del table[key]
    else:
        schema = _resolve_reference(_schema()["properties"][path[0]])["properties"][key]
        table[key] = (
            schema["default"] if late and schema.get("default") is not None else _draw_value(rng, str(key), schema)
        )


def _broadcast_ms(world: World) -> float:
    """Return a generous estimate of how long a broadcast takes at the start of the run, in ms."""
    # The estimate covers the slowest broadcast on the idle network, with a margin of 50 %.
    start, network = world.delays.at(0), world.scenario.network
    slowest_ms = float(start.delay_ns.max(initial=0, where=start.reachable)) / 1e6
    return 1.5 * math.ceil(slowest_ms * delays_needed(network.dissemination, network.compact.enabled))
