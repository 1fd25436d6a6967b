"""Files that a scenario names are read once for a run, however many ask for them, and again once they have changed."""

import os
from collections import Counter
from pathlib import Path
from typing import Any

import pytest

from quorbit.scenario import ScenarioError
from quorbit.virtual.simulation import simulate
from tests.ideal import make_scenario

ISS = (
    "1 25544U 98067A   08264.51782528 -.00002182  00000-0 -11606-4 0  2927",
    "2 25544  51.6416 247.4627 0006703 130.5360 325.0288 15.72125391563537",
)


@pytest.fixture
def opened(monkeypatch: pytest.MonkeyPatch) -> Counter[str]:
    """How often each file has been opened, by name."""
    counts: Counter[str] = Counter()
    really = Path.open

    def count(self: Path, *args: Any, **keys: Any) -> Any:
        counts[self.name] += 1
        return really(self, *args, **keys)

    monkeypatch.setattr(Path, "open", count)
    return counts


def tables(folder: Path) -> dict[str, Any]:
    return {
        "duration_s": 1,
        "consensus": {"protocol": "pbft", "parameters": {"block_interval_ms": 100}},
        "committee": [{"on": "iss", "count": 1}],
        "shell": [{"name": "iss", "pattern": "elements", "file": str(folder / "iss.tle")}],
        "client": [{"at": "sat/iss/25544", "trace": str(folder / "trace.csv")}],
    }


def test_a_run_reads_each_file_once(tmp_path: Path, opened: Counter[str]) -> None:
    (tmp_path / "iss.tle").write_text("\n".join(ISS))
    (tmp_path / "trace.csv").write_text("at_s,bytes\n0.1,200\n0.2,300\n")
    opened.clear()
    simulate(make_scenario(tables(tmp_path)))
    assert opened["iss.tle"] == 1
    assert opened["trace.csv"] == 1


def test_a_file_that_has_changed_is_read_again(tmp_path: Path, opened: Counter[str]) -> None:
    """Also if it is as long as before: its time tells."""
    file = tmp_path / "trace.csv"
    (tmp_path / "iss.tle").write_text("\n".join(ISS))
    file.write_text("at_s,bytes\n0.1,200\n")
    make_scenario(tables(tmp_path))
    file.write_text("at_s,bytes\n-.1,200\n")
    os.utime(file, ns=(1, 1))
    with pytest.raises(ScenarioError, match="must be seconds from the start, 0 or more"):
        make_scenario(tables(tmp_path))
