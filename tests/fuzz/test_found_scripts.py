"""Step scripts with which the fuzzer once made a built-in protocol or a check fail."""

from pathlib import Path

import pytest

from quorbit.cli import main
from quorbit.fuzz.steps import run

FOUND = Path(__file__).with_name("found")


@pytest.mark.parametrize("name", sorted(file.name.removesuffix(".steps.toml") for file in FOUND.iterdir()))
def test_the_script_passes(name, capsys):
    assert main(["run", str(FOUND / f"{name}.steps.toml")]) == 0, capsys.readouterr().out


@pytest.mark.parametrize("delay_deltas", [0.52, 0.99])
def test_equivocation_does_not_stall_mysticeti_at_other_delays(delay_deltas, monkeypatch, capsys):
    monkeypatch.setattr(run, "DELAY_NS", round(delay_deltas * run.DELTA_NS))
    assert main(["run", str(FOUND / "equivocation_in_every_round.steps.toml")]) == 0
    assert "all honest replicas commit again" in capsys.readouterr().out
