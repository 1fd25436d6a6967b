"""Replica programs for tests: copies of the starters, and a small program in Python whose behaviour a test chooses."""

import shutil
import sys
from pathlib import Path

import pytest

from tests.ideal import make_scenario

ROOT = Path(__file__).parents[2]
needs_node = pytest.mark.skipif(shutil.which("node") is None, reason="needs Node.js")
needs_go = pytest.mark.skipif(shutil.which("go") is None, reason="needs Go")
LABORATORY = {
    "duration_s": 3,
    "committee": [{"on": "laboratory", "count": 4}],
    "network": {"model": "uniform", "delay_low_ms": 5, "delay_high_ms": 20},
    "workload": {"transactions_per_s": 100},
    "compute": {"signatures": "modelled"},
}
SMALL = """
import json, os, random, sys, time
HELLO = {"format": 1, "facts": {"name": "small"}, "messages": ["own"], "parameters": {"size": 1}}
count = 0

def say(value):
    print(json.dumps(value), flush=True)

def ask(question):
    say(question)
    return json.loads(input())

def send(**fields):
    return {"do": "send", "message": {"type": "own", "name": "note", **fields}}

def on_timer(event):
    global count
    count += 1
    %s

%s
for line in sys.stdin:
    event = json.loads(line)
    if event["event"] == "hello":
        say(HELLO)
    elif event["event"] == "start":
        genesis = event["genesis"]
        say([{"do": "set_timer", "name": "t", "after_ns": 1500000000}] if event["me"] == 2 else [])
    else:
        say(on_timer(event) if event["event"] == "timer" else [])
"""


def small_scenario(folder, on_timer="return [send()]", prelude="", consensus=(), **tables):
    """Write a program whose replica 2 runs `on_timer` at 1.5 s, and return a scenario for it."""
    (folder / "small.py").write_text(SMALL % (on_timer, prelude))
    keys = {"command": [sys.executable, "-IS", "small.py"], **dict(consensus)}
    return make_scenario({**LABORATORY, "consensus": keys, "expect": {"progress": False}, **tables}, folder=folder)


def copy_starter(language, folder, old="", new=""):
    """Copy a starter into `folder`, with `old` replaced by `new` in its rules."""
    shutil.copytree(ROOT / "quorbit/starter" / language, folder, dirs_exist_ok=True)
    (rules,) = folder.glob("replica.*")
    assert old in rules.read_text(encoding="utf-8")
    rules.write_text(rules.read_text(encoding="utf-8").replace(old, new), encoding="utf-8")
    return folder


def starter_scenario(language, folder=None, **tables):
    """Return a short scenario without satellites for the starter in `language`, or for its copy in `folder`."""
    keys = {
        "python": {"protocol": "quorbit.starter.my_protocol:MyProtocol"},
        "javascript": {"command": ["node", "replica.js"], "command_files": ["*.js"]},
        "go": {"command": ["go", "run", "."], "command_files": ["*.go", "go.mod"]},
    }[language]
    consensus = {"delta_ms": 50, **keys}
    return make_scenario(
        {**LABORATORY, "consensus": consensus, **tables}, folder=folder or ROOT / "quorbit/starter" / language
    )
