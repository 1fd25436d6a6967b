"""Repetitions: the same scenario with everything drawn anew that it leaves to chance.

A new seed alone moves transactions, by nanoseconds. What decides a measurement is when the run starts, which satellites
vote and who leads first, so these are drawn as well. The draws depend on the study's seed, on the number of the
repetition and on what is drawn, and never on the variant, so that variants can be compared pair by pair.
"""

from __future__ import annotations

from collections.abc import Iterable
from datetime import datetime, timedelta
from typing import Final

from quorbit.node.random_streams import python_random
from quorbit.scenario import Scenario, Walker

DAY_S: Final = 86_400
MOST: Final = 2**16
"""Numbers of places and of leaders are drawn below this; they count past the last to the first."""
OVER: Final = {"start": "the start time", "places": "the placement", "leader": "the first leader", "chance": "the seed"}
"""What repetitions can vary, by its name in `--over`, and its name in sentences."""


def check_over(names: Iterable[str]) -> None:
    """Raise ValueError with a sentence for what repetitions cannot vary."""
    for name in names:
        if name not in OVER:
            raise ValueError(f"{name}: must be some of {', '.join(OVER)}")


def with_epochs(scenario: Scenario, start: datetime | None) -> Scenario:
    """Set the epoch of each Walker shell that has none to `start`, so that a later start moves its satellites."""
    shells = tuple(
        shell.model_copy(update={"epoch": start}) if isinstance(shell, Walker) and shell.epoch is None else shell
        for shell in scenario.shell
    )
    return scenario.model_copy(update={"shell": shells})


def repetition(scenario: Scenario, number: int, start: datetime | None, over: tuple[str, ...], seed: int) -> Scenario:
    """Repetition `number` of a scenario in the study of that seed, varying what `over` names.

    `start` is when the scenario starts: element sets decide it where the file leaves it open. It is None, and stays so,
    where nothing flies.
    """

    def draw(what: str, below: int) -> int:
        return python_random(seed, f"repetition/{number}/{what}").randrange(below)

    changes: dict[str, object] = {}
    if "start" in over and start is not None:
        changes["start"] = start + timedelta(seconds=draw("start", DAY_S))
    if "leader" in over:
        changes["consensus"] = scenario.consensus.model_copy(update={"first_leader": draw("leader", MOST)})
    if "chance" in over:
        changes["seed"] = draw("chance", 2**31)
    committee = []
    for place, block in enumerate(scenario.committee):
        offset = block.offset
        if block.select == "random" and offset is None:
            offset = scenario.seed  # a new seed must not move them unless places are to vary
        if "places" in over and block.select in ("spread", "random"):
            offset = draw(f"places/{place}", MOST)
        committee.append(block.model_copy(update={"offset": offset}))
    return scenario.model_copy(update={**changes, "committee": tuple(committee)})
