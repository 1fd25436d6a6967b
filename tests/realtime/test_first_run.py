"""The runs on nodes that the README and the manual show."""

import re
from pathlib import Path

import pytest

from quorbit.cli import main
from quorbit.launch.supported_on_nodes import needs_stepping
from quorbit.result.model import Result
from quorbit.scenario import load_scenario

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


@pytest.mark.parametrize("example", ["small_pbft", "large_blocks"])
def test_the_manuals_way_to_real_time_leads_there_and_keeps_the_transport(example):
    section = (ROOT / "docs/real-nodes.md").read_text("utf-8").partition("## Choosing a clock")[2]
    settings = re.search(r"--set ([^`\n]+)", section)[1].split()
    written, advised = load_scenario(example), load_scenario(example, settings)
    assert needs_stepping(written) is not None
    assert needs_stepping(advised) is None
    assert advised.network.transport.kind == written.network.transport.kind == "tcp"
