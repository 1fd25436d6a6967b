"""The comparisons with real programs on narrow uplinks: their arithmetic, and the figures that the manual shows."""

import re
from pathlib import Path

import pytest

from benchmarks import gossip
from benchmarks.narrow_uplinks import etcd_load, litecoin_hops
from benchmarks.narrow_uplinks.etcd_writer import send_times_s

PAGE = Path(__file__).parents[2] / "benchmarks/cases.md"


def test_an_overloaded_server_shows_its_own_rate_and_a_growing_wait():
    done_s = [(number + 0.5) / 10 for number in range(len(send_times_s(20)))]
    figures = etcd_load.figures_of(20, done_s)
    assert (figures.writes, figures.committed_per_s) == (20 * 16, 10)
    assert figures.mean_ms == pytest.approx(16_000, rel=0.03), "a write that is sent at t waits for t"


def numbers_in(line):
    return [float(each.replace(",", "")) for each in re.findall(r"\d[\d,.]*", line)]


@pytest.mark.validate
@pytest.mark.parametrize("comparison", [etcd_load, litecoin_hops, gossip], ids=["etcd", "litecoin", "gossip"])
@pytest.mark.ci_cases("litecoin")
def test_the_manual_has_the_stored_measurements_and_todays_simulations(comparison):
    heading = "Gossip through uplinks" if comparison is gossip else "Real programs on narrow links"
    section = PAGE.read_text(encoding="utf-8").partition(f"## {heading}")[2].partition("##")[0]
    shown = [numbers_in(line) for line in section.splitlines() if line.startswith("|")]
    _, _, *lines = comparison.compare()
    assert lines
    for line in lines:
        assert pytest.approx(numbers_in(line), rel=0.02) in shown


@pytest.mark.validate
@pytest.mark.parametrize("model", gossip.MODELS)
@pytest.mark.parametrize("phase", gossip.PHASES, ids=lambda phase: f"{phase.pushed}-{phase.size_bytes}")
def test_gossip_is_within_a_tenth_of_linux_also_after_a_microsecond(phase, model):
    simulated_ms = gossip.simulated_ms(phase, model)
    assert simulated_ms == pytest.approx(gossip.measured_ms(phase), rel=0.1)
    assert gossip.simulated_ms(phase, model, flush_ms=0.001) == pytest.approx(simulated_ms, rel=0.02)
