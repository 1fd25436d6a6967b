"""Step scripts with which the fuzzer once made a built-in protocol or a check fail."""

from pathlib import Path

import pytest

from quorbit.cli import main
from quorbit.fuzz.steps import run

FOUND = Path(__file__).with_name("found")


@pytest.mark.parametrize("name", sorted(file.name.removesuffix(".steps.toml") for file in FOUND.iterdir()))
def test_the_script_passes(name, capsys):
    assert main(["run", str(FOUND / f"{name}.steps.toml")]) == 0, capsys.readouterr().out


@pytest.mark.parametrize(("delay_deltas", "stalls"), [(0.713, True), (0.5, False)])
def test_equivocation_stalls_mysticeti_if_delays_are_close_to_delta(delay_deltas, stalls, monkeypatch, capsys):
    """A known limit, which docs/protocols.md describes."""
    monkeypatch.setattr(run, "DELAY_NS", round(delay_deltas * run.DELTA_NS))
    code = main(["run", str(FOUND.with_name("equivocation_in_every_round.steps.toml"))])
    assert (code != 0) == stalls
    assert ("commit no more new blocks" in capsys.readouterr().out) == stalls
