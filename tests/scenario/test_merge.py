"""What gives way when a later layer changes a scenario, and what a preset keeps under another protocol."""

import re

import pytest
import tomli_w

from quorbit import ScenarioError, load_scenario, make_scenario, simulate
from quorbit.example_menu import Example, chain_names, example_names
from quorbit.node.protocol_registry import BUILT_IN, load_protocol
from quorbit.scenario.load import changed_scenario, load_warnings
from quorbit.scenario.merge.key_sources import with_derived
from quorbit.scenario.mistakes import Mistake
from quorbit.scenario.shared_parameters import shared_parameters
from quorbit.study.verdict.paces import note_capacities, note_paces
from quorbit.world.run_settings import scenario_pace
from tests.cases import quickly
from tests.first_format import first_format_tables

LABORATORY = {"committee": [{"on": "laboratory", "count": 4}], "network": {"model": "fixed", "delay_ms": 10}}
PBFT = "consensus.protocol=pbft"
SHARING = "workload.share_interval_ms"
PACES_S = {"bitcoin": 600, "cardano": 19.5, "cosmos_hub": 5, "ethereum": 12}


def stored(scenario, folder):
    (folder / "scenario.toml").write_text(scenario.toml())
    return folder / "scenario.toml"


@pytest.mark.validate
def test_every_stored_example_loads_as_it_was(tmp_path):
    scenarios = [load_scenario(name, to_run=False) for name in example_names() if not Example(name).missing_keys()]
    assert len(scenarios) > 50
    for scenario in scenarios:
        assert load_scenario(stored(scenario, tmp_path), to_run=False) == scenario


def test_a_later_processor_replaces_the_times_of_a_file_and_names_them():
    scenario = make_scenario(LABORATORY | {"compute": {"sign_us": 7}}, ["compute.verify_us=9", "compute.preset=server"])
    assert (scenario.compute.sign_us, scenario.compute.verify_us) == (24, 9)
    assert "compute.sign_us is not used: replaced by compute.preset" in load_warnings(scenario)


def test_a_chain_names_the_keys_of_the_file_that_it_replaces():
    scenario = make_scenario(LABORATORY | {"title": "Mine", "duration_s": 3}, ["chain=cosmos_hub"])
    keys = "committee, duration_s, network.model, network.delay_ms"
    assert load_warnings(scenario) == (f"{keys} are not used: replaced by chain",)


def test_listed_stations_replace_those_of_a_stored_scenario(tmp_path):
    file = stored(load_scenario("cosmos_hub", ["ground_stations=['Lima']"]), tmp_path)
    assert load_scenario(file, ["ground_stations=['Perth']"]) == load_scenario(
        "cosmos_hub", ["ground_stations=['Perth']"]
    )


@pytest.mark.parametrize(("earlier", "later"), [("share", "count"), ("count", "share")])
def test_a_later_count_or_share_of_a_fault_replaces_the_other(earlier, later):
    crash = {"kind": "crash", "target": "all"}
    changed = make_scenario(LABORATORY | {"fault": [crash | {earlier: 1}]}, [f"fault.0.{later}=0"])
    assert changed == make_scenario(LABORATORY | {"fault": [crash | {later: 0}]})


def test_inherited_weights_follow_the_count_and_the_users_own_do_not():
    assert load_scenario("bitcoin", ["committee.0.count=5"]).committee[0].weight == (51, 24, 9, 8, 8)
    assert load_scenario("bitcoin", ["committee.0.count=20"]).committee[0].weight[:3] == (15, 15, 10.5)
    with pytest.raises(ScenarioError, match="has 2 entries for 5 replicas"):
        load_scenario("bitcoin", ["committee.0.weight=[1,2]", "committee.0.count=5"])


def test_selecting_all_stations_drops_the_count_and_the_weights_of_the_preset():
    (table,) = load_scenario("cosmos_hub", ["ground_stations=['Lima','Perth']", "committee.select=all"]).committee
    assert (table.count, table.weight) == (None, 1)


@pytest.mark.parametrize(
    ("text", "overrides", "told"),
    [
        ('chain = "cardano"\ncommittee.count = 20', [], ":2: committee: must be written as [[committee]]"),
        ('chain = "cardano"\n\n[[committees]]\nname = "producers"', [], ":3: committee: must be written as"),
        ("seed = 1\n[committee]\ncount = 20", ["chain=cardano"], ":2: committee: must be written as"),
        ("seed = 1\n[netwrok]\nloss = 0.1", ["chain=cardano"], ":2: network: must be written as"),
        ('chain = "cardano"\nconstellation = "iridium"\n[shell]\nplanes = 5', [], ":3: shell: must be written as"),
        ('constellation = "iridium"\n[shell]\nplanes = 5', [], ":2: shell: must be written as"),
        ('chain = "cardano"\nconstellation = "starlink"\nshell = [{ planes = 1 }]', [], "inherited from starlink"),
        ('constellation = "iridium"\n[[shell]]\nplanes = 3', [], "phasing = 3, inherited from iridium"),
        ('chain = "cardano"\ncommittee = 20', [], ":2: committee = 20: must be"),
        ('chain = "cardano"\ncommittee = [20]', [], ":2: committee[0] = 20: must be"),
    ],
)
def test_no_error_blames_a_preset_for_a_line_of_the_file(tmp_path, text, overrides, told):
    (tmp_path / "mine.toml").write_text(text)
    with pytest.raises(ScenarioError) as raised:
        load_scenario(tmp_path / "mine.toml", overrides)
    assert told in str(raised.value)
    assert "inherited from cardano" not in str(raised.value)


def test_a_mistake_in_all_host_groups_has_the_line_of_the_users_own(tmp_path):
    (tmp_path / "mine.toml").write_text('chain = "cardano"\n[[committee]]\nname = "producers"\ncount = 20')
    sources = load_scenario(tmp_path / "mine.toml")._sources
    assert sources.sentence(Mistake(("committee",), "is too large")).endswith("mine.toml:3: committee: is too large")


def test_a_misnamed_table_in_a_copy_of_a_preset_is_the_users_mistake(tmp_path):
    (tmp_path / "mine.toml").write_text(Example("cardano").file.read_text().replace("[[committee]]", "[[committees]]"))
    with pytest.raises(ScenarioError, match=r"mine.toml:\d+: committee: must be written as"):
        load_scenario(tmp_path / "mine.toml")


def test_an_error_in_an_inherited_key_names_the_change():
    with pytest.raises(ScenarioError, match=r"^--set consensus.protocol=pbft: .*weight = 0, inherited from bitcoin"):
        load_scenario("bitcoin", ["consensus.protocol=pbft"])


@pytest.mark.parametrize(
    ("chain", "protocol", "parameters"),
    [
        ("ethereum", "longest_chain", {"block_interval_s": 12}),
        ("cardano", "gasper", {"slot_ms": 19500}),
        ("cosmos_hub", "mysticeti", {"round_interval_ms": 5000}),
    ],
)
def test_only_the_pace_passes_to_another_protocol(chain, protocol, parameters):
    scenario = load_scenario(chain, [f"consensus.protocol={protocol}"])
    assert scenario.consensus.parameters == parameters
    assert scenario.title.startswith("Variant of")
    assert (scenario.real_chain.validation, load_warnings(scenario)) == ("", ())


def test_the_users_own_times_stay_under_another_protocol():
    own = {"chain": "cosmos_hub", "duration_s": 40, "consensus": {"timeout_ms": 70}}
    scenario = make_scenario(own, ["consensus.parameters.timeout_commit_ms=9000", "consensus.protocol=hotstuff"])
    assert (scenario.duration_s, scenario.consensus.timeout_ms) == (40, 70)
    assert scenario.consensus.parameters == {"block_interval_ms": 9000}


def test_the_wait_of_a_proposer_follows_the_slot_unless_the_user_sets_it(tmp_path):
    usual_ms = load_scenario("ethereum").consensus.parameters["publish_ms"]
    shorter = {"consensus.parameters.slot_ms": 3000}
    assert load_scenario("ethereum", set=shorter).consensus.parameters["publish_ms"] == usual_ms / 4
    own = load_scenario("ethereum", set={"consensus.parameters.publish_ms": usual_ms} | shorter)
    assert load_scenario(stored(own, tmp_path)).consensus.parameters["publish_ms"] == usual_ms


@pytest.mark.parametrize(
    ("chain", "protocol"),
    quickly([(chain, name) for chain in chain_names() for name in BUILT_IN], lambda case: case == ("bitcoin", "pbft")),
)
@pytest.mark.ci_covers("chain", "protocol")
def test_every_preset_runs_with_every_protocol_at_its_pace(chain, protocol):
    tables = range(len(Example(chain).tables["committee"]))
    settings = [*(f"committee.{index}.count={1 if index else 6}" for index in tables), f"consensus.protocol={protocol}"]
    try:
        scenario = load_scenario(chain, settings)
    except ScenarioError as error:
        (message,) = error.problems
        scenario = load_scenario(chain, [*settings, *re.findall(r"add --set (\S+)", message)])
    assert scenario_pace(scenario, load_protocol(protocol)).interval_s == PACES_S[chain]
    result = simulate(scenario)
    assert result.ok
    assert result.consensus.committed_blocks >= 3
    assert not result.consensus.view_changes


def test_a_study_says_whether_its_protocols_have_the_same_pace():
    def notes(*settings):
        names = ("tendermint", "hotstuff")
        scenarios = [load_scenario("cosmos_hub", [*settings, f"consensus.protocol={name}"]) for name in names]
        return [note.text for note in note_paces(scenarios)]

    (same,) = notes()
    assert same.startswith("All keep the chain's pace of 5 s")
    assert "duration_blocks" in same
    (with_timeline,) = notes('fault=[{kind="crash",target="replica/1",window_s=[10]}]')
    assert "duration_blocks" not in with_timeline, "that would be refused"
    assert notes(*same.removesuffix(".").partition("--set ")[2].split()) == []
    differ = "The paces differ (between blocks, 5 s for Tendermint; no wait for HotStuff)."
    assert notes("consensus.parameters.block_interval_ms=0") == [differ]


@pytest.mark.parametrize("shared", [{}, {"block_interval_ms": 100}])
def test_a_duration_in_blocks_follows_a_pace_that_every_table_sets(shared):
    table = {"on": "laboratory", "count": 4, "parameters": {"block_interval_ms": 500}}
    keys = {"committee": [table], "consensus": {"protocol": "pbft", "parameters": shared}, "duration_blocks": 10}
    assert make_scenario(LABORATORY | keys).duration_s == 5


def test_a_duration_in_blocks_works_with_the_default_protocol():
    keys = {"consensus": {"parameters": {"block_interval_ms": 100}}, "duration_blocks": 10}
    assert make_scenario(LABORATORY | keys).duration_s == 1
    assert make_scenario(LABORATORY | {"duration_blocks": 10}).duration_blocks == 10


@pytest.mark.parametrize("change", ["parameters.block_interval_ms=30000", "protocol=longest_chain", "delta_ms=9000"])
def test_the_times_of_a_swapped_preset_still_follow_once_it_is_stored(tmp_path, change):
    swap = ["committee.0.count=4", "consensus.protocol=hotstuff"]
    direct = load_scenario("cosmos_hub", [*swap, f"consensus.{change}"])
    again = load_scenario(stored(load_scenario("cosmos_hub", swap), tmp_path), [f"consensus.{change}"])
    assert (again.duration_s, again.consensus) == (direct.duration_s, direct.consensus)


@pytest.mark.validate
def test_a_stored_preset_keeps_its_number_of_blocks_at_another_pace(tmp_path):
    preset = load_scenario("bitcoin", ["committee.1.count=2"])
    faster = load_scenario(stored(preset, tmp_path), ["consensus.parameters.block_interval_s=60"])
    assert faster.duration_s == preset.duration_s / 10


@pytest.mark.validate
def test_a_parameter_on_which_the_tables_differ_is_not_shared():
    tables = [{"on": "laboratory", "count": 2, "parameters": {"block_interval_ms": ms}} for ms in (200, 500)]
    consensus = {"protocol": "pbft", "parameters": {"block_interval_ms": 100}}
    scenario = make_scenario(LABORATORY | {"committee": tables, "consensus": consensus})
    assert shared_parameters(scenario) == {"block_interval_ms": 100}


@pytest.mark.validate
def test_a_study_does_not_warn_of_a_pace_that_it_varies():
    key = "consensus.parameters.block_interval_ms"
    paces_ms = {"pbft": 100, "hotstuff": 200}
    scenarios = [make_scenario(LABORATORY, set={"consensus.protocol": name, key: ms}) for name, ms in paces_ms.items()]
    assert note_paces(scenarios)
    assert not note_paces(scenarios, varied=[key])


CRASH = 'fault=[{kind="crash",target="replica/1",window_s=[600,700]}]'


@pytest.mark.parametrize(
    ("settings", "duration_s"),
    [
        ([], 20 * 12),
        (["consensus.protocol=mysticeti"], 30 * 12),
        (["consensus.parameters.block_interval_ms=0"], 20 * 2 * 2),
        (["consensus.parameters.block_interval_ms=0", "consensus.delta_ms=20"], 30),
        (['client=[{at="net/Tokyo 1",transactions_per_s=0.1}]'], 300),
        (["workload.block_bytes=50000000"], 1540),
        (["committee.0.uplink_mbps=0.2"], 20 * 10 * 3.6),
        (["expect.progress_after_s=1000"], 1540),
        ([CRASH], 1540),
    ],
)
def test_another_protocol_shortens_a_preset_to_what_the_run_needs(settings, duration_s):
    assert load_scenario("ethereum", ["consensus.protocol=pbft", *settings]).duration_s == duration_s


@pytest.mark.parametrize(
    ("chain", "settings", "share_interval_ms"),
    [
        ("bitcoin", ["consensus.parameters.block_interval_s=60"], 3000),
        ("bitcoin", ["consensus.parameters.confirmations=1"], 5000),
        ("bitcoin", ["workload.share_interval_ms=30000", "consensus.parameters.block_interval_s=60"], 30_000),
        ("ethereum", ["consensus.protocol=pbft"], 100),
        ("cardano", ['client=[{at="net/Tokyo 1",transactions_per_s=1}]', "workload.batches={}", PBFT], 50),
        ("cardano", ["consensus.parameters.slot_ms=0", "consensus.parameters.block_interval_s=0.1"], 50),
    ],
)
def test_an_inherited_sharing_interval_follows_the_pace(chain, settings, share_interval_ms):
    assert load_scenario(chain, settings).workload.share_interval_ms == share_interval_ms


@pytest.mark.parametrize("chain", ["bitcoin", "cardano", "ethereum"])
def test_an_unchanged_preset_has_the_sharing_interval_of_its_file(chain):
    assert load_scenario(chain).workload.share_interval_ms == Example(chain).tables["workload"]["share_interval_ms"]


@pytest.mark.validate
def test_sharing_in_batches_saves_messages_and_hardly_lengthens_the_wait():
    client = 'client=[{at="net/Frankfurt 1",transactions_per_s=4}]'
    small = [
        "committee.0.count=4",
        "network.gossip.peers=3",
        "workload.block_max_bytes=9000000",
        "duration_blocks=25",
        client,
    ]
    batched, alone = (simulate(load_scenario("cardano", [*small, *more])) for more in ([], [f"{SHARING}=50"]))
    assert batched.network.by_kind["batch"].messages < alone.network.by_kind["batch"].messages / 3
    waits_ms = [each.running.transaction_latency_ms.mean for each in (batched, alone)]
    assert waits_ms[0] == pytest.approx(waits_ms[1], rel=0.02)


def test_an_edited_value_of_a_stored_scenario_is_the_users(tmp_path):
    file = stored(load_scenario("ethereum", ["committee.0.count=4"]), tmp_path)
    file.write_text(file.read_text().replace("\npublish_ms = 1280", "\npublish_ms = 900"))
    assert load_scenario(file, ["consensus.parameters.slot_ms=3000"]).consensus.parameters["publish_ms"] == 900


def test_a_swap_does_not_shorten_a_run_whose_delays_may_change(tmp_path):
    (tmp_path / "delays.csv").write_text("from,to,rtt_ms\na,b,10\na,c,10\nb,c,10\n")
    network = {"model": "matrix", "file": "delays.csv", "transport": {"kind": "none"}, "gossip": {"peers": 2}}
    own = {
        "chain": "ethereum",
        "network": network,
        "committee": [{"name": "producers", "on": "laboratory", "count": 3}],
    }
    assert make_scenario(own, [PBFT], folder=tmp_path).duration_s == 1540


def test_a_stored_scenario_repeats_its_times_unless_it_is_changed(tmp_path):
    swapped = load_scenario("cosmos_hub", ["committee.0.count=4", "consensus.protocol=hotstuff"])
    consensus = swapped.consensus.model_copy(update={"timeout_ms": 77777.0})
    file = stored(with_derived(swapped, {("consensus", "timeout_ms"): 77777.0}, consensus=consensus), tmp_path)
    assert load_scenario(file).consensus.timeout_ms == 77777
    assert load_scenario(file, seed=2).consensus.timeout_ms == swapped.consensus.timeout_ms


@pytest.mark.parametrize(
    ("settings", "edit"),
    [
        ([PBFT], ('protocol = "pbft"', 'protocol = "hotstuff"')),
        ([], ("\nblock_interval_s = 19.5", "\nblock_interval_s = 5")),
    ],
)
def test_a_file_with_an_edited_consensus_runs_alike_with_and_without_an_override(settings, edit, tmp_path):
    file = stored(load_scenario("cardano", ["committee.0.count=4", *settings]), tmp_path)
    before = load_scenario(file)
    file.write_text(file.read_text().replace(*edit))
    assert load_scenario(file, seed=1) == load_scenario(file) != before


def test_a_study_of_throughput_says_that_each_replica_of_a_dag_has_the_whole_limit():
    load = ["committee.0.count=4", "workload.transactions_per_s=9"]
    scenarios = [load_scenario("cardano", [*load, f"consensus.protocol={name}"]) for name in ("pbft", "autobahn")]
    (note,) = note_capacities(scenarios)
    assert note.text.startswith("Under Autobahn, each replica may fill a block")
    assert not note_capacities(scenarios[:1])


def test_a_preset_that_was_stored_without_its_records_is_recognised(tmp_path):
    tables = first_format_tables(load_scenario("cardano", ["committee.0.count=4"]))
    del tables["origin"], tables["real_chain"]["preset"]
    (tmp_path / "old.toml").write_text(tomli_w.dumps(tables))
    assert load_scenario(tmp_path / "old.toml").real_chain.preset == "cardano"


def test_a_loaded_scenario_can_be_changed_after_its_files_are_gone(tmp_path):
    (tmp_path / "hosts.csv").write_text("name,latitude,longitude\n" + "".join(f"h{n},{n + 1},9\n" for n in range(4)))
    keys = {"ground_stations": "hosts.csv", "committee": [{"on": "terrestrial", "select": "all"}]}
    scenario = make_scenario(keys, folder=tmp_path)
    (tmp_path / "hosts.csv").unlink()
    assert changed_scenario(scenario, ["seed=7"]) == scenario.model_copy(update={"seed": 7})


def test_a_change_by_model_copy_outlasts_a_later_one():
    copy = load_scenario("smoke").model_copy(update={"duration_s": 3.0})
    assert changed_scenario(copy, ["seed=7"]).duration_s == 3
