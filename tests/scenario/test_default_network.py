"""The network of a scenario that names no model or no transport."""

import pytest

from quorbit import ScenarioError, load_scenario, make_scenario, run_study, simulate
from quorbit.launch.supported_on_nodes import check_for_nodes, in_real_time, needs_stepping
from quorbit.scenario.assumptions import list_assumptions
from quorbit.scenario.load import changed_scenario, load_warnings
from quorbit.scenario.merge.default_network import with_queues
from quorbit.scenario.unused.keys import unused_key_warnings

ORBIT = {"constellation": "iridium", "committee": [{"on": "orbit", "count": 4}]}
CITIES = {"committee": [{"on": "terrestrial", "cities": {"London": 1, "Tokyo": 1}, "count": 4}]}
FIXED = {"committee": [{"on": "laboratory", "count": 4}], "network": {"model": "fixed", "delay_ms": 50}}
MATRIX = FIXED | {"network": {"model": "matrix", "file": "data/aws_five_regions.csv", "round_trips": True}}
INTERNET = {
    "committee": [{"on": "laboratory", "count": 4, "region": "EUROPE"}],
    "network": {"model": "internet", "regions_file": "data/internet_2019.csv"},
}
BITCOIN = {"chain": "bitcoin"}
UPLINK = "committee.0.uplink_mbps=10"
IDEAL = "network.transport.kind=none"

LINUX, TUNED, NONE = ("tcp", True), ("tcp", False), ("none", True)
CASES = {
    "satellites": (ORBIT, [], "full", LINUX),
    "cities": (CITIES, [], "full", LINUX),
    "gossip": (ORBIT, ["network.dissemination=gossip"], "full", LINUX),
    "another transport": (ORBIT, ["network.transport.kind=quic"], "full", ("quic", True)),
    "no transport": (ORBIT, [IDEAL], "latency", NONE),
    "ideal routes": (ORBIT, ["network.model=latency"], "latency", NONE),
    "ideal routes and a rate": (ORBIT, ["network.model=latency", UPLINK], "latency", TUNED),
    "queues alone": (ORBIT, ["network.model=links"], "links", NONE),
    "multicast": (ORBIT, ["network.dissemination=multicast"], "links", NONE),
    "flooding": (ORBIT, ["network.dissemination=flood"], "links", NONE),
    "shreds": (ORBIT, ["network.dissemination=shreds"], "links", NONE),
    "shreds and a rate": (ORBIT, ["network.dissemination=shreds", UPLINK], "links", ("udp", True)),
    "shreds on a matrix": (MATRIX, ["network.dissemination=shreds"], "matrix", NONE),
    "store and forward": (ORBIT, ["network.store_and_forward=true"], "latency", NONE),
    "matrix": (MATRIX, [], "matrix", LINUX),
    "internet": (INTERNET, [], "internet", LINUX),
    "SimBlock": (INTERNET, ["network.uplink=until_arrival"], "internet", NONE),
    "textbook": (FIXED, [], "fixed", NONE),
    "textbook and a rate": (FIXED, [UPLINK], "fixed", TUNED),
    "textbook and the rate of all hosts": (FIXED, ["network.terrestrial_rate_of=host"], "fixed", TUNED),
    "textbook and a transport key": (FIXED, [UPLINK, "network.transport.control=reno"], "fixed", LINUX),
    "textbook and a key of new connections": (FIXED, ["network.transport.handshake_trips=2"], "fixed", LINUX),
    "preset beside satellites": (BITCOIN, ["constellation=iridium", "network.hybrid=false"], "latency", TUNED),
    "preset": (BITCOIN, [], "latency", TUNED),
    "preset in orbit": (
        BITCOIN,
        ["constellation=iridium", "committee.0.on=orbit", "ground_stations=['Paris']"],
        "full",
        TUNED,
    ),
}


@pytest.fixture(scope="module")
def load(request):
    folder = request.config.rootpath / "scenarios"
    return lambda tables, settings=(): make_scenario(tables, settings, folder=folder)


def network_of(scenario):
    transport = scenario.network.transport
    return scenario.network.model, (transport.kind, transport.restart_after_idle)


def stored(scenario, folder):
    file = folder / "scenario.toml"
    file.write_text(scenario.toml(), encoding="utf-8")
    return file


@pytest.mark.parametrize("case", CASES)
def test_each_kind_of_scenario_gets_its_network_and_no_warning(case, load):
    tables, settings, model, transport = CASES[case]
    scenario = load(tables, settings)
    assert network_of(scenario) == (model, transport)
    assert scenario.network.transport.warm
    assert not [
        each for each in (*load_warnings(scenario), *unused_key_warnings(scenario)) if "constellation" not in each
    ]


@pytest.mark.validate
@pytest.mark.parametrize("case", CASES)
def test_a_stored_scenario_repeats_and_takes_a_change_as_its_file_does(case, load, tmp_path):
    tables, settings, *_ = CASES[case]
    changed = load(tables, settings)
    assert load_scenario(stored(load(tables), tmp_path), settings).network == changed.network
    assert load_scenario(stored(changed, tmp_path)) == changed
    assert load_scenario(stored(changed, tmp_path), seed=5).network == changed.network


def test_autobahn_has_connections_by_type_also_after_a_swap(load, tmp_path):
    swap = ["consensus.protocol=autobahn"]
    assert load_scenario(stored(load(CITIES), tmp_path), swap).network.transport.lanes == "by_type"
    assert load_scenario(stored(load(CITIES, swap), tmp_path), ["consensus.protocol=pbft"]) == load(
        CITIES, ["consensus.protocol=pbft"]
    )


def test_the_uplink_of_a_station_file_acts_on_ideal_routes(tmp_path):
    (tmp_path / "hosts.csv").write_text("name,lat,lon,stake,uplink_mbps\na,50,0,1,10\nb,40,10,1,10\n")
    tables = {"ground_stations": "hosts.csv", "committee": [{"on": "terrestrial", "select": "all"}]}
    assert network_of(make_scenario(tables, ["network.model=latency"], folder=tmp_path)) == ("latency", TUNED)


def test_a_rate_is_named_as_unused_only_if_the_user_has_turned_the_transport_off(load):
    (warning,) = unused_key_warnings(load(FIXED, [UPLINK, IDEAL]))
    assert warning.startswith("committee[0].uplink_mbps has no effect")


def test_a_rate_adds_only_its_sending_time_to_a_textbook_delay(load):
    settings = ["network.delay_ms=3000", "workload.block_bytes=500000", "committee.0.uplink_mbps=1000"]
    mining = ["consensus.protocol=longest_chain", "consensus.parameters.block_interval_s=600"]
    copies_ms = 3 * 8 * 500_000 / 1e6
    assert 3000 < simulate(load(FIXED, [*settings, *mining])).propagation.t100_ms.p50 < 3000 + 1.1 * copies_ms


def test_an_alternative_to_a_rates_transport_changes_only_its_own_key(load):
    cut = 'fault=[{kind="partition",target="replica/0",window_s=[1,2]}]'
    scenario = load(FIXED, [UPLINK, cut])
    others = [each for one in list_assumptions(scenario) for each in one.alternatives if "redialling" in each.name]
    assert {network_of(changed_scenario(scenario, each.settings)) for each in others} == {("fixed", TUNED)}


def test_nodes_in_real_time_get_tcp_without_queues(load, tmp_path):
    scenario = load(ORBIT)
    real = in_real_time(scenario)
    assert needs_stepping(scenario) is None
    assert (network_of(real), real.duration_s, real.duration_blocks) == (("latency", LINUX), 60, None)
    check_for_nodes(real)
    assert with_queues(real).network == scenario.network
    assert in_real_time(load_scenario(stored(scenario, tmp_path))) == real
    assert load_scenario(stored(real, tmp_path)) == real


def test_nodes_in_real_time_keep_a_written_model(load):
    with pytest.raises(ScenarioError, match="model=full: exists in virtual time only"):
        check_for_nodes(in_real_time(load(ORBIT, ["network.model=full"])))
    ideal = in_real_time(load(ORBIT, ["network.model=latency", "network.transport.kind=tcp"]))
    assert with_queues(ideal) == ideal


@pytest.mark.validate
def test_no_default_counts_as_a_change_of_a_preset(load):
    small = ["committee.1.count=6", "duration_blocks=2"]
    moved = simulate(load(BITCOIN, [*small, *CASES["preset in orbit"][1]]))
    assert moved.scenario.network.model == "full"
    assert not [each for each in moved.preset_changes if "network.model" in each or "transport" in each]
    assert "network.model = full" in simulate(load(BITCOIN, [*small, "network.model=full"])).preset_changes


@pytest.mark.validate
def test_a_study_says_if_only_some_of_its_variants_get_tcp(load, tmp_path):
    def answer(*settings):
        vary = {"network.dissemination": ["unicast", "multicast"]}
        return run_study(load(ORBIT, ["duration_blocks=3", *settings]), vary=vary, repeat=1, out=tmp_path).answer

    advice = "network.transport.kind=none"
    assert f'there is no TCP with dissemination "multicast"; to compare without it, add --set {advice}' in answer()
    assert "transports differ" not in answer(advice)
    assert "transports differ" not in answer(IDEAL)


@pytest.mark.parametrize(("others", "whose"), [({}, "some hosts'"), ({"uplink_mbps": 5}, "each host's")])
def test_the_assumptions_say_whether_all_hosts_have_an_uplink(others, whose):
    groups = [{"on": "orbit", "count": 1, "uplink_mbps": 5}, {"on": "orbit", "count": 3, **others}]
    texts = [each.text for each in list_assumptions(make_scenario(ORBIT | {"committee": groups}))]
    assert f"{whose} uplink 5 Mbit/s" in " ".join(texts)
