"""A move changes only places: each host keeps its stake, uplink, processor, parameters and table.

A swap changes only the protocol: a chain keeps its load.
"""

from collections import Counter

import pytest
import tomli_w

from quorbit import load_scenario, simulate
from quorbit.node.protocol_registry import BUILT_IN, load_protocol
from quorbit.study.worlds.host_moves import MOVED, move_hosts
from quorbit.study.worlds.network_variants import worlds_of
from quorbit.world.build import build_world
from quorbit.world.host_rates import uplinks_gbps
from quorbit.world.run_settings import run_config_of
from tests.cases import quickly, sample
from tests.ideal import make_scenario
from tests.laws.harness import SMALL_PRESETS, Case, rng_for

SATELLITES = {"constellation": "iridium"}


def draw_chain(number, folder):
    """Return a preset, or a chain whose hosts come from a table, with a second table of other hosts."""
    rng = rng_for("moves", number)
    other = {"name": "other", "on": "terrestrial", "cities": {"Lima": 1, "Paris": 1}, "weight": [2, 3]}
    other |= {"compute": {"verify_us": 900}} | rng.choice([{}, {"uplink_mbps": 7}, {"uplink_mbps": [8, 900]}])
    if number % 2:
        preset = SMALL_PRESETS[number // 2 % len(SMALL_PRESETS)]
        return preset.changed({f"committee.{len(preset.load().committee)}": other})
    columns = rng.choice([["stake"], ["uplink_mbps"], ["stake", "uplink_mbps"]])
    rows = [["lat", "lon", *columns], *(rng.sample(range(10, 60), 2 + len(columns)) for _ in range(7))]
    (folder / "hosts.csv").write_text("\n".join(",".join(map(str, row)) for row in rows))
    listed = {"select": [f"net/host {row}" for row in rng.sample(range(1, 8), 5)]}
    first = rng.choice([{"select": "all"}, {"select": "random", "count": 5}, {"select": "spread", "count": 4}, listed])
    own = {"consensus": {"protocol": "tendermint"}, "network": {"transport": {"kind": "tcp"}}}
    other["parameters"] = {"timeout_propose_ms": 7000}
    tables = {"ground_stations": "hosts.csv", "committee": [{"name": "producers", "on": "terrestrial", **first}, other]}
    (folder / "chain.toml").write_text(tomli_w.dumps(tables | rng.choice([own, {"chain": "cosmos_hub"}])))
    return Case(str(folder / "chain.toml"))


def hosts_of(scenario):
    """Return what each host owns, and the kinds of their places."""
    world = build_world(scenario, warn=False)
    config = run_config_of(world, load_protocol(scenario.consensus.protocol))
    tables = [table.name.removesuffix(MOVED) for table in world.committee_tables]
    uplinks = [round(min(gbps, 100), 9) for gbps in uplinks_gbps(world)]  # no link is faster
    parameters = config.own_parameters or [{}] * len(tables)
    owned = list(map(repr, zip(world.weights, map(float, uplinks), config.cpus, parameters, tables, strict=True)))
    return owned, {host.partition("/")[0] for host in world.hosts}


@pytest.mark.parametrize(
    "number", [0, *(pytest.param(number, marks=pytest.mark.validate) for number in range(1, sample(24, 120)))]
)
@pytest.mark.seeded
def test_a_move_changes_only_places(number, tmp_path):
    case = draw_chain(number, tmp_path)
    ground, below_satellites = case.load(), case.changed(SATELLITES).load()
    before, _ = hosts_of(ground)
    moved = case.changed(SATELLITES)
    for table in range(len(ground.committee)):
        moved = moved.changed({f"committee.{table}.on": "orbit", f"committee.{table}.select": "random"})
    assert hosts_of(moved.load()) == (before, {"sat"}), f"{case}\n{moved}\n{ground.toml()}"
    if len(ground.ground_station) == len(before):  # each station gave its values to a host
        assert not [text for text in build_world(moved.load(), warn=False).warnings if "no effect" in text]

    above = worlds_of(below_satellites)["in orbit"](below_satellites)
    for scenario in (move_hosts(below_satellites, None), above):
        (tmp_path / "stored.toml").write_text(scenario.toml())
        assert hosts_of(scenario) == hosts_of(load_scenario(tmp_path / "stored.toml")) == (before, {"sat"}), case

    split, places = hosts_of(move_hosts(below_satellites, 0.3))
    assert (Counter(split), places) == (Counter(before), {"sat", "net"}), case
    assert hosts_of(move_hosts(ground, 0.3)) == (split, {"net"}), case


def ordered_bytes_per_s(scenario):
    """Return the bytes in final blocks per second of proposing, without the first and the last moment of that."""
    blocks = simulate(scenario).blocks.to_pylist()
    final = [(each["proposed_ns"] / 1e9, each["payload_bytes"]) for each in blocks if each["finality_ns"] is not None]
    first_s, last_s = min(final)[0] + 0.5, max(final)[0] - 0.5
    return sum(size for at_s, size in final if first_s <= at_s < last_s) / (last_s - first_s)


@pytest.mark.parametrize(
    ("own", "other"),
    quickly(
        [(own, other) for own in ("tendermint", "mysticeti") for other in BUILT_IN if other != own],
        lambda case: case in (("tendermint", "autobahn"), ("mysticeti", "pbft")),
    ),
)
@pytest.mark.ci_covers("own", "other")
def test_a_swap_keeps_the_bytes_per_second(own, other):
    pace = {"timeout_commit_ms" if own == "tendermint" else "round_interval_ms": 1000}
    chain = {
        "duration_s": {"gasper": 200, "longest_chain": 600}.get(other, 30),
        "real_chain": {"name": "Mine", "nodes": 6},
        "consensus": {"protocol": own, "delta_ms": 100, "parameters": pace},
        "committee": [{"on": "laboratory", "count": 6}],
        "network": {"model": "fixed", "delay_ms": 1},
        "workload": {"block_bytes": 6000, "transaction_bytes": 2000},  # a sixth of a block is under one transaction
        "compute": {"signatures": "modelled"},
    }
    swapped = make_scenario(chain, [f"consensus.protocol={other}"])
    assert ordered_bytes_per_s(swapped) == pytest.approx(6000 if own == "tendermint" else 36_000, rel=0.1)


@pytest.mark.parametrize("case", SMALL_PRESETS, ids=lambda case: case.name)
def test_the_proposers_of_a_swapped_preset_share_its_block(case):
    change = {"consensus.protocol": "mysticeti", "workload.block_bytes": 70_000, "committee.1.count": 0}
    change = {key: value for key, value in change.items() if case.name == "bitcoin" or key != "committee.1.count"}
    config = run_config_of(build_world(case.changed(change).load()), load_protocol("mysticeti"))
    assert config.block_max_bytes * config.committee.n == 70_000
