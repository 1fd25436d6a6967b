"""The live view: only its owner can read it, it shows what the run has done, and the run does not notice."""

import json
import os
import signal
from base64 import b64decode
from collections.abc import Iterator
from http.client import HTTPConnection, HTTPResponse
from pathlib import Path
from threading import Thread
from typing import Any
from urllib.parse import urlsplit

import numpy as np
import pytest

from quorbit import load_scenario, simulate
from quorbit.cli import main
from quorbit.consensus.messages import GENESIS
from quorbit.report.globe import live
from quorbit.report.globe.live import LiveView
from quorbit.result.outcome import unsent_blocks
from quorbit.virtual.event_loop import Progress
from quorbit.world.build import World, build_world
from tests.measure.test_metrics import Story
from tests.report.columns import unpack


@pytest.fixture
def world() -> World:
    return build_world(load_scenario("smoke", ["duration_s=3"]))


@pytest.fixture
def view(world: World) -> Iterator[LiveView]:
    with LiveView(world) as view:
        yield view


def ask(address: str, path: str | None = None, **headers: str) -> HTTPResponse:
    """The answer of a live view, whose body may still go on."""
    parts = urlsplit(address)
    connection = HTTPConnection(parts.netloc, timeout=60)
    connection.request("GET", parts.path if path is None else path, headers=headers)
    return connection.getresponse()


def scenes(answer: HTTPResponse) -> Iterator[dict[str, Any]]:
    """The scenes of a stream of events, until it ends."""
    for line in answer:
        if line.startswith(b"data: "):
            yield json.loads(line.removeprefix(b"data: "))


def test_nobody_else_reads_it(view: LiveView, world: World) -> None:
    parts = urlsplit(view.address)
    with LiveView(world) as other:
        assert urlsplit(other.address).path != parts.path
    assert len(parts.path) > 20
    for path in ("/", "/scenes", parts.path[:-1], parts.path.swapcase(), f"{parts.path}result.json"):
        assert ask(view.address, path).status == 404
    for host in ("localhost", f"evil.example:{parts.port}", "127.0.0.1"):
        for path in (parts.path, f"{parts.path}scenes"):
            assert ask(view.address, path, Host=host).status == 403
    with pytest.raises(ConnectionRefusedError):  # another address of this machine
        ask(f"http://127.0.0.2:{parts.port}{parts.path}")
    stream = ask(f"{view.address}scenes")
    assert stream.status == 200
    assert stream.getheader("Access-Control-Allow-Origin") is None
    assert stream.getheader("Cross-Origin-Resource-Policy") == "same-origin"


def test_it_shows_the_run_grow_and_the_run_does_not_notice(
    view: LiveView, world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("quorbit.virtual.event_loop._SLICE", 100)
    monkeypatch.setattr(live, "LEAST_PAUSE_S", 0.0)
    monkeypatch.setattr(live, "PAUSES", 0)
    found: list[dict[str, Any]] = []
    reader = Thread(target=lambda: found.extend(scenes(ask(f"{view.address}scenes"))))
    reader.start()

    def show(progress: Progress) -> None:
        before = view.scenes
        while progress.watch.block_log.blocks and view.scenes == before:  # the reader may be slow to ask for the next
            if view.wants_scene():
                view.show(progress.watch.block_log, progress.watch.recorder.disturbances)

    result = simulate(world.scenario, sky=world, progress=show)
    view.finish(result)
    reader.join()
    assert result.digest == simulate(world.scenario).digest
    *early, last = found
    assert [scene["over"] for scene in found] == [False] * len(early) + [True]
    blocks = [scene["manifest"]["columns"]["height"]["shape"][0] for scene in found]
    assert blocks == sorted(blocks)
    assert 1 <= blocks[0] < blocks[-1] == result.blocks.num_rows
    # What an early scene says of its first block stays true.
    for name in ("held_ms", "committed_ms"):
        then, now = (
            unpack(scene["manifest"]["columns"], b64decode(scene["columns"]), name)[0] for scene in (early[-1], last)
        )
        np.testing.assert_allclose(then, now, rtol=1e-3)


@pytest.mark.parametrize(
    "settings",
    [
        ["consensus.protocol=tendermint", "fault=[{kind='byzantine', behaviour='silent_leader', target='replica/1'}]"],
        [
            "consensus={protocol='longest_chain', parameters={block_interval_s=0.1, confirmations=2}}",
            "fault=[{kind='partition', target=['replica/0', 'replica/1'], window_s=[0.5, 2.5]}]",
        ],
    ],
    ids=["sent to nobody", "reversed"],
)
def test_the_last_snapshot_has_the_fates_of_the_result(settings: list[str]) -> None:
    cheap = ["duration_s=4", "network.model=latency", "compute.signatures=modelled"]
    world, reports = build_world(load_scenario("smoke", [*settings, *cheap])), []
    result = simulate(world.scenario, sky=world, progress=reports.append)
    assert result.consensus.reversed_blocks or unsent_blocks(result.blocks, None).any()
    with LiveView(world) as view:
        seen = view._seen(reports[-1].watch.block_log, [])
    for fate in ("final", "stale"):
        assert seen.blocks[fate].to_pylist() == result.blocks[fate].to_pylist()


def test_blocks_stay_final_below_one_that_its_node_has_yet_to_report() -> None:
    story = Story()
    first = story.proposed(10, by=0, parent=GENESIS)
    third = story.proposed(30, by=2, parent=Story().proposed(20, by=1, parent=first))
    story.committed(first, {0: 40})
    story.committed(third, {0: 50})
    final, stale = live._final_and_stale(story.block_log, mined=False)
    assert (final.tolist(), stale.tolist()) == ([True, True], [False, False])


@pytest.mark.validate
def test_a_snapshot_has_the_epochs_that_have_begun() -> None:
    settings = ["duration_s=2.9", "committee.0.count=12", "consensus.epochs={length_s=1, count=4, lead_s=0.3}"]
    world, reports = build_world(load_scenario("smoke", [*settings, "compute.signatures=modelled"])), []
    result = simulate(world.scenario, sky=world, progress=reports.append)
    with LiveView(world) as view:
        seen = view._seen(reports[-1].watch.block_log, [])
    assert seen.epochs_s == [epoch.began_s for epoch in result.epochs.schedule]


@pytest.mark.validate
def test_a_run_leaves_its_report_and_ctrl_c_keeps_what_was_measured(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr("webbrowser.open", lambda address: False)
    monkeypatch.setattr("quorbit.virtual.event_loop._SLICE", 100)
    monkeypatch.setattr(LiveView, "wants_scene", lambda view: os.kill(os.getpid(), signal.SIGINT))
    assert main(["run", "smoke", "--live", "--out", str(tmp_path)]) == 130
    assert json.loads((tmp_path / "result.json").read_text())["partial"] is True
    assert "<html" in (tmp_path / "report.html").read_text()
    assert "live at http://127.0.0.1:" in capsys.readouterr().err


def test_a_laboratory_has_no_globe_to_watch(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    scenario = tmp_path / "four.toml"
    scenario.write_text('committee = [{on = "laboratory", count = 4}]\nnetwork = {model = "fixed", delay_ms = 10}\n')
    assert main(["run", str(scenario), "--live", "--out", str(tmp_path / "run")]) == 2
    assert "no globe" in capsys.readouterr().err
