"""The search for habits that stop a protocol, and what becomes of the ones that it finds."""

import json
import tomllib
from pathlib import Path
from typing import Any

import pytest

from quorbit.cli import main
from quorbit.consensus.byzantine.message_assembler import Habit
from quorbit.fuzz import campaign as campaign_module
from quorbit.fuzz.search import Search, Stall, play_search
from quorbit.fuzz.trial import attempt

NAME = "tests.fuzz.mutants:SecretiveStreamlet"
STOPPED: dict[str, Any] = {
    "title": "what the search with seed 0 found, made small",
    "seed": 39389369,
    "duration_s": 6.0,
    "consensus": {"protocol": NAME, "delta_ms": 50.0},
    "committee": [{"on": "laboratory", "count": 4}],
    "network": {"model": "fixed", "delay_ms": 2.0},
    "workload": {"transactions_per_s": 0},
    "compute": {"signatures": "modelled", "sign_us": 0, "verify_us": 0},
    "fault": [
        {
            "kind": "byzantine",
            "behaviour": "assembler",
            "target": ["replica/1"],
            "window_s": [0.0],
            "habits": ["Proposal to=one coins=65120 manners=7472"],
        },
        {"kind": "slow", "target": ["link/lab/0~lab/2"], "window_s": [0.0], "delay_ms": 38.0},
    ],
    "expect": {"progress_after_s": 1.5},
}


@pytest.mark.validate
def test_one_habit_stops_a_protocol_that_a_silent_replica_does_not() -> None:
    assert "recovery" in attempt(STOPPED).failed
    silent = {"kind": "byzantine", "behaviour": "silent", "target": ["replica/1"], "window_s": [0.0]}
    assert not attempt(STOPPED | {"fault": [silent, *STOPPED["fault"][1:]]}).failed
    assert not attempt(STOPPED | {"consensus": {"protocol": "streamlet", "delta_ms": 50.0}}).failed


@pytest.mark.validate
def test_a_search_is_the_same_each_time() -> None:
    first, again = (play_search("jolteon", 1, 0, 16) for _ in range(2))
    assert first == again
    assert (first.runs, first.failures) == (16, {})


@pytest.mark.validate
def test_a_protocol_that_raises_does_not_end_the_search() -> None:
    found = play_search("tests.fuzz.mutants:SurprisedTendermint", 0, 0, 40)
    assert found.runs
    assert all(stop.trial.failed == ("error: ProtocolError",) for stop in found.failures.values())


@pytest.mark.validate
def test_the_search_finds_it() -> None:
    assert any(play_search(NAME, seed, 0, 300).failures for seed in range(4))


def test_a_habit_reads_as_it_is_written() -> None:
    for text in ("Timeout", "Timeout to=leader late=0.5 copies=100 invents=true coins=7 manners=9"):
        assert str(Habit.read(text)) == text
    for wrong in ("Timeout late", "Timeout to=nobody", "Timeout colour=3", "Timeout late=-1", "Timeout copies=9999"):
        with pytest.raises(ValueError, match=r"."):
            Habit.read(wrong)


@pytest.mark.validate
def test_the_campaign_writes_down_what_the_search_has_found(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    found = Search(1, failures={0: Stall(STOPPED, attempt(STOPPED))})

    def tasks(campaign: campaign_module.Campaign, *_: object) -> Any:
        yield campaign_module.Task("search", campaign.search.add, _same, (found,))

    monkeypatch.setattr(campaign_module, "_interleave_tasks", tasks)
    assert main(["fuzz", NAME, "--out", str(tmp_path), "--json"]) == 1
    failure = json.loads(capsys.readouterr().out)["failure"]
    assert tomllib.loads(Path(failure["scenario"]).read_text())["fault"][0]["habits"]
    assert main(["run", failure["scenario"], "--out", str(tmp_path / "again")]) == 1


def _same(found: Search) -> Search:
    return found
