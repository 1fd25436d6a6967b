"""Repetitions and variants: what is drawn, and that it is the same for everything that is compared."""

from datetime import UTC, datetime, timedelta
from statistics import mean

import numpy as np
import pytest

from quorbit import load_scenario, simulate
from quorbit.consensus.types import Committee, View, round_robin
from quorbit.network.space.constellation import Constellation
from quorbit.network.space.strides import Strides
from quorbit.network.space.walker import WalkerShell
from quorbit.scenario import Scenario, ScenarioError
from quorbit.study.design.repetition import CAN_VARY, OVER, repetition
from quorbit.study.design.study_file import Study
from quorbit.study.design.study_options import MergedStudy
from quorbit.study.design.variants import design_of, variants_of
from quorbit.study.metrics.units import limit_decimals
from quorbit.study.runs.sweep import Sweep
from quorbit.world.build import build_world, constellation_of, start_of
from tests.ideal import make_scenario
from tests.laboratory import constant, run_matrix

ALL = tuple(OVER)


def drawn(scenario: Scenario, number: int, over: tuple[str, ...] = ALL) -> Scenario:
    return repetition(scenario, number, start_of(scenario), over, scenario.seed)


def test_a_repetition_varies_what_matters_and_repeats_itself() -> None:
    scenario = load_scenario("starlink_shell1_hotstuff")
    one, again, other = drawn(scenario, 1), drawn(scenario, 1), drawn(scenario, 2)
    assert one == again
    assert one.start is not None
    assert scenario.start is not None
    assert timedelta() <= one.start - scenario.start < timedelta(days=1)
    for draw in (
        lambda found: found.start,
        lambda found: found.seed,
        lambda found: found.consensus.first_leader,
        lambda found: found.committee[0].offset,
    ):
        assert len({draw(scenario), draw(one), draw(other)}) == 3


def test_the_draws_do_not_depend_on_the_variant() -> None:
    variants = {name: load_scenario("smoke", [f"consensus.protocol={name}"]) for name in ("pbft", "hotstuff")}
    one, other = (job.scenario for job in Sweep.of(variants).jobs(3))
    assert one.consensus.protocol != other.consensus.protocol
    own = {key: getattr(other, key) for key in ("consensus", "title", "question", "expectation")}
    assert one.model_copy(update=own) == other
    assert one.consensus.first_leader == other.consensus.first_leader


def test_scenarios_with_seeds_of_their_own_are_drawn_alike() -> None:
    one, other = (
        job.scenario for job in Sweep.of({str(n): load_scenario("smoke", [f"seed={n}"]) for n in (1, 2)}).jobs(1)
    )
    assert one == other


@pytest.mark.parametrize("what", CAN_VARY)
def test_one_thing_can_vary_alone(what: str) -> None:
    """Random places stay where they are under a new seed."""
    scenario = load_scenario("smoke", ["committee.0.select=random"])
    found = drawn(scenario, 1, (what,))
    assert (found.start != scenario.start) == (what in ("start", "season"))
    assert (found.seed != scenario.seed) == (what == "chance")
    assert (found.consensus.first_leader != 0) == (what == "leader")
    assert (build_world(found).delays.endpoints != build_world(scenario).delays.endpoints) == (what == "places")


def test_the_season_spreads_starts_over_a_year_and_moves_the_satellites() -> None:
    scenario = load_scenario("smoke")
    sweep = Sweep.of({"": scenario}, ("season",))
    repeated = [drawn(scenario, number, sweep.over) for number in range(1, 61)]
    assert {each.start.month for each in repeated} == set(range(1, 13))
    assert sweep.variants[""].shell[0].epoch == scenario.start


def test_only_what_a_scenario_leaves_open_is_said_to_vary() -> None:
    laboratory = make_scenario(
        {"committee": [{"on": "laboratory", "count": 4}], "network": {"model": "fixed", "delay_ms": 5}}
    )
    assert Sweep.of({"": laboratory}).over == ("leader", "chance")
    assert Sweep.of({"": load_scenario("iridium_forks")}, ("start", "leader")).over == ("start",)


def first_leaders(count, repetitions, seed=1, **group):
    scenario = make_scenario(
        {
            "committee": [{"on": "laboratory", "count": count, **group}],
            "network": {"model": "fixed", "delay_ms": 5},
        }
    )
    drawn = (repetition(scenario, number, None, ("leader",), seed) for number in range(1, repetitions + 1))
    return [each.consensus.first_leader for each in drawn]


@pytest.mark.parametrize("count", [1, 4, 7])
def test_no_replica_leads_first_again_before_all_others_have(count) -> None:
    leaders = [first % count for first in first_leaders(count, 3 * count)]
    rounds = [leaders[begin : begin + count] for begin in range(0, 3 * count, count)]
    assert all(sorted(each) == list(range(count)) for each in rounds)
    assert count < 7 or rounds[0] != rounds[1]


def test_the_first_repetition_may_draw_any_leader() -> None:
    assert {first_leaders(4, 1, seed)[0] % 4 for seed in range(20)} == {0, 1, 2, 3}


@pytest.mark.parametrize("seed", range(5))
def test_first_leaders_follow_unequal_stakes_within_each_round(seed) -> None:
    stakes = (8, 1, 1, 2, 1, 1, 1, 1)
    committee = Committee.of(8, weights=stakes, by_stake=True)
    firsts = first_leaders(8, 8, seed, weight=list(stakes))
    leaders = [round_robin(committee, View(first)) for first in firsts]
    assert (leaders.count(0), leaders.count(3)) == (4, 1)
    assert len(set(leaders)) == 5


def test_the_first_leader_leads() -> None:
    def first(protocol: str, **consensus: int) -> int:
        blocks = run_matrix(protocol, constant(4, 10), 0.1, consensus=consensus).blocks
        return int(blocks["proposer"][0].as_py())

    for protocol in ("pbft", "hotstuff", "tendermint"):
        assert first(protocol, first_leader=2) == (first(protocol) + 2) % 4


@pytest.mark.parametrize(
    ("written", "names"),
    [
        (["consensus.protocol=pbft,hotstuff"], ["pbft", "hotstuff"]),
        (["committee.0.count=10..40:10"], ["count 10", "count 20", "count 30", "count 40"]),
        (["a.b=0.1..0.3:0.1"], ["b 0.1", "b 0.2", "b 0.3"]),
        (["a=x,y", "b=1,2"], ["x b 1", "x b 2", "y b 1", "y b 2"]),
        (["a=[1,2],[3,4]"], ["a [1,2]", "a [3,4]"]),
        ([], ["as written"]),
        ([("a=30,120", "b=140,140")], ["a 30", "a 120"]),
        ([("b=140,140", "a=30,120")], ["a 30", "a 120"]),
        ([("a=1,1,2", "b=3,4,3")], ["a 1 b 3", "a 1 b 4", "a 2 b 3"]),
    ],
)
def test_variants(written: list[str], names: list[str]) -> None:
    assert [variant.name for variant in variants_of(written)] == names


def test_keys_that_vary_together_may_repeat_values_but_not_whole_steps() -> None:
    by_length = design_of(variants_of([("duration_s=140,140", "consensus.epochs.length_s=30,120")]))
    assert [level.text for level in by_length.axis.levels] == ["30 s", "120 s"]
    by_both = design_of(variants_of([("duration_s=5,5,9", "committee.count=4,7,4")]))
    assert len({level.text for level in by_both.axis.levels}) == 3
    with pytest.raises(ValueError, match="has 1 with 3 twice"):
        variants_of([("a=1,2,1", "b=3,3,3")])


def test_steps_that_differ_only_in_a_key_fixed_by_an_option_are_merged() -> None:
    study = Study(scenario="smoke", vary=(("network.loss=0,0.1,0.2", "duration_s=5,5,9"),))
    merged = MergedStudy.of(study, {"settings": ["network.loss=0"]}, "study.toml")
    assert [variant.values for variant in merged.variants()] == [(("duration_s", "5"),), (("duration_s", "9"),)]


def test_a_wide_interval_is_printed_with_fewer_decimals_than_its_column() -> None:
    assert limit_decimals(2, 40.15, 40.39) == 2
    assert limit_decimals(2, 20.0, 60.0) == 1
    assert limit_decimals(2, 1037.74, 3116.08) == 0
    assert limit_decimals(2, None, None) == limit_decimals(2, 3.0, 3.0) == 2


def test_every_variant_that_cannot_be_read_has_its_sentence() -> None:
    with pytest.raises(ValueError, match="must be key=value") as caught:
        variants_of(["a", "b=5..1", "c=1,1", "d=1,,2", "e=0..1000000"])
    assert len(str(caught.value).splitlines()) == 5


@pytest.mark.validate
def test_protocols_of_three_phases_take_equally_long_over_all_leaders() -> None:
    """PBFT keeps the leader it began with, and so is up to 8 % faster or 12 % slower than Tendermint by luck alone."""
    settings = [
        "duration_s=4",
        "consensus.delta_ms=200",
        "workload.transactions_per_s=0",
        "compute.signatures=modelled",
    ]
    committee = ["committee.0.select=random", "committee.0.count=10"]

    def means_ms(protocol: str) -> list[float]:
        chosen = [*settings, *committee, f"consensus.protocol={protocol}"]
        scenarios = [load_scenario("fibre_pbft", [*chosen, f"consensus.first_leader={each}"]) for each in range(10)]
        world = build_world(scenarios[0])
        found = [simulate(scenario, sky=world).consensus.finality_ms for scenario in scenarios]
        return [each.mean for each in found if each is not None]

    kept, rotating = means_ms("pbft"), means_ms("tendermint")
    assert mean(kept) == pytest.approx(mean(rotating), rel=0.002)
    assert max(kept) > 1.1 * min(kept)
    assert max(rotating) < 1.03 * min(rotating)


@pytest.mark.parametrize("node", ["first_raan_deg=20", 'node_local_time="18:00"'])
def test_a_later_start_continues_the_orbits_from_the_epoch(node):
    def shell(start, *settings):
        return constellation_of(load_scenario("smoke", [f"start=2026-03-01T{start}Z", f"shell.0.{node}", *settings]))

    first, later = shell("00:00:00"), shell("05:00:00", "shell.0.epoch=2026-03-01T00:00:00Z")
    np.testing.assert_allclose(later.positions_itrs_km(7.0), first.positions_itrs_km(18_007.0), atol=1e-3)
    few = later.subset(np.array([3, 1]))
    np.testing.assert_array_equal(few.positions_teme_km(7.0), later.positions_teme_km(7.0)[[3, 1]])
    assert not np.allclose(later.positions_teme_km(0.0), shell("05:00:00").positions_teme_km(0.0), atol=100)


def test_strided_links_follow_the_satellites_from_the_epoch():
    epoch = datetime(2026, 3, 1, tzinfo=UTC)
    shell = WalkerShell("s1", "walker_delta", 6, 12, 1, (500.0, 900.0), 53.0, epoch=epoch)
    first, later = (Constellation([shell], epoch + timedelta(hours=hours)) for hours in (0, 20))
    before, after = (Strides(each.shells[0], 1, (1,), (1,), (), closes_seam=True) for each in (first, later))
    np.testing.assert_array_equal(*(next(one.between_altitudes(at_s)) for one, at_s in ((before, 72_000), (after, 0))))
    np.testing.assert_allclose(after.places_km(np.arange(144), 0.0), later.positions_teme_km(0.0), atol=30)


def test_repetitions_over_the_start_move_satellites_and_keep_a_given_epoch():
    scenario = load_scenario("smoke")
    sweep = Sweep.of({"": scenario}, ["start"])
    places = [constellation_of(sweep.jobs(number)[0].scenario).positions_teme_km(0.0)[0] for number in (1, 2)]
    assert np.linalg.norm(places[0] - places[1]) > 100
    assert Sweep.of({"": scenario}, ["leader"]).variants[""] == scenario
    given = load_scenario("smoke", ["shell.0.epoch=2025-06-01"])
    assert Sweep.of({"": given}).jobs(1)[0].scenario.shell == given.shell


def test_an_epoch_far_from_the_start_is_refused():
    with pytest.raises(ScenarioError, match=r"epoch.*within 3,660 days of the start"):
        load_scenario("smoke", ["shell.0.epoch=1926-01-01"])
