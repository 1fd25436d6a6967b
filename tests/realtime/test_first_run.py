"""The run on nodes with which the README and the manual begin."""

import re
from pathlib import Path

import pytest

from quorbit.cli import main
from quorbit.result.model import Result

ROOT = Path(__file__).parents[2]


def first_run_on_nodes(page):
    return re.search(r"^quorbit (run .*--bus mqtt[^#\n]*)", (ROOT / page).read_text("utf-8"), re.MULTILINE)[1].split()


@pytest.mark.realtime
@pytest.mark.validate
def test_the_first_run_on_nodes_is_valid_with_the_broker_of_a_plain_install(tmp_path, capsys):
    command = first_run_on_nodes("docs/real-nodes.md")
    assert main([*command, "--broker=amqtt", f"--out={tmp_path}"]) == 0
    result = Result.read(tmp_path)
    assert (result.invalid, result.scenario.mqtt.clock, result.consensus.committed_blocks) == (None, "model", 5)
    assert not result.warnings
    shown = re.search(r"^```text\n(.*)$", (ROOT / "docs/real-nodes.md").read_text("utf-8"), re.MULTILINE)[1]
    assert shown in " ".join(capsys.readouterr().out.split())
