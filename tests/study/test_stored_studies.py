"""Studies as files: those of every earlier release open, later and broken ones are a sentence, and nothing is mixed."""

import io
import json
import resource
import shutil
from copy import replace
from pathlib import Path

import msgspec
import pyarrow as pa
import pytest

from quorbit import load_scenario, load_study
from quorbit.cli import main
from quorbit.result.parquet_files import read_parquet, read_parquet_metadata, write_parquet
from quorbit.stored_format import NewerFormatError
from quorbit.study.output.stored_study import read_stored_study, write_study
from quorbit.study.runs.job_runner import run_jobs
from quorbit.study.runs.row import PROCESS_DIED, append_rows, error_row, read_row
from quorbit.study.runs.sweep import Rows, Sweep

STORED = Path(__file__).with_name("stored")
DECEMBER, RELEASED = STORED / "december", STORED / "release_0_1_0"
"""Files that Quorbit wrote on 18 December 2026 (6dface1), and those of release 0.1.0."""
SHORT = ["--set", "duration_s=0.5", "--workers", "1", "--repeat", "1"]

DEADLY = """
import os
import signal
from pathlib import Path
from quorbit.consensus.protocols.pbft import Pbft

class Deadly(Pbft):
    def on_start(self, recovered):
        if Path("no_memory").exists():
            raise MemoryError
        if Path("killer").exists():
            os.kill(os.getpid(), signal.SIGKILL)
        if self.me == 0 and Path("mistake").exists():
            raise ValueError("its own")
        return super().on_start(recovered)
"""


@pytest.fixture
def folder(tmp_path, monkeypatch):
    """The stored study of 0.1.0, where it may be changed."""
    monkeypatch.chdir(tmp_path)
    return Path(shutil.copytree(RELEASED, "studies/smoke"))


def change(folder, **keys):
    """Give keys of a stored study other values."""
    file = folder / "study.json"
    file.write_text(json.dumps({**json.loads(file.read_text()), **keys}))


@pytest.mark.quick_cases(1)
@pytest.mark.parametrize("stored", [DECEMBER, RELEASED])
def test_studies_of_earlier_releases_have_a_page_and_a_chart(tmp_path, stored):
    shutil.copytree(stored, tmp_path / "study")
    assert main(["report", str(tmp_path / "study")]) == 0
    assert main(["plot", str(tmp_path / "study"), "-o", str(tmp_path / "study.svg")]) == 0
    page = (tmp_path / "study/report.html").read_text()
    assert page.count("<svg") == 2  # one of them is for phones
    assert "hotstuff" in page
    assert "| pbft | 1" in load_study(tmp_path / "study").markdown()


@pytest.mark.parametrize("newline", ["\n", "\r\n"], ids=["Unix", "Windows"])
def test_csv_has_no_blank_row(folder, monkeypatch, newline):
    stdout = io.TextIOWrapper(io.BytesIO(), "utf-8", newline=newline)
    monkeypatch.setattr("sys.stdout", stdout)
    assert main(["report", str(folder), "--format", "csv"]) == 0
    printed = stdout.buffer.getvalue()
    assert len(printed.splitlines()) == printed.count(b"\r\n") == 1 + len(read_stored_study(folder).variants)


def test_intervals_of_december_have_ends():
    study = read_stored_study(DECEMBER)
    pbft = study.variants[0]
    assert (round(pbft.start, 1), round(pbft.end, 1)) == (155.2, 210.9)


def test_rows_of_earlier_releases_open():
    (december,) = (read_row(line, DECEMBER) for line in (DECEMBER / "runs.jsonl").read_bytes().splitlines())
    good, killed = (read_row(line, RELEASED) for line in (RELEASED / "runs.jsonl").read_bytes().splitlines())
    assert december.ok
    assert december.numbers["consensus.committed_blocks"] == 10
    assert (good.ok, good.outside) == (True, False)
    assert (killed.ok, killed.outside, killed.error) == (False, True, PROCESS_DIED)


def test_what_a_later_release_wrote_stays_and_says_what_to_do(folder, capsys):
    change(folder, schema="quorbit/study/99", quorbit="9.1")
    before = (folder / "study.json").read_text()
    for words in (["report", str(folder)], ["plot", str(folder)], ["sweep", "smoke", *SHORT]):
        assert main(words) == 2
        assert "study.json: written by Quorbit 9.1, and this is" in (said := capsys.readouterr().err)
        assert "update Quorbit" in said
    assert (folder / "study.json").read_text() == before
    later = {"schema": "quorbit/row/99", "quorbit": "9.1"}
    with pytest.raises(NewerFormatError):
        read_row(msgspec.json.encode(later), folder)


@pytest.mark.quick_cases(7)
@pytest.mark.parametrize("content", ["", "[]", "3", "{}", '{"variants": [{}]}', '{"variants": 3}', "\0\0", "{"])
def test_a_broken_study_is_a_sentence_and_made_anew(folder, capsys, content):
    (folder / "study.json").write_text(content)
    for command in ("report", "plot"):
        assert main([command, str(folder)]) == 2
        assert "study.json: is damaged; quorbit sweep rewrites it" in capsys.readouterr().err
    if content == "{":
        write_parquet(folder / "runs.parquet", runs("old").replace_schema_metadata({"schema": "quorbit/study/12"}))
        assert main(["sweep", "smoke", *SHORT]) == 0
        assert main(["report", str(folder)]) == 0


def test_runs_without_a_comparison_are_a_sentence(folder, capsys):
    (folder / "study.json").unlink()
    assert main(["report", str(folder)]) == 2
    assert "the same quorbit sweep with --resume finishes it" in capsys.readouterr().err


def test_a_file_of_somebody_else_is_left_alone(folder, capsys):
    (folder / "runs.jsonl").write_text('{"loss": 0.1}\n')
    assert main(["sweep", "smoke", *SHORT]) == 2
    assert "contains lines that are not runs of a study, or choose another folder" in capsys.readouterr().err
    assert (folder / "runs.jsonl").read_text() == '{"loss": 0.1}\n'


@pytest.mark.validate
def test_another_study_of_the_same_scenario_takes_no_page_away(folder, capsys):
    """The last one is in the folder that is called like the scenario, with its own page or none."""
    assert main(["sweep", "smoke", *SHORT]) == 0
    assert main(["report", str(folder)]) == 0
    assert main(["sweep", "smoke", *SHORT]) == 0
    assert (folder / "report.html").exists(), "the results are the same"
    first = read_stored_study(folder)
    capsys.readouterr()
    assert main(["sweep", "smoke", "--vary", "consensus.delta_ms=90,100", *SHORT]) == 0
    (moved,) = (line for line in capsys.readouterr().err.splitlines() if "was there before" in line)
    earlier = Path(moved.rpartition(" ")[2])
    assert not (folder / "report.html").exists()
    assert read_stored_study(earlier) == first
    assert (earlier / "report.html").exists()
    assert (earlier / "runs.parquet").exists()


def runs(digest):
    return pa.table({"key": ["a"], "digest": [digest], "error": [""]})


@pytest.mark.parametrize("digest", ["old", "new"])
def test_the_same_study_of_an_earlier_release_is_kept_with_its_page(tmp_path, digest):
    study = replace(read_stored_study(RELEASED), asked="this")
    write_study(tmp_path, study, runs("old"), {})
    change(tmp_path, quorbit="1.5.0")
    (tmp_path / "report.html").write_text("its page")
    before = {name: (tmp_path / name).read_bytes() for name in ("study.json", "runs.parquet", "report.html")}
    write_study(tmp_path, study, runs(digest), {})
    (kept,) = tmp_path.glob("earlier-*")
    assert not (tmp_path / "report.html").exists()
    write_study(tmp_path, replace(study, asked="that"), runs("more"), {})
    assert len(list(tmp_path.glob("earlier-*"))) == 2
    assert {name: (kept / name).read_bytes() for name in before} == before


@pytest.mark.validate
def test_a_table_of_other_runs_is_noticed(tmp_path, capsys):
    study = replace(read_stored_study(RELEASED), asked="this")
    for name in ("one", "other"):
        write_study(tmp_path / name, study, runs(name), {})
    assert main(["report", str(tmp_path / "one")]) == 0
    assert "warning" not in capsys.readouterr().err
    shutil.copy(tmp_path / "other/runs.parquet", tmp_path / "one")
    for _ in "another's", "cut off":
        assert main(["report", str(tmp_path / "one")]) == 0
        assert "runs.parquet: does not match this study" in capsys.readouterr().err
        with pytest.raises(ValueError, match="does not have the runs of this study"):
            len(load_study(tmp_path / "one").runs)
        (tmp_path / "one/runs.parquet").write_bytes(b"PAR1")


@pytest.mark.validate
@pytest.mark.parametrize(("cause", "repeated"), [("killer", True), ("no_memory", True), ("mistake", False)])
def test_only_runs_that_ended_for_a_reason_outside_their_scenario_are_made_again(
    tmp_path, monkeypatch, capsys, cause, repeated
):
    monkeypatch.chdir(tmp_path)
    Path(f"deadly_{cause}.py").write_text(DEADLY)
    Path("mine.toml").write_text(load_scenario("smoke").toml().replace('"pbft"', f'"deadly_{cause}:Deadly"'))
    Path(cause).touch()
    assert main(["sweep", "mine.toml", *SHORT]) == 1
    hint = "1 run ended for a reason that may lie outside its scenario; this command repeats it: quorbit "
    assert (hint in capsys.readouterr().err) == repeated
    Path(cause).unlink()
    assert main(["sweep", "mine.toml", *SHORT, "--resume"]) == (0 if repeated else 1)
    assert hint not in capsys.readouterr().err


def test_of_two_studies_that_make_a_run_at_once_one_may_be_luckier(tmp_path):
    (job,) = Sweep.of({"smoke": load_scenario("smoke", ["duration_s=0.2"])}).jobs(1)
    file = tmp_path / "runs.jsonl"
    append_rows(file, [error_row(job, PROCESS_DIED, outside=True)])
    rows = Rows(file)
    assert job.key not in rows
    run_jobs([job], file)
    append_rows(file, [error_row(job, PROCESS_DIED, outside=True)])
    rows.read_new_rows()
    assert rows.of([job])[0].ok
    assert job.key in Rows(file)


def test_a_row_that_does_not_fit_on_the_disk_is_an_error(tmp_path):
    """The system may take the beginning of a row and say so, without an error."""
    (job,) = Sweep.of({"smoke": load_scenario("smoke")}).jobs(1)
    _, most = resource.getrlimit(resource.RLIMIT_FSIZE)
    try:
        resource.setrlimit(resource.RLIMIT_FSIZE, (100, most))
        with pytest.raises(OSError, match="No space left"):
            append_rows(tmp_path / "runs.jsonl", [error_row(job, PROCESS_DIED, outside=True)])
    finally:
        resource.setrlimit(resource.RLIMIT_FSIZE, (most, most))


@pytest.mark.validate
@pytest.mark.parametrize("name", ["study-10:30", "file:study", "~root", "seed=3"])
def test_a_study_works_in_a_folder_whose_name_means_something_to_pyarrow(tmp_path, monkeypatch, name):
    monkeypatch.chdir(tmp_path)
    assert main(["sweep", "smoke", "--vary", "committee.count=4,5", *SHORT, "--out", name]) == 0
    study = load_study(name)
    assert study.runs.equals(load_study(shutil.copytree(name, "plain")).runs)
    assert len(study.table("consensus.committed_blocks")) == 2
    assert main(["report", name]) == 0
    assert main(["plot", name, "finality", "--out", "finality.svg"]) == 0


def test_a_table_is_written_and_read_in_a_folder_with_a_colon(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    file, table = Path("study-10:30/runs.parquet"), pa.table({"key": [1]}, metadata={"runs": "digest"})
    file.parent.mkdir()
    write_parquet(file, table)
    assert read_parquet(file).equals(table)
    assert read_parquet_metadata(file)[b"runs"] == b"digest"
