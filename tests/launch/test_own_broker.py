"""Runs on a Mosquitto whose owner has limited it. Each either works, or names the setting."""

import json
from contextlib import ExitStack
from pathlib import Path

import pytest

from quorbit.cli import main
from quorbit.launch.brokers import LOOPBACK, Mosquitto, free_port
from quorbit.launch.cleanup import CleanupProcess
from tests.launch.hidden_mistakes import SCENARIO

pytestmark = [pytest.mark.validate, pytest.mark.skipif(not Mosquitto().available(), reason=Mosquitto.hint)]

FOLDER = json.dumps(str(Path(__file__).parent))
BULKY = ("consensus.protocol=hidden_mistakes:Bulky", f"consensus.protocol_folder={FOLDER}")


@pytest.fixture
def run_with(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("four.toml").write_text(SCENARIO)

    def run(setting, clock, *changes, topics="#"):
        port = free_port()
        Path("acl").write_text(f"topic readwrite {topics}\n")
        lines = (f"listener {port} {LOOPBACK}", "allow_anonymous true", "user root", f"acl_file {tmp_path}/acl")
        Path("conf").write_text("\n".join((*lines, setting, "")))
        cleanup = stack.enter_context(CleanupProcess.start(tmp_path / "broker"))
        cleanup.keep_running([Mosquitto()._binary(), "-c", str(tmp_path / "conf")])
        on_nodes = ("--bus", "mqtt", "--processes", "1", "--broker", f"mqtt://{LOOPBACK}:{port}", "--clock", clock)
        return main(["run", "four.toml", *on_nodes, "--set", "duration_s=2", *changes])

    with ExitStack() as stack:
        yield run


@pytest.mark.parametrize("setting", ["max_keepalive 60", "message_size_limit 131072", "max_packet_size 8000"])
@pytest.mark.ci_cases("max_packet_size*")
def test_a_stepped_run_keeps_to_the_limits(setting, run_with):
    assert run_with(setting, "stepped", *BULKY) == 0


@pytest.mark.parametrize("clock", ["stepped", "model"])
@pytest.mark.parametrize("topics", ["sensors/#", "quorbit/+/config/#"], ids=["others", "launcher"])
@pytest.mark.ci_cases("others-stepped", "launcher-model")
def test_missing_permissions_are_named(topics, clock, run_with, capsys):
    assert run_with("", clock, topics=topics) == 1
    assert "read and write quorbit/#" in capsys.readouterr().err


@pytest.mark.parametrize(
    ("setting", "clock"),
    [
        ("message_size_limit 100", "stepped"),
        ("message_size_limit 131072", "model"),
        ("max_packet_size 131072", "model"),
    ],
)
@pytest.mark.ci_cases("message_size_limit*")
def test_a_size_limit_that_stops_the_run_is_named(setting, clock, run_with, capsys):
    assert run_with(setting, clock, *BULKY, "duration_s=120") == 1
    assert setting.split()[0] in capsys.readouterr().err


def test_a_loss_just_before_the_end_is_not_blamed_on_lateness(run_with, capsys):
    assert run_with("message_size_limit 131072", "model", *BULKY, "duration_s=3.5") == 1
    assert "message_size_limit" in capsys.readouterr().err
