"""Runs of days, whose messages take twenty minutes: everything that people read of them is told in fitting units."""

import io
import re
from pathlib import Path
from typing import Any

import numpy as np
import pytest
from rich.console import Console

from quorbit import Result, simulate
from quorbit.report.figures.canvas import new_figure
from quorbit.report.figures.registry import FIGURES, figures_of
from quorbit.report.figures.scales import set_time_range, with_unit
from quorbit.report.notebook import notebook_html
from quorbit.report.page.run_page import report_page
from quorbit.report.replay import RunReplayer
from quorbit.report.run_tables import cells, times_table
from quorbit.report.summary import render_summary
from quorbit.report.trace.excerpts import Selection, excerpt
from quorbit.time_units import unit_of
from tests.ideal import make_scenario

UNREADABLE = re.compile(r"(?<![\d.,])\d[\d,]{4,}(?:\.\d+)?(?: |\u00a0)(?:ms|s|min)\b")
"""Times with five digits or more before their unit."""
PROTOCOLS = ("pbft", "hotstuff", "longest_chain")


def slow_run(protocol: str, **tables: Any) -> Result:
    """Three days of four replicas, one of which is down for some hours."""
    scenario = {
        "duration_s": 259_200,
        "consensus": {"protocol": protocol, "delta_ms": 1_500_000},
        "committee": [{"on": "laboratory", "count": 4}],
        "network": {"model": "fixed", "delay_ms": 1_200_000},
        "workload": {"transactions_per_s": 0.01},
        "fault": [{"kind": "crash", "target": "replica/2", "window_s": [80_000, 110_000]}],
    }
    if protocol == "longest_chain":
        scenario["consensus"] |= {"parameters": {"block_interval_s": 7_200}}
    return simulate(make_scenario(scenario | tables))


@pytest.fixture(scope="module")
def runs() -> dict[str, Result]:
    return {protocol: slow_run(protocol) for protocol in PROTOCOLS}


def in_terminal(result: Result) -> str:
    text = io.StringIO()
    Console(file=text, width=300).print(render_summary(result, verbose=True))
    return text.getvalue()


@pytest.mark.validate
@pytest.mark.parametrize("protocol", PROTOCOLS)
@pytest.mark.ci_cases("hotstuff", "longest_chain")
def test_no_time_has_five_digits_before_its_unit(runs: dict[str, Result], protocol: str) -> None:
    result = runs[protocol]
    lines = excerpt(RunReplayer(result), Selection(), "").rows()
    told = [in_terminal(result), notebook_html(result), report_page(result, Path("run")), repr(result)]
    told += [FIGURES[name].summary(result) for name in figures_of(result)]
    told += [" ".join(row) for row in lines]
    assert [found for text in told for found in UNREADABLE.findall(text)] == []


def test_a_table_has_the_units_of_the_answer(runs: dict[str, Result]) -> None:
    rows = {name: values for name, *values in cells(times_table(runs["pbft"]))}
    assert rows["Final at the median replica"] == ["60 min"] * 5
    assert rows["Propagation to 50 %"] == ["20 min"] * 5


def test_axes_have_the_unit_of_their_range_and_ticks_of_a_clock(runs: dict[str, Result]) -> None:
    plot = runs["hotstuff"].plot
    figures = {name: getattr(plot, name)().axes[0] for name in ("finality", "propagation", "blocks")}
    along = {name: axes.figure.axes[-1].get_xlabel() for name, axes in figures.items()}
    assert along == {
        "finality": "Time since proposal (h)",
        "propagation": "Time since proposal (min)",
        "blocks": "Time (days)",
    }
    ticks = figures["propagation"].get_xticks()
    assert set(np.diff(ticks)) == {5}
    # Most blocks take seven delays, and the crash lasts from 80,000 to 110,000 s.
    _, took_h = next(line for line in figures["blocks"].get_lines() if line.get_label() == "final").get_data()
    assert np.median(took_h) == pytest.approx(7 / 3, rel=1e-6)
    (shade,) = figures["blocks"].patches
    assert shade.get_extents().transformed(figures["blocks"].transData.inverted()).intervalx == pytest.approx(
        np.array([80_000, 110_000]) / 86_400
    )


@pytest.mark.validate
def test_thousands_of_repeated_windows_are_shaded_as_one_span_that_names_their_period() -> None:
    pauses = {"kind": "slow", "target": "replica/2", "delay_ms": 10, "window_s": [1, 2], "every_s": 30}
    result = slow_run("pbft", fault=[pauses, {"kind": "crash", "target": "replica/1", "window_s": [200_000, 210_000]}])
    axes = result.plot.blocks().axes[0]
    assert (len(result.faults[0].struck_s), len(axes.patches)) == (8640, 2)
    assert ["slow", "every", "30", "s"] in [text.get_text().split() for text in axes.texts]


@pytest.mark.validate
def test_times_that_nobody_can_tell_apart_do_not_stretch_an_axis() -> None:
    """Replicas compute for a part of a millisecond, which is all that blocks of an hour differ from their bound."""
    result = slow_run("pbft", fault=[])
    for low, high in (result.plot.finality().axes[0].get_xlim(), result.plot.blocks().axes[0].get_ylim()):
        assert low < 59 < 61 < high


def test_the_messages_of_a_block_are_drawn_in_the_unit_of_its_life(runs: dict[str, Result]) -> None:
    axes = runs["pbft"].plot.messages(block=3).axes[0]
    assert axes.get_xlabel() == "Time since proposal (min)"
    proposals = next(line for line in axes.get_lines() if line.get_gid() == "own0")
    _, *ends = np.reshape(proposals.get_xdata(), (-1, 3))[:, 1]
    assert ends == pytest.approx([20.0] * 3, abs=1e-3)
    assert axes.get_title() == "Block 4 from lab/0 at 0.13 days"


def test_an_axis_from_moments_to_hours_has_ticks_with_units_of_their_own() -> None:
    """Light takes a third of a second where messages wait for hours."""
    _, axes = new_figure(5, 2)
    hours = unit_of(4.1e7)
    set_time_range(axes, 343 / hours.ms, 2.0, 11.4, hours)
    names = [label.get_text() for label in axes.get_xticklabels()]
    ticks = dict(zip(names, hours.ms * np.array(axes.get_xticks()), strict=True))
    assert ticks == pytest.approx({"1 s": 1e3, "10 s": 1e4, "1 min": 6e4, "10 min": 6e5, "1 h": 3.6e6, "10 h": 3.6e7})
    assert with_unit(axes.xaxis, hours, "Time since proposal") == "Time since proposal"
