"""Suggests a metric for a key that is none."""

import re
from collections.abc import Collection
from difflib import get_close_matches
from typing import Final

_USUAL: Final = (".p50", ".value")
"""Suffixes of the statistics that are suggested first when a user names a metric without a statistic."""
_TYPO: Final = 0.9
"""The likeness from which a key counts as misspelt."""


def hint_for_metric(key: str, known: Collection[str]) -> str:
    is_part_of_one = "." in key and any(key in each for each in known)
    # Other times are spelt much like a guess at propagation, but measure something else.
    if "propagat" in key.lower() and not is_part_of_one and not get_close_matches(key, known, 1, _TYPO):
        return _hint_for_propagation(key, known)
    near = sorted((each for each in known if key in each), key=lambda each: not each.endswith(_USUAL))
    near = near or get_close_matches(key, known, 1)
    return f"did you mean {near[0]}?" if near else "quorbit schema result lists them"


def _hint_for_propagation(key: str, known: Collection[str]) -> str:
    name, _, statistic = key.rpartition(".")
    if f"propagation.t50_ms.{statistic}" not in known:
        name, statistic = key, "p50"
    written = re.search(r"90|99|100", name)
    percent = written[0] if written else "50"
    meant = f"propagation.t{percent}_ms.{statistic}"
    return f"did you mean {meant}, from the time until {percent} % of the replicas have a block?"
