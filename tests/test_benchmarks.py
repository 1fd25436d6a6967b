"""How `make benchmarks` judges, with invented times, and that it really runs the baseline's code."""

import re
from importlib import import_module
from itertools import count
from subprocess import CalledProcessError

import pytest

from benchmarks import trees
from benchmarks.__main__ import MOST_PAIRS, Compared, compare, describe_ending
from benchmarks.figures import FIGURES
from benchmarks.published_table import BEGIN, END, with_figures
from benchmarks.trees import ROOT, check_out, last_release
from tests.validate import git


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

    ((_, row, regressed, _),) = compare(job, "before", "now", job_s)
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

    assert list(compare(job, "before", "now")) == [("smoke", FIGURES["smoke"].row_without_baseline([1.5]), None, [1.5])]
    assert "no such key" in capsys.readouterr().err
    with pytest.raises(CalledProcessError):
        list(compare(job, "now", "before"))


def test_the_ending_counts_only_what_was_compared():
    measured = [Compared(key, "", regressed, []) for key, regressed in (("a", False), ("b", True), ("new", None))]
    assert describe_ending(measured[2:], []) == "0 of 1 figures were compared with the baseline; regressed: none"
    assert describe_ending(measured, ["dag"]).endswith("baseline; regressed: b; jobs that failed: dag")


@pytest.mark.validate
def test_the_baseline_runs_its_own_code(tmp_path):
    try:
        release = last_release()
    except OSError, CalledProcessError:
        pytest.skip("this copy lacks the history")
    tree = check_out(release, tmp_path / "tree")
    printed, cpu_s = tree.python("-c", "import quorbit.consensus.types as it; print(it.__file__)", folder=tmp_path)
    assert printed.startswith(str(tree.root))
    assert release.startswith(tree.commit)
    assert cpu_s > 0


@pytest.mark.validate
def test_reruns_are_turned_off_only_in_commands_that_have_them():
    assert trees.WORKING.without_reruns("run") == ["--no-cross-check"]
    assert trees.WORKING.without_reruns("sweep") == []


@pytest.mark.validate
def test_the_last_release_is_the_commit_that_added_its_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    git("init")
    author, commits = ("-c", "user.name=test", "-c", "user.email=test@example.org"), []
    for number, version in enumerate(["1.8.0", "1.9.0", "1.10.0", "1.10.0"]):
        archive = tmp_path / f"tests/releases/{version}/stored.zip"
        archive.parent.mkdir(parents=True, exist_ok=True)
        archive.write_text(str(number))
        git("add", ".")
        git(*author, "commit", "--no-gpg-sign", "-m", "A change")
        commits.append(git("rev-parse", "HEAD").decode().strip())
    monkeypatch.setattr(trees, "ROOT", tmp_path)
    assert last_release() == commits[2]
    git("config", "diff.renames", "false")  # git then reports a renamed file as added
    git("mv", "tests/releases/1.8.0", "tests/releases/0.8.0")
    git(*author, "commit", "--no-gpg-sign", "-m", "Rename an older folder")
    assert last_release() == commits[2]
    git("clone", "--depth=1", tmp_path.as_uri(), "shallow")
    monkeypatch.setattr(trees, "ROOT", tmp_path / "shallow")
    with pytest.raises(CalledProcessError):
        last_release()


def test_the_published_table_names_its_commit_and_machine_and_has_known_figures():
    page = (ROOT / "benchmarks/README.md").read_text(encoding="utf-8")
    table, machines = page.split(BEGIN)[1].split(END)[0].split("\n\n")
    rows = [row.strip("| ").split(" | ") for row in table.splitlines()[2:]]
    assert {row[3] for row in rows} == {*re.findall(r"^- ([0-9a-f]{8}): \d+ cores of .+$", machines, re.MULTILINE)}
    assert {row[0] for row in rows} <= {figure.work for figure in FIGURES.values()}
    assert {"`quick`", "`full-model`"} <= {row[2] for row in rows}


def test_a_job_rewrites_only_its_own_rows():
    page = with_figures(f"a\n{BEGIN}{END}\nb", "old", {"smoke": [9], "mining-memory": [250]}, "c1", "one")
    page = with_figures(page, "new", {"smoke": [1, 2, 7], "meetings-digest": [1]}, "c2", "two")
    assert page.splitlines()[4:] == [
        f"| {FIGURES['smoke'].work} | 2 s | `new` | c2 |",
        f"| {FIGURES['mining-memory'].work} | 250 MiB | `old` | c1 |",
        *("", "- c1: one", "- c2: two", END, "b"),
    ]
    assert "c1" not in with_figures(page, "new", {"mining-memory": [260]}, "c2", "two")


@pytest.mark.parametrize(("digest", "verdict"), [(0xABC, "| equal |"), (0xFFFF, "| DIFFERENT |")])
def test_digests_are_compared_but_not_judged(digest, verdict):
    row, regressed, _ = judged("meetings-digest", [0xABC], [digest])
    assert row.endswith(verdict)
    assert not regressed
