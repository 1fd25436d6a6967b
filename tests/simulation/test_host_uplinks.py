"""A host's uplink, the limit on each connection, and the scaling of uplinks with the gossip mesh."""

import pytest

from quorbit import ScenarioError, load_scenario, simulate
from quorbit.network.delivery.channel_stack import channels
from quorbit.node.protocol_registry import load_protocol
from quorbit.world.build import build_world
from quorbit.world.run_settings import run_config_of
from tests.ideal import make_scenario

ORBIT = {"constellation": "iridium", "committee.0.on": "orbit", "committee.0.select": "random"}
SMALL = {"committee.0.count": 8, "committee.0.weight": 1}
WIDE_WINDOWS = {"network.transport.initial_window": 10**6, "network.transport.buffer_mb": float("inf")}
NO_QUEUES = {"network.model": "latency"}
SIZE_BYTES = 10**9


def total_mbps(name, settings, source=0):
    """Return the rate at which a host sends a huge message to four others at once."""
    world = build_world(load_scenario(name, set=SMALL | WIDE_WINDOWS | NO_QUEUES | settings), warn=False)
    config = run_config_of(world, load_protocol(world.scenario.consensus.protocol))
    channel = channels(config.conditions, world.all_delays, config.rng).channel
    return pytest.approx(4 * SIZE_BYTES * 8e3 / max(channel.carry_few(source, [2, 3, 4, 5], SIZE_BYTES, 0)), rel=0.02)


@pytest.mark.parametrize("place", [{}, ORBIT], ids=["ground", "orbit"])
@pytest.mark.parametrize(
    ("name", "settings", "mbps"),
    [
        ("cardano", {}, 100),
        ("cardano", {"network.terrestrial_rate_gbps": 0.3}, 300),
        ("cardano", {"committee.0.uplink_mbps": 60}, 60),
        ("cardano", {"committee.0.uplink_mbps": 400}, 400),
        ("ethereum", {}, 50 * 3 / 8),
        ("ethereum", {"committee.0.uplink_mbps": 400}, 400 * 3 / 8),
        ("ethereum", {"network.gossip.peers": 16}, 50),
        ("ethereum", {"network.dissemination": "unicast"}, 50),
        ("cosmos_hub", {"duration_s": 1000}, 4 * 40.96),
        ("cosmos_hub", {"duration_s": 1000, "committee.0.uplink_mbps": 100}, 100),
    ],
)
def test_a_host_sends_at_its_own_rate_in_any_place(name, settings, mbps, place):
    assert total_mbps(name, settings | place) == mbps


def test_one_fast_host_leaves_the_others_at_the_rate_of_the_chain():
    fast = {"committee.1": {"on": "terrestrial", "cities": {"Lima": 1}, "uplink_mbps": 400}}
    assert [total_mbps("cardano", fast, source) for source in (0, 8)] == [100, 400]


@pytest.mark.parametrize(("name", "mbps"), [("ethereum", 40 * 3 / 8), ("cosmos_hub", 40)])
def test_the_connections_of_a_dish_share_its_rate(name, mbps):
    dishes = {"constellation": "starlink_shell1", "committee.0.on": "ground", "network.gsl_rate_mbps.up": 40}
    assert total_mbps(name, dishes | {"committee.0.cities": {"Paris": 1}, "duration_s": 3000}) == mbps


def first_block_s(name, settings):
    """Return when the last host has a block of 4 MB that goes straight to all seven."""
    mining = {"consensus.protocol": "longest_chain", "consensus.parameters": {"block_interval_s": 1000}}
    direct = {"network.dissemination": "unicast", "network.compact.enabled": False, "workload.block_bytes": 4_000_000}
    still = {f"network.{key}_interval_s": float("inf") for key in ("update", "reconfiguration")}
    scenario = load_scenario(name, set=SMALL | WIDE_WINDOWS | mining | direct | still | {"duration_s": 3000} | settings)
    return simulate(scenario).propagation.t100_ms.p50 / 1e3


@pytest.mark.parametrize("place", [{}, ORBIT], ids=["ground", "orbit"])
@pytest.mark.parametrize(
    ("name", "settings", "mbps"),
    [
        ("cardano", {"network.terrestrial_rate_gbps": 0.01}, 10),
        ("cardano", {"committee.0.uplink_mbps": 20}, 20),
        ("cosmos_hub", {"network.terrestrial_rate_gbps": 0.002}, 7 * 2),
        ("cosmos_hub", {"network.terrestrial_rate_gbps": 0.002, "committee.0.uplink_mbps": 5}, 5),
    ],
)
@pytest.mark.quick_cases(1)
@pytest.mark.ci_cases("cardano-*-20-orbit", "cosmos_hub-*-14-*")
def test_a_host_keeps_its_rate_where_links_queue(name, settings, mbps, place):
    # A link carries the packets' headers, but a host's own rate counts none. Only the Hub's fibre links are that slow.
    is_limited_by_links = name == "cosmos_hub" and not place and "committee.0.uplink_mbps" not in settings
    expected_s = 7 * 32 / mbps * (1500 / 1448 if is_limited_by_links else 1)
    taken_s = first_block_s(name, settings | place | {"network.model": "links"})
    assert taken_s == pytest.approx(expected_s, rel=0.01 if is_limited_by_links else 0.04)


@pytest.mark.validate
def test_queues_on_idle_links_leave_ethereum_as_it_is():
    scenarios = (load_scenario("ethereum", ["duration_s=60", f"network.model={each}"]) for each in ("latency", "links"))
    plain_ms, queued_ms = (simulate(each).propagation.t50_ms.p50 for each in scenarios)
    assert queued_ms == pytest.approx(plain_ms, rel=0.1)


@pytest.mark.parametrize("model", ["latency", "links"])
def test_a_model_without_rates_of_hosts_says_so(model):
    ideal = {"network.model": model, "network.transport.kind": "none"}
    scenario = load_scenario("cardano", set=SMALL | ORBIT | ideal | {"committee.0.uplink_mbps": 5})
    warnings = " ".join(build_world(scenario).warnings)
    assert "uplink_mbps has no effect" in warnings
    assert "not at the chain's 100 Mbit/s" in warnings


@pytest.mark.validate
def test_a_slow_line_raises_the_predicted_loss_of_its_miner():
    def loss(mbps):
        home = {"name": "home", "on": "terrestrial", "cities": {"Paris": 1}, "uplink_mbps": mbps}
        scenario = load_scenario("cardano", set=SMALL | {"committee.1": home, "duration_blocks": 12})
        return simulate(scenario).consensus.by_committee["home"].stale_rate.predicted

    assert loss(0.3) > 1.3 * loss(100)


@pytest.mark.parametrize("value", [0, -1, [], [5, 5], "fast", 1e-30, float("nan")])
def test_an_impossible_uplink_is_refused(value):
    with pytest.raises(ScenarioError, match="uplink_mbps"):
        load_scenario("cardano", set={"committee.0.uplink_mbps": value})


@pytest.mark.parametrize("model", ["full", "links"])
def test_the_copies_of_a_small_block_share_an_uplink(model):
    """Nine copies of 32 kB take 230 ms at 10 Mbit/s. One after another, the first would be through after 26 ms."""
    tables = {
        "duration_blocks": 5,
        "ground_stations": ["London", "Paris"],
        "committee": [{"on": "terrestrial", "cities": {"London": 5, "Paris": 5}, "uplink_mbps": 10}],
        "consensus": {"protocol": "longest_chain", "parameters": {"block_interval_s": 1000, "confirmations": 1}},
        "workload": {"block_bytes": 32_000},
        "network": {"model": model, "transport": {"kind": "tcp", "warm": True, "initial_window": 100}},
    }
    result = simulate(make_scenario(tables))
    proposed_ns = result.blocks["proposed_ns"][0].as_py()
    own, first, *_, last = sorted((each - proposed_ns) / 1e6 for each in result.arrivals["held_ns"].to_pylist()[:10])
    assert own < 1
    assert 200 < first < last < 250
