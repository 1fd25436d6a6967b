"""How `make benchmarks` judges, with invented times, and that it really runs the baseline's code."""

import re
from importlib import import_module
from itertools import count
from subprocess import CalledProcessError

import pytest

from benchmarks.__main__ import MOST_PAIRS, compare
from benchmarks.figures import FIGURES
from benchmarks.trees import ROOT, check_out, last_release


@pytest.mark.quick_cases(1)
@pytest.mark.parametrize("name", sorted(file.stem for file in (ROOT / "benchmarks").glob("*.py")))
def test_benchmarks_find_what_they_measure(name):
    """Nothing else runs them, and whatever they import may have another name by now."""
    assert import_module(f"benchmarks.{name}").__doc__ or name == "__init__"


def judged(key, before, now, job_s=0.0):
    """Return the row and verdict of a figure whose measurements come from two lists, and the order of the runs."""
    values, order = {"before": iter(before), "now": iter(now)}, []

    def job(tree):
        order.append(tree)
        return {key: next(values[tree])}

    ((row, regressed),) = compare(job, "before", "now", job_s)
    assert ("REGRESSION" in row) == regressed
    return row, regressed, order


@pytest.mark.parametrize("machine", [0.1, 1, 30])
@pytest.mark.parametrize(
    ("key", "factor", "regressed"),
    [
        ("smoke", 1.2, False),
        ("smoke", 1.3, True),
        ("smoke", 0.5, False),
        ("pbft-128", 2, False),
        ("pbft-128", 0.7, True),
        ("mining-memory", 1.2, True),
    ],
)
def test_only_the_ratio_decides(machine, key, factor, regressed):
    assert judged(key, [machine] * 3, [machine * factor] * 3)[1] == regressed


def test_one_slow_run_is_no_regression():
    row, regressed, order = judged("smoke", [1, 1, 1], [2, 1, 1.1])
    assert not regressed
    assert "| 1.10 | 1.00 to 2.00 | 3 |" in row
    assert order == ["before", "now", "now", "before", "before", "now"]


def test_a_short_job_is_repeated():
    assert len(judged("smoke", count(1), count(1), job_s=900)[2]) == 2 * MOST_PAIRS


def test_a_job_that_only_the_baseline_cannot_run_is_shown_but_not_judged(capsys):
    def job(tree):
        if tree == "before":
            raise CalledProcessError(2, "quorbit", stderr="no such key\n")
        return {"smoke": 1.5}

    assert list(compare(job, "before", "now")) == [(FIGURES["smoke"].row_without_baseline([1.5]), False)]
    assert "no such key" in capsys.readouterr().err
    with pytest.raises(CalledProcessError):
        list(compare(job, "now", "before"))


@pytest.mark.validate
def test_the_baseline_runs_its_own_code(tmp_path):
    try:
        release = last_release()
    except (OSError, CalledProcessError):
        pytest.skip("this copy lacks the history")
    tree = check_out(release, tmp_path / "tree")
    printed, cpu_s = tree.python("-c", "import quorbit.consensus.types as it; print(it.__file__)", folder=tmp_path)
    assert printed.startswith(str(tree.root))
    assert release.startswith(tree.commit)
    assert cpu_s > 0


def test_the_published_table_names_its_commit_and_machine_and_has_known_figures():
    page = (ROOT / "benchmarks/README.md").read_text(encoding="utf-8")
    heading, _, _, _, *rows = page.split("<!-- benchmarks:")[1].split("<!-- /benchmarks -->")[0].splitlines()[1:]
    assert re.fullmatch(r"Measured at [0-9a-f]{8}, on \d+ cores of .+", heading)
    assert rows
    assert {row.split(" | ")[0][2:] for row in rows} <= {figure.work for figure in FIGURES.values()}


@pytest.mark.parametrize(("digest", "verdict"), [(0xABC, "| equal |"), (0xFFFF, "| DIFFERENT |")])
def test_digests_are_compared_but_not_judged(digest, verdict):
    row, regressed, _ = judged("meetings-digest", [0xABC], [digest])
    assert row.endswith(verdict)
    assert not regressed
