"""The transport model against stored measurements of the kernel's TCP and of aioquic."""

from collections import Counter

import pytest

from benchmarks.transport import blocks, comparison, measure
from benchmarks.transport.__main__ import main, medians
from benchmarks.transport.cases import SUITES
from benchmarks.transport.comparison import Measurement, Row
from quorbit.scenario import load_scenario
from tests.ideal import make_scenario

STORED = comparison.stored()


def rows_of(*suites, seeds=2):
    rows = comparison.compare([each for each in STORED if each.suite in suites], seeds)
    assert {row.measured.suite for row in rows} == set(suites)
    return rows


@pytest.mark.parametrize(
    "suites",
    [
        ("sizes", "large", "mixed"),
        ("later",),
        ("later-loss-0.1", "later-loss-1", "leader-loss-0.1", "leader-loss-1"),
        ("outages-slow",),
        pytest.param(("outages",), marks=pytest.mark.validate),
        pytest.param(("loss-0.1", "loss-1"), marks=pytest.mark.validate),
        pytest.param(("simplex-cubic",), marks=pytest.mark.validate),
        pytest.param(("uplink-10", "uplink-10-tuned"), marks=pytest.mark.validate),
        pytest.param(("lasers-10", "lasers-10-tuned", "lasers-30"), marks=[pytest.mark.validate, pytest.mark.full]),
    ],
    ids=lambda suites: suites[0],
)
def test_the_model_meets_its_targets(suites):
    verdicts = list(comparison.verdicts(rows_of(*suites)))
    assert verdicts
    assert all(met for _, _, met in verdicts), verdicts


@pytest.mark.parametrize(
    ("group", "suites"),
    [
        ("BBR with loss", ("later-loss-0.1", "later-loss-1")),
        ("QUIC without loss", ("quic",)),
        ("QUIC with loss", ("quic-loss-0.1", "quic-loss-1")),
        ("QUIC outages", ("quic-outages",)),
    ],
)
def test_bbr_under_loss_and_quic_are_as_close_as_cubic_must_be(group, suites):
    assert comparison.median_error([row for row in rows_of(*suites) if row.group == group]) <= 0.2


@pytest.mark.parametrize("suite", ["sizes", "loss-1", "outages", "simplex-cubic", "lead-2", "bbr-pool"])
def test_a_wrong_model_misses_each_target(suite):
    rows = [Row(each, 5 * each.time_ms) for each in STORED if each.suite == suite]
    assert Counter(met for _, _, met in comparison.verdicts(rows)).keys() == {False}


@pytest.mark.validate
def test_a_known_miss_is_reported(capsys):
    assert main(["--stored", "lasers-2-tuned"]) == 1
    assert "MISSED Lasers, 2 Mbit/s" in capsys.readouterr().out


@pytest.mark.validate
@pytest.mark.parametrize(("suite", "close"), [("host-uplink-10", 112), ("uplink-10", 82)])
def test_the_pairs_behind_an_uplink(suite, close):
    """A queue beyond the host favours near peers, which equal shares do not."""
    rows = rows_of(suite, f"{suite}-tuned")
    assert len(rows) == 112
    assert sum(abs(row.error) <= comparison.CLOSE for row in rows) >= close


@pytest.mark.validate
@pytest.mark.ci_cases("lead-0.1", "bbr-1mb", "bbr-poor-50")
@pytest.mark.parametrize(
    "suite",
    ["lead-0.1", "bbr-1mb", "bbr-poor-50", "pbft-0.1", "bbr-poor-pbft", "unequal-push", "modem-unequal", "dish-poor"],
)
def test_blocks_under_loss_and_behind_dishes_take_as_long_as_over_linux(suite):
    """The 99th percentile rests on a few blocks, so it has a wider limit. A collapse of BBR after a gap doubles it."""
    errors = {row.measured.state: abs(row.error) for row in rows_of(suite)}
    assert errors.pop("p99") < 0.5
    assert errors.keys() == {"p50", "p90", "mean"}
    assert max(errors.values()) <= comparison.CLOSE


@pytest.mark.quick_cases(1)
@pytest.mark.parametrize("suite", blocks.SUITES)
def test_the_stored_setup_of_blocks_is_a_valid_scenario(suite, tmp_path):
    scenario = make_scenario(blocks.tables_of(blocks.SUITES[suite], tmp_path))
    assert len(scenario.committee[0].select) == blocks.SUITES[suite].hosts


def test_blocks_can_only_be_compared_with_what_is_stored(capsys):
    with pytest.raises(SystemExit, match="2"):
        main(["bbr-1mb"])
    assert "add --stored" in capsys.readouterr().err


def test_every_suite_has_stored_measurements():
    assert {each.suite for each in STORED} == set(comparison.NAMES)


def test_the_command_prints_both_values_and_the_verdict(capsys):
    assert main(["--stored", "large"]) == 0
    printed = capsys.readouterr().out
    assert "measured, ms" in printed
    assert "met    TCP without loss: 90 % of the cases within 15 %" in printed


def test_logs_become_medians_that_survive_storage(tmp_path):
    (tmp_path / "logs").mkdir()
    (tmp_path / "logs/2-probe.log").write_text("0 5 40.0\n0 6 44.0\n0 7 90.0\n0 1 999.0\n")
    measurements = medians("large", measure.read_times(tmp_path), 6.0, valid=False)
    assert measurements == [Measurement("large", "cubic", 70, 3_000_000, "warm", 3, 44.0, 6.0, 0)]
    comparison.write(tmp_path / "measured.csv", measurements, "method")
    assert comparison.read(tmp_path / "measured.csv") == measurements


def test_a_suite_becomes_a_scenario(tmp_path):
    scenario = load_scenario(str(measure.write_scenario(SUITES["outages"], tmp_path)))
    assert len(scenario.fault) == len(SUITES["outages"].outages_s)
