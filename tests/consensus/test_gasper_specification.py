"""Ethereum's executable specification gives the answers that the traces of Gasper's fork choice hold."""

import subprocess
from pathlib import Path

import pytest

ORACLE = Path(__file__).with_name("gasper_oracle")
ENVIRONMENT = Path(__file__).parents[2] / "build/specification"


@pytest.mark.validate
@pytest.mark.full
@pytest.mark.parametrize("trace", sorted(ORACLE.glob("traces/*.jsonl")), ids=lambda trace: trace.stem)
def test_the_specification_agrees(trace):
    if not (ENVIRONMENT / "ready").exists():
        pytest.skip("`make specification` installs the specification")
    assert subprocess.call([ENVIRONMENT / "bin/python", ORACLE / "specification.py", trace]) == 0
