"""The files that a user's module writes have the lines of the runs that the user asked for, and of no others.

Commands run in processes of their own, because loggers and buffers outlive a run.
"""

import sqlite3
from contextlib import closing
from pathlib import Path

import pyarrow.parquet as pq
import pytest

from quorbit import Result, load_study
from tests.releases.forked_commands import command_server
from tests.releases.played_commands import play as play_alone
from tests.releases.played_commands import run_python

pytestmark = pytest.mark.validate

SCENARIO = """
duration_s = 1.5
consensus = { protocol = "logged:Logged", delta_ms = 50 }
network = { model = "fixed", delay_ms = 25 }
workload.transactions_per_s = 0
committee = [{ on = "laboratory", count = 4 }]
fault = [{ kind = "crash", target = "replica/0", window_s = [0.5] }]
"""
PROTOCOL = """
import csv, logging, logging.config, os, shutil, sys
from pathlib import Path
from quorbit.consensus.protocols.pbft import Pbft
from quorbit.protocol import Committed

{log}

write("height")

class Logged(Pbft):
    def emit(self, *effects):
        for effect in effects:
            if self.me == 3 and isinstance(effect, Committed):
                write(str(effect.block.height))
        super().emit(*effects)
"""
PRINT = "\ndef write(line): print(line, file=LOG)"
APPEND = "\ndef write(line):\n    with open('out/log', 'a') as file: print(line, file=file)"
WARN = "\nwrite = logging.getLogger('mine').warning"
HANDLER = "logging.getLogger('mine').addHandler(logging.FileHandler('out/log', 'MODE'))"
CONFIG = {"version": 1, "root": {"handlers": ["file"]}}
CONFIG["handlers"] = {"file": {"class": "logging.FileHandler", "filename": "out/log", "mode": "MODE"}}
WITH_MODE = {
    "buffered": "LOG = open('out/log', 'MODE')" + PRINT,
    "by line": "LOG = Path(__file__).with_name('out').joinpath('log').open('MODE', buffering=1)" + PRINT,
    "csv": "LOG = csv.writer(open('out/log', 'MODE', newline=''))\ndef write(line): LOG.writerow([line])",
    "handler": HANDLER + WARN,
    "forced": "logging.basicConfig(filename='out/log', filemode='MODE', format='%(message)s', force=True)" + WARN,
    "dictConfig": f"logging.config.dictConfig({CONFIG})" + WARN,
}
LOGS = {name: text.replace("MODE", "w") for name, text in WITH_MODE.items()} | {
    "numpy": "import numpy\nLINES = []\ndef write(line): LINES.append(line); numpy.savetxt('out/log', LINES, '%s')",
    "write_text": "Path('out/log').write_text('')" + APPEND,
    "unlinked": "Path('out/log').unlink(missing_ok=True)" + APPEND,
    "new folder": "shutil.rmtree('out')\nos.mkdir('out')" + APPEND,
    "held by a library": "sys.log = open('out/log', 'w', buffering=1)\ndef write(line): print(line, file=sys.log)",
    "backup": "os.path.exists('out/log') and shutil.copy('out/log', 'bak')\nopen('out/log', 'w').close()" + APPEND,
    "basicConfig": "logging.basicConfig(filename='out/log', filemode='w', format='%(message)s')" + WARN,
    "appended": APPEND,
}
UNSEEN = {
    "pyarrow": (
        "import pyarrow as pa, pyarrow.parquet as pq\nLINES = []\n"
        "def write(line): LINES.append(line); pq.write_table(pa.table({'line': LINES}), 'out/log.parquet')",
        lambda: pq.read_table("out/log.parquet")["line"].to_pylist(),
    ),
    "sqlite": (
        "import sqlite3\nDB = sqlite3.connect('out/log.db', isolation_level=None)\n"
        "DB.executescript('pragma synchronous=off; create table if not exists log (line)')\n"
        "def write(line): DB.execute('insert into log values (?)', [line])",
        lambda: read_database(),
    ),
    "program": (
        "def write(line): os.system(f'echo {line} >> ' + 'out/log')",
        lambda: Path("out/log").read_text().split(),
    ),
}
HARMLESS = {
    "nothing": "def write(line): pass",
    "reading": "def write(line): Path('lab.toml').read_text()",
    "stderr": "logging.basicConfig()" + WARN,
    "null device": "LOG = open(os.devnull, 'w')" + PRINT,
    "scratch file": "import tempfile\ndef write(line):\n    with tempfile.NamedTemporaryFile(): pass",
    "existing folder": "def write(line): os.makedirs('out', exist_ok=True)",
    "compiled library": "import pyarrow\ndef write(line): pyarrow.array([line])",
}
RUN = "quorbit run lab.toml --out run"
SKIPPED = "no reruns were made"
STUDY = "quorbit sweep lab.toml --vary consensus.delta_ms=50,60 --over chance --repeat 2 --workers 1 --out study"


@pytest.fixture(scope="module")
def play():
    with command_server() as run_command:
        yield run_command


@pytest.fixture(autouse=True)
def folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("lab.toml").write_text(SCENARIO)
    Path("out").mkdir()


def write_protocol(log):
    Path("logged.py").write_text(PROTOCOL.format(log=log))


def own_lines(blocks):
    assert blocks > 5
    return ["height", *map(str, range(1, int(blocks) + 1))]


def read_database():
    with closing(sqlite3.connect("out/log.db")) as database:
        return [line for (line,) in database.execute("select line from log")]


def read_log():
    return Path("out/log").read_text().split()


def read_heights():
    return [line for line in read_log() if line != "height"]


def lines_of_run():
    return own_lines(Result.read("run").consensus.committed_blocks)


@pytest.mark.ci_cases("buffered", "basicConfig", "appended", "held by a library")
@pytest.mark.parametrize("log", LOGS)
def test_code_that_has_written_is_not_rerun_and_one_line_says_so(log):
    write_protocol(LOGS[log])
    code, _, err = play_alone(RUN)  # only a real exit flushes the run's buffer
    assert (code, err.count(SKIPPED), "--cross-check makes them" in err) == (0, 1, True), err
    assert read_log() == lines_of_run()
    assert not Result.read("run").fault_costs


@pytest.mark.parametrize("log", UNSEEN)
def test_nor_is_code_that_writes_where_python_does_not_see_it(log, play):
    text, read = UNSEEN[log]
    write_protocol(text)
    code, _, err = play(RUN)
    assert (code, err.count(SKIPPED)) == (0, 1), err
    assert read() == lines_of_run()


@pytest.mark.ci_cases("scratch file", "compiled library")
@pytest.mark.parametrize("habit", HARMLESS)
def test_code_that_writes_nothing_keeps_its_reruns_and_its_search_for_the_leader(habit, play):
    write_protocol(HARMLESS[habit])
    code, _, err = play(f"{RUN} --set fault.0.target=leader")
    assert (code, SKIPPED in err) == (0, False), err
    assert Result.read("run").fault_costs[0].figures


def test_the_user_may_ask_for_the_reruns_or_for_none(play):
    write_protocol(APPEND)
    code, _, err = play(f"{RUN} --no-cross-check")
    assert (code, SKIPPED in err, read_log()) == (0, False, lines_of_run())
    code, _, err = play(f"{RUN} --cross-check")
    assert (code, SKIPPED in err) == (0, False)
    assert Result.read("run").fault_costs[0].figures
    assert read_log().count("height") > 2


def test_a_rerun_stops_before_it_writes_what_the_run_did_not(play):
    write_protocol(
        "sys.imports = getattr(sys, 'imports', 0) + 1\n"
        "def write(line):\n    try: sys.imports > 1 and open('out/log', 'w')\n    except BaseException: pass"
    )
    code, _, err = play(RUN)
    assert (code, err.count(SKIPPED), Path("out/log").exists()) == (0, 1, False), err


@pytest.mark.ci_cases("appended", "basicConfig")
@pytest.mark.parametrize("log", ["appended", "buffered", "basicConfig"])
def test_a_fault_on_the_leader_asks_for_a_replica_before_its_trial_writes(log):
    write_protocol(LOGS[log])
    code, _, err = play_alone(f"{RUN} --set fault.0.target=leader")
    if log == "basicConfig":  # only the first import opens the file, and the trial's records are kept from it
        assert (code, read_log()) == (0, lines_of_run()), err
    else:
        assert (code, "name a replica instead" in err, read_log()) == (2, True, ["height"]), err


def test_a_script_gets_no_reruns_and_no_trial_in_its_log():
    write_protocol(LOGS["by line"])
    Path("script.py").write_text("""
from quorbit import ScenarioError, load_scenario, simulate
simulate(load_scenario("lab.toml")).write("run")
try:
    simulate(load_scenario("lab.toml", ["fault.0.target=leader"]))
except ScenarioError as error:
    print(error)
""")
    code, out, err = run_python("script.py")
    assert (code, "name a replica instead" in out) == (0, True), err
    assert read_log() == lines_of_run()


def test_stepped_nodes_get_no_run_in_virtual_time_beside_them(play):
    write_protocol(APPEND)
    code, _, err = play(f"{RUN} --bus mqtt --clock stepped")
    assert (code, err.count(SKIPPED)) == (0, 1), err
    assert read_heights() == lines_of_run()[1:]


def test_trace_repeats_a_run_that_writes_only_if_asked(play):
    write_protocol(APPEND)
    assert play(RUN)[0] == 0
    code, _, err = play("quorbit trace run --block 2")
    assert (code, "add --run-protocol" in err, read_log()) == (2, True, lines_of_run()), err
    assert play("quorbit trace run --block 2 --run-protocol")[0] == 0


def assert_log_has_the_studys_runs(count):
    blocks = load_study("study").runs["consensus.committed_blocks"].to_pylist()
    assert len(blocks) == count
    assert sorted(read_heights()) == sorted(line for each in blocks for line in own_lines(each)[1:])


@pytest.mark.ci_cases("buffered", "handler")
@pytest.mark.parametrize("log", WITH_MODE)
def test_a_study_warns_of_an_overwritten_log_and_its_advice_works(log, play):
    write_protocol(WITH_MODE[log].replace("MODE", "w"))
    code, out, err = play(STUDY)
    assert (code, " ".join((out + err).split()).count(f"overwrites {Path('out/log')}; to keep")) == (0, 1), out + err

    Path("out/log").unlink()
    write_protocol(WITH_MODE[log].replace("MODE", "a"))
    code, out, err = play(STUDY)
    assert (code, "overwrites" in out + err) == (0, False)
    assert_log_has_the_studys_runs(4)
