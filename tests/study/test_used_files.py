"""The files that the user's code reads decide whether a run is reused, and are stored if they lie in its folder."""

import shutil
from pathlib import Path

import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from quorbit import Result, load_study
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
}
STUDY = "quorbit sweep lab.toml --over chance --repeat 2 --workers 1 --no-cross-check --out study"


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
    pq.write_table(pa.table({"ms": [delay_ms]}), "delay.parquet")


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


@pytest.mark.ci_cases("in a handler", "compiled")
@pytest.mark.parametrize("reader", READERS)
def test_a_run_is_reused_only_while_the_files_that_it_read_are_unchanged(play, reader):
    write_attack(READERS[reader])
    assert_reused_until_the_edit(play, STUDY)


def test_so_is_one_from_a_cluster(play):
    write_attack(READERS["on import"])
    with local_cluster(n_workers=1, threads_per_worker=1) as cluster:
        assert_reused_until_the_edit(play, STUDY.replace("--workers 1", f"--scheduler {cluster.scheduler_address}"))


def test_other_files_and_the_codes_own_log_do_not_cost_a_study_its_runs(play):
    write_attack(READERS["on import"] + "\nopen('log.txt', 'a').close()")
    assert play(STUDY)[0] == 0
    for file in ("notes.txt", "log.txt"):
        Path(file).write_text("edited")
    assert "reused 2 of 3 runs" in play(STUDY.replace("--repeat 2", "--repeat 3"))[2]


def test_a_script_whose_module_still_has_the_earlier_content_is_warned():
    write_attack(READERS["on import"])
    Path("script.py").write_text("""
from pathlib import Path
from quorbit import run_study
run_study("lab.toml", repeat=1, workers=1, out="study")
Path("delay.txt").write_text("300")
print(run_study("lab.toml", repeat=1, workers=1, out="study").warnings)
""")
    code, out, err = run_python("script.py")
    assert (code, out.count("delay.txt has changed since your code read it")) == (0, 1), err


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
    write_attack(reads + READERS["on import"])
    assert play("quorbit run lab.toml --no-cross-check --out run")[0] == 0
    assert sorted(file.name for file in Path("run/protocol").iterdir() if file.is_file()) == ["delay.txt", "late.py"]
