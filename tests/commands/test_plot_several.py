"""`quorbit plot` with several runs, and with the variants of a study."""

import math
import os
import shutil
import signal
import subprocess
import sys
from copy import replace
from itertools import pairwise
from pathlib import Path

import numpy as np
import pytest
from pyarrow import parquet

from quorbit import load_scenario, run_study, simulate
from quorbit.cli import main
from quorbit.commands import plot_several
from quorbit.report.figures.several_runs import MOST_CURVES, LabelledRun, several_runs
from quorbit.report.figures.themed_svg import themed_svg
from quorbit.study.design.run_labels import label_runs
from quorbit.study.output.stored_study import read_stored_study
from quorbit.study.runs import first_runs
from quorbit.study.study_result import _in_this_process
from tests.ideal import make_scenario
from tests.releases.folders import find_stored

LAB = """
duration_s = 1
consensus.protocol = "pbft"
committee = [{ on = "laboratory", count = 4 }]
network = { model = "fixed", delay_ms = 10 }
workload.transactions_per_s = 0
"""
HALVES = 'fault=[{kind="partition",target=["replica/0","replica/1"]}]'


@pytest.fixture(autouse=True)
def here(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("lab.toml").write_text(LAB)


def lab(*settings):
    return simulate(load_scenario("lab.toml", settings))


def stored(**settings):
    for name, own in settings.items():
        lab(*own).write(name)
    return [Path(name) for name in settings]


def legend_of(figure):
    return [" ".join(text.get_text().split()) for text in figure.axes[0].get_legend().get_texts()]


def notes_of(figure):
    return " ".join(figure.texts[0].get_text().split())


def ends_of(figure):
    return [tuple(line.get_xydata()[-1]) for line in figure.axes[0].lines]


# Labels


@pytest.mark.parametrize(
    ("settings", "labels", "notes"),
    [
        (["network.delay_ms=20"], ["One-way delay 10 ms", "One-way delay 20 ms"], []),
        (["consensus.protocol=hotstuff"], ["PBFT", "HotStuff"], None),
        (["committee.0.count=7"], ["4 replicas", "7 replicas"], []),
        (["seed=5"], ["Seed 1", "Seed 5"], []),
        (
            ["seed=5", "network.delay_ms=20"],
            ["One-way delay 10 ms", "One-way delay 20 ms"],
            ["The runs also differ in seed."],
        ),
        (["network.dissemination=gossip"], ["Dissemination: unicast", "Dissemination: gossip"], []),
        ([HALVES, "expect.progress=false"], ["No fault", "Partition fault"], []),
        (["title=Other"], ["a", "b"], ["The runs have the same settings."]),
    ],
)
def test_runs_are_labelled_by_what_differs(settings, labels, notes):
    found = label_runs({"a": lab(), "b": lab(*settings)})
    assert found[0] == labels
    assert notes in (None, found[1])


def test_a_key_that_follows_another_is_not_in_the_labels():
    runs = {size: lab(f"workload.block_bytes={size}") for size in ("1000", "2000000")}
    assert label_runs(runs) == (["Block size 1 kB", "Block size 2 MB"], [])


def test_with_many_differences_titles_or_a_leading_key_name_the_runs():
    many = ["consensus.protocol=hotstuff", "network.delay_ms=20", "committee.0.count=7", "consensus.delta_ms=300"]
    labels, (note,) = label_runs({"a": lab(), "b": lab(*many)})
    assert labels == ["PBFT", "HotStuff"]
    assert note.startswith("The runs also differ in committee size, ")
    runs = {"a": lab("title=Near"), "b": lab("title=Far", *many), "c": lab("title=Near", "seed=2")}
    assert label_runs(runs)[0] == ["Near: Seed 1", "Far", "Near: Seed 2"]


def test_the_size_is_that_of_the_whole_committee():
    def run(count):
        tables = [{"on": "laboratory", "count": count, "name": "x"}, {"on": "laboratory", "count": 3, "name": "y"}]
        return simulate(
            make_scenario({"duration_s": 0.2, "committee": tables, "network": {"model": "fixed", "delay_ms": 10}})
        )

    assert label_runs({"a": run(1), "b": run(4)})[0] == ["4 replicas", "7 replicas"]


# Stored runs


@pytest.mark.parametrize(("name", "delays"), [("propagation", 1), ("finality", 3)])
def test_each_run_has_its_curve_on_one_axis(name, delays):
    figure = plot_several.draw_runs(stored(a=[], b=["network.delay_ms=20"]), name, 3.5)
    assert legend_of(figure) == ["One-way delay 10 ms", "One-way delay 20 ms"]
    assert np.array(ends_of(figure)) == pytest.approx(np.array([(10 * delays, 1), (20 * delays, 1)]), abs=1)
    assert [share for _, share in ends_of(figure)] == [1, 1]
    assert figure.axes[0].get_xscale() == "linear"


def test_a_curve_ends_where_its_blocks_did_and_a_run_without_one_is_named(capsys):
    runs = stored(a=[], b=[HALVES])
    figure = plot_several.draw_runs(runs, "propagation", 3.5)
    assert [share for _, share in ends_of(figure)] == [1, 0.5]
    assert legend_of(figure) == ["No fault", "Partition fault † ‡"]
    assert "‡ Most blocks reached no more than 50 % of the replicas." in notes_of(figure)
    figure = plot_several.draw_runs(runs, "finality", 3.5)
    missing = "No curve, because no block became final: Partition fault."
    assert (legend_of(figure), missing in notes_of(figure)) == (["No fault"], True)
    assert missing in capsys.readouterr().err


def test_each_run_carries_its_caveats():
    plain, short = lab(), lab("duration_blocks=100", "duration_s=0.3")
    partial = replace(plain, partial=True)
    invalid = replace(plain, engine=replace(plain.engine, invalid="late"))
    runs = [LabelledRun.of(*each, "finality") for each in zip("abcd", (plain, partial, invalid, short), strict=True)]
    figure = several_runs(runs, "finality", 3.5)
    assert legend_of(figure)[:3] == ["a", "b †", "c ‡"]
    for note in ("† Partial", "‡ Invalid", "Too few blocks"):
        assert note in notes_of(figure)


@pytest.mark.validate
@pytest.mark.parametrize("name", ["propagation", "finality"])
@pytest.mark.parametrize("width_in", [60 / 25.4, 3.5, 7.16])
def test_many_runs_of_very_different_scales_fit_and_differ_without_colour(name, width_in):
    run = LabelledRun.of("", lab(), name)
    labels = [r"_$x^2$ <b> \emph{" + "long " * 9, *(f"Delay {number:,} ms" for number in range(MOST_CURVES - 1))]
    runs = [
        run._replace(label=label, curve=run.curve._replace(ms=run.curve.ms * 2.0**number))
        for number, label in enumerate(labels)
    ]
    figure = several_runs(runs, name, width_in)
    axes = figure.axes[0]
    assert axes.get_xscale() == "log"
    assert (
        len(
            {
                (line.get_marker(), line._unscaled_dash_pattern[1] and tuple(line._unscaled_dash_pattern[1]))
                for line in axes.lines
            }
        )
        == MOST_CURVES
    )
    svg = themed_svg(figure, name, "", "")  # fails for a colour without a dark counterpart
    assert r"_$x^2$ &lt;b&gt;" in svg
    figure.set_dpi(300)
    figure.draw_without_rendering()
    ticks = [label.get_window_extent() for label in axes.get_xticklabels() if label.get_text()]
    assert not any(one.overlaps(other) for one, other in pairwise(ticks))
    boxes = [each.get_window_extent() for each in (axes.title, axes.xaxis.label, axes.get_legend(), figure.texts[0])]
    assert all(box.x0 >= 0 and box.x1 <= figure.bbox.x1 and box.y0 >= 0 for box in boxes)
    assert not any(one.overlaps(other) for one, other in pairwise(boxes))


@pytest.mark.validate
@pytest.mark.parametrize("file", ["a.pdf", "a.svg", "a.png"])
def test_a_run_that_is_named_twice_is_drawn_once(file, capsys):
    stored(a=[], b=["seed=2"])
    assert main(["plot", "a", "b", "propagation", "-o", file]) == 0
    once = Path(file).read_bytes()
    assert main(["plot", "a", "b", "./a/result.json", "propagation", "-o", file]) == 0
    assert Path(file).read_bytes() == once
    assert "a/result.json: is the same run as a, and is drawn once" in capsys.readouterr().err


@pytest.mark.validate
@pytest.mark.parametrize("name", ["propagation", "finality"])
def test_runs_of_all_releases_share_a_figure(name, unpacked):
    runs = [unpacked(file.parent) for file in find_stored("*/result.json")]
    figures = math.ceil(len(runs) / MOST_CURVES)
    for first in range(figures):
        assert len(legend_of(plot_several.draw_runs(runs[first::figures], name, 7.0))) > 5


@pytest.mark.parametrize(
    ("arguments", "sentence"),
    [
        ("a b", "FIGURE: several runs need finality or propagation as the last word"),
        ("a b blocks", "FIGURE: blocks: shows one run; name only one, or draw finality or propagation"),
        ("a finality propagation", "FIGURE: finality: give one figure, as the last word"),
        ("a b finality", "FIGURE: finality: no run has this figure, because no block became final"),
        ("a c finality", "RUN: c: holds no run"),
        ("a b finality --block 3", "--block: goes with the figure messages"),
        (" ".join(map(str, range(17))) + " finality", "RUN: 17 curves could not be told apart; name at most 16 runs"),
        ("a old/emulation finality", "this is an emulation"),
        ("a old/study finality", "RUN: old/study: is a study, which is drawn alone: quorbit plot old/study finality"),
        ("old/study blocks", "FIGURE: blocks: shows one run; for a study, draw finality or propagation"),
        ("old/study finality", "lacks first-runs/; run the study again: quorbit sweep study.toml"),
        ("old/study finality -o no/a.pdf", "--out: no/a.pdf: cannot be written"),
    ],
)
def test_mistakes_say_what_to_do(arguments, sentence, capsys, unpacked):
    stored(a=[HALVES], b=[HALVES, "seed=2"])
    Path("old").symlink_to(unpacked("0.2.0/stored"))
    assert main(["plot", *arguments.split()]) == 2
    (line,) = capsys.readouterr().err.splitlines()
    assert sentence in line


# Studies


def draw_study(folder, name="propagation"):
    return plot_several.draw_variants(Path(folder), read_stored_study(Path(folder)), name, 3.5, run_protocol=False)


@pytest.fixture
def digests(monkeypatch):
    """The digests of the runs that a figure repeats."""
    found = []

    def noting(*given, **options):
        result = simulate(*given, **options)
        found.append(result.digest)
        return result

    monkeypatch.setattr(first_runs, "simulate", noting)
    return found


def first_digests(folder):
    return [row["digest"] for row in parquet.read_table(f"{folder}/runs.parquet").to_pylist() if row["repetition"] == 1]


@pytest.mark.validate
def test_a_study_repeats_the_first_run_of_each_variant_and_says_so(digests, capsys):
    run_study(load_scenario("lab.toml"), vary={"network.delay_ms": [20, 10]}, repeat=2, out="study")
    Path("lab.toml").unlink()
    figure = draw_study("study")
    assert digests == first_digests("study")[::-1]
    assert legend_of(figure) == ["One-way delay 10 ms", "One-way delay 20 ms"]
    assert "One run of each variant, from a study of 2 repetitions." in notes_of(figure)
    assert capsys.readouterr().err == "a study stores no curves, so this repeats the first run of each variant\n"


@pytest.mark.validate
def test_a_run_that_the_code_has_changed_is_marked(monkeypatch, capsys):
    run_study("lab.toml", vary={"network.delay_ms": [10, 20]}, repeat=1, out="study")
    other = lab("network.delay_ms=30")
    monkeypatch.setattr(first_runs, "simulate", lambda one, **_: other if one.network.delay_ms == 20 else simulate(one))
    figure = draw_study("study")
    assert legend_of(figure) == ["One-way delay 10 ms", "One-way delay 20 ms †"]
    assert "† Repeated, this is not the run that the study counted." in notes_of(figure)
    assert "With a one-way delay of 20 ms, the repeated run is not the study's" in capsys.readouterr().err


@pytest.mark.validate
def test_of_too_many_variants_the_first_the_fastest_and_the_slowest_are_drawn(monkeypatch, digests, capsys):
    monkeypatch.setattr("quorbit.commands.plot_several.MOST_CURVES", 3)
    run_study("lab.toml", vary={"network.delay_ms": [10, 20, 30], "committee.0.count": [4, 5]}, repeat=1, out="study")
    figure = draw_study("study")
    assert len(digests) == 3
    assert [ms for ms, _ in ends_of(figure)] == pytest.approx([10, 10, 30], rel=0.02)
    assert "One run of 3 of 6 variants" in notes_of(figure)
    assert "to draw others, repeat them with quorbit run study --variant NAME" in capsys.readouterr().err


@pytest.mark.validate
def test_a_variant_without_final_blocks_is_named_and_not_repeated(digests):
    run_study("lab.toml", vary={"network.delay_ms": [10, 900]}, repeat=1, out="study")
    assert "No curve, because no block became final: One-way delay 900 ms." in notes_of(draw_study("study", "finality"))
    assert len(digests) == 1


@pytest.mark.validate
def test_an_earlier_study_keeps_its_scenarios(digests):
    run_study("lab.toml", vary={"network.delay_ms": [10, 20]}, repeat=1, out="study")
    run_study("lab.toml", vary={"network.delay_ms": [30]}, repeat=1, out="study")
    (earlier,) = Path("study").glob("earlier-*")
    draw_study(earlier)
    assert digests == first_digests(earlier)


@pytest.mark.validate
def test_ctrl_c_draws_nothing(monkeypatch):
    run_study("lab.toml", repeat=1, out="study")
    monkeypatch.setattr("quorbit.commands.plot_several._show_progress", lambda *_: signal.raise_signal(signal.SIGINT))
    with pytest.raises(KeyboardInterrupt):
        draw_study("study")


SMALL_HUB = 'chain = "cosmos_hub"\nduration_s = 7\ncommittee = [{ name = "producers", count = 4 }]\n'


@pytest.mark.validate
@pytest.mark.ci_cases("compare lab.toml*", "compare ground_relay_pbft*")
@pytest.mark.parametrize(
    "command",
    [
        "compare lab.toml smoke --set duration_s=1",
        "sweep lab.toml --saturate --set workload.transactions_per_s=100",
        "sweep lab.toml --sensitivity",
        "compare ground_relay_pbft --worlds --set duration_s=1",
        "compare hub.toml --worlds --share 0.3",
        "compare hub.toml --worlds --relay",
    ],
)
def test_the_repeated_runs_are_those_of_any_kind_of_study(command, digests, monkeypatch, capsys):
    Path("hub.toml").write_text(SMALL_HUB)
    monkeypatch.setattr("quorbit.commands.study_runner.on_all_cores", in_this_process)
    assert main([*command.split(), "--repeat", "1", "--out", "study"]) == 0
    shutil.move("study", "elsewhere/moved")
    Path("lab.toml").write_text("")
    monkeypatch.chdir("elsewhere")
    assert main(["plot", "moved", "propagation"]) == 0
    assert len(digests) > 1
    assert set(digests) <= set(first_digests("moved"))
    assert "not the study's run" not in capsys.readouterr().err


def in_this_process(groups, file, workers):
    return _in_this_process(groups, file)


@pytest.mark.validate
def test_a_study_keeps_its_protocol_and_runs_it_only_if_asked(tmp_path):
    def quorbit(*words):
        environment = os.environ | {"PYTHONPATH": str(Path(__file__).parents[2])}
        return subprocess.run(
            [sys.executable, "-m", "quorbit", *words], capture_output=True, text=True, env=environment, check=False
        )

    mark = tmp_path / "executed"
    Path("mine.py").write_text(
        f"open({str(mark)!r}, 'w').close()\nfrom quorbit.consensus.protocols.tendermint import Tendermint\n"
        "class Mine(Tendermint): pass\n"
    )
    vary = ["--vary", "consensus.protocol=pbft,mine:Mine", "--repeat", "1", "--workers", "1"]
    assert quorbit("sweep", "lab.toml", *vary).returncode == 0
    Path("mine.py").unlink()
    mark.unlink()
    refused = quorbit("plot", "studies/lab", "finality")
    assert (refused.returncode, mark.exists()) == (2, False)
    assert refused.stderr.endswith("which was not executed; if you trust it, add --run-protocol\n")
    allowed = quorbit("plot", "studies/lab", "finality", "--run-protocol")
    assert (allowed.returncode, mark.exists()) == (0, True)
    assert "warning" not in allowed.stderr
