"""The files that the user's code reads decide whether a run is reused, and are stored if they lie in its folder."""

import json
import shutil
import subprocess
import sys
from pathlib import Path

import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from quorbit import Result, load_study
from quorbit.node.user_files.unseen_files import list_possible_outputs
from tests.dask_clusters import local_cluster
from tests.releases.forked_commands import command_server
from tests.releases.played_commands import run_python

pytestmark = pytest.mark.validate

SCENARIO = """
duration_s = 3
consensus = { protocol = "pbft", delta_ms = 500 }
network = { model = "fixed", delay_ms = 25 }
workload.transactions_per_s = 0
committee = [{ on = "laboratory", count = 4 }]
fault = [{ kind = "byzantine", target = "replica/0", behaviour = "late:Late" }]
"""
ATTACK = """
from pathlib import Path
from quorbit.adversary import Byzantine

HERE = Path(__file__).parent
{reader}

class Late(Byzantine):
    def edit_message(self, outgoing):
        return [self.later(read() * 1_000_000, [outgoing])]
"""
READERS = {
    "on import": "DELAY = int((HERE / 'delay.txt').read_text())\ndef read(): return DELAY",
    "in a handler": "def read(): return int((HERE / ('del' + 'ay.txt')).read_text())",
    "below": "def read(): return int((HERE / 'data' / 'delay.txt').read_text())",
    "compiled": "import pyarrow.parquet as pq\nTABLE = pq.read_table(str(HERE / 'delay.parquet'))\n"
    "def read(): return TABLE['ms'][0].as_py()",
    "compiled, below": "import pyarrow.parquet as pq\nTABLE = pq.read_table(HERE / 'data' / 'delay.parquet')\n"
    "def read(): return TABLE['ms'][0].as_py()",
    "compiled, after a placeholder": "import pyarrow.parquet as pq\n"
    "TABLE = pq.read_table(f'{HERE}/data/del{chr(97)}y.parquet')\ndef read(): return TABLE['ms'][0].as_py()",
    "from a template": "def read(): return int((HERE / 'data' / f'del{chr(97)}y.txt').read_text())",
}
STUDY = "quorbit sweep lab.toml --over chance --repeat 2 --workers 1 --out study"


@pytest.fixture(scope="module")
def play():
    with command_server() as run_command:
        yield run_command


@pytest.fixture(autouse=True)
def folder(tmp_path, monkeypatch):
    (tmp_path / "mine/data").mkdir(parents=True)
    monkeypatch.chdir(tmp_path / "mine")
    Path("lab.toml").write_text(SCENARIO)
    set_delay(10)


def set_delay(delay_ms):
    for file in ("delay.txt", "data/delay.txt"):
        Path(file).write_text(str(delay_ms))
    for file in ("delay.parquet", "data/delay.parquet"):
        pq.write_table(pa.table({"ms": [delay_ms]}), file)


def write_attack(reader):
    Path("late.py").write_text(ATTACK.format(reader=reader))


def count_blocks():
    return load_study("study").runs["consensus.committed_blocks"].to_pylist()


def assert_reused_until_the_edit(play, study):
    assert "reused" not in play(study)[2]
    before = count_blocks()
    assert "reused 2 of 2 runs" in play(study)[2]
    set_delay(300)
    assert "2 ran again, because " in play(study)[2]
    assert 0 < max(count_blocks()) < min(before) / 2


@pytest.mark.ci_cases("in a handler", "compiled, below", "compiled, after a placeholder")
@pytest.mark.parametrize("reader", READERS)
def test_a_run_is_reused_only_while_the_files_that_it_read_are_unchanged(play, reader):
    write_attack(READERS[reader])
    assert_reused_until_the_edit(play, STUDY)


def test_so_is_one_whose_input_has_the_name_of_a_studys_file(play):
    Path("study.json").symlink_to("delay.txt")
    write_attack(READERS["on import"].replace("delay.txt", "study.json"))
    assert_reused_until_the_edit(play, STUDY)


def test_so_is_one_that_has_created_its_file(play):
    Path("delay.txt").unlink()
    write_attack("""
def read():
    if not (HERE / "delay.txt").exists():
        (HERE / "delay.txt").write_text("10")
    return int((HERE / "delay.txt").read_text())
""")
    assert_reused_until_the_edit(play, STUDY)


def test_many_files_beside_a_compiled_library_share_one_stamp(play):
    write_attack(READERS["compiled"].replace("'delay.parquet'", "('delay' + '.parquet')") + "\nopen('log.csv', 'a')")
    for number in range(300):
        Path(f"sample{number}.csv").touch()
    assert_reused_until_the_edit(play, STUDY)
    assert "sample7" not in Path("study/runs.jsonl").read_text()


def test_so_is_one_from_a_cluster(play):
    write_attack(READERS["from a template"])
    with local_cluster(n_workers=1, threads_per_worker=1) as cluster:
        assert_reused_until_the_edit(play, STUDY.replace("--workers 1", f"--scheduler {cluster.scheduler_address}"))
    assert [file.name for file in Path("study/first-runs").rglob("*.txt")] == ["delay.txt"]


def test_a_new_file_in_a_folder_that_a_library_reads_is_a_change(play):
    Path("data/delay.txt").unlink()
    write_attack(READERS["compiled, below"].replace(" / 'delay.parquet'", "").replace("[0]", "[-1]"))
    assert play(STUDY)[0] == 0
    set_delay(10)
    Path("data/delay.txt").unlink()
    assert "reused 2 of 2 runs" in play(STUDY)[2]
    pq.write_table(pa.table({"ms": [300]}), "data/later.parquet")
    assert "2 ran again, because a file in " in play(STUDY)[2]


def test_the_logs_of_other_workers_in_a_named_folder_are_no_change(play):
    Path("logs").mkdir()
    log = "\nimport uuid\n(HERE / 'logs' / f'{uuid.uuid4()}.csv').touch()"
    write_attack(READERS["compiled"] + log)
    study = STUDY.replace("--repeat 2 --workers 1", "--repeat 4 --workers 2")
    assert play(study)[0] == 0
    assert "reused 4 of 4 runs" in play(study)[2]


def test_stored_code_that_logs_beside_itself_leaves_its_folder_usable(play):
    write_attack("def read(): (HERE / 'log.txt').open('a').close(); return 10")
    for scenario in ("lab.toml", "run/scenario.toml", "lab.toml --seed 2"):
        code, _, err = play(f"quorbit run {scenario} --out run")
        assert code == 0, err
    assert Path("run/protocol/log.txt").exists()


def test_a_command_does_not_reuse_runs_that_shared_their_modules(play):
    write_attack(READERS["on import"])
    Path("script.py").write_text("""
from quorbit import run_study
for _ in range(2):
    run_study("lab.toml", repeat=2, workers=1, out="study")
""")
    assert run_python("script.py")[0] == 0
    assert Path("study/runs.jsonl").read_text().count('"digest"') == 2
    study = STUDY.replace("--over chance ", "")
    assert "reused" not in play(study)[2]
    assert "reused 2 of 2 runs" in play(study)[2]
    lines = filter(None, Path("study/runs.jsonl").read_text().splitlines())
    assert len({json.loads(line)["key"] for line in lines}) == 2


def test_the_reads_of_workers_do_not_stand_for_those_of_the_script():
    write_attack(READERS["on import"])
    Path("script.py").write_text("""
from pathlib import Path
from quorbit import run_study, simulate
if __name__ == "__main__":
    simulate("lab.toml")
    Path("delay.txt").write_text("300")
    run_study("lab.toml", repeat=1, workers=2, out="fresh")
    print(run_study("lab.toml", repeat=1, workers=1, out="stale").runs["error"])
    simulate("lab.toml").write("run")
""")
    code, out, err = run_python("script.py")
    assert (code, "delay.txt was edited after your module read it" in out) == (0, True), err
    assert not Path("run/protocol/delay.txt").exists()


def test_another_commands_output_with_the_suffix_of_an_input_is_not_the_codes():
    source = {Path("late.py").absolute(): b"read('delay.txt')"}
    Path("theirs.txt").write_text("")
    assert Path("theirs.txt").absolute() not in list_possible_outputs(source, Path.cwd(), 0)
    source[Path("late.py").absolute()] += b"; write(f'{name}.txt')"
    assert Path("theirs.txt").absolute() in list_possible_outputs(source, Path.cwd(), 0)


def test_other_files_and_the_codes_own_log_do_not_cost_a_study_its_runs(play):
    write_attack(READERS["on import"] + "\nopen('log.txt', 'a').close()")
    assert play(STUDY)[0] == 0
    for file in ("notes.txt", "log.txt"):
        Path(file).write_text("edited")
    assert "reused 2 of 3 runs" in play(STUDY.replace("--repeat 2", "--repeat 3"))[2]


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux shows which file tee writes")
def test_documents_a_log_of_the_command_and_the_studys_own_files_are_no_input():
    write_attack(READERS["compiled"] + "\nSUFFIX = '.txt'")
    study = f"{sys.executable} -m {STUDY.replace('--out study', '--out .')} 2>&1 | tee out.txt"
    for text in ("first", "second"):
        Path("README.md").write_text(text)
        set_delay(10)  # the same content is no change
        subprocess.run(study, shell=True, check=True, capture_output=True)
    assert "reused 2 of 2 runs" in Path("out.txt").read_text()
    assert '"output"' not in Path("runs.jsonl").read_text()


@pytest.mark.parametrize(
    ("reader", "told"),
    [
        (READERS["on import"], "delay.txt was edited after your module read it"),
        (
            "import functools\n@functools.cache\n" + READERS["in a handler"],
            "delay.txt has changed since your code read",
        ),
    ],
    ids=["on import", "cached"],
)
def test_a_script_whose_module_still_has_the_earlier_content_is_told(reader, told):
    write_attack(reader)
    Path("script.py").write_text("""
from pathlib import Path
from quorbit import run_study
run_study("lab.toml", repeat=1, workers=1, out="study")
Path("delay.txt").write_text("300")
study = run_study("lab.toml", repeat=1, workers=1, out="study")
print(study.warnings, study.runs["error"])
""")
    code, out, err = run_python("script.py")
    assert (code, told in out) == (0, True), err


@pytest.mark.ci_cases("in a handler", "compiled")
@pytest.mark.parametrize("reader", READERS)
def test_a_stored_run_repeats_without_the_original_files(play, reader, tmp_path, monkeypatch):
    write_attack(READERS[reader])
    assert play("quorbit run lab.toml --no-cross-check --out ../run")[0] == 0
    monkeypatch.chdir(tmp_path)
    shutil.rmtree("mine")
    code, _, err = play("quorbit run run/scenario.toml --no-cross-check --out again")
    assert code == 0, err
    assert Result.read("again").digest == Result.read("run").digest


def test_no_file_from_elsewhere_is_stored_nor_a_hidden_or_unread_one(play, tmp_path):
    for file in ("../secret.txt", ".env", "notes.txt"):
        Path(file).write_text("secret")
    Path("link.txt").symlink_to(tmp_path / "secret.txt")
    reads = "for name in ('../secret.txt', '.env', 'link.txt'): (HERE / name).read_text()\n"
    write_attack(reads + READERS["on import"] + "\ndef upload(): open('notes.txt')")
    assert play("quorbit run lab.toml --no-cross-check --out run")[0] == 0
    assert sorted(file.name for file in Path("run/protocol").iterdir() if file.is_file()) == ["delay.txt", "late.py"]


def test_beside_a_compiled_library_a_comment_or_the_part_for_scripts_stores_no_file(play):
    Path("notes.txt").write_text("secret")
    write_attack(READERS["compiled, below"] + "  # see 'notes.txt'\nif __name__ == '__main__': open('notes.txt')")
    assert play("quorbit run lab.toml --no-cross-check --out run")[0] == 0
    assert Path("run/protocol/data/delay.parquet").is_file()
    assert not Path("run/protocol/notes.txt").exists()


def test_trace_does_not_repeat_a_run_that_wrote_through_a_compiled_library(play):
    write = "def read(): pq.write_table(TABLE, 'count.parquet'); return 10"
    write_attack(f"{READERS['compiled']}\n{write}")
    assert play("quorbit run lab.toml --out run")[0] == 0
    written_ns = Path("count.parquet").stat().st_mtime_ns
    code, _, err = play("quorbit trace run")
    assert (code, "your code writes count.parquet" in err) == (2, True)
    assert Path("count.parquet").stat().st_mtime_ns == written_ns


def test_trace_of_a_scenario_is_refused_before_its_code_writes(play):
    write_attack("def read(): open('log.txt', 'a').close(); return 10")
    code, _, err = play("quorbit trace lab.toml")
    assert (code, "add --run-protocol" in err, Path("log.txt").exists()) == (2, True, False)


def test_a_script_stores_what_its_module_read_on_an_earlier_import_but_not_its_own_results_as_written():
    write_attack(READERS["on import"] + "\nimport pyarrow\nSUFFIX = '.csv'")
    Path("script.py").write_text("""
import late, quorbit
result = quorbit.simulate("lab.toml")
open("results.csv", "w").close()
result.write("run")
""")
    assert run_python("script.py")[0] == 0
    assert not list(Path("run").rglob("written"))
    write_attack(READERS["on import"])
    assert run_python("script.py")[0] == 0
    assert Path("run/protocol/delay.txt").is_file()


def test_of_the_files_that_fit_a_template_only_the_read_one_is_stored_and_so_is_a_flag(play):
    for name in ("data/delby.txt", "slow.flag"):
        Path(name).touch()
    for more in ("", "\nimport pyarrow"):
        write_attack(READERS["from a template"] + "\n(HERE / 'slow.flag').exists()" + more)
        assert play("quorbit run lab.toml --no-cross-check --out run")[0] == 0
        assert [file.name for file in Path("run/protocol/data").iterdir()] == ["delay.txt"]
        assert Path("run/protocol/slow.flag").exists()
