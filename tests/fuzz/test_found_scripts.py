"""Step scripts with which the fuzzer once made a built-in protocol or a check fail."""

from pathlib import Path

import pytest

from quorbit.cli import main

FOUND = Path(__file__).with_name("found")


@pytest.mark.parametrize("name", sorted(file.name.removesuffix(".steps.toml") for file in FOUND.iterdir()))
def test_the_script_passes(name, capsys):
    assert main(["run", str(FOUND / f"{name}.steps.toml")]) == 0, capsys.readouterr().out
