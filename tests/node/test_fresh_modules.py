"""A run can have its own import of the user's modules, which leaves the loaded ones as they are."""

import gc
import pkgutil
import re
import sys
import weakref
from importlib import import_module, resources

import pytest

from quorbit import Result, load_scenario, simulate
from quorbit.cli import main
from quorbit.node import protocol_source
from quorbit.node.fresh_modules import fresh_modules
from quorbit.node.process.sqlite_store import _known_type
from quorbit.node.protocol_source import import_protocol, loaded_source, unload_modules
from quorbit.study.runs import job_runner
from quorbit.study.runs.job_runner import run_jobs, run_jobs_in_worker
from quorbit.study.runs.sweep import Sweep
from tests.ideal import make_scenario


@pytest.fixture
def write(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(sys, "dont_write_bytecode", True)
    monkeypatch.setattr(protocol_source, "_SCRIPT_IN_USE", set())
    monkeypatch.setattr(protocol_source, "_SOURCES", {})  # the protocols of other tests must stay loaded

    def write(files):
        for name, text in files.items():
            (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
            (tmp_path / name).write_text(text)

    yield write
    vars(sys).pop("registered", None)
    unload_modules(tmp_path)


LAYOUTS = {
    "beside": ("top", {"mine/top.py": "import state", "mine/state.py": "SEEN = []"}),
    "lazy": ("top", {"mine/top.py": "lazy import state", "mine/state.py": "SEEN = []"}),
    "lazy namespace": ("top", {"mine/top.py": "lazy from pack import state", "mine/pack/state.py": "SEEN = []"}),
    "working directory": ("top", {"mine/top.py": "import state", "state.py": "SEEN = []"}),
    "lazy, working directory": ("top", {"mine/top.py": "lazy import state", "state.py": "SEEN = []"}),
    "lazy, there and back": (
        "top",
        {"mine/top.py": "lazy from far import state", "far.py": "lazy import state", "mine/state.py": "SEEN = []"},
    ),
    "function, working directory": (
        "top",
        {"mine/top.py": "def __getattr__(name):\n    import state\n    return getattr(state, name)"}
        | {"state.py": "import sys\nSEEN = []\nstate = sys.modules[__name__]"},
    ),
    "circular": ("top", {"mine/top.py": "import state", "mine/state.py": "import top\nSEEN = []"}),
    "package": (
        "pack.top",
        {"mine/pack/__init__.py": "", "mine/pack/top.py": "from . import state", "mine/pack/state.py": "SEEN = []"},
    ),
    "namespace": ("pack.top", {"mine/pack/top.py": "from pack import state", "mine/pack/state.py": "SEEN = []"}),
    "in a function": (
        "top",
        {"mine/top.py": "def __getattr__(name):\n    import state\n    return getattr(state, name)"}
        | {"mine/state.py": "import sys\nSEEN = []\nstate = sys.modules[__name__]"},
    ),
}


def test_a_namespace_package_whose_parent_is_unloaded_is_unloaded_too(write, tmp_path):
    write({"pack/__init__.py": "", "pack/inner/top.py": ""})
    import_protocol("pack.inner.top", tmp_path)
    del sys.modules["pack"]
    unload_modules(tmp_path)
    assert not {"pack.inner", "pack.inner.top"} & sys.modules.keys()


@pytest.mark.parametrize("layout", LAYOUTS)
def test_each_block_gets_new_modules_from_the_recorded_source(write, tmp_path, layout):
    name, files = LAYOUTS[layout]
    write(files)
    top = import_protocol(name, tmp_path / "mine")
    top.state.SEEN.append("first")
    for file in files:
        (tmp_path / file).unlink()
    for _ in range(2):
        with fresh_modules():
            seen = import_protocol(name, None).state.SEEN
            assert seen == []
            seen.append("outer")
            with fresh_modules():
                assert import_protocol(name, None).state.SEEN == []
            assert import_protocol(name, None).state.SEEN is seen
    assert import_protocol(name, None) is top
    assert import_module(top.state.__name__).SEEN == ["first"]
    assert loaded_source(name).is_current()


@pytest.mark.parametrize("place", ["mine/state.py", "state.py"])
@pytest.mark.parametrize("importing", ["lazy import state", "lazy from state import Voted", "def f(): import state"])
def test_a_restarted_node_reads_a_value_whose_module_it_has_not_reached(write, tmp_path, importing, place):
    state = "import msgspec\nclass Voted(msgspec.Struct): view: int"
    write({"mine/top.py": importing, place: state, "stranger.py": state})
    import_protocol("top", tmp_path / "mine")
    assert "state" not in sys.modules
    assert _known_type("state:Voted")(view=3).view == 3
    with pytest.raises(TypeError, match="not a type of this protocol"):
        _known_type("stranger:Voted")


@pytest.mark.parametrize("importing", ["lazy import state\ndef f():", "def f():\n    import state"])
def test_a_later_import_prefers_the_folder_of_its_importer(write, tmp_path, importing):
    for name in ("one", "two"):
        write({f"{name}/{name}.py": f"{importing}\n    return state.NAME", f"{name}/state.py": f"NAME = {name!r}"})
    one, _ = import_protocol("one", tmp_path / "one"), import_protocol("two", tmp_path / "two")
    assert one.f() == "one"


def test_a_package_still_finds_its_data_files(write):
    write({"pack/__init__.py": "", "pack/table.csv": "1,2"})
    import_protocol("pack", None)
    with fresh_modules():
        assert resources.files("pack").joinpath("table.csv").read_text() == "1,2"
        assert pkgutil.get_data("pack", "table.csv") == b"1,2"


def test_libraries_stay_and_only_the_needed_modules_are_imported(write, tmp_path, monkeypatch):
    write({"top.py": "import library", "other.py": "", "site-packages/library.py": ""})
    monkeypatch.syspath_prepend(tmp_path / "site-packages")
    top, _ = import_protocol("top", tmp_path / "site-packages"), import_protocol("other", None)
    with fresh_modules():
        again = import_protocol("top", None)
        assert "other" not in sys.modules
    assert again is not top
    assert again.library is top.library


def test_a_module_that_a_block_imports_by_a_computed_name_leaves_with_it(write):
    write({"top.py": "import importlib\ndef load(name):\n    return importlib.import_module(name)", "state.py": ""})
    import_protocol("top", None)
    with fresh_modules():
        import_protocol("top", None).load("state")
    assert "state" not in sys.modules


def test_a_shared_module_keeps_the_source_that_was_loaded(write):
    write({"top.py": "import state", "other.py": "import state", "state.py": "VERSION = 1"})
    import_protocol("top", None)
    write({"state.py": "VERSION = 2"})
    import_protocol("other", None)
    with fresh_modules():
        assert import_protocol("other", None).state.VERSION == 1


def test_modules_stay_if_the_script_has_a_class_that_may_depend_on_them(write):
    write({"top.py": ""})
    top = import_protocol("top", None)
    import_protocol("__main__", None)
    with fresh_modules():
        assert import_protocol("top", None) is top


COUNTING = """
import sys
from quorbit.consensus.protocols.pbft import Pbft

class Counting(Pbft):
    started = []

    def on_start(self, recovered):
        self.started.append(self.me)
        print("started", len(self.started), file=sys.stderr)
        super().on_start(recovered)
"""
SETTINGS = ["consensus.protocol=counting:Counting", "committee.0.count=4"]


def take_starts(capsys):
    return list(map(int, re.findall(r"started (\d+)", capsys.readouterr().err)))


@pytest.mark.validate
@pytest.mark.cross_check
def test_the_reruns_of_the_command_share_nothing_and_those_of_simulate_do(write, capsys):
    write({"counting.py": COUNTING})
    faults = 'fault=[{kind="slow",target="replica/1",delay_ms=20}, {kind="slow",target="replica/2",delay_ms=40}]'
    settings = [*SETTINGS, "duration_s=2", faults]
    assert main(["run", "smoke", "--set", *settings, "--cross-check"]) == 0
    starts = take_starts(capsys)
    assert len(starts) >= 12
    assert starts == [1, 2, 3, 4] * (len(starts) // 4)
    assert len(sys.modules["counting"].Counting.started) == 4

    simulate(load_scenario("smoke", settings), cross_check=True)
    assert take_starts(capsys) == list(range(5, 5 + len(starts)))


@pytest.mark.validate
def test_jobs_share_modules_only_in_the_users_own_process(write, capsys):
    write({"counting.py": COUNTING})
    jobs = Sweep.of({"one": load_scenario("smoke", [*SETTINGS, "duration_s=0.5"])}).jobs(1) * 2
    run_jobs_in_worker(jobs)
    assert take_starts(capsys) == [1, 2, 3, 4] * 2
    run_jobs(jobs)
    assert take_starts(capsys) == list(range(1, 9))


@pytest.mark.validate
def test_a_module_that_fails_at_its_first_import_is_a_mistake(write, capsys):
    write({"counting.py": f"{COUNTING}\nopen('once', 'x').close()", "once": ""})
    assert main(["run", "smoke", "--set", *SETTINGS]) == 2
    assert "cannot be loaded: FileExistsError" in capsys.readouterr().err


ONCE = "import sys\nassert vars(sys).setdefault('registered', globals()) is globals()"
LAZY = """
class Lazy(Counting):
    def on_start(self, recovered):
        import late
        assert late.Counting is Counting
        super().on_start(recovered)
"""
FAILURES = {
    "the protocol": ("Counting", {"counting.py": COUNTING + ONCE}),
    "beside it": ("Counting", {"counting.py": f"{COUNTING}import late", "late.py": ONCE}),
    "caught": ("Counting", {"counting.py": f"{COUNTING}try:\n import late\nexcept:\n pass", "late.py": ONCE}),
    "in a function": ("Lazy", {"counting.py": COUNTING + LAZY, "late.py": f"from counting import Counting\n{ONCE}"}),
}


@pytest.mark.validate
@pytest.mark.cross_check
@pytest.mark.parametrize("target", ["leader", "replica/0"])
@pytest.mark.parametrize("failure", FAILURES)
def test_a_run_gets_no_reruns_if_a_second_import_fails(write, capsys, failure, target):
    protocol, files = FAILURES[failure]
    write(files)
    settings = [f"consensus.protocol=counting:{protocol}", "committee.0.count=4", "duration_s=1"]
    crash = f'fault=[{{kind="crash", target="{target}", window_s=[0.5]}}]'
    assert main(["run", "smoke", "--set", *settings, crash, "--out=run", "--cross-check"]) == 0
    assert capsys.readouterr().err.count("cannot be imported a second time (AssertionError") == 1
    assert len(sys.modules["counting"].Counting.started) == 4
    assert not Result.read("run").fault_costs


@pytest.mark.validate
@pytest.mark.parametrize("failure", FAILURES)
def test_a_worker_starts_a_process_for_each_run_if_a_second_import_fails(write, monkeypatch, failure):
    monkeypatch.setattr(job_runner, "_IMPORTED_ONCE", set())
    protocol, files = FAILURES[failure]
    alone = "        assert len(self.started) <= 4\n        super().on_start(recovered)"
    write({name: text.replace("        super().on_start(recovered)", alone) for name, text in files.items()})
    settings = [f"consensus.protocol=counting:{protocol}", "committee.0.count=4", "duration_s=0.5"]
    rows = run_jobs_in_worker(Sweep.of({"one": load_scenario("smoke", settings)}).jobs(1) * 2)
    assert [row.error for row in rows] == [""] * 2
    assert rows[0].digest == rows[1].digest != ""


@pytest.mark.validate
def test_a_module_that_needs_what_its_run_has_set_up_stays_fresh(write, capsys):
    prepared = COUNTING + LAZY.replace("import late", "Counting.size = 4; import late")
    write({"counting.py": prepared, "late.py": "from counting import Counting\nSIZE = Counting.size"})
    settings = ["consensus.protocol=counting:Lazy", "committee.0.count=4", "duration_s=0.5"]
    rows = run_jobs_in_worker(Sweep.of({"one": load_scenario("smoke", settings)}).jobs(1) * 2)
    assert take_starts(capsys) == [1, 2, 3, 4] * 2
    assert not any("import" in each for row in rows for each in row.warnings)


@pytest.mark.validate
def test_a_circular_import_that_works_from_one_side_stays_fresh(write, capsys):
    write({"counting.py": f"{COUNTING}from late import LATE", "late.py": "from counting import Counting\nLATE = 1"})
    rows = run_jobs_in_worker(Sweep.of({"one": load_scenario("smoke", [*SETTINGS, "duration_s=0.5"])}).jobs(1) * 2)
    assert take_starts(capsys) == [1, 2, 3, 4] * 2
    assert not any("import" in each for row in rows for each in row.warnings)


TABLE = """
import sys
from quorbit.adversary import Byzantine
from quorbit.consensus.protocols.pbft import Pbft
from quorbit.protocol import Message

class Table:
    pass

TABLE = Table()
sys.modules[{test!r}].TABLES.add(TABLE)

class Extra(Message, frozen=True):
    def statement(self):
        return b""

class Mine(Pbft):
    messages = (*Pbft.messages, Extra)

class Idle(Byzantine):
    pass
"""
TABLES = weakref.WeakSet()


@pytest.mark.validate
def test_a_worker_does_not_keep_the_modules_of_all_its_runs(write):
    write({"table.py": TABLE.format(test=__name__)})
    tables = {
        "duration_s": 0.02,
        "network": {"model": "fixed", "delay_ms": 5},
        "committee": [{"on": "laboratory", "count": 4}],
        "consensus": {"protocol": "table:Mine", "epochs": {"length_s": 10}},
        "fault": [{"kind": "byzantine", "behaviour": "table:Idle", "target": "replica/1"}],
    }
    rows = run_jobs_in_worker(Sweep.of({"one": make_scenario(tables)}).jobs(1) * 75)
    assert all(row.digest for row in rows)
    gc.collect()
    assert len(TABLES) < 70, "msgspec keeps the last 64 unions of message types, and no cache of ours keeps more"
