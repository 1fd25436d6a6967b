"""A replica program that fails ends the run with one sentence, and no process is left behind."""

import os
import signal
import subprocess
import sys
import time
from pathlib import Path

import pytest

from quorbit import ScenarioError, simulate
from quorbit.node.contract import ProtocolError
from tests.external.programs import small_scenario

UNKNOWN = '{"do": "committed", "block_id": "ab"}'
FAILURES = {
    "junk": ('print("hi \\x1b[2J", flush=True); time.sleep(9)', r"printed 'hi \x1b[2J', which is not JSON"),
    "exit": ('sys.exit("out of ideas")', "exited with code 1; its stderr ends: out of ideas"),
    "exception": ("1 / 0", "| ZeroDivisionError: division by zero"),
    "panic in Go": (
        'sys.exit("panic: no\\nmain.f()\\n\\trules.go:7\\nmain.main()\\n\\tmain.go:9")',
        "panic: no | main.f() | rules.go:7 | main.main()",
    ),
    "signal": ("os.kill(os.getpid(), 9)", "was killed by signal 9; its stderr is empty"),
    "exit in mid-line": ('os.write(1, b"[{"); os._exit(3)', "exited with code 3 after the unfinished line '[{'"),
    "exit with a child left": ("os.fork() or time.sleep(99); os._exit(3)", "exited with code 3"),
    "effect without array": ("return send()", "effects belong in an array"),
    "fraction": ('return [{"do": "set_timer", "name": "t", "after_ns": 0.5}]', "Expected `int`, got `float`"),
    "rounded number": ('return [{"do": "entered", "view": 2.0**53}]', "Expected `int`, got `float`"),
    "two lines": ('os.write(1, b"[]\\n[]\\n"); time.sleep(9)', "printed more than one line"),
    "endless line": ('while True: os.write(1, b"x" * 65536)', "printed a line of more than 16 MiB"),
    "not UTF-8": ("""os.write(1, b'[{"do":"cancel_timer","name":"\\xff"}]\\n'); time.sleep(9)""", "is not JSON"),
    "stored value not UTF-8": (
        """os.write(1, b'[{"do":"store","key":"k","value":"\\xff"}]\\n'); input()""",
        "not JSON",
    ),
    "unknown effect": ('return [{"do": "jump"}]', "Invalid value 'jump' - at `$[0].do`"),
    "unknown field": ('return [{"do": "cancel_timer", "name": "t", "x": 1}]', "unknown field `x`"),
    "negative delay": ('return [{"do": "set_timer", "name": "t", "after_ns": -1}]', "`$[0].after_ns`"),
    "null": ("return None", "printed 'null', which is invalid"),
    "unknown block": (f"return [{UNKNOWN}]", "has not built, received or recovered a block 'ab'"),
    "changed block": ('return [send(block=genesis | {"height": 7})]', "changed a field of block"),
    "unknown replica": ('return [send() | {"to": [0, 4]}]', "there is no replica 4, only 0 to 3"),
    "unlisted type": (
        'return [{"do": "send", "message": {"type": "ancestors", "blocks": []}}]',
        '"ancestors" is not among the messages',
    ),
}


@pytest.mark.quick_cases(2)
@pytest.mark.parametrize(("code", "expected"), FAILURES.values(), ids=FAILURES)
def test_a_failure_is_one_sentence_with_replica_and_time(tmp_path, code, expected):
    with pytest.raises(ProtocolError) as caught:
        simulate(small_scenario(tmp_path, code))
    sentence = str(caught.value)
    assert sentence.startswith("protocol small, replica 2, on_timer('t') at 1.5 s: the program ")
    assert expected in sentence
    assert sentence.isprintable()


@pytest.mark.validate
def test_a_program_that_hangs_is_ended_even_if_it_floods_stderr(tmp_path):
    scenario = small_scenario(tmp_path, 'while True: os.write(2, b"thinking\\n" * 9999); time.sleep(0.01)')
    with pytest.raises(ProtocolError, match=r"replica 2.* 1\.5 s: the program has not returned.*thinking"):
        simulate(scenario, patience_s=2)


@pytest.mark.validate
def test_a_line_longer_than_a_pipe_arrives_complete(tmp_path):
    result = simulate(small_scenario(tmp_path, 'return [send(body="AAAA" * 100000)]'))
    assert result.network.by_kind["note"].bytes > 3 * 300_000


@pytest.mark.quick_cases(1)
@pytest.mark.parametrize(
    ("prelude", "consensus", "expected"),
    [
        ('HELLO["format"] = 2', {}, "speaks format 2, but this release of Quorbit speaks format 1"),
        ('HELLO["facts"]["name"] = "pbft"', {}, 'calls itself "pbft", as a built-in protocol does'),
        ('HELLO["facts"]["resilience"] = 4', {}, "`$.facts.resilience`"),
        ('sys.exit("syntax error")', {}, "exited with code 1; its stderr ends: syntax error"),
        ("", {"protocol": "pbft"}, 'is not the protocol of command, which calls itself "small"'),
        ("", {"parameters": {"sise": 2}}, "unknown parameter"),
        ("", {"parameters": {"size": "big"}}, "not text"),
        ("", {"command": ["no-such-program", "small.py"]}, "cannot be started"),
        ("", {"command": ["small.py"]}, 'write "./small.py"'),
        ("", {"command": ["python3", "smal.py"]}, "names no file"),
        ("", {"command": ["./small.py"]}, "chmod +x"),
        ("", {"command": ["./replica"]}, "build the program"),
        ("", {"command": ["python3 small.py"]}, "each argument separately"),
        ("", {"command_files": ["."]}, 'write "./**"'),
        ("", {"command": "python3 small.py"}, "a list of texts"),
        ("", {"command_files": ["*.go"]}, "matches no file"),
    ],
)
def test_a_mistake_at_the_start_names_the_key(tmp_path, prelude, consensus, expected):
    with pytest.raises(ScenarioError) as caught:
        small_scenario(tmp_path, prelude=prelude, consensus=consensus)
    (problem,) = caught.value.problems
    assert "consensus." in problem
    assert expected in problem


def is_running(pid):
    try:
        return Path(f"/proc/{pid}/stat").read_text().rpartition(") ")[2][0] != "Z"
    except OSError:
        return False


@pytest.mark.validate
@pytest.mark.skipif(sys.platform != "linux", reason="reads /proc")
def test_a_stuck_program_and_its_child_end_when_quorbit_is_killed(tmp_path):
    stuck = (
        'os.fork(); open(f"{os.getpid()}.pid", "w").close(); import signal; '
        "signal.signal(signal.SIGTERM, signal.SIG_IGN); time.sleep(600)"
    )
    (tmp_path / "scenario.toml").write_text(small_scenario(tmp_path, stuck).toml())
    command = [sys.executable, "-m", "quorbit", "run", "scenario.toml"]
    environment = os.environ | {"QUORBIT_PATIENCE_S": "600"}
    with subprocess.Popen(command, cwd=tmp_path, env=environment) as quorbit:
        while len(pids := [file.stem for file in tmp_path.glob("*.pid")]) < 2:
            assert quorbit.poll() is None
            time.sleep(0.05)
        assert all(map(is_running, pids))
        quorbit.send_signal(signal.SIGKILL)
    deadline_s = time.monotonic() + 120
    while any(map(is_running, pids)):
        assert time.monotonic() < deadline_s
        time.sleep(0.05)


def repeating(after_ns):
    return f'return [{{"do": "set_timer", "name": "view", "after_ns": {after_ns}}}]'


@pytest.mark.validate
def test_milliseconds_in_after_ns_are_named_at_once(tmp_path, capsys):
    with pytest.raises(ScenarioError, match="are allowed; after_ns is in nanoseconds; QUORBIT_LIMITS=off lifts"):
        simulate(small_scenario(tmp_path, repeating(1000), duration_s=60))
    assert capsys.readouterr().err.count("keeps setting the timer 'view'") == 1


@pytest.mark.validate
@pytest.mark.full
def test_a_short_timer_ends_a_run_only_at_the_stated_limit(tmp_path, capsys, monkeypatch):
    polling = small_scenario(tmp_path, repeating(50_000))
    assert simulate(polling).engine.virtual_s == 3
    assert "keeps setting the timer 'view'" in capsys.readouterr().err
    monkeypatch.setattr("quorbit.virtual.run_limits.MAX_SHORT_TIMERS", 25_000)
    with pytest.raises(ScenarioError, match="would fire 30,000 times"):
        simulate(polling)
    monkeypatch.setenv("QUORBIT_LIMITS", "off")
    assert simulate(polling).engine.virtual_s == 3


@pytest.mark.validate
def test_a_few_short_timers_are_no_mistake(tmp_path, capsys):
    timers = 'return [{"do": "set_timer", "name": "t", "after_ns": 1000}] if count < 8 else [send()]'
    assert simulate(small_scenario(tmp_path, timers)).engine.virtual_s == 3
    assert "timer" not in capsys.readouterr().err


@pytest.mark.validate
@pytest.mark.parametrize(
    ("prelude", "told"),
    [
        ("def say(value):\n    time.sleep(3 if value is HELLO else 0)\n    print(json.dumps(value), flush=True)", True),
        ("time.sleep(1)", False),
    ],
    ids=["has read", "still compiles"],
)
def test_a_silent_program_is_told_to_flush_long_before_its_time_is_up(tmp_path, capsys, monkeypatch, prelude, told):
    monkeypatch.setattr("quorbit.node.external.process.FLUSH_HINT_S", 0.7)
    assert simulate(small_scenario(tmp_path, prelude=prelude)).engine.virtual_s == 3
    assert capsys.readouterr().err.count("it must flush stdout") == told
