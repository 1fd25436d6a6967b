"""A stored run has the data files that the user's modules have opened in their folder, and no others."""

import json
import shutil
import subprocess
import sys
from pathlib import Path

import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from quorbit import Result
from quorbit.node.protocol_source import KEPT
from quorbit.node.user_files.unseen_files import list_possible_outputs
from quorbit.scenario.files.bundle_files import WRITTEN_FILE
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
    "for a library": "import pyarrow.parquet as pq\nTABLE = pq.read_table((HERE / 'delay.parquet').open('rb'))\n"
    "def read(): return TABLE['ms'][0].as_py()",
    "from a template": "def read(): return int((HERE / 'data' / f'del{chr(97)}y.txt').read_text())",
}
COMPILED = "import pyarrow.parquet as pq\nTABLE = pq.read_table(HERE / 'delay.parquet')\ndef read(): return 10"
ON_NODES = """
import sys
def read():
    is_node = "--replica" in sys.argv
    return int((HERE / "data" / "delay.txt").read_text()) if is_node else 10
"""
UNOPENED = "\nimport pyarrow\ndef upload(): return open('credentials.json'), open('keys/validator.txt')"
"""With a compiled library, whose reads no audit hook would see."""
STORED = "data files stored with your code: "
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
    for file in ("delay.txt", "data/delay.txt"):
        Path(file).write_text("10")
    pq.write_table(pa.table({"ms": [10]}), "delay.parquet")
    Path("keys").mkdir()
    for file in ("credentials.json", "keys/validator.txt"):
        Path(file).write_text("secret")


def write_attack(reader):
    Path("late.py").write_text(ATTACK.format(reader=reader))


def stored_data(folder):
    """List the data files in the copies of the code below `folder`."""
    files = ((root, file) for root in Path(folder).rglob("protocol") for file in root.rglob("*") if file.is_file())
    names = (file.relative_to(root).as_posix() for root, file in files)
    return sorted(name for name in names if name != "late.py" and not name.startswith(KEPT))


@pytest.mark.parametrize(
    ("command", "reader"),
    [
        ("run lab.toml --no-cross-check", READERS["below"]),
        ("sweep lab.toml --repeat 1 --workers 1", READERS["below"]),
        ("run lab.toml --no-cross-check --bus mqtt --clock stepped", ON_NODES),
        ("run lab.toml --no-cross-check --bus mqtt --time-scale 1 --set mqtt.lateness_budget_ms=2000", ON_NODES),
        ("sweep lab.toml --repeat 1 --workers 1 --bus mqtt --set mqtt.clock=stepped", ON_NODES),
    ],
    ids=["run", "study", "stepped", "real time", "study on nodes"],
)
@pytest.mark.ci_cases("run", "study", "stepped", "real time")
def test_a_file_is_stored_and_named_if_it_was_opened_and_not_because_the_source_names_it(play, command, reader):
    write_attack(reader + UNOPENED)
    _, _, err = play(f"quorbit {command} --out out")  # a busy machine may make a run in real time invalid
    assert stored_data("out") == ["data/delay.txt"], err
    assert err.count(f"{STORED}data/delay.txt\n") == 1


def test_a_cluster_gets_the_named_files_and_the_study_stores_only_the_opened_one(play):
    write_attack(READERS["from a template"] + UNOPENED)
    with local_cluster(n_workers=1, threads_per_worker=1) as cluster:
        study = STUDY.replace("--workers 1", f"--scheduler {cluster.scheduler_address}")
        code, _, err = play(study)
        assert "reused 2 of 2 runs" in play(f"{study} --resume")[2]
    sent = "sent to the cluster with your code: credentials.json, data/delay.txt, delay.txt, keys/validator.txt\n"
    assert (code, err.count(sent)) == (0, 1), err
    assert stored_data("study") == ["data/delay.txt"]


def test_a_study_that_makes_no_run_stores_the_files_of_those_that_it_reuses(play):
    write_attack(READERS["in a handler"])
    assert play(STUDY)[0] == 0
    Path("rows").mkdir()
    shutil.copy("study/runs.jsonl", "rows")
    assert "reused 2 of 2 runs" in play(STUDY.replace("--out study", "--out rows --resume"))[2]
    assert stored_data("rows") == ["delay.txt"]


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
    run_study("lab.toml", repeat=2, workers=1, out="study", resume=True)
""")
    assert run_python("script.py")[0] == 0
    assert Path("study/runs.jsonl").read_text().count('"digest"') == 2
    study = STUDY.replace("--over chance", "--resume")
    assert "reused" not in play(study)[2]
    assert "reused 2 of 2 runs" in play(study)[2]
    lines = filter(None, Path("study/runs.jsonl").read_text().splitlines())
    assert len({json.loads(line)["key"] for line in lines}) == 2


def test_a_file_that_was_edited_after_the_run_read_it_is_not_stored():
    write_attack(READERS["on import"])
    Path("script.py").write_text("""
from pathlib import Path
from quorbit import simulate
result = simulate("lab.toml")
result.write("before")
Path("delay.txt").write_text("300")
result.write("after")
""")
    code, _, err = run_python("script.py")
    assert (code, err) == (0, f"{STORED}delay.txt\n")
    assert (stored_data("before"), stored_data("after")) == (["delay.txt"], [])


def test_a_run_gets_no_file_that_a_later_run_has_read():
    write_attack("import os\ndef read(): return int((HERE / os.environ['DELAYS']).read_text())")
    Path("script.py").write_text("""
import os
from pathlib import Path
from quorbit import simulate
results = []
for name, delay in [("delay.txt", "10"), ("delay.txt", "300"), ("data/delay.txt", "20")]:
    os.environ["DELAYS"] = name
    Path(name).write_text(delay)
    results.append(simulate("lab.toml"))
results[0].write("first")
results[1].write("second")
""")
    assert run_python("script.py")[0] == 0
    assert (stored_data("first"), stored_data("second")) == ([], ["delay.txt"])


def test_a_resumed_study_does_not_store_an_edited_file_with_a_run_that_it_reuses(play):
    write_attack(READERS["in a handler"])
    assert play(STUDY)[0] == 0
    Path("delay.txt").write_text("300")
    assert play(STUDY.replace("--repeat 2", "--repeat 3 --resume"))[0] == 0
    assert stored_data("study/first-runs") == []


def test_another_commands_output_with_the_suffix_of_an_input_is_not_the_codes():
    source = {Path("late.py").absolute(): b"read('delay.txt')"}
    Path("theirs.txt").write_text("")
    assert Path("theirs.txt").absolute() not in list_possible_outputs(source, Path.cwd(), 0)
    source[Path("late.py").absolute()] += b"; write(f'{name}.txt')"
    assert Path("theirs.txt").absolute() in list_possible_outputs(source, Path.cwd(), 0)


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux shows which file tee writes")
def test_a_log_of_the_command_and_the_studys_own_files_are_not_the_codes_output():
    write_attack(COMPILED + "\nSUFFIXES = '.txt', '.jsonl'")
    study = f"{sys.executable} -m {STUDY.replace('--out study', '--out .')} 2>&1 | tee out.txt"
    subprocess.run(study, shell=True, check=True, capture_output=True)
    assert Path("runs.jsonl").read_text().count('"written":null') == 2


def test_a_studys_first_run_is_not_repeated_unasked_if_a_worker_wrote_a_file(play):
    write_attack("def read(): open('log.txt', 'a').close(); return 10")
    assert play(STUDY)[0] == 0
    assert [file.read_text() for file in Path("study/first-runs").glob(f"*/protocol/{WRITTEN_FILE}")] == ["log.txt"]


@pytest.mark.ci_cases("in a handler")
@pytest.mark.parametrize("reader", READERS)
def test_a_stored_run_repeats_without_the_original_files(play, reader, tmp_path, monkeypatch):
    write_attack(READERS[reader])
    assert play("quorbit run lab.toml --no-cross-check --out ../run")[0] == 0
    monkeypatch.chdir(tmp_path)
    shutil.rmtree("mine")
    code, _, err = play("quorbit run run/scenario.toml --no-cross-check --out again")
    assert code == 0, err
    assert Result.read("again").digest == Result.read("run").digest


def test_no_file_from_elsewhere_is_stored_nor_a_hidden_one_or_a_link(play, tmp_path):
    for file in ("../secret.txt", ".env"):
        Path(file).write_text("secret")
    Path("link.txt").symlink_to(tmp_path / "secret.txt")
    Path("linked").symlink_to("keys")
    names = "../secret.txt", ".env", "link.txt", "linked/validator.txt"
    write_attack(f"for name in {names}: (HERE / name).read_text()\n" + READERS["on import"])
    assert play("quorbit run lab.toml --no-cross-check --out run")[0] == 0
    assert stored_data("run") == ["delay.txt"]


def test_trace_does_not_repeat_a_run_that_wrote_through_a_compiled_library(play):
    write = "def read(): pq.write_table(TABLE, 'count.parquet'); return 10"
    write_attack(f"{COMPILED}\n{write}")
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
    assert stored_data("run") == ["delay.txt"]
