"""`compare --worlds` for a chain without satellites: who moves, and what the verdict may say."""

from pathlib import Path

import pytest

from quorbit import load_scenario, simulate
from quorbit.cli import main
from quorbit.study.analysis import analyse, reanalyse
from quorbit.study.design.factors import Design
from quorbit.study.design.study_file import Study
from quorbit.study.findings import Caveat
from quorbit.study.metrics.defaults import PROPAGATION
from quorbit.study.plan import plan_study
from quorbit.study.runs.row import Row
from quorbit.study.worlds.host_moves import draw_movers, gateways_of, move_hosts, seats_of
from quorbit.study.worlds.network_variants import worlds_of
from quorbit.study.worlds.notes import IN_A_ROW, MOVE, STILL, note_worlds
from quorbit.study.worlds.orbit_study import check_movable
from quorbit.study.worlds.placements import FILED, FLOWN, NETWORK, ON_GROUND
from quorbit.world.build import build_world
from tests.ideal import make_scenario

SMALL = ("committee.0.count=10", "duration_blocks=12")


def notes_of(scenario):
    notes = note_worlds(Study(scenario=""), [scenario], {}, Design.of_names(["one"]))
    return {note.kind: note.text for note in notes}


@pytest.mark.parametrize(
    ("filed", "flown", "kinds", "verdict"),
    [
        ([120] * 3, [150] * 3, [MOVE], "the chain is slower"),
        ([97] * 3, [80] * 3, [MOVE], "the chain is faster"),
        ([97] * 3, [80] * 3, [MOVE, STILL], "it is not known whether the chain is faster or slower, since still"),
        ([90] * 3, [80] * 3, [MOVE, STILL], "the chain is faster"),
        ([80] * 3, [120] * 3, [MOVE], "it is not known whether the chain is faster or slower, since the models"),
        ([90, 110, 160], [150] * 3, [MOVE], "it is not known"),
        ([120], [150], [MOVE], "it is not known"),
        ([100] * 3, [100] * 3, [MOVE], "the chain is as fast"),
    ],
)
def test_the_verdict_needs_both_models(filed, flown, kinds, verdict):
    rows = [
        Row(key=f"{name}{number}", variant=name, repetition=number, ok=True, numbers={PROPAGATION: value + number / 9})
        for name, values in {ON_GROUND: [100] * len(filed), FILED: filed, FLOWN: flown}.items()
        for number, value in enumerate(values, 1)
    ]
    notes = [Caveat(kind, [], "", kind, marked=False) for kind in kinds]
    found = analyse(rows, PROPAGATION, (), Design.of_names([ON_GROUND, FILED, FLOWN], NETWORK), notes=notes)
    assert found.verdict.startswith(f"On random satellites, {verdict}")
    assert reanalyse(found, rows).answer == found.answer


@pytest.mark.parametrize(("share", "percent"), [(0.3, 30), (0.5, 50), (0.001, 4), (0.999, 96), (1, 100)])
def test_the_nearest_possible_share_of_the_stake_moves(share, percent):
    scenario = load_scenario("bitcoin")
    seats = seats_of(scenario)
    assert sum(seats[replica].host.weight for replica in draw_movers(scenario, share)) == pytest.approx(percent, abs=1)


@pytest.mark.parametrize("share", [None, 0.5])
@pytest.mark.parametrize("target", ["Frankfurt", "net/Paris 1", "replica/2", "producers"])
def test_a_fault_moves_with_its_hosts(target, share):
    def stakes_hit(scenario):
        world = build_world(scenario, warn=False)
        return {world.weights[replica] for replica in world.target(scenario.fault[0].targets).replicas}

    settings = {"committee.0.weight": list(range(1, 11)), "fault": [{"kind": "crash", "target": target}]}
    scenario = load_scenario("cardano", [*SMALL, "constellation=iridium"], set=settings)
    assert stakes_hit(move_hosts(scenario, share)) == stakes_hit(scenario) != set()


def test_the_stations_of_a_preset_replace_the_usual_gateways():
    scenario = load_scenario("cardano", [*SMALL, "ground_stations=['Frankfurt','Lima']"])
    assert [station.name for station in gateways_of(scenario, 0.3)] == ["Frankfurt", "Lima"]
    assert gateways_of(scenario, None) == []


def test_a_relayed_preset_uses_the_satellites():
    scenario = load_scenario("cardano", [*SMALL, "constellation=starlink_shell1"])
    world = build_world(worlds_of(scenario)["relayed by satellites"](scenario))
    assert world.delays.at(0).hops[0, 1:].min() >= 2


def test_the_ground_is_the_unchanged_chain():
    scenario = load_scenario("cardano", SMALL)
    assert simulate(move_hosts(scenario, None)).digest == simulate(scenario).digest


@pytest.mark.parametrize(
    ("name", "given", "why"),
    [
        ("ground_relay_pbft", {"share": 0.3}, "without satellites"),
        ("ground_relay_pbft", {"relay": True}, "without satellites"),
        ("cardano", {"relay": True, "worlds": False}, "needs --worlds"),
        ("cardano", {"relay": True, "share": 0.3}, "cannot be combined with --share"),
        ("cardano", {"relay": True, "settings": ("network.gsl_best=2",)}, "chooses the number of antennas"),
        ("internet_gossip", {}, "hosts with places"),
        ("cardano", {"settings": ("fault=[{kind='outage',target='link/net/Paris 1~net/Tokyo 1'}]",)}, "into orbit"),
    ],
)
def test_an_unfair_move_is_refused(name, given, why):
    with pytest.raises(ValueError, match=why):
        plan_study(Path(name), {"worlds": True, **given})


@pytest.mark.validate
def test_one_command_gives_the_verdict_the_losses_the_gateways_and_a_page(tmp_path, capsys):
    options = ["--share", "0.3", "--repeat", "2", "--workers", "1", "--out", str(tmp_path), "--set", *SMALL]
    assert main(["compare", "cardano", "--worlds", *options]) == 0
    printed = capsys.readouterr()
    text = " ".join(printed.out.split())
    assert "- With 30 % of the stake on random satellites, " in text
    for part in ("The moved hosts lose a predicted", "Gateways in New York", "Satellites stand still"):
        assert part in text
    assert "no effect" not in printed.err
    assert "<svg" in (tmp_path / "report.html").read_text()


@pytest.mark.parametrize(
    ("setting", "still"),
    [("seed=2", True), ("network.update_interval_s=1", False), ("network.reconfiguration_interval_s=inf", True)],
)
def test_satellites_that_stand_still_are_named(setting, still):
    assert (STILL in notes_of(load_scenario("cardano", [*SMALL, setting]))) == still


@pytest.mark.parametrize("setting", ["seed=2", "network.reconfiguration_interval_s=inf"])
def test_the_advice_on_still_satellites_lets_them_move(setting):
    note = notes_of(load_scenario("cardano", [*SMALL, setting]))[STILL]
    advised = note.partition("--set ")[2].removesuffix(" lets them move.").split()
    assert STILL not in notes_of(load_scenario("cardano", [*SMALL, setting, *advised]))


def test_gateways_need_round_trips_or_modelled_fibre(tmp_path):
    (file := tmp_path / "trips.csv").write_text("source,target,rtt_ms\nParis,Tokyo,250")
    settings = [*SMALL, "committee.0.cities={Paris=1,Tokyo=1}", f"network.terrestrial='{file}'"]
    with pytest.raises(ValueError, match="gateways in New York") as refusal:
        check_movable(load_scenario("cardano", settings), 0.3)
    check_movable(load_scenario("cardano", [*settings, str(refusal.value).partition("--set ")[2]]), 0.3)


def own_chain(**tables):
    committee = [{"on": "terrestrial", "select": "first", "count": 4}]
    stations = ["Paris", "Tokyo", "Lima", "Sydney", "London", "Dublin"]
    return make_scenario({"constellation": "iridium", "ground_stations": stations, "committee": committee, **tables})


@pytest.mark.parametrize("share", [None, 0.5])
def test_a_moved_host_leaves_no_follower_behind(share):
    scenario = own_chain(follower=[{"on": "terrestrial"}])
    for each in (scenario, move_hosts(scenario, share)):
        assert build_world(each, warn=False).hosts[4:] == ("net/London", "net/Dublin")


def test_lasers_keep_a_rate_that_the_user_gave_them():
    usual, own = own_chain(network={"terrestrial_rate_gbps": 2}), own_chain(network={"isl_rate_gbps": 0.001})
    assert [move_hosts(each, None).network.isl_rate_gbps for each in (usual, own)] == [2, 0.001]
    on_ground = [each.model_copy(update={"shell": ()}) for each in (usual, own)]
    assert ["the fibre's rate" in notes_of(each)[MOVE] for each in on_ground] == [True, False]


@pytest.mark.validate
def test_the_verdict_says_so_if_losses_cannot_be_compared(tmp_path, capsys):
    small = ["committee.count=7", "consensus.protocol=pbft", "duration_s=12"]
    options = ["--share", "0.3", "--repeat", "1", "--workers", "1", "--out", str(tmp_path), "--set", *small]
    assert main(["compare", "cosmos_hub", "--worlds", *options]) == 0
    assert "their losses cannot be compared" in " ".join(capsys.readouterr().out.split())


@pytest.mark.validate
def test_ethereums_own_duration_is_not_called_too_short(tmp_path, capsys):
    options = ["--repeat", "1", "--workers", "1", "--out", str(tmp_path), "--set", "committee.count=6"]
    assert main(["sweep", "ethereum", *options]) == 0
    text = " ".join(capsys.readouterr().out.split())
    assert "steady finality is 15." in text
    assert "too short" not in text


@pytest.mark.validate
def test_hosts_that_stay_keep_their_numbers_and_stakes():
    cities = ["Lima", "Paris", "Perth", "Tokyo", "London"]
    select = [f"net/{city}" for city in reversed(cities)]
    table = {"on": "terrestrial", "select": select, "keep_order": True, "weight": [5, 6, 7, 8, 9]}
    scenario = make_scenario({"ground_stations": cities, "committee": [table]})
    world = build_world(move_hosts(scenario, None))
    assert (list(world.hosts), list(world.weights)) == (select, table["weight"])


EUROPE = {"committee": [{"on": "terrestrial", "cities": {"Frankfurt": 5, "London": 5}}], "duration_blocks": 10}


@pytest.mark.quick_cases(2)
@pytest.mark.parametrize(
    ("settings", "share", "is_told"),
    [
        (["consensus.protocol=hotstuff"], 0.3, True),
        (["consensus.protocol=tendermint"], 0.3, False),
        (["consensus.protocol=jolteon"], 0.3, True),
        (["consensus.protocol=mysticeti"], 0.3, True),
        (["consensus.protocol=pbft"], 0.3, False),
        (["consensus.protocol=longest_chain"], 0.3, False),
        (["consensus.protocol=mahi_mahi"], 0.3, False),
        (["consensus.protocol=hotstuff", "consensus.leaders=until_timeout"], 0.3, False),
        (["consensus.protocol=hotstuff", f"committee.weight={[*range(10, 20)]}"], 0.3, False),
        (["consensus.protocol=hotstuff"], 0.1, False),
        (["consensus.protocol=hotstuff"], 1, False),
        (["consensus.protocol=hotstuff"], None, False),
    ],
)
def test_a_note_says_where_moved_hosts_lead_in_a_row_and_that_matters(settings, share, is_told):
    plan = plan_study(make_scenario(EUROPE, settings), {"worlds": True} | ({"share": share} if share else {}))
    assert [len(note.variants) for note in plan.notes if note.kind == IN_A_ROW] == [3] * is_told


def test_the_verdict_then_gives_the_mean_also_of_a_stored_study():
    median, mean = "consensus.finality_ms.p50", "consensus.finality_ms.mean"
    rows = [
        Row(key="", variant=name, repetition=1, ok=True, numbers={median: 60, mean: mean_ms})
        for name, mean_ms in {ON_GROUND: 60, FILED: 150, FLOWN: 180}.items()
    ]
    worlds = [ON_GROUND, FILED, FLOWN]
    notes = [Caveat(MOVE, [], "", "", marked=False), Caveat(IN_A_ROW, worlds, "", "In a row.", marked=False)]
    found = analyse(rows, median, (), Design.of_names(worlds, NETWORK), notes=notes)
    assert "In a row. Mean finality is 150 ms on Starlink as filed (+150 %) and 180 ms as flown" in found.verdict
    assert "In a row." not in found.remarks()
    assert reanalyse(found, rows).verdict == found.verdict


@pytest.mark.parametrize("relay", [False, True])
@pytest.mark.parametrize(("settings", "model"), [((), "latency"), (("network.model=full",), "full")])
def test_all_worlds_have_the_network_model_of_the_ground(settings, model, relay):
    own_cities = ("ground_stations=['London', 'Tokyo']", "committee=[{on='terrestrial'}]")  # these reach satellites
    plan = plan_study(Path("cosmos_hub"), {"worlds": True, "relay": relay, "settings": (*own_cities, *settings)})
    assert {each.network.model for each in plan.sweep.variants.values()} == {model}
