"""Creates the repetitions of a scenario by drawing its random inputs anew.

A new seed alone changes little except the timing of transactions. Results depend more on the start time, the placement
of replicas and the first leader, so these are drawn too. Each draw depends only on the study's seed, the repetition's
number and the input's name. All variants therefore get the same draws, which allows paired comparisons. Only the
first leader also depends on the committee, since each replica gets its turn.
"""

from collections.abc import Iterable
from copy import replace
from datetime import datetime, timedelta
from typing import Any, Final

from quorbit.consensus.types import GOLDEN
from quorbit.node.random_streams import python_random
from quorbit.scenario import Fault, Scenario, Walker
from quorbit.scenario.dishes import SLOT_S, list_dish_faults
from quorbit.scenario.files.booking_files import read_bookings
from quorbit.scenario.merge.derived_delta import with_open_delta
from quorbit.scenario.merge.key_sources import is_default, with_drawn_leader
from quorbit.scenario.merge.origin import DISH_PHASE
from quorbit.scenario.name_lookup import DRAWN, LABORATORY, Places

DAY_S: Final = 86_400
YEAR_DAYS: Final = 365
MOST: Final = 2**16
"""The upper limit for a randomly drawn placement offset or first leader. A drawn value is later reduced modulo the
number of actual choices."""
OVER: Final = {"start": "the start time", "places": "the placement", "leader": "the first leader", "chance": "the seed"}
"""The inputs that differ between repetitions by default. Each name for `--over` maps to its wording in sentences."""
CAN_VARY: Final = {**OVER, "season": "the day of the year"}
"""All inputs that `--over` can vary. The season is not varied by default, because orbital element sets are accurate
only for days."""


def check_over(names: Iterable[str]) -> None:
    """Raise ValueError unless all `names` are inputs that a study can randomise, such as "start" or "leader"."""
    for name in names:
        if name not in CAN_VARY:
            raise ValueError(f"{name}: must be some of {', '.join(CAN_VARY)}")


def with_epochs(scenario: Scenario, start: datetime | None) -> Scenario:
    """Return a copy of the scenario with the satellites' initial positions pinned to the time `start`.

    If a repetition then starts later, the satellites have moved on. Only Walker shells that do not set their own
    reference time (`epoch`) are changed. Bookings in seconds are pinned too, because they follow the satellites.
    """
    shells: tuple[Any, ...] = tuple(
        replace(shell, epoch=start) if isinstance(shell, Walker) and shell.epoch is None else shell
        for shell in scenario.shell
    )
    network = scenario.network
    if network.bookings is not None and network.bookings_start is None and not read_bookings(network.bookings).absolute:
        network = replace(network, bookings_start=start)
    return replace(scenario, shell=shells, network=network)


def _draw_first_leader(committee: Places, number: int, seed: int) -> int:
    """Draw `first_leader` without replacement: each round of n repetitions takes all n leaders, in a random order.

    With unequal stakes, it takes a leader from each n-th of the stake. Otherwise the value is as random as possible,
    because it also decides the later leaders wherever they are drawn.
    """
    count = committee.replicas
    deal, place = divmod(number - 1, count)
    stratum = python_random(seed, f"leaders/{deal}").sample(range(count), count)[place]
    rng = python_random(seed, f"repetition/{number}/leader")
    if not committee.weighted:
        return rng.randrange(stratum, max(MOST, count), count)
    while True:  # n draws on average; any 4 n values in a row reach all strata
        first = rng.randrange(max(MOST, 4 * count))
        if (first * GOLDEN % 2**64) * count >> 64 == stratum:  # its place in the stake, as in `round_robin`
            return first


def _with_dish_phase(scenario: Scenario, offset_s: float) -> Scenario:
    """Shift the dishes' pauses, unless the user has. In step with a chain's slots, they always miss or always hit."""
    stations = [(station.name, station.dish) for station in scenario.ground_station]
    pauses = list(map(Fault.model_validate, list_dish_faults(stations, offset_s)))
    if not pauses or not is_default(scenario, DISH_PHASE):
        return scenario
    network = replace(scenario.network, reconfiguration_offset_s=offset_s)
    own = (fault for fault in scenario.fault if not fault.of_dish)
    return replace(scenario, network=network, fault=(*own, *pauses))


def repetition(scenario: Scenario, number: int, start: datetime | None, over: tuple[str, ...], seed: int) -> Scenario:
    """Return a randomised copy of `scenario` for repetition `number` of a study.

    `over` names the inputs to randomise, such as "start" or "leader", and `seed` is the study's random seed. `start` is
    the scenario's original start time, or None if it has no satellites.
    """
    # `start` is the resolved start time, which may come from the scenario's element sets.

    def draw(what: str, below: int) -> int:
        return python_random(seed, f"repetition/{number}/{what}").randrange(below)

    scenario = with_open_delta(scenario)
    changes: dict[str, Any] = {}
    if "season" in over and start is not None:
        changes["start"] = start = start + timedelta(days=draw("season", YEAR_DAYS))
    if "start" in over and start is not None:
        changes["start"] = start + timedelta(seconds=draw("start", DAY_S))
        scenario = _with_dish_phase(scenario, draw("dish", round(1e3 * SLOT_S)) / 1e3)
    if "leader" in over:
        scenario = with_drawn_leader(scenario, _draw_first_leader(Places(scenario), number, seed))
    if "chance" in over:
        changes["seed"] = draw("chance", 2**31)
    committee = []
    for place, block in enumerate(scenario.committee):
        offset = block.offset
        if block.select in DRAWN and offset is None:
            offset = scenario.seed  # keep the placement under a new seed, unless `over` varies it
        if "places" in over and block.select in ("spread", *DRAWN) and block.on != LABORATORY:
            offset = draw(f"places/{place}", MOST)
        committee.append(replace(block, offset=offset))
    return replace(scenario, **changes, committee=tuple(committee))
