"""From a point to its run: `quorbit run STUDY`, and the dots and commands of a study's page."""

import json
import re
import shlex
import shutil
import subprocess
import sys
from html import unescape
from pathlib import Path

import pytest

from quorbit import Result, load_study, run_study
from quorbit.cli import main
from quorbit.study.metrics.metric import Metric
from quorbit.study.output.chart import chart
from quorbit.study.output.notable_runs import choose_runs
from quorbit.study.output.stored_study import read_rows, read_stored_study
from quorbit.study.runs.row import Row
from quorbit.study.runs.run_draws import DRAWS_FILE, apply_change, find_changes
from tests.study.in_process import in_this_process

FINALITY = "consensus.finality_ms.p50"
LAB = """
duration_s = 0.3
consensus = { protocol = "pbft", delta_ms = 100 }
committee = [{ on = "laboratory", count = 4 }]
network = { model = "fixed", delay_ms = 10 }
compute = { signatures = "modelled" }
workload = { transactions_per_s = 200, block_max_bytes = 5000 }
"""
RING = """
duration_blocks = 3
constellation = "iridium"
consensus = { protocol = "pbft", delta_ms = 400 }
committee = [{ on = "s1", select = "stratified", count = 4 }]
compute = { signatures = "modelled" }
"""
STATIONS = 'ground_stations=["London","Sydney","Tokyo"]', 'committee=[{on="ground",count=3}]', "consensus.protocol=raft"
ODD_NAMES = ["-x", "it's <b>$HOME</b>  `id`"]


@pytest.fixture(autouse=True)
def _in_own_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr("quorbit.commands.study_runner.on_all_cores", in_this_process)


@pytest.fixture(scope="module")
def stored(tmp_path_factory):
    """Return the folder of a study of two variants with odd names."""
    folder = tmp_path_factory.mktemp("single")
    (folder / "lab.toml").write_text(LAB)
    variants = "".join(f'"{name}" = ["network.delay_ms={ms}"]\n' for name, ms in zip(ODD_NAMES, (10, 20), strict=True))
    study = 'scenario = "lab.toml"\nrepeat = 3\nmetric = "consensus.transaction_latency_ms.mean"'
    (folder / "odd.toml").write_text(f"[study]\n{study}\n[study.variants.Delay]\n{variants}")
    return run_study(folder / "odd.toml", out=folder / "made").folder


@pytest.fixture
def moved(stored):
    return Path(shutil.copytree(stored, "a study"))


def repeat(folder, variant, repetition):
    """Repeat a run, and return its digest."""
    assert main(["run", str(folder), f"--variant={variant}", "--repetition", str(repetition), "--out", "again"]) in (
        0,
        1,
    )
    return Result.read("again").digest


def runs_of(folder):
    return load_study(folder).runs.select(["variant", "repetition", "digest"]).to_pylist()


@pytest.mark.validate
def test_later_runs_are_repeated_with_their_digests(moved, capsys):
    runs = runs_of(moved)
    assert len({run["digest"] for run in runs}) == 6
    for run in runs[3:5]:
        assert repeat(moved, run["variant"], run["repetition"]) == run["digest"]
        assert f"this is the study's run: both have the digest {run['digest'][:16]}" in capsys.readouterr().err


KINDS = {
    "placement": (RING, "--vary", "consensus.protocol=pbft,jolteon"),
    "saturate": (LAB, "--saturate"),
    "until": (LAB, "--until", "3%", "--metric", "consensus.transaction_latency_ms.mean"),
    "orbit": (RING, "--vary", "at_s=0,600", "--over", "leader,chance"),
    "sensitivity": (LAB, "--sensitivity"),
    "worlds": (RING, "--worlds", "--set", *STATIONS),
}


@pytest.mark.validate
@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.ci_cases("placement", "orbit")
def test_the_last_runs_of_each_kind_of_study_are_repeated(kind):
    scenario, *options = KINDS[kind]
    Path("s.toml").write_text(scenario)
    assert main(["sweep", "s.toml", "--repeat", "2", "--out", "made", *options]) == 0
    runs = [run for run in runs_of("made") if run["repetition"] > 1 and run["digest"]][-3:]
    assert runs
    assert [repeat("made", run["variant"], run["repetition"]) for run in runs] == [run["digest"] for run in runs]


@pytest.mark.validate
def test_a_run_uses_the_protocol_and_the_data_that_the_study_stored():

    own = Path("own")
    own.mkdir()
    (own / "single_mine.py").write_text("from quorbit.consensus.protocols.pbft import Pbft\nclass Mine(Pbft): ...\n")
    (own / "load.csv").write_text("at_s\n0.01\n0.05\n")
    scenario = LAB.replace('"pbft"', '"single_mine:Mine"').replace("transactions_per_s = 200, ", "")
    (own / "s.toml").write_text(scenario + 'client = [{ at = "lab/0", trace = "load.csv" }]')
    last = runs_of(run_study(own / "s.toml", repeat=2, out="made").folder)[-1]
    shutil.rmtree(own)
    Path("made").rename("moved")
    command = [sys.executable, "-m", "quorbit", "run", "moved", "--repetition", "2", "--json"]
    result = json.loads(subprocess.run(command, capture_output=True, check=True).stdout)
    assert (result["digest"], result["workload"]["final"]) == (last["digest"], 2)


@pytest.mark.validate
def test_a_run_without_a_result_fails_again_in_the_same_way():
    code = "from quorbit.consensus.protocols.pbft import Pbft\nclass Mine(Pbft):\n    def on_message(self, *_): 1 / 0\n"
    Path("single_broken.py").write_text(code)
    Path("s.toml").write_text(LAB.replace('"pbft"', '"single_broken:Mine"'))
    assert main(["sweep", "s.toml", "--repeat", "2", "--out", "made"]) == 1
    Path("single_broken.py").unlink()
    command = [sys.executable, "-m", "quorbit", "run", "made", "--repetition", "2"]
    assert "ZeroDivisionError" in subprocess.run(command, capture_output=True, text=True, check=False).stderr


@pytest.mark.validate
def test_another_digest_is_said_plainly(moved, capsys):
    for file in moved.glob("first-runs/*/*.toml"):
        file.write_text(file.read_text().replace("delay_ms = 10.0", "delay_ms = 11.0"))
    digest = repeat(moved, "-x", 2)
    assert (
        f"warning: this is NOT the run that the study counted: its digest is {digest[:16]}" in capsys.readouterr().err
    )


@pytest.mark.validate
@pytest.mark.parametrize(
    ("options", "message"),
    [
        ([], "is a study, so name one of its variants: -x, "),
        (["--variant", "y"], "y: must be one of these"),
        (["--variant=-x", "--repetition", "4"], "4: this variant has only 3"),
        (["--variant=-x", "--seed", "4"], "would make another run"),
    ],
)
def test_mistakes_are_one_sentence(moved, capsys, options, message):
    assert main(["run", str(moved), *options]) == 2
    assert message in capsys.readouterr().err


@pytest.mark.validate
def test_a_damaged_record_is_one_sentence(moved, capsys):
    (moved / DRAWS_FILE).write_text("cut")
    assert main(["run", str(moved), "--variant=-x"]) == 2
    assert "first-runs: is damaged; run the study again" in capsys.readouterr().err


@pytest.mark.validate
def test_a_scenario_beside_a_study_of_its_name_still_runs(moved, capsys):
    Path(f"{moved}.toml").write_text(LAB)
    assert main(["run", str(moved)]) == 0
    assert "study's run" not in capsys.readouterr().err
    assert main(["run", f"{moved}.toml", "--repetition", "1"]) == 2
    assert "goes with the folder of a study" in capsys.readouterr().err


@pytest.mark.validate
def test_an_earlier_release_has_its_first_runs_and_says_why_not_the_others(capsys, unpacked):
    folder = unpacked("1.5.0/stored/study")
    variant = runs_of(folder)[0]["variant"]
    repeat(folder, variant, 1)
    assert runs_of(folder)[0]["digest"][:16] in capsys.readouterr().err
    assert main(["run", str(folder), "--variant", variant, "--repetition", "2"]) == 2
    assert "it was not stored; run the study again: quorbit sweep" in capsys.readouterr().err


def test_only_what_differs_is_recorded():
    before = {"seed": 1, "gone": 0, "committee": [{"select": ["a"] * 1000}, {"offset": 1}], "fault": []}
    after = {"seed": 2, "new": 0, "committee": [{"select": ["a"] * 1000}, {"offset": 2}], "fault": [{"kind": "crash"}]}
    changes = list(find_changes(before, after))
    assert [each["path"] for each in changes] == [["gone"], ["seed"], ["new"], ["committee", 1, "offset"], ["fault"]]
    for change in changes:
        apply_change(before, change)
    assert before == after


@pytest.mark.validate
def test_the_commands_of_the_page_repeat_the_typical_and_the_worst_runs(moved, capsys):
    assert main(["report", str(moved)]) == 0
    page = (moved / "report.html").read_text()
    assert "<b>" not in page
    assert page.count("-dots-") == 2  # the wide figure and the narrow one
    commands = [
        unescape(re.sub("</?span[^>]*>", "", each)) for each in re.findall("<code>(quorbit run .*?)</code>", page)
    ]
    found = []
    for command in commands:
        assert main([*shlex.split(command)[1:], "--out", "again"]) == 0
        found.append(Result.read("again").consensus.transaction_latency_ms.mean)
    values = load_study(moved).runs["consensus.transaction_latency_ms.mean"].to_pylist()
    assert found == [*sorted(values[::2])[1:], *sorted(values[1::2])[1:]]


@pytest.mark.validate
def test_only_the_page_has_dots_and_none_is_cut_off(moved):
    study = read_stored_study(moved)
    rows = [row for row in read_rows(moved, study) if row.variant == "-x"]
    rows[0].numbers[study.metric] = 5000.0
    (axes,) = chart(study, runs={"-x": rows}).axes
    (dots,) = (line for line in axes.lines if line.get_gid())
    assert list(dots.get_xdata()) == [row.numbers[study.metric] for row in rows]
    assert axes.get_xlim()[1] > 5000
    assert not any(line.get_gid() for line in load_study(moved).plot().axes[0].lines)


@pytest.mark.parametrize(
    ("metric", "values", "chosen"),
    [
        (FINALITY, [3, 9, 1, 4, 2], {"typical": 1, "worst": 2}),
        ("consensus.committed_blocks", [3, 9, 1, 4, 2], {"typical": 1, "worst": 3}),
        ("workload.submitted", [8, 9, 1], {"typical": 1, "most unusual": 3}),
        (FINALITY, [3, None, 1, 4], {"typical": 1, "worst": 2}),
        ("success_rate", [1, None, 0, 1, 1], {"typical": 4, "worst": 3}),
        (FINALITY, [3], {"typical": 1}),
        (FINALITY, [None], {"worst": 1}),
    ],
)
def test_the_worst_run_follows_the_metrics_direction(metric, values, chosen):
    numbers = [{} if value is None else {metric: value} for value in values]
    rows = [Row(key="", variant="", repetition=at, ok=bool(each), numbers=each) for at, each in enumerate(numbers, 1)]
    assert {role: row.repetition for role, row in choose_runs(rows, Metric(metric)).items()} == chosen
