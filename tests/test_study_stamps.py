"""`make studies` repeats a study if its results have changed, and only then."""

import json
import shutil
from copy import replace
from pathlib import Path

import pytest

from benchmarks import studies, study_stamps
from quorbit.diagnosis.caveats import RunCaveat
from quorbit.study.design import repetition
from quorbit.study.runs.job_runner import run_jobs
from quorbit.study.runs.row import append_rows

pytestmark = pytest.mark.validate

STUDY = """[study]
scenario = "smoke"
set = ["duration_s=1"]
vary = ["consensus.protocol=pbft,simplex"]
repeat = 3
"""
PAGE = (
    "Before\n<!-- small: printed by quorbit sweep small.toml; `make studies` writes it -->\n{}<!-- /small -->\nAfter\n"
)


def running(change=lambda row: {}):
    """Return a stand-in for the workers, which changes each row as new source might."""

    def execute(groups, file):
        for group in groups:
            append_rows(file, [replace(row, **change(row)) for row in run_jobs(group)])
            yield

    return execute


@pytest.fixture
def checkout(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    for name, text in (("small.toml", STUDY), ("page.md", PAGE.format("")), ("stamps.json", "{}")):
        Path(name).write_text(text)
    monkeypatch.setattr(studies, "PAGES", [Path("page.md")])
    monkeypatch.setattr(studies, "STAMPS", Path("stamps.json"))
    monkeypatch.setattr(study_stamps, "on_all_cores", running())


@pytest.fixture
def repeats(checkout, monkeypatch):
    """Stamp the study. Returns a function that says whether it is repeated in a new clone, without stored runs."""
    commands = []
    monkeypatch.setattr(studies, "printed", lambda command: commands.append(command) or "table\n")
    studies.main([])

    def is_repeated(*arguments):
        commands.clear()
        shutil.rmtree("studies")
        studies.main(arguments)
        return bool(commands)

    return is_repeated


def stored_runs():
    return Path("studies/small/runs.jsonl").read_text().count('"digest":')


def test_a_new_study_gets_its_table_and_reuses_its_first_repetition(checkout):
    studies.main([])
    page = Path("page.md").read_text(encoding="utf-8")
    assert "| PBFT " in page
    assert studies.BLOCK.sub(r"\1\4", page) == PAGE.format("")
    assert stored_runs() == 6


def test_a_script_writes_the_input_of_a_study_before_it_is_stamped(repeats):
    Path("page.md").write_text(PAGE.format("").replace("by quorbit", "by python write.py && quorbit"))
    Path("write.py").write_text(f"import pathlib; pathlib.Path('small.toml').write_text({STUDY!r})")
    Path("small.toml").unlink()
    assert not repeats()


def test_a_study_with_too_few_blocks_loses_its_counted_stale_rates(checkout, monkeypatch):
    times, counts = (f"{name}, by peers:\n\n| A |\n| --- |\n| 1 |\n\n" for name in ("Time (ms)", "Stale rate (%)"))
    for names, kept in (((), times + counts), (("small",), times)):
        monkeypatch.setattr(studies, "TOO_FEW_BLOCKS", names)
        studies.write_table("small", f"{times}{counts}A note.\n")
        assert Path("page.md").read_text() == PAGE.format(f"{kept}A note.\n")


def test_edits_that_change_no_result_cost_one_repetition(repeats, monkeypatch):
    monkeypatch.setattr("quorbit.study.runs.run_key.source_digest", lambda: "edited")
    Path("small.toml").write_text(f"# A comment\n{STUDY}")
    assert not repeats()
    assert stored_runs() == 2
    assert repeats("--all")


def test_other_words_in_the_file_repeat_nothing(repeats):
    for word, is_new in (("First", True), ("Second", False)):
        named = f'columns.{word} = "network.messages"\nvariants.{word}.{word} = ["consensus.delta_ms=900"]'
        Path("small.toml").write_text(f'{STUDY}question = "{word}?"\nlabels.pbft = "{word}"\n{named}')
        assert repeats() == is_new


def test_another_draw_in_a_later_repetition_is_repeated(repeats, monkeypatch):
    draw = repetition._draw_first_leader
    monkeypatch.setattr(
        repetition, "_draw_first_leader", lambda places, number, seed: draw(places, number, seed) + (number == 3)
    )
    assert repeats()


def test_a_setting_that_the_first_repetition_does_not_feel_is_repeated(repeats):
    Path("small.toml").write_text(STUDY.replace('"duration_s=1"', '"duration_s=1", "consensus.delta_ms=9000"'))
    assert repeats()
    Path("small.toml").write_text(STUDY.replace('"duration_s=1"', '"duration_s=1", "consensus.delta_ms=9001"'))
    assert repeats()


def test_a_reworded_caveat_repeats_nothing(repeats, monkeypatch):
    for words, is_new in (("first", True), ("second", False)):
        caveat = RunCaveat(kind="clustered", summary=words, detail=words, remedy=words)
        monkeypatch.setattr(study_stamps, "on_all_cores", running(lambda row, caveat=caveat: {"caveats": [caveat]}))
        assert repeats() == is_new


@pytest.mark.parametrize("edit", ["repeat = 4", 'over = ["leader"]', 'metric = "network.messages"', 'y_scale = "log"'])
def test_a_changed_study_is_repeated_once(edit, repeats):
    Path("small.toml").write_text(STUDY.replace("repeat = 3", edit) if "repeat" in edit else STUDY + edit)
    assert repeats()
    assert not repeats()


CHANGES = {
    "digest": lambda row: {"digest": "other"},
    "outcome": lambda row: {"outcome": "stopped"},
    "caveat": lambda row: {"caveats": [RunCaveat(kind="clustered", summary="new", detail="", remedy="")]},
    "figure": lambda row: {"numbers": {key: 1.0001 * value for key, value in row.numbers.items()}},
    "traffic": lambda row: {"numbers": {**row.numbers, "running.bytes_per_block": 1}},
}


@pytest.mark.parametrize("change", CHANGES)
def test_a_changed_result_is_repeated(change, repeats, monkeypatch):
    monkeypatch.setattr(study_stamps, "on_all_cores", running(CHANGES[change]))
    assert repeats()


def test_a_probe_names_what_has_moved_and_changes_nothing(repeats, capsys):
    assert studies.main(["--probe"]) == 0
    assert capsys.readouterr().out.endswith("\n1 of 1 tables and charts are unchanged\n")
    stamps = Path("stamps.json").read_text()
    Path("small.toml").write_text(STUDY.replace("repeat = 3", "repeat = 4"))
    assert studies.main(["--probe"]) == 1
    assert capsys.readouterr().out.endswith('unchanged; 1 moved, so run make studies STUDIES="small"\n')
    assert not repeats("--probe")
    assert Path("stamps.json").read_text() == stamps


def test_an_interrupted_study_gets_no_stamp(checkout, monkeypatch):
    def interrupt(command):
        raise KeyboardInterrupt

    monkeypatch.setattr(studies, "printed", interrupt)
    with pytest.raises(KeyboardInterrupt):
        studies.main([])
    assert Path("stamps.json").read_text() == "{}"


def test_a_run_that_the_machine_ended_gets_no_stamp(checkout, monkeypatch):
    monkeypatch.setattr(study_stamps, "on_all_cores", running(lambda row: {"outside": True, "error": "killed"}))
    with pytest.raises(RuntimeError, match="pbft: killed"):
        studies.main([])


def test_each_table_and_chart_of_the_docs_has_its_stamps(monkeypatch):
    monkeypatch.setattr(studies, "stamp_of", lambda study, options: "")
    pages = "".join(file.read_text(encoding="utf-8") for file in studies.PAGES)
    commands = studies.find_charts(pages) | {block[2]: block[3] for block in studies.BLOCK.finditer(pages)}
    commands = {name: command.split(" && ")[-1] for name, command in commands.items()}
    stamped = {name: set(stamps) for name, stamps in json.loads(studies.STAMPS.read_text()).items()}
    assert stamped == {name: set(studies.stamps_of(command)) for name, command in commands.items()}
