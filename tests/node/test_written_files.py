"""The files that a user's module writes have the lines of the runs that the user asked for, and of no others.

Commands run in processes of their own, because loggers and buffers outlive a run.
"""

import lzma
import os
import signal
import sqlite3
import sys
from contextlib import closing
from pathlib import Path

import pytest

from quorbit import Result, load_study
from quorbit.node.written_files import RestoredFiles, WrittenFiles, watching
from tests.releases.forked_commands import command_server
from tests.releases.played_commands import play as play_alone

SCENARIO = """
duration_s = 1.5
consensus = { protocol = "logged:Logged", delta_ms = 50 }
network = { model = "fixed", delay_ms = 25 }
workload.transactions_per_s = 0
committee = [{ on = "laboratory", count = 4 }]
fault = [{ kind = "crash", target = "leader", window_s = [0.5] }]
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
}
ONCE = "\nopen(f'once-{os.getpid()}', 'x').close()"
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


def assert_log_is_the_runs():
    result = Result.read("run")
    assert result.fault_costs[0].figures
    assert Path("out/log").read_text().split() == own_lines(result.consensus.committed_blocks)


@pytest.mark.validate
@pytest.mark.ci_cases("buffered", "basicConfig", "dictConfig", "write_text", "held by a library")
@pytest.mark.parametrize("log", LOGS)
def test_a_log_has_nothing_from_the_search_for_the_leader_or_the_reruns(log):
    write_protocol(LOGS[log])
    code, _, err = play_alone("quorbit run lab.toml --out run")  # only a real exit flushes the run's buffer
    assert (code, "import" in err) == (0, False), err
    assert_log_is_the_runs()


@pytest.mark.validate
def test_a_log_that_is_appended_to_has_the_runs_lines_before_those_of_the_reruns():
    write_protocol(WITH_MODE["buffered"].replace("MODE", "a"))
    assert play_alone("quorbit run lab.toml --out run --set fault.0.target=replica/0")[0] == 0
    lines = own_lines(Result.read("run").consensus.committed_blocks)
    assert Path("out/log").read_text().split()[: len(lines) + 1] == [*lines, "height"]


@pytest.mark.validate
def test_a_rerun_finds_the_files_that_its_own_import_has_left():
    """A module that clears its folder must not meet the run's files, which could change or fail the rerun."""
    database = "import sqlite3\nsqlite3.connect('out/log.db').execute('create table commits (height)')\n"
    write_protocol(f"shutil.rmtree('out')\nos.mkdir('out')\nassert not os.listdir('out')\n{database}{LOGS['buffered']}")
    code, _, err = play_alone("quorbit run lab.toml --out run")
    assert (code, "import" in err) == (0, False), err
    assert_log_is_the_runs()


@pytest.mark.validate
@pytest.mark.ci_cases("buffered")
@pytest.mark.parametrize("log", ["buffered", "handler"])
def test_nor_has_that_of_a_module_that_is_imported_once_anything_from_the_reruns(log):
    write_protocol(LOGS[log] + ONCE)
    code, _, err = play_alone("quorbit run lab.toml --out run --set fault.0.target=replica/0")
    assert (code, err.count("share the state")) == (0, 1), err
    assert_log_is_the_runs()


@pytest.mark.validate
def test_a_log_goes_on_if_the_modules_of_the_search_for_the_leader_must_stay():
    Path("late.py").write_text(f"import os{ONCE}")
    write_protocol(LOGS["by line"].replace("print(", "line == 'height' or __import__('late'); print("))
    code, _, err = play_alone("quorbit run lab.toml --out run")
    assert (code, err.count("share the state")) == (0, 1), err
    lines = own_lines(Result.read("run").consensus.committed_blocks)[1:]
    assert Path("out/log").read_text().split()[-len(lines) :] == lines


@pytest.mark.validate
def test_a_cache_stays_whole_if_the_search_for_the_leader_is_the_first_to_import_it(play):
    Path("table").write_text("old")
    Path("stamp").write_text("old")
    rebuild = "Path('table').write_text('new'); Path('stamp').write_text('new')"
    Path("late.py").write_text(f"from pathlib import Path\nif Path('stamp').read_text() == 'old': {rebuild}")
    write_protocol("def write(line): line == 'height' or __import__('late')")
    assert play("quorbit run lab.toml --out run --no-cross-check")[0] == 0
    assert Path("table").read_text() == Path("stamp").read_text() == "new"


@pytest.mark.validate
def test_a_library_that_the_search_for_the_leader_imports_first_keeps_its_log():
    Path("installed").mkdir()
    Path("installed/mine.py").write_text(f"import logging\n{LOGS['handler']}")
    write_protocol("def write(line): line == 'height' or __import__('mine').write(line)")
    assert play_alone("quorbit run lab.toml --out run")[0] == 0
    lines = own_lines(Result.read("run").consensus.committed_blocks)[1:]
    assert Path("out/log").read_text().split()[-len(lines) :] == lines


@pytest.mark.validate
@pytest.mark.skipif(sys.platform == "win32", reason="it needs SIGKILL")
def test_a_process_that_is_killed_in_a_rerun_leaves_the_runs_log(play, monkeypatch, tmp_path):
    monkeypatch.setenv("TMPDIR", str(tmp_path))
    command = "quorbit run lab.toml --out run --set fault.0.target=replica/0"
    write_protocol(LOGS["by line"])
    assert play(f"{command} --no-cross-check")[0] == 0
    write_protocol(f"{LOGS['by line']}\nif hasattr(sys, 'seen'): os.kill(os.getpid(), 9)\nsys.seen = True")
    assert play_alone(command)[0] == -signal.SIGKILL
    (kept,) = Path().glob(".quorbit-before-rerun-*/*log")
    assert kept.read_text().split() == own_lines(Result.read("run").consensus.committed_blocks)


@pytest.mark.validate
@pytest.mark.ci_cases("buffered", "handler")
@pytest.mark.parametrize("log", WITH_MODE)
def test_a_study_warns_of_an_overwritten_log_and_its_advice_works(log, play):
    write_protocol(WITH_MODE[log].replace("MODE", "w"))
    code, out, err = play(STUDY)
    assert (code, " ".join((out + err).split()).count(f"overwrites {Path('out/log')}; to keep")) == (0, 1), out + err

    Path("out/log").unlink()
    write_protocol(WITH_MODE[log].replace("MODE", "a"))
    code, out, err = play(f"{STUDY} --set fault.0.target=replica/0")
    assert (code, "overwrites" in out + err) == (0, False)
    blocks = load_study("study").runs["consensus.committed_blocks"].to_pylist()
    heights = [line for line in Path("out/log").read_text().split() if line != "height"]
    assert len(blocks) == 4
    assert sorted(heights) == sorted(line for count in blocks for line in own_lines(count)[1:])


def run_top_level(files, text):
    """Execute `text` as the top level of a user's module, and return its variables."""
    variables = {"__name__": "mine"}
    with watching(files):
        exec(f"import lzma, os, shutil, sqlite3, tempfile\nfrom pathlib import Path\n{text}", variables)
    return variables


ARCHIVE = "os.rename('out', 'before'); log = Path('before/log')"
LINK = "os.symlink('out/log', 'latest'); log = Path('latest'); log.write_text('new')"
NEW_FILES = {ARCHIVE: {"before": False, "before/log": b"old"}, LINK: {"latest": b"old"}}
"""What these changes create, and so leave behind."""


def snapshot():
    return {file: file.is_file() and file.read_bytes() for file in Path().rglob("*")}


@pytest.mark.parametrize(
    ("change", "seen"),
    [
        ("log.write_text('new')", "new"),
        ("log.write_text('new')\nwith log.open('a') as file: file.write('er')", "newer"),
        ("os.close(os.open(log, os.O_WRONLY | os.O_TRUNC))", ""),
        ("log.unlink(); assert not log.exists(); log.touch()", ""),
        ("log.unlink(); os.rmdir('out'); os.mkdir('out'); log.write_text('new')", "new"),
        ("Path('next').write_text('new'); os.replace('next', log)", "new"),
        ("log.rename('lab.toml'); log = Path('lab.toml')", "old"),
        ("shutil.copy('lab.toml', log)", SCENARIO),
        ("os.rename('out', 'before'); os.mkdir('out'); log.write_text('new'); shutil.rmtree('before')", "new"),
        (ARCHIVE, "old"),
        (LINK, "new"),
        ("with tempfile.TemporaryDirectory(dir='.') as made: shutil.copy(log, made)", "old"),
        ("with tempfile.NamedTemporaryFile(dir='.'): pass", "old"),
        ("os.makedirs('out/new'); os.removedirs(os.path.abspath('out/new'))", "old"),
    ],
    ids=range(14),
)
def test_a_reruns_import_reads_what_it_wrote_and_changes_no_earlier_file(change, seen):
    Path("out/log").write_text("old")
    before, files = snapshot(), RestoredFiles({"mine"})
    assert run_top_level(files, f"log = Path('out/log')\n{change}\nseen = log.read_text()")["seen"] == seen
    files.restore()
    assert snapshot() == before | {Path(name): content for name, content in NEW_FILES.get(change, {}).items()}


@pytest.mark.parametrize("journal", ["delete", "wal"])
def test_a_rerun_has_its_own_database(journal):
    begin = f"pragma synchronous=off; pragma journal_mode={journal}; create table commits (height);"
    with closing(sqlite3.connect("log.db")) as database:
        database.executescript(f"{begin} insert into commits values (1)")
        text = f"os.remove('log.db')\nmade = sqlite3.connect('log.db')\nmade.executescript('{begin}')"
        made = run_top_level(files := RestoredFiles({"mine"}), text)["made"]
        files.restore()
        made.close()
    with closing(sqlite3.connect("log.db")) as database:
        assert database.execute("select * from commits").fetchall() == [(1,)]


def test_a_log_that_the_run_has_open_is_put_back_also_if_a_function_opens_it():
    with open("out/log", "w") as log:
        log.write("old")
        variables = run_top_level(None, "def begin(): Path('out/log').write_text('newer')")
        with watching(files := RestoredFiles({"mine"})):
            variables["begin"]()
        files.restore()
    assert Path("out/log").read_text() == "old"


def test_a_compressed_log_that_is_still_empty_gets_nothing_from_a_rerun():
    with lzma.open("out/log", "wt", preset=0) as log:
        late = run_top_level(files := RestoredFiles({"mine"}), "log = lzma.open('out/log', 'wt', preset=0)")["log"]
        files.restore()
        log.write("own")
    late.close()
    assert lzma.decompress(Path("out/log").read_bytes()) == b"own"


@pytest.mark.parametrize("link_error", [None, PermissionError, NotImplementedError])
@pytest.mark.parametrize("removal", ["os.remove('out/log')", "shutil.rmtree('out')"])
def test_the_runs_open_log_outlives_a_rerun_that_only_removes_it(removal, link_error, monkeypatch):
    def refuse(*arguments, **options):
        raise link_error

    if link_error:
        monkeypatch.setattr(os, "link", refuse)
    with lzma.open("out/log", "wt", preset=0) as log:
        log.write("own")
        run_top_level(files := RestoredFiles({"mine"}), removal)
        files.restore()
    assert lzma.decompress(Path("out/log").read_bytes()) == b"own"


@pytest.mark.parametrize("on_import", [True, False])
@pytest.mark.parametrize(
    ("change", "left"),
    [
        ("Path('new').write_text('table'); Path('done').touch()", {"new": b"table", "done": b""}),
        ("os.mkdir('new')", {"new": False}),
        ("Path('new').write_text(log.read_text() + 'er'); os.replace('new', log)", {"out/log": b"older"}),
        ("log.write_text(log.read_text() + 'er')", {"out/log": b"older"}),
        ("sqlite3.connect('new').close(); os.remove('new')", {}),
    ],
    ids=["cache", "folder", "atomic update", "update", "scratch database"],
)
def test_new_and_updated_files_are_left_as_a_rerun_leaves_them(change, left, on_import):
    """A library or another process may rely on them."""
    Path("out/log").write_text("old")
    before, files = snapshot(), RestoredFiles({"mine"})
    variables = run_top_level(files, f"log = Path('out/log')\ndef change(): {change}\nif {on_import}: change()")
    if not on_import:
        with watching(files):
            variables["change"]()
    files.restore()
    assert snapshot() == before | {Path(name): content for name, content in left.items()}


@pytest.mark.parametrize("content", ["", "1234"])
def test_a_lock_stays_the_same_file_for_other_processes(content):
    Path("lock").write_text(content)
    inode = Path("lock").stat().st_ino
    text = "with open('lock', 'w') as lock: inode = os.fstat(lock.fileno()).st_ino"
    variables = run_top_level(files := RestoredFiles({"mine"}), text)
    files.restore()
    assert variables["inode"] == inode


def test_ctrl_c_does_not_stop_the_files_from_being_put_back(monkeypatch):
    Path("out/log").write_text("old")
    before, replace = snapshot(), Path.replace
    run_top_level(files := RestoredFiles({"mine"}), "os.remove('out/log'); os.remove('lab.toml')")

    def interrupt(*arguments):
        monkeypatch.setattr(Path, "replace", replace)
        raise KeyboardInterrupt

    monkeypatch.setattr(Path, "replace", interrupt)
    with pytest.raises(KeyboardInterrupt):
        files.restore()
    assert snapshot() == before


def test_files_that_the_users_code_does_not_write_are_not_restored():
    with watching(files := RestoredFiles({"mine"})):
        Path("lab.toml").write_text("ours")
    files.restore()
    assert Path("lab.toml").read_text() == "ours"


@pytest.mark.parametrize(
    ("text", "is_overwritten"),
    [
        ("Path('lab.toml').write_text('')", True),
        ("os.remove('lab.toml'); open('lab.toml', 'a').close()", True),
        ("open('lab.toml', 'a').close()", False),
        ("open(os.devnull, 'w').close()", False),
        ("Path('new').touch(); Path('new').write_text('')", False),
        ("with tempfile.NamedTemporaryFile(): pass", False),
    ],
)
def test_only_a_file_that_loses_earlier_content_counts_as_overwritten(text, is_overwritten):
    run_top_level(files := WrittenFiles({"mine"}), text)
    assert files.list_overwritten() == [os.path.realpath("lab.toml")] * is_overwritten
