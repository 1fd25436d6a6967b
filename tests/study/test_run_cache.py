"""A stored run is reused only for the code that made it."""

import importlib
import sys
import types
from pathlib import Path

import pytest

from quorbit import load_scenario, run_study

LAB = """
duration_s = 0.3
committee = [{ on = "laboratory", count = 4 }]
network = { model = "fixed", delay_ms = 10 }
compute = { signatures = "modelled", sign_us = 0, verify_us = 0 }
"""
PBFT = "from quorbit.consensus.protocols.pbft import Pbft\nclass Mine(Pbft): pass\n"
HOTSTUFF = "from quorbit.consensus.protocols.hotstuff import HotStuff\nclass Mine(HotStuff): pass\n"


@pytest.fixture(autouse=True)
def _notebook(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.syspath_prepend(tmp_path)
    monkeypatch.setattr(sys, "dont_write_bytecode", True)
    Path("lab.toml").write_text(LAB)
    yield
    sys.modules.pop("edited", None)


def run(**options):
    study = run_study("lab.toml", set={"consensus.protocol": "edited:Mine"}, repeat=1, resume=True, **options)
    (row,) = study.runs.to_pylist()
    return row


def finality_ms():
    return run()["consensus.finality_ms.p50"]


def test_a_reloaded_protocol_runs_again_and_an_unchanged_one_does_not():
    Path("edited.py").write_text(PBFT)
    assert finality_ms() == 30
    Path("edited.py").write_text(HOTSTUFF)
    assert finality_ms() == 30, "the loaded code is still the old one"
    importlib.reload(sys.modules["edited"])
    assert finality_ms() == 70
    assert Path("studies/lab/runs.jsonl").read_text().count('"key"') == 2


def test_a_protocol_without_a_file_is_never_taken_from_stored_runs():
    sys.modules["edited"] = cell = types.ModuleType("edited")
    for code, expected_ms in ((PBFT, 30), (HOTSTUFF, 70)):
        exec(code, vars(cell))
        assert finality_ms() == expected_ms


@pytest.mark.validate
def test_a_worker_that_imports_an_edited_file_stores_nothing_under_the_old_key():
    Path("edited.py").write_text(PBFT)
    load_scenario("lab.toml", set={"consensus.protocol": "edited:Mine"})
    Path("edited.py").write_text(HOTSTUFF)
    assert "edited was edited after it was loaded" in run(workers=2)["error"]
    assert finality_ms() == 30
