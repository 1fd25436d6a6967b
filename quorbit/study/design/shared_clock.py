"""Gives all variants of a study on node processes the same clock."""

from collections.abc import Mapping

from quorbit.launch.clock_choice import with_chosen_clock
from quorbit.scenario import Scenario
from quorbit.study.design.factors import join_words


def with_shared_clock(variants: Mapping[str, Scenario]) -> dict[str, Scenario]:
    """Return the variants as nodes run them. Raises ValueError if their clocks would decide the comparison."""
    chosen = {name: with_chosen_clock(each) for name, each in variants.items()}
    examples = {each.mqtt.clock: name for name, each in reversed(chosen.items())}
    if len(examples) > 1:
        found = join_words([f'{clock} in "{name}"' for clock, name in reversed(examples.items())])
        raise ValueError(f"all variants must share one clock, but it is {found}; choose one with --set mqtt.clock=…")
    scales = {each.mqtt.time_scale or 1.0 for each in chosen.values()}
    if "wall" in examples and (len(scales) > 1 or "auto" in scales):
        why = "under the wall clock, the time scale changes the result"
        raise ValueError(f"{why}; give all variants the same number, as in --set mqtt.time_scale=1")
    return chosen
