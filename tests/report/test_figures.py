"""Figures: what they draw is what the result says, for every kind of run, and the same run gives the same bytes."""

import os
import re
import subprocess
import sys
import tomllib
from collections import Counter
from functools import cache
from hashlib import sha256
from itertools import pairwise
from pathlib import Path
from typing import Any
from xml.etree import ElementTree

import numpy as np
import pytest

from quorbit import Result, load_scenario, simulate
from quorbit.report.figures.canvas import COLOURS, HELD, RULE, label_lines, new_figure
from quorbit.report.figures.laser_map import laser_map
from quorbit.report.figures.latency_curves import finality_curves, propagation_curves, propagation_delay_curves
from quorbit.report.figures.message_log import message_log
from quorbit.report.figures.message_picker import message_picker
from quorbit.report.figures.registry import FIGURES, figure_svg, figures_of
from quorbit.report.figures.timeline import _lanes, block_durations, block_tree
from tests.ideal import make_scenario
from tests.shipped_runs import demo, partitioned_miners, selfish_miners, shipped_run

ROOT = Path(__file__).parents[2]
SVG = "{http://www.w3.org/2000/svg}"


def laboratory(**tables: Any) -> Result:
    """A run of HotStuff without satellites."""
    scenario = {
        "duration_s": 3,
        "committee": [{"on": "laboratory", "count": 4}],
        "network": {"model": "fixed", "delay_ms": 40.0},
        "consensus": {"protocol": "hotstuff", "delta_ms": 100},
        "compute": {"signatures": "modelled"},
    }
    return simulate(make_scenario(scenario | tables))


def crash(replica: int, *window_s: float) -> dict[str, Any]:
    return {"kind": "crash", "target": f"replica/{replica}", "window_s": list(window_s)}


RUNS = {
    "demo": demo,
    "forks": lambda: simulate(load_scenario("iridium_forks", ["duration_s=150"])),
    "smoke": lambda: simulate(load_scenario("smoke")),
    "laboratory": laboratory,
    "crash": lambda: laboratory(fault=[crash(3, 1, 2)]),
    "nothing final": lambda: laboratory(fault=[crash(1, 0.1), crash(2, 0.1)], expect={"progress": False}),
    "one final block": lambda: simulate(load_scenario("smoke", ["duration_s=0.25"])),
    "one block": lambda: simulate(load_scenario("smoke", ["duration_s=0.1"])),
}
HAS = {
    "demo": ["finality", "propagation", "blocks", "messages", "lasers"],
    "forks": ["race", "finality", "propagation", "blocks", "forks", "messages", "lasers"],
    "smoke": ["finality", "propagation", "blocks", "messages", "lasers"],
    "laboratory": ["finality", "propagation", "blocks", "messages"],
    "crash": ["finality", "propagation", "blocks", "messages"],
    "nothing final": ["propagation", "blocks", "messages"],
    "one final block": ["finality", "propagation", "blocks", "messages", "lasers"],
    "one block": ["propagation", "blocks", "messages", "lasers"],
}


@cache
def run_of(name: str) -> Result:
    return RUNS[name]()


@cache
def svgs_of(name: str) -> dict[str, str]:
    """Draw all figures of a run as SVG."""
    return {figure: figure_svg(run_of(name), figure) for figure in figures_of(run_of(name))}


def curve(figure: Any, label: str) -> tuple[Any, Any]:
    """The data of the line with this label."""
    (line,) = (line for line in figure.axes[0].get_lines() if line.get_label() == label)
    return line.get_xdata(), line.get_ydata()


def reaches(figure: Any, label: str, share: float) -> float:
    """Where a curve reaches a share."""
    x, y = curve(figure, label)
    return float(x[np.argmax(np.asarray(y) >= share - 1e-9)])


@pytest.mark.validate
def test_names_are_no_formulas() -> None:
    """Matplotlib reads what stands between two dollar signs as TeX, and fails where it is none."""
    station = {"latitude_deg": 10, "longitude_deg": 10}
    scenario = {
        "duration_s": 0.5,
        "committee": [{"on": "terrestrial", "count": 4}],
        "ground_station": [{"name": f"$_{{{number}$", **station} for number in range(4)],
        "network": {"terrestrial": "fibre"},
    }
    assert "net/$_{0$" in figure_svg(simulate(make_scenario(scenario)), "messages")


@pytest.mark.quick_cases(2)
@pytest.mark.parametrize("name", RUNS)
def test_every_run_has_the_figures_that_it_can_have(name: str) -> None:
    result = run_of(name)
    assert [*svgs_of(name)] == HAS[name]
    ids: list[str] = []
    for figure, svg in svgs_of(name).items():
        root = ElementTree.fromstring(svg)
        text = {part.tag: part.text for part in root}
        assert text[f"{SVG}title"] == FIGURES[figure].title
        assert text[f"{SVG}desc"] == FIGURES[figure].summary(result)
        known = [each.get("id", "") for each in root.iter() if "id" in each.attrib]
        assert all(each.startswith(f"{figure}-") for each in known)
        asked = re.findall(r'(?:url\(|href=")#([\w-]+)', ElementTree.tostring(root, encoding="unicode"))
        assert asked
        assert {*asked} <= {*known}
        ids += known
    assert len(ids) == len({*ids}), "figures in one page must not share ids"


def test_finality_is_that_of_the_result() -> None:
    result = run_of("demo")
    figure, consensus = result.plot.finality(), result.consensus
    measured = {
        "first": consensus.finality_first_ms,
        "median": consensus.finality_ms,
        "last": consensus.finality_last_ms,
    }
    for label, summary in measured.items():
        assert summary is not None
        for share, value in ((0.5, summary.p50), (0.9, summary.p90), (1.0, summary.max)):
            assert reaches(figure, label, share) == pytest.approx(value, abs=1e-5)
    assert np.mean(np.diff(curve(figure, "lower bound")[1])) > 0
    assert reaches(figure, "lower bound", 1.0) < reaches(figure, "median", 1.0)


def test_propagation_is_that_of_the_result_and_not_faster_than_light() -> None:
    figure, spread = run_of("demo").plot.propagation(), run_of("demo").propagation
    for share, summary in ((0.5, spread.t50_ms), (0.9, spread.t90_ms), (1.0, spread.t100_ms)):
        assert summary is not None
        assert reaches(figure, "this run", share) == pytest.approx(summary.p50, abs=1e-5)
        assert reaches(figure, "propagation delay only", share) < summary.p50


def test_orbit_and_ground_have_curves_of_their_own() -> None:
    station = {"name": "quito", "latitude_deg": 0.0, "longitude_deg": -78.0, "elevation_mask_deg": 5}
    smoke = tomllib.loads((ROOT / "scenarios/smoke.toml").read_text(encoding="utf-8"))
    members = [{"on": "star", "select": "spread", "count": 4}, {"on": "ground"}]
    result = simulate(make_scenario(smoke | {"duration_s": 1, "committee": members, "ground_station": [station]}))
    by_place = result.propagation.by_place
    assert by_place is not None
    figure = result.plot.propagation()
    for place, summary in by_place.items():
        assert summary.t100_ms is not None
        assert reaches(figure, place, 1.0) == pytest.approx(summary.t100_ms.p50, abs=1e-5)


def marked_blocks(result: Result) -> Counter[str]:
    """How many marks the figure of every block has of each kind."""
    marks: Counter[str] = Counter()
    for line in result.plot.blocks().axes[0].get_lines():
        if line.get_label() in ("final", "stale", "not final by the end", "did not reach 90 %"):
            marks[line.get_label()] += len(line.get_xdata())
    return marks


def test_every_block_is_there_once() -> None:
    for name in ("demo", "forks", "crash", "nothing final"):
        result = run_of(name)
        marks = marked_blocks(result)
        assert marks.total() == len(result.blocks)
        assert marks["stale"] == result.consensus.stale_blocks
    took_ms = run_of("demo").blocks["finality_ns"].drop_null().to_numpy() / 1e6
    assert curve(run_of("demo").plot.blocks(), "final")[1] == pytest.approx(took_ms)


def test_blocks_that_lost_to_a_rival_are_stale_whether_they_spread_or_not() -> None:
    """A longest chain's spread like all others; those that a vote has decided against never become final."""
    assert marked_blocks(run_of("forks"))["not final by the end"] == 5
    double = {"kind": "byzantine", "target": "replica/3", "behaviour": "equivocate"}
    result = laboratory(fault=[double], consensus={"protocol": "tendermint", "delta_ms": 100})
    assert marked_blocks(result)["stale"] == result.consensus.stale_blocks > 1
    assert f"; the others: {result.consensus.stale_blocks} stale" in FIGURES["blocks"].summary(result)


def test_a_final_block_without_a_latency_is_not_called_open() -> None:
    """Few replicas with most of the stake go on alone, and so do most miners while one in five is cut off."""
    committee = [{"on": "laboratory", "count": 2, "weight": 10}, {"on": "laboratory", "count": 3}]
    for protocol, parameters, cut_off, fate in (
        ("pbft", {}, ["replica/0", "replica/1"], "final at fewer than half of the replicas"),
        ("longest_chain", {"block_interval_s": 0.1, "confirmations": 2}, "replica/4", "final all the same"),
    ):
        result = laboratory(
            committee=committee,
            consensus={"protocol": protocol, "delta_ms": 100, "parameters": parameters},
            fault=[{"kind": "partition", "target": cut_off, "window_s": [1]}],
        )
        count = (block_tree(result).final & np.isinf(block_durations(result)[1])).sum()
        assert count > 5
        assert f" {count} {fate}" in FIGURES["blocks"].summary(result)


def test_faults_and_view_changes_are_marked() -> None:
    axes = run_of("crash").plot.blocks().axes[0]
    assert "crash" in [text.get_text() for text in axes.texts]
    changes = run_of("crash").events.filter(
        run_of("crash").events["event"].to_numpy(zero_copy_only=False) == "view change"
    )
    assert set(curve(axes.figure, "view change")[0]) == {at_ns / 1e9 for at_ns in changes["at_ns"].to_pylist()}


def test_faults_that_begin_together_share_a_label() -> None:
    late = {"kind": "slow", "delay_ms": 10, "target": "replica/2", "window_s": [1, 1.5]}
    axes = laboratory(fault=[crash(3, 1, 2), late]).plot.blocks().axes[0]
    assert "crash, slow" in [text.get_text() for text in axes.texts]


def test_names_of_faults_are_whole_and_cover_none() -> None:
    near = {"kind": "slow", "delay_ms": 10, "target": "replica/2", "window_s": [1.1, 1.5]}
    last = {"kind": "partition", "target": "replica/1", "window_s": [2.95]}
    figure = laboratory(fault=[crash(3, 1, 1.05), near, last]).plot.blocks()
    names = [text for text in figure.axes[0].texts if text.get_text() in ("crash, slow", "partition")]
    assert len(names) == 2
    assert max(name.get_window_extent().x1 for name in names) <= figure.bbox.x1


def test_the_tree_has_all_stale_blocks_beside_the_final_chain() -> None:
    figure = run_of("forks").plot.forks(width_in=30)
    assert len(curve(figure, "stale")[0]) == run_of("forks").consensus.stale_blocks > 2
    assert set(curve(figure, "final")[1]) == {0}
    assert 0 not in curve(figure, "stale")[1]


@pytest.mark.validate
def test_the_two_counts_of_final_blocks_differ_by_the_lead_in() -> None:
    result = shipped_run("small_pbft")
    early = sum(result.blocks["final"].to_pylist()) - 20
    assert FIGURES["finality"].summary(result).startswith("Half of the 20 final blocks")
    assert f" ms, {early} of them from the lead-in; " in FIGURES["blocks"].summary(result)


def lanes_of(*blocks: tuple[float, int]) -> list[int]:
    """The lanes of side blocks, each given as (time, parent). Block 0 is the main chain."""
    at_s, parent = map(np.array, zip((0.0, -1), *blocks, strict=True))
    return _lanes(at_s, parent, parent < 0).tolist()[1:]


def test_a_branch_keeps_its_lane_until_its_last_block() -> None:
    slow, short, longer, later = (1, 0), (20, 0), (40, 1), (60, 0)
    assert lanes_of(slow, short, longer, later) == [-1, 1, -1, -1]


def test_a_fork_of_a_branch_leaves_its_lane_and_crosses_no_other() -> None:
    first, lost, kept, last = (1, 0), (20, 1), (21, 1), (40, 3)
    assert lanes_of(first, lost, kept, last) == [-1, -2, -1, -1]


@pytest.mark.validate
@pytest.mark.parametrize("run", [partitioned_miners, selfish_miners])
def test_no_block_lies_on_the_line_between_two_others(run) -> None:
    tree = block_tree(run())
    for child in np.flatnonzero(tree.parent >= 0):
        parent = tree.parent[child]
        between = (tree.lane == tree.lane[parent]) & (tree.at_s > tree.at_s[parent]) & (tree.at_s < tree.at_s[child])
        for other in np.flatnonzero(between):
            assert tree.lane[tree.parent[other]] == tree.lane[other], "it continues the parent's branch"
            assert tree.lane[child] != tree.lane[parent]


def test_a_long_tree_shows_a_part_and_says_so() -> None:
    axes = run_of("forks").plot.forks(width_in=4).axes[0]
    begin, end = (round(each) for each in axes.get_xlim())
    assert axes.get_title() == f"{begin} to {end} s of 150 s, where forks are most frequent"
    assert len(curve(axes.figure, "stale")[0]) > 0


def test_each_message_of_a_block_is_a_line() -> None:
    result = run_of("smoke")
    messages = result.messages.to_pylist()
    figure = result.plot.messages(block=3)
    lines = {line.get_gid(): line.get_xdata() for line in figure.axes[0].get_lines()}
    start_ns = result.blocks["proposed_ns"][3].as_py()
    ours = [each for each in messages if each["block"] == 3 and each["sender"] != each["target"]]
    expected = {((each["sent_ns"] - start_ns) / 1e6, (each["due_ns"] - start_ns) / 1e6) for each in ours}
    drawn = np.concatenate([np.reshape(lines[f"own{number}"], (-1, 3))[1:] for number in range(3)])
    found = {(x0, x1) for x0, x1, _ in drawn.tolist()}
    assert np.array(sorted(found)) == pytest.approx(np.array(sorted(expected)))
    assert len(lines["lost"]) == 3, "one line without length"


@pytest.mark.parametrize(
    ("protocol", "dissemination", "drawn"),
    [
        ("hotstuff", "gossip", {"vote"}),  # votes go straight to the leader
        ("pbft", "gossip", set()),
        ("pbft", "shreds", {"prepare", "commit"}),  # small messages are not cut into shreds
        ("pbft", "unicast", {"pre_prepare", "prepare", "commit"}),
    ],
)
def test_a_broadcast_that_replicas_relay_has_no_lines(protocol, dissemination, drawn):
    network = {"model": "fixed", "delay_ms": 40.0, "dissemination": dissemination}
    consensus = {"protocol": protocol, "delta_ms": 200}
    result = laboratory(network=network, consensus=consensus, workload={"block_bytes": 10_000}, duration_s=0.6)
    log = message_log(result)
    assert set(log.kinds) == drawn
    assert len(log.replicas) == 4
    assert FIGURES["messages"].is_informative(result) == bool(drawn)
    assert "messages" in figures_of(result), "it can still be asked for"


def test_a_diagram_without_lines_shows_when_each_replica_received_the_block():
    network = {"model": "fixed", "delay_ms": 40.0, "dissemination": "gossip"}
    result = laboratory(network=network, consensus={"protocol": "pbft", "delta_ms": 200}, duration_s=0.6)
    lines = {line.get_gid(): line.get_xdata() for line in result.plot.messages().axes[0].get_lines()}
    assert lines.keys() == {"lost", "dots-held", "dots-final"}
    assert sorted(lines["dots-held"][:-1]) == pytest.approx([0, 40, 40, 40], abs=1)


def test_lost_messages_are_seen() -> None:
    result = simulate(load_scenario("smoke", ["network.model=latency", "network.loss=0.2", "duration_s=3"]))
    log = message_log(result)
    assert np.isinf(log.travel_ms).sum() == pytest.approx(sum(result.network.drops.values()), abs=3)
    lost = [
        len(np.asarray(line.get_xdata())) // 3 - 1
        for row in log.rows.tolist()
        for line in result.plot.messages(block=row).axes[0].get_lines()
        if line.get_gid() == "lost"
    ]
    assert max(lost) > 0


def test_a_time_without_blocks_is_named_and_no_fault_fills_it_with_colour() -> None:
    crash = 'fault=[{kind="crash", target=["replica/0", "replica/1"], window_s=[2]}]'
    result = simulate(load_scenario("smoke", [crash, "expect.progress_after_s=3"]))
    axes = result.plot.blocks().axes[0]
    (shade,) = axes.patches
    assert shade.get_window_extent().height < 0.2 * axes.get_window_extent().height
    (bar,) = (each for each in axes.collections if each.get_label().startswith("stall of "))
    assert tuple(bar.get_segments()[0][:, 0]) == (result.outcome.at_s, result.engine.virtual_s)


def test_the_busiest_tenth_of_the_lasers_stands_out() -> None:
    result = run_of("demo")
    chart = laser_map(result)
    assert chart is not None
    assert chart.megabytes.sum() == pytest.approx(result.network.link_bytes / 1e6)
    # 1,584 satellites have 6,336 lasers, each direction counted. Those of the busiest tenth may share some links.
    assert 634 / 2 <= chart.busy.sum() <= 634
    share = chart.megabytes[chart.busy].sum() / chart.megabytes.sum()
    assert result.network.busiest_lasers_share is not None
    assert share >= result.network.busiest_lasers_share
    (line,) = (line for line in result.plot.lasers().axes[0].get_lines() if line.get_color() == HELD)
    assert len(line.get_xdata()) // 3 >= chart.busy.sum()


def test_satellites_of_element_sets_stand_where_their_orbits_are(scattered_file) -> None:
    changes = [f"shell.0.file={scattered_file}", "duration_s=1"]
    changes += ["committee.count=10", "shell.0.isl=nearest", "consensus.protocol=pbft"]
    result = simulate(load_scenario("starlink_elements", changes))
    chart = laser_map(result)
    assert chart is not None
    lines = scattered_file.read_text().splitlines()
    node_deg = {f"sat/flying/{int(line[2:7])}": float(line[17:25]) for line in lines if line.startswith("2 ")}
    for endpoint, (across, _) in chart.sky.place.items():
        # Epochs are days before the start, in which the planes have turned a little.
        assert abs((across - node_deg[endpoint] + 180) % 360 - 180) < 20


@pytest.mark.validate
def test_a_paper_column_holds_every_label() -> None:
    """Nothing sticks out of the figure, and the labels of curves do not lie on each other."""
    for name in ("demo", "forks", "crash"):
        result = run_of(name)
        for which in HAS[name]:
            figure = FIGURES[which].draw(result, width_in=3.5)
            inked, (width_in, height_in) = figure.get_tightbbox(), figure.get_size_inches()
            inside = min(inked.x0, inked.y0, width_in - inked.x1, height_in - inked.y1)
            assert inside > -0.02, (name, which)
            boxes = sorted((text.get_window_extent() for text in figure.axes[0].texts), key=lambda box: box.y0)
            assert not any(one.overlaps(other) for one, other in pairwise(boxes)), (name, which)


@pytest.mark.validate
@pytest.mark.parametrize("width_in", [2.5, 3.5])
def test_an_axis_of_six_decades_has_labels_with_units_that_do_not_overlap(width_in):
    """A miner has its own block after microseconds, and the last replica after seconds."""
    consensus = {"protocol": "longest_chain", "parameters": {"block_interval_s": 60, "confirmations": 1}}
    slow = {"kind": "slow", "target": "replica/3", "delay_ms": 8_000}
    (axes,) = laboratory(consensus=consensus, fault=[slow], duration_s=900).plot.finality(width_in=width_in).axes
    labels = [label for label in axes.get_xticklabels() if label.get_text()]
    assert labels[0].get_text() == "100 µs"
    assert axes.get_xlabel() == "Time since proposal"
    assert not any(one.overlaps(other) for one, other in pairwise(label.get_window_extent() for label in labels))


def test_lines_too_close_for_labels_have_a_legend() -> None:
    """A longer axis would only push them together."""
    _, axes = new_figure(3.5, 2.5)
    names = {"first": "green", "median": "black", "lower bound": "grey", "last": "green"}
    lines = [
        axes.plot([x, x + 1], [0, 1], color=colour, label=name)[0] for x, (name, colour) in enumerate(names.items())
    ]
    axes.set_xlim(0, 4)
    label_lines(axes, lines)
    legend = axes.get_legend()
    assert legend is not None
    assert [text.get_text() for text in legend.get_texts()] == ["first and last", "median", "lower bound"]
    assert (axes.get_xlim(), list(axes.texts)) == ((0, 4), [])


def luminance(colour: str) -> float:
    """Relative luminance, WCAG 2.2."""
    parts = [int(colour[place : place + 2], 16) / 255 for place in (1, 3, 5)]
    linear = [part / 12.92 if part <= 0.04045 else ((part + 0.055) / 1.055) ** 2.4 for part in parts]
    return 0.2126 * linear[0] + 0.7152 * linear[1] + 0.0722 * linear[2]


@pytest.mark.parametrize("theme", [0, 1])
def test_everything_that_is_read_stands_out_from_the_page(theme: int) -> None:
    page = luminance(COLOURS["paper"][theme])
    for name, values in COLOURS.items():
        if name not in ("paper", "rule"):
            low, high = sorted((page, luminance(values[theme])))
            assert (high + 0.05) / (low + 0.05) >= (3 if name.startswith("series") else 4.5), name  # WCAG: marks, text


def test_no_colour_is_left_that_a_dark_page_would_not_change() -> None:
    assert RULE in {light for light, _ in COLOURS.values()}
    for svg in svgs_of("forks").values():
        assert not re.findall(r"(?<!, )#[0-9a-f]{6}", svg)
        assert "<style" not in svg
        assert "<metadata" not in svg


def test_the_page_of_the_demo_stays_small() -> None:
    assert sum(len(svg.encode()) for svg in svgs_of("demo").values()) < 150_000
    assert 1_000 < len(message_picker(run_of("demo"))) < 30_000


DRAW = """
import sys
import tomllib
from hashlib import sha256
from pathlib import Path
from quorbit import Result
from quorbit.report.figures.latency_curves import finality_curves, propagation_delay_curves, propagation_curves
from quorbit.report.figures.registry import figure_svg, figures_of
from quorbit.report.figures.message_picker import message_picker
result = Result.read(Path(sys.argv[1]))
drawn = "".join(figure_svg(result, name) for name in figures_of(result)) + message_picker(result)
print(sha256(drawn.encode()).hexdigest())
"""


@pytest.mark.validate
def test_the_same_run_gives_the_same_bytes_and_no_warning_without_a_home(tmp_path: Path) -> None:
    run_of("smoke").write(tmp_path)
    here = "".join(svgs_of("smoke").values()) + message_picker(run_of("smoke"))
    homeless = dict.fromkeys(("HOME", "XDG_CONFIG_HOME", "XDG_CACHE_HOME", "MPLCONFIGDIR"), os.devnull)
    done = subprocess.run(
        [sys.executable, "-c", DRAW, tmp_path],
        env={**os.environ, "PYTHONHASHSEED": "1", **homeless},
        capture_output=True,
        text=True,
        check=False,
    )
    assert (done.stdout.strip(), done.stderr) == (sha256(here.encode()).hexdigest(), "")


@pytest.mark.validate
def test_notebooks_show_the_answer_a_table_and_a_figure() -> None:
    html = run_of("demo")._repr_html_()
    assert "<p>Median finality is" in html
    assert "<td>Finality</td>" in html
    assert html.count("<img ") == 1
    assert run_of("demo").plot.finality()._repr_png_()[0].startswith(b"\x89PNG")
    assert dir(run_of("demo").plot) == sorted(HAS["demo"])


def test_a_figure_that_a_run_has_not_is_one_sentence() -> None:
    with pytest.raises(ValueError, match="this run has no figure 'forks', only finality, propagation"):
        run_of("demo").plot.forks()
    with pytest.raises(AttributeError, match="there is no figure 'final', only timeline, race, finality"):
        run_of("demo").plot.final()


def test_light_is_drawn_for_the_replicas_that_were_there() -> None:
    """With two satellites down, measured times and those of light are of the same others."""
    down = '[{kind="crash", target=["replica/1", "replica/4"], window_s=[0]}]'
    result = simulate(load_scenario("smoke", [f"fault={down}", "committee.count=7", "duration_s=1"]))
    measured, light = propagation_curves(result)["orbit"], propagation_delay_curves(result)["orbit"]
    assert measured[:, 0].tolist() == light[:, 0].tolist()
    assert (measured[:, 2] >= light[:, 2] - 0.01).all()


def test_a_replica_that_went_missing_ends_its_curve_below_the_others() -> None:
    away = {"kind": "partition", "target": "replica/3", "window_s": [1.5]}
    curves = finality_curves(laboratory(fault=[away], consensus={"protocol": "pbft", "delta_ms": 100}))
    assert np.isfinite(curves["median"]).all()
    assert 0.4 < np.isfinite(curves["last"]).mean() < 0.6
