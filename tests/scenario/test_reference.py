"""The reference explains every key by whole sentences, each of which can be read alone."""

import re
from collections.abc import Iterator
from typing import Any

from quorbit.scenario.reference import scenario_schema

CONDITION = re.compile(r'^\w+ = "\w+"( or "\w+")?: ')


def meanings(schema: dict[str, Any]) -> Iterator[tuple[str, str]]:
    for name, table in {"Scenario": schema, **schema["$defs"]}.items():
        for key, entry in table["properties"].items():
            yield f"{name}.{key}", entry["description"].replace("\n", " ")


def broken(text: str) -> bool:
    """Whether a text, less what it holds for, begins in mid-sentence or has no end."""
    rest = CONDITION.sub("", text)
    return not (rest[:1].isupper() and rest.endswith("."))


def test_every_key_is_explained_by_whole_sentences() -> None:
    assert [name for name, text in meanings(scenario_schema()) if broken(text)] == []


def test_a_sentence_that_goes_on_elsewhere_is_seen() -> None:
    assert broken("and of asking.")
    assert broken('model = "internet": smaller messages do not wait,')
    assert not broken('model = "internet": Extra delay in ms.')
