"""Quorbit sees which files a user's module reads and writes, and can stop it before it changes one."""

import os
from contextlib import nullcontext
from pathlib import Path

import pytest

from quorbit.node.isolated_calls import call_isolated_if_possible
from quorbit.node.protocol_source import import_protocol, unload_modules
from quorbit.node.user_files.file_stamps import stamp
from quorbit.node.user_files.file_use import RefusedWriteError, refusing_writes, use_of, watch_files

IMPORTS = """
import os, pkgutil, shutil, sqlite3, tempfile
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
log = Path('out/log')
"""
CHANGES = [
    "log.write_text('new')",
    "log.open('a').close()",
    "log.open('r+').close()",
    "os.close(os.open(log, os.O_WRONLY))",
    "os.truncate(log, 0)",
    "log.unlink()",
    "log.rename('other')",
    "Path('new').touch()",
    "os.mkdir('new')",
    "shutil.copy(log, 'copy')",
    "shutil.rmtree('out')",
    "sqlite3.connect('new.db').close()",
    "with ThreadPoolExecutor() as pool: pool.submit(log.write_text, 'new')",
]
HARMLESS = [
    "log.read_text()",
    "os.listdir('out')",
    "os.makedirs('out', exist_ok=True)",
    "Path('missing').unlink(missing_ok=True)",
    "open(os.devnull, 'w').close()",
    "sqlite3.connect(':memory:').close()",
    "with tempfile.TemporaryDirectory(dir='.') as made: shutil.copy(log, made)",
    "with tempfile.NamedTemporaryFile(dir='.'): pass",
    "with tempfile.TemporaryFile(): pass",
]


@pytest.fixture
def load(tmp_path, monkeypatch):
    """A function that imports a text as the user's module, and returns that and its name in the record."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr("sys.dont_write_bytecode", True)
    Path("out").mkdir()
    Path("out/log").write_text("old")
    watch_files()

    def load(text):
        Path("uses_files.py").write_text(IMPORTS + text)
        return import_protocol("uses_files", tmp_path), [os.path.abspath("uses_files.py")]

    yield load
    unload_modules(tmp_path)


def snapshot():
    return {file: file.is_file() and file.read_bytes() for file in Path().rglob("*")}


@pytest.mark.parametrize("action", CHANGES + HARMLESS)
def test_only_a_change_is_refused_and_recorded(load, action):
    module, names = load(f"def act():\n    {action}")
    before, is_change = snapshot(), action in CHANGES
    with pytest.raises(RefusedWriteError) if is_change else nullcontext(), refusing_writes(names):
        call_isolated_if_possible(module.act)
    assert snapshot() == before
    call_isolated_if_possible(module.act)
    assert bool(use_of(names).written) == is_change


def test_the_write_of_an_earlier_thread_is_reported_and_the_thread_goes_on(load):
    module, names = load("pool = ThreadPoolExecutor(1)\npool.submit(int).result()")
    with module.pool as pool:
        with pytest.raises(RefusedWriteError) as raised, refusing_writes(names):
            pool.submit(module.log.write_text, "new").result()
        assert raised.value.is_too_late
        assert pool.submit(module.log.read_text).result() == "new"


def test_other_code_may_write_meanwhile(load):
    _, names = load("")
    with refusing_writes(names):
        Path("out/log").write_text("ours")
    assert (Path("out/log").read_text(), use_of(names).written) == ("ours", set())


def test_a_read_is_recorded_with_the_files_state_also_if_the_file_is_missing(load):
    _, names = load("log.read_text()\ntry: open('missing')\nexcept OSError: pass")
    assert use_of(names).read == {os.path.abspath("out/log"): stamp("out/log"), os.path.abspath("missing"): ""}
    assert stamp("out/log")


@pytest.mark.parametrize(
    "text", ["with ThreadPoolExecutor() as pool: pool.submit(log.read_text)", "pkgutil.get_data(__name__, 'out/log')"]
)
def test_so_is_one_that_the_standard_library_makes_for_the_module(load, text):
    _, names = load(text)
    assert use_of(names).read == {os.path.abspath("out/log"): stamp("out/log")}


@pytest.mark.parametrize(
    ("text", "is_discarded"),
    [
        ("log.write_text('')", True),
        ("os.remove(log); log.touch()", True),
        ("log.open('a').close()", False),
        ("log.write_text(log.read_text() + 'er')", False),
        ("Path('new').write_text('')", False),
    ],
)
def test_only_a_file_that_loses_earlier_content_counts_as_discarded(load, text, is_discarded):
    _, names = load(text)
    assert [*use_of(names).discarded_on_import] == [os.path.abspath("out/log")] * is_discarded
