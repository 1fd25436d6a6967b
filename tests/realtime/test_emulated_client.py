"""The client that docs/real-software.md gives people to begin with: it runs as it is shown."""

import re
from pathlib import Path

import pytest

from quorbit.cli import main
from tests.realtime.emulations import need_isolation

pytestmark = [pytest.mark.validate, pytest.mark.realtime]
PAGE = Path(__file__).parents[2] / "docs/real-software.md"


def test_the_client_that_is_shown_tells_of_blocks(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    need_isolation()
    monkeypatch.chdir(tmp_path)
    for language, name in (("python", "client.py"), ("toml", "client.toml")):
        shown = re.search(rf"^```{language}\n(.*?)^```$", PAGE.read_text("utf-8"), re.DOTALL | re.MULTILINE)
        assert shown is not None
        Path(name).write_text(shown[1], encoding="utf-8")
    assert main(["emulate", "client.toml", "--set", "duration_s=4", "--set", "mqtt.lateness_budget_ms=1000"]) == 0
    printed = capsys.readouterr().out
    assert re.search(r"^Heard after \d", printed, re.MULTILINE)
    # A busy machine adds to the heard times, so the page's range is compared with the column of the network's delays.
    delays_ms = [float(each) for each in re.findall(r"^ sat/\S+ +sat/\S+ +([\d.]+) +[\d.,]+ *$", printed, re.M)]
    (shown_ms,) = re.findall(r"^Heard after (\d+) to (\d+) ms$", PAGE.read_text("utf-8"), re.MULTILINE)
    assert list(map(int, shown_ms)) == pytest.approx([min(delays_ms), max(delays_ms)], abs=2)
