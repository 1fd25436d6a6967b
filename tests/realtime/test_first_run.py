"""The runs on nodes that the README and the manual show."""

import re
from pathlib import Path

import pytest

from quorbit.cli import main
from quorbit.launch.supported_on_nodes import needs_stepping
from quorbit.result.model import Result
from quorbit.scenario import load_scenario

ROOT = Path(__file__).parents[2]
PAGE = ROOT / "docs/real-nodes.md"


def first_run_in_real_time():
    """Return the words of that command, and the line that the page shows of its output."""
    found = re.search(r"^quorbit (run .*--time-scale.*)\n```\n\n```text\n(.*)", PAGE.read_text("utf-8"), re.MULTILINE)
    return found[1].split(), found[2]


@pytest.mark.realtime
@pytest.mark.validate
def test_the_first_run_on_nodes_is_valid_with_the_broker_of_a_plain_install(tmp_path, capsys):
    command, shown = first_run_in_real_time()
    assert main([*command, "--broker=amqtt", f"--out={tmp_path}"]) == 0
    result = Result.read(tmp_path)
    assert (result.invalid, result.scenario.mqtt.clock, result.consensus.committed_blocks) == (None, "model", 4)
    assert not result.warnings
    assert shown in " ".join(capsys.readouterr().out.split())


def test_the_manuals_way_to_real_time_leads_there_and_keeps_the_transport():
    advice = PAGE.read_text("utf-8").partition("Counting blocks in real time")[2]
    settings = re.search(r"--set ([^`\n]+)", advice)[1].split()
    written, advised = load_scenario("large_blocks"), load_scenario("large_blocks", settings)
    assert needs_stepping(written) is not None
    assert needs_stepping(advised) is None
    assert advised.network.transport.kind == written.network.transport.kind == "tcp"
