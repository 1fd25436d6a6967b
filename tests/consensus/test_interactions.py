"""One text for each protocol that shows how its replicas act on each other, kept true by playing it.

`QUORBIT_REWRITE=1 pytest tests/consensus/test_interactions.py` writes down what happens now. Commit a change of
these texts only if you understand it.
"""

import os
from pathlib import Path

import pytest

from quorbit.node.protocol_registry import PROTOCOLS, load_protocol
from tests.consensus.interaction import COLUMNS, played

SCRIPTS = Path(__file__).parent / "interactions"
REWRITE = bool(os.environ.get("QUORBIT_REWRITE"))


@pytest.mark.parametrize("name", PROTOCOLS)
def test_replicas_do_what_the_script_says(name: str) -> None:
    script = SCRIPTS / f"{name}.txt"
    text = script.read_text(encoding="utf-8")
    now = played(text, load_protocol(name))
    if REWRITE:
        script.write_text(now, encoding="utf-8")
        text = now
    assert text == now
    assert max(map(len, text.splitlines())) <= COLUMNS


def test_there_is_a_script_for_each_protocol_and_no_other() -> None:
    assert {path.stem for path in SCRIPTS.iterdir()} == set(PROTOCOLS)


def test_a_change_is_noticed() -> None:
    text = (SCRIPTS / "pbft.txt").read_text(encoding="utf-8")
    assert played(text, load_protocol("pbft")) != played(text, load_protocol("tendermint"))
