"""`chain = "NAME"`: how a preset joins the user's keys, and what its file and the replies to names say."""

import re
from pathlib import Path

import pytest

from quorbit import load_scenario, make_scenario, simulate
from quorbit.example_menu import Example, chain_names, published_names
from quorbit.scenario import ScenarioError
from quorbit.study.published import Experiment
from quorbit.world.build import build_world

SKY = {"constellation": "iridium", "ground_stations": ["London", "Sydney"]}

DESCRIPTIONS = ("title", "question", "expect", "name", "validation")


def without_description(scenario):
    return scenario.model_copy(update={"question": "", "expectation": ""})


@pytest.mark.parametrize("name", chain_names())
def test_the_key_the_example_and_an_override_give_one_scenario(name, tmp_path):
    scenario = make_scenario({"chain": name})
    assert scenario == without_description(load_scenario(name))
    assert scenario == load_scenario("bitcoin", set={"chain": name})
    assert scenario == make_scenario({"chain": "cardano"}, [f"chain={name}"])
    (tmp_path / "stored.toml").write_text(scenario.toml())
    assert load_scenario(tmp_path / "stored.toml") == scenario
    assert scenario.committee[0].name == "producers"
    assert sum(build_world(scenario).weights) == pytest.approx(100), "weights are in per cent"


@pytest.mark.parametrize("name", chain_names())
def test_every_value_says_whether_it_is_sourced_assumed_or_fitted(name):
    lines, table, values = Example(name).file.read_text(encoding="utf-8").splitlines(), "", 0
    for number, line in enumerate(lines):
        table = line if line.startswith("[") else table
        if re.match(r'[\w" ]+ = ', line) and not (line.startswith(DESCRIPTIONS) or line == f'preset = "{name}"'):
            above = " ".join(each for each in lines[number - 2 : number] if each.startswith("#"))
            assert re.search("# (sourced|assumed|fitted)", f"{line} {above} {table}"), line
            values += 1
    assert values > 20


def test_a_preset_quotes_the_errors_that_its_experiments_pin():
    experiments = [Experiment.named(name) for name in published_names()]
    for name in chain_names():
        own = [each.published for each in experiments if each.study.scenario.endswith(f"/{name}.toml")]
        quoted = {
            int(each) for each in re.findall(r"(\d+) % (?:above|below)", load_scenario(name).real_chain.validation)
        }
        assert quoted == {round(abs(100 * (each.compare(each.ours) - 1))) for each in own if each.target} != set()


def test_keys_of_the_file_and_of_overrides_win_one_by_one():
    own = {"chain": "bitcoin", "duration_s": 99, "network": {"gossip": {"peers": 6}}}
    scenario = make_scenario(own, ["consensus.parameters.build_ms=10", "committee.relays.count=20"])
    assert (scenario.duration_s, scenario.network.gossip.peers, scenario.network.gossip.push) == (99, 6, 2)
    assert scenario.consensus.parameters == {"block_interval_s": 600, "build_ms": 10}
    assert len(build_world(scenario).hosts) == 30
    workload = make_scenario({"chain": "bitcoin", "workload": {"transactions_per_s": 3}}).workload
    assert (workload.block_bytes, workload.transactions_per_s) == (None, 3)


@pytest.mark.parametrize("name", chain_names())
def test_clients_take_the_place_of_the_load_of_a_preset(name):
    usual = make_scenario({"chain": name}).workload
    tables = {"chain": name, "client": [{"at": "net/Tokyo 1", "transactions_per_s": 1}]}
    workload = make_scenario(tables).workload
    assert (workload.block_bytes, workload.transactions_per_s) == (None, None)
    assert workload.block_max_bytes == usual.block_max_bytes
    assert make_scenario(tables, ["workload.block_max_bytes=90112"]).workload.block_max_bytes == 90112


def test_an_override_replaces_the_chain_of_a_file_and_keeps_its_satellites():
    scenario = load_scenario("orbit_pbft", ["chain=cardano"])
    assert scenario.shell == load_scenario("orbit_pbft").shell
    assert scenario.committee == load_scenario("cardano").committee


def test_producers_move_to_orbit_with_their_weights_and_the_relays_stay():
    ground = build_world(load_scenario("bitcoin"))
    written = make_scenario({"chain": "bitcoin", **SKY, "committee": [{"name": "producers", "on": "orbit"}]})
    assert written == make_scenario({"chain": "bitcoin", **SKY}, ["committee.producers.on=orbit"])
    moved = build_world(written)
    assert moved.weights == ground.weights
    assert {host[:4] for host in moved.hosts[:10]} == {"sat/"}
    assert (moved.delays.at(0).delay_ns[10:, 10:] == ground.delays.at(0).delay_ns[10:, 10:]).all()


def test_a_mistake_in_an_added_table_names_its_line(tmp_path):
    file = tmp_path / "mine.toml"
    file.write_text(
        'chain = "bitcoin"\nconstellation = "iridium"\n[[committee]]\nname = "mine"\non = "orbit"\ncount = 1\n'
    )
    with pytest.raises(ScenarioError, match=r"mine.toml:5: committee\[2\].on: needs gateways"):
        load_scenario(file)


@pytest.mark.parametrize(
    ("tables", "text"),
    [
        ({"chain": "solana"}, 'no sample of its validators .* "alpenglow"'),
        ({"chain": "cosmos"}, 'chain = "cosmos_hub"'),
        ({"chain": "Bitcoin"}, 'chain = "bitcoin"'),
        ({"chain": "dogecoin"}, "papers/zcash_devnet"),
        ({"chain": "cardamom"}, 'did you mean "cardano"'),
        ({"chain": 3}, 'one of "bitcoin"'),
        ({"chain": "cardano", "consensus": {"protocol": "cometbft"}, "duration_s": 9}, 'protocol = "tendermint"'),
        ({"chain": "cardano", "consensus": {"protocol": "bitcoin"}, "duration_s": 9}, 'chain = "bitcoin"'),
        ({"chain": "cardano", "consensus": {"protocol": "solana"}, "duration_s": 9}, '"alpenglow"'),
    ],
)
def test_a_name_that_users_try_gets_one_helpful_reply(tables, text):
    with pytest.raises(ScenarioError, match=text) as caught:
        make_scenario(tables)
    assert len(caught.value.problems) == 1


def test_running_solana_names_its_protocol():
    with pytest.raises(ScenarioError, match="alpenglow"):
        load_scenario("solana")


def test_the_scenarios_of_the_manual_load(tmp_path):
    (tmp_path / "validators.csv").write_text("lat,lon,stake\n1,2,3\n4,5,6\n7,8,9\n9,8,7")
    docs = Path(__file__).parents[2] / "docs"
    names = ("real-chains.md", "moving-to-orbit.md", "applications.md")
    page = "".join((docs / name).read_text("utf-8") for name in names)
    shown = re.findall(r"^```toml\n(.*?)^```$", page, re.DOTALL | re.MULTILINE)
    assert len(shown) == 5
    for text in shown:
        (tmp_path / "shown.toml").write_text(text, encoding="utf-8")
        assert (load_scenario(tmp_path / "shown.toml").real_chain is not None) == ("chain = " in text)


@pytest.mark.parametrize("compact", [True, False])
def test_a_run_warns_if_blocks_fill_the_uplinks_of_its_few_hosts(compact):
    small = [{"name": "relays", "count": 10}]
    tables = {"chain": "bitcoin", "duration_blocks": 10, "committee": small}
    result = simulate(make_scenario(tables, [f"network.compact.enabled={str(compact).lower()}"]))
    assert any("uplinks are full" in warning for warning in result.warnings) != compact
    assert "unscaled_peers" in {each.kind for each in result.caveats}


@pytest.mark.validate
def test_half_a_second_of_loss_costs_the_hub_no_round():
    """Replica 4 proposes the second block in that time. A failed round would take 4 s."""
    fault = {"kind": "loss", "rate": 1, "target": "replica/4", "window_s": [10.4, 10.9]}
    blocks = simulate(make_scenario({"chain": "cosmos_hub", "duration_s": 12, "fault": [fault]})).blocks
    assert blocks["proposer"][1].as_py() == 4
    assert 0.7e9 < blocks["finality_ns"][1].as_py() < 1.2e9
