"""Each placement of `--worlds`: what runs, and what the verdict and its notes say of it."""

import re
import shlex
from copy import replace
from pathlib import Path

import pytest

from quorbit import load_scenario, run_study, simulate
from quorbit.cli import main
from quorbit.study.analysis import analyse, reanalyse
from quorbit.study.design.factors import Design, Factor
from quorbit.study.findings import Caveat
from quorbit.study.metrics.defaults import COUNTED_STALE, FINALITY, PROPAGATION
from quorbit.study.plan import plan_study
from quorbit.study.runs.row import Row
from quorbit.study.worlds.network_variants import minutes_above_cities, worlds_of
from quorbit.study.worlds.notes import FIBRE, GROUND_LINKS, MOVE
from quorbit.study.worlds.orbit_study import MOVES, RELAYS
from quorbit.study.worlds.placements import (
    FILED_ALL,
    FILED_ONE,
    FLOWN_ALL,
    IN_ORBIT,
    NETWORK,
    OVER_FIBRE,
    RELAYED,
)
from quorbit.study.worlds.traded_rates import RATES, note_traded_rates
from quorbit.world.build import build_world
from quorbit.world.host_rates import uplinks_gbps
from tests.ideal import make_scenario

CHAIN = {
    "duration_s": 3,
    "ground_stations": ["Paris", "Tokyo", "New York", "Sydney", "London"],
    "committee": [{"on": "terrestrial", "select": "first", "count": 4, "weight": [4, 5, 6, 7]}],
    "consensus": {"protocol": "tendermint", "parameters": {"block_interval_ms": 500}},
    "workload": {"block_bytes": 200_000},
    "network": {"terrestrial_rate_gbps": 0.05, "transport": {"kind": "tcp", "warm": True}},
    "compute": {"signatures": "modelled"},
}
NOTES = [Caveat(MOVE, [], "", "Moved.", marked=False)]


@pytest.fixture
def small_starlink(monkeypatch):
    """Let the first shell stand for both models, which take seconds to build."""
    for worlds in (MOVES, RELAYS):
        for name, world in list(worlds.items())[1:]:
            monkeypatch.setitem(worlds, name, world._replace(constellation="starlink_shell1"))


def rows_of(values, metric=FINALITY):
    return [
        Row(key=f"{name}{number}", variant=name, repetition=number, ok=value is not None, numbers={metric: value or 0})
        for name, some in values.items()
        for number, value in enumerate(some, 1)
    ]


def judge(values, metric=FINALITY):
    return analyse(rows_of(values, metric), metric, (), Design.of_names(values, NETWORK), notes=NOTES).sentences


def plan_of(*settings, **given):
    return plan_study(make_scenario(CHAIN, settings), {"worlds": True, **given})


def notes_of(plan):
    return {note.kind: note.text for note in plan.notes}


# Verdicts


def test_the_verdict_gives_the_paired_difference():
    """The ratios are 1.1, 1.11 and 1.09: with t = 4.30, that is ±2.5 %, although the means' own intervals overlap."""
    values = dict(zip(MOVES, ([100, 200, 400], [110, 222, 436], [200, 400, 800]), strict=True))
    assert judge(values)[0] == (
        "On random satellites, the chain is slower: median finality is 220 ms on Starlink as filed (+10.0 ± 2.5 %) and"
        " 400 ms as flown (+100.0 %), against 200 ms on the ground."
    )


def test_a_relay_is_judged_for_each_number_of_antennas():
    factors = {OVER_FIBRE: 1, FILED_ONE: 0.9, FILED_ALL: 0.8, FLOWN_ALL: 1.3}
    one, many = judge({name: [factor * each for each in (100, 110, 120)] for name, factor in factors.items()})
    assert one.startswith("Relayed from the ground with one antenna, the chain is faster")
    assert many.startswith("Relayed with an antenna for each satellite in view, it is not known whether the chain is")
    assert "since the models of Starlink disagree" in many
    assert re.findall(r"\(([-+]\d+)", one + many) == ["-10", "-20", "+30"]


def test_a_world_without_values_leaves_only_its_own_placement_open():
    found = " ".join(judge({OVER_FIBRE: [100, 110, 120], RELAYED: [None] * 3, IN_ORBIT: [50, 55, 60]}))
    assert "above the hosts' cities, the chain is faster" in found
    assert "by satellites, it is not known whether the chain is faster or slower, since some runs cannot" in found


def test_a_rate_that_is_always_0_is_not_called_unknown():
    (answer,) = judge({name: [0, 0, 0] for name in MOVES}, COUNTED_STALE)
    assert answer == "On random satellites, stale rate is 0 in every run, as on the ground."


def test_a_world_that_drops_its_load_is_not_called_faster():
    metric = "consensus.transaction_latency_ms.p50"
    values = dict(zip(MOVES, ([400, 404, 408], [200, 202, 204], [200, 202, 204]), strict=True))
    load = {"workload.submitted": 100, "workload.final": 99, "engine.virtual_s": 60}
    sound = [replace(row, numbers=row.numbers | load) for row in rows_of(values, metric)]
    overloaded = [replace(row, overloaded=row.numbers[metric] < 300) for row in sound]
    design = Design.of_names(MOVES, NETWORK)
    assert "the chain is faster" in analyse(sound, metric, (), design, notes=NOTES).verdict
    assert "it is not known whether the chain" in analyse(overloaded, metric, (), design, notes=NOTES).verdict


def test_a_single_pair_of_runs_among_failures_gives_no_exact_change():
    found = " ".join(judge({OVER_FIBRE: [100, 110], RELAYED: [None, 150], IN_ORBIT: [1.234, 1.234]}))
    assert "median finality is 150 ms, against 105 ms over fibre" in found
    assert "median finality is 1.23 ms (" in found


def test_a_network_that_cuts_replicas_off_is_not_compared():
    rows = rows_of({OVER_FIBRE: [100, 110], RELAYED: [50, 55], IN_ORBIT: [50, 55]})
    rows = [replace(row, never_committed=[3]) if row.variant == RELAYED else row for row in rows]
    found = analyse(rows, FINALITY, (), Design.of_names((row.variant for row in rows), NETWORK), notes=NOTES)
    _, above, relayed = found.sentences
    assert "the chain is faster:" in above
    assert "not known whether the chain is faster or slower, since some replicas are cut off" in relayed


def test_a_rate_is_judged_as_a_rate():
    values = {OVER_FIBRE: [0.1, 0.11, 0.12], RELAYED: [0.2, 0.22, 0.24], IN_ORBIT: [0.05, 0.055, 0.06]}
    above, relayed = judge(values, COUNTED_STALE)
    assert re.search(r"stale rate is lower: .* \(-50\.?0? % of that rate\)", above)
    assert "stale rate is higher" in relayed


def test_other_varied_keys_get_a_verdict_for_each_value():
    sizes = {"small": [100, 50, 60], "large": [100, 200, 300]}
    grid = {f"{size} {world}": (size, world) for world in MOVES for size in sizes}
    values = {name: [sizes[size][list(MOVES).index(world)]] * 3 for name, (size, world) in grid.items()}
    design = Design([Factor.of_names("Blocks", sizes)], {"small": [0], "large": [1]}).crossed(NETWORK, grid)
    found = analyse(rows_of(values), FINALITY, (), design, notes=NOTES)
    assert {each.key for each in found.contrasts} == {"Blocks"}
    assert found.sentences[0] == (
        'With "small", on random satellites, the chain is faster: median finality is 50 ms on Starlink as filed (-50 %)'
        " and 60 ms as flown (-40 %), against 100 ms on the ground."
    )
    assert found.sentences[1].startswith('With "large", on random satellites, the chain is slower')
    assert reanalyse(found, rows_of(values)).sentences == found.sentences


# The relay


@pytest.mark.validate
@pytest.mark.usefixtures("small_starlink")
@pytest.mark.parametrize("preset", [False, True])
def test_a_relay_leaves_the_hosts_in_their_cities_and_takes_them_off_the_fibre(preset):
    scenario = load_scenario("cardano", ["committee.0.count=4"]) if preset else make_scenario(CHAIN)
    moved = plan_study(scenario, {"worlds": True, "relay": True}).sweep.scenarios(1)
    assert list(moved) == [OVER_FIBRE, FILED_ONE, FILED_ALL, FLOWN_ALL]
    ground = build_world(moved[OVER_FIBRE])
    for name, policy in ((FILED_ONE, "best"), (FLOWN_ALL, "all")):
        world, network = build_world(moved[name]), moved[name].network
        assert list(world.hosts) == [host.replace("net/", "gs/") for host in ground.hosts]
        assert list(world.weights) == list(ground.weights)
        own_gbps = network.terrestrial_rate_gbps if preset else 0.16  # otherwise each pair had a fibre of its own
        assert uplinks_gbps(world) == pytest.approx([min(own_gbps, 0.16)] * len(world.hosts))
        assert network.terrestrial_rate_of == ("host" if preset else "connection")
        assert world.delays.at(0).hops[0, 1:].min() >= 2
        assert (network.gsl_policy, network.access_delay_ms, network.access_jitter_ms) == (policy, 1.33, 2.5)
        assert not [text for text in world.warnings if "no effect" in text]


@pytest.mark.validate
def test_a_relay_runs_on_both_models_of_starlink():
    variants = plan_of(relay=True).sweep.variants
    assert [len(variants[name].shell) for name in (OVER_FIBRE, FILED_ONE, FILED_ALL)] == [0, 5, 5]
    assert variants[FLOWN_ALL].network.isl_delay_us == 900


@pytest.mark.usefixtures("small_starlink")
def test_a_relay_keeps_the_users_own_ground_links():
    plan = plan_of("network.access_delay_ms=0", "network.gsl_policy=visibility", relay=True)
    networks = {name: each.network for name, each in plan.sweep.variants.items()}
    assert [networks[name].gsl_policy for name in (FILED_ONE, FILED_ALL)] == ["visibility", "all"]
    assert networks[FILED_ONE].access_delay_ms == networks[FILED_ONE].access_jitter_ms == 0
    assert "the scenario's access delay" in notes_of(plan)[MOVE]


@pytest.mark.validate
@pytest.mark.parametrize(("at", "gateways"), [("net/Paris", False), ("net/London", True)])
def test_clients_and_faults_follow_a_relay(at, gateways):
    extras = (f"client=[{{at='{at}',transactions_per_s=5}}]", "fault=[{kind='crash',target='net/Paris',window_s=[2]}]")
    chain = {key: value for key, value in CHAIN.items() if key != "workload"}
    plan = plan_study(make_scenario(chain, extras), {"worlds": True, "relay": True})
    assert ("Gateways in" in notes_of(plan)[MOVE]) == gateways
    moved = plan.sweep.scenarios(1)[FILED_ALL]
    assert moved.fault[0].targets == ("replica/0",)
    assert simulate(moved).consensus.transaction_latency_ms.count > 0


@pytest.mark.validate
@pytest.mark.usefixtures("small_starlink")
def test_plain_worlds_ends_with_the_command_for_the_relay(tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    Path("my chain.toml").write_text(make_scenario(CHAIN).toml())
    quick = ["--repeat", "1", "--workers", "1"]
    assert main(["compare", "my chain.toml", "--worlds", *quick, "--set", "duration_s=2"]) == 0
    command = shlex.split(capsys.readouterr().err.splitlines()[-1].partition(": ")[2])
    assert command == ["quorbit", "compare", "my chain.toml", "--worlds", "--relay", "--set", "duration_s=2"]
    assert main([*command[1:], *quick]) == 0
    printed = capsys.readouterr()
    assert "- Relayed from the ground with one antenna, " in printed.out
    assert "--relay" not in printed.err
    assert "<svg" in Path("studies/my chain-worlds-relay/report.html").read_text()


@pytest.mark.usefixtures("small_starlink")
def test_keys_of_the_relay_do_not_break_a_move_to_orbit():
    assert len(plan_of("network.gsl_policy=best").jobs(1)) == 3


def test_a_host_behind_a_dish_has_fibre_in_the_world_of_fibre():
    dish = ["constellation=iridium", "ground_station=[{name='Perth',dish='starlink'}]", "committee=[{on='ground'}]"]
    scenario = make_scenario(CHAIN, dish)
    world = build_world(worlds_of(scenario)[OVER_FIBRE](scenario))
    assert "net/Perth" in world.hosts
    assert world.delays.at(0).reachable.all()
    assert not world.scenario.fault


# Notes


def test_a_scenarios_own_satellites_get_the_notes_too():
    notes = notes_of(plan_of("constellation=iridium"))
    assert re.search(r"nearest to its city\. That does not last: within \d min", notes[MOVE])
    assert notes[GROUND_LINKS].startswith("Relayed by satellites, stations have unlimited antennas, which favours")
    assert "estimated from distance" in notes[FIBRE]


def test_no_note_names_an_assumption_that_the_user_has_replaced(tmp_path):
    cities = CHAIN["ground_stations"]
    (file := tmp_path / "trips.csv").write_text(
        "source,target,rtt_ms\n" + "".join(f"{one},{other},300\n" for one in cities for other in cities if one < other)
    )
    real = ("network.gsl_policy=best", "network.access_preset=starlink_2025", f"network.terrestrial='{file}'")
    assert notes_of(plan_of("constellation=iridium", *real)).keys() == {MOVE}


def test_a_satellite_stays_above_a_city_for_as_long_as_its_orbit_allows():
    """From the zenith at 550 km, the horizon is 23° along an orbit of 96 min, which takes 6.1 min."""
    assert minutes_above_cities(make_scenario(CHAIN, ["constellation=starlink_shell1"])) in (6, 7, 8)
    ring = {"planes": 1, "satellites_per_plane": 12, "altitude_km": 35_786, "inclination_deg": 0}
    assert minutes_above_cities(make_scenario(CHAIN | {"shell": [ring]})) is None


def test_variants_with_and_without_satellites_are_refused(tmp_path):
    (tmp_path / "chain.toml").write_text(make_scenario(CHAIN).toml())
    study = "[study]\nscenario = 'chain.toml'\nworlds = true\nvariants = { a = ['constellation=iridium'], b = [] }"
    (tmp_path / "study.toml").write_text(study)
    with pytest.raises(ValueError, match="needs satellites in all variants, or in none"):
        plan_study(tmp_path / "study.toml", {})


def test_a_figure_has_the_notes_in_brief():
    plan = plan_of("constellation=iridium")
    found = analyse(rows_of(dict.fromkeys(plan.design.variants, (1, 2))), FINALITY, (), plan.design, notes=plan.notes)
    assert found.footnotes() == [
        "Hosts in orbit start above their cities.",
        "Some ground links are idealised.",
        "Delays over fibre are estimated from distance.",
    ]
    assert found.remarks()[:3] == list(notes_of(plan).values())


@pytest.mark.validate
def test_gateways_with_unlimited_antennas_are_named():
    assert "unlimited antennas" in notes_of(plan_of(share=0.5))[GROUND_LINKS]
    assert GROUND_LINKS not in notes_of(plan_of())


# Rates


@pytest.mark.parametrize("on", ["terrestrial", "ground"])
@pytest.mark.parametrize("world", [RELAYED, IN_ORBIT])
def test_hosts_keep_the_fibres_rate_on_a_scenarios_own_satellites(world, on):
    scenario = make_scenario(CHAIN, ["constellation=iridium", f"committee.0.on={on}"])
    moved = worlds_of(scenario)[world](scenario).network
    assert (moved.terrestrial_rate_of, moved.terrestrial_rate_gbps) == ("connection", 0.05)  # each pair had a fibre
    plain = make_scenario(CHAIN, ["constellation=iridium", "network.transport={kind='none'}"])
    assert worlds_of(plain)[world](plain).network.isl_rate_gbps == 0.05


@pytest.mark.parametrize(
    ("settings", "block_bytes", "is_unfair"),
    [
        ((), 200_000, True),  # three copies take 96 ms
        ((), 2000, False),
        (("network.terrestrial_rate_of=host",), 200_000, False),
        (("committee.0.uplink_mbps=50",), 200_000, False),
        (("network.isl_rate_gbps=0.05",), 200_000, False),
        (("network.terrestrial_rate_gbps=100",), 200_000, False),
        (("network.transport={kind='none'}",), 200_000, True),  # one copy takes 32 ms
    ],
)
def test_a_study_says_so_if_hosts_trade_their_uplinks_for_lasers(settings, block_bytes, is_unfair):
    moves = {"fibre": (), "orbit": ("constellation=iridium", "committee.0.on=orbit")}
    scenarios = {name: make_scenario(CHAIN, [*settings, *move]) for name, move in moves.items()}
    numbers = {PROPAGATION: 200, "consensus.chain_growth_per_s": 1, "workload.goodput_bytes_per_s": block_bytes}
    rows = [Row(key=name, variant=name, repetition=1, ok=True, numbers=numbers) for name in scenarios]
    notes = note_traded_rates(scenarios, Design.of_names(scenarios), rows, is_move=False)
    assert ["trade the fibre's 50 Mbit/s for 100 Gbit/s" in note.summary for note in notes] == [True] * is_unfair


def trades_in(scenarios, design):
    numbers = {PROPAGATION: 200, "consensus.chain_growth_per_s": 1, "workload.goodput_bytes_per_s": 200_000}
    rows = [Row(key=name, variant=name, repetition=1, ok=True, numbers=numbers) for name in scenarios]
    return [name for note in note_traded_rates(scenarios, design, rows, is_move=False) for name in note.variants]


@pytest.mark.parametrize(("on_fibre", "traded"), [(1, ["mixed"]), (4, [])], ids=["moved", "added"])
def test_hosts_that_move_into_another_table_trade_their_rates_too(on_fibre, traded):
    tables = f"committee=[{{on='terrestrial',count={on_fibre}}},{{on='orbit',count=3}}]"
    scenarios = {"fibre": make_scenario(CHAIN), "mixed": make_scenario(CHAIN, ["constellation=iridium", tables])}
    assert trades_in(scenarios, Design.of_names(scenarios)) == traded


@pytest.mark.parametrize("model", ["latency", "links"])
def test_a_move_that_varies_the_rate_keeps_it_at_each_point(model):
    plan = plan_of("constellation=iridium", f"network.model={model}", vary=("network.terrestrial_rate_gbps=0.05,1",))
    assert trades_in(plan.sweep.scenarios(1), plan.design) == []


def test_a_trade_qualifies_the_placement_that_made_it():
    notes = [*NOTES, Caveat(RATES, [RELAYED], "hosts trade", "", marked=False)]
    values = {OVER_FIBRE: [100, 110], RELAYED: [50, 55], IN_ORBIT: [50, 55]}
    answer = analyse(rows_of(values), FINALITY, (), Design.of_names(values, NETWORK), notes=notes).answer
    assert answer.endswith(f'- With "{RELAYED}", hosts trade.')
    assert answer.count("hosts trade") == 1


@pytest.mark.validate
def test_only_the_unfair_move_says_so_in_its_verdict(tmp_path):
    chain = make_scenario(CHAIN, ["constellation=iridium", "network.transport.restart_after_idle=false"])
    unfair = run_study(chain, vary={"committee.0.on": ["terrestrial", "orbit"]}, repeat=2, out=tmp_path / "unfair")
    fair = run_study(chain, worlds=True, repeat=2, out=tmp_path / "fair")
    assert ", hosts also trade the fibre's 50 Mbit/s for 100 Gbit/s." in unfair.answer
    stored = (fair.folder / "study.json").read_text()
    assert "On satellites that start above the hosts' cities, " in stored
    assert RATES not in stored


def test_sweep_and_compare_take_the_same_options(monkeypatch):
    asked = []
    monkeypatch.setattr("quorbit.commands.study._sweep", lambda _, given, *__, **___: asked.append(given) or 0)
    for command in ("sweep", "compare"):
        for options in (["--relay"], ["--share", "0.3"]):
            assert main([command, "cardano", "--worlds", *options]) == 0
    assert asked == [{"worlds": True, "relay": True}, {"worlds": True, "share": 0.3}] * 2
    with pytest.raises(ValueError, match="share=30: must be above 0 and at most 1"):
        run_study("cardano", worlds=True, share=30)
