"""Nodes in real time run code that writes a file only once."""

from pathlib import Path

import pytest

from tests.releases.played_commands import play
from tests.virtual.test_unasked_runs import APPEND, RUN, SCENARIO, read_heights, write_protocol

pytestmark = [pytest.mark.validate, pytest.mark.realtime, pytest.mark.tolerant]


def test_no_trial_chooses_the_time_scale_of_code_that_writes(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("out").mkdir()
    Path("lab.toml").write_text(SCENARIO)
    write_protocol(APPEND)
    _, out, err = play(f"{RUN} --bus mqtt --time-scale auto")  # a busy machine may make the run invalid
    assert "time scale 1, without a trial run" in out + err
    assert len(read_heights()) == len(set(read_heights())) > 0
