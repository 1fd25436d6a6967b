"""A fuzzing campaign: runs random scenarios and message schedules against one protocol, on all cores.

It stops at its count or time limit, or at the first failure.
"""

import multiprocessing
import sys
import time
from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import FIRST_COMPLETED, Future, ProcessPoolExecutor, wait
from concurrent.futures.process import BrokenProcessPool
from ctypes import c_bool
from dataclasses import dataclass, field
from functools import partial
from heapq import merge
from itertools import chain, count
from typing import NamedTuple

from quorbit.fuzz.cancellation import cancel_on, is_cancelled
from quorbit.fuzz.draw import Tables, draw_for_campaign, is_within_fault_bound
from quorbit.fuzz.pauses import play_attack
from quorbit.fuzz.search import Search, play_search
from quorbit.fuzz.shrink import shrink
from quorbit.fuzz.steps.probes import play_probes
from quorbit.fuzz.steps.scheduler import StepResults, play_steps
from quorbit.fuzz.trial import Trial, attempt
from quorbit.fuzz.twins.arena import Arena
from quorbit.fuzz.twins.checks import Outcome
from quorbit.fuzz.twins.enumeration import AIMED_BATCH, BATCH, Enumeration, play_aimed, play_enumerated, space_of
from quorbit.fuzz.twins.to_scenario import schedule_tables
from quorbit.node.contract import ProtocolError
from quorbit.node.external.command import command_of
from quorbit.node.protocol_registry import load_protocol
from quorbit.node.worker_process import begin_worker, pool_size, shield_children_from_ctrl_c, start_context
from quorbit.scenario import ScenarioError, make_scenario
from quorbit.virtual.repeatability import find_nondeterminism

TASK_SHARES = {"steps": 180, "drawn": 40, "aimed": 12, "twins": 3, "attack": 2, "search": 1}
"""The proportions in which the tasks of the strategies are interleaved. Step schedules get about 60 % of the time,
because they find the most bugs."""
SHORT_TASKS = ("probes", "steps", "drawn")
"""The strategies whose tasks take about a second. Those of the others may take twenty."""
TWINS_START = 4
"""Number of cycles of `TASK_SHARES` before the first enumerated Twins schedule, which is after all other tasks of the
default campaign. They find the fewest bugs. Every other strategy has a task at the start."""
STEPS_BATCH = 10
"""Number of step schedules in one task of a worker process."""
STEPS_PER_SCENARIO = 20
"""Default number of step schedules to play per scenario."""
SHRINKING_DELIVERIES = 200_000
"""Limit on the total message deliveries spent on shrinking a scenario. Unlike a time limit, it is the same on every
machine."""
REPEATED_SCENARIOS = 4
"""Number of scenarios that a replica program runs twice before its campaign."""
REPEATED_LINES = 2_000
"""Number of lines after which each of those scenarios may stop."""
PROGRAM_HEAD_START = 10
"""Number of tasks of step schedules that a replica program gets before its first batch of aimed schedules. Such a batch
takes many seconds, because a program's state cannot be copied."""
SCENARIOS_PER_ATTACK = 18
"""Number of random scenarios for each attack of `fuzz.pauses`, so that the default campaign plays all eight."""
SEARCH_BATCH = 50
"""Number of runs of the liveness search in one task. Each run may build on the earlier runs of its task."""
SCENARIOS_PER_SEARCH_RUN = 3
"""Number of random scenarios for each run of the liveness search, so that the default campaign has one batch."""


@dataclass
class Campaign:
    """The counts and failures that a fuzzing campaign has collected so far."""

    protocol: str
    seed: int
    runs: int = 0
    deliveries: int = 0
    blocks: int = 0
    features: Counter[str] = field(default_factory=Counter)
    behaviours: Counter[str] = field(default_factory=Counter)
    failures: dict[int, Trial] = field(default_factory=dict)
    """The trials that failed, by the scenario's number."""
    probes: StepResults = field(default_factory=StepResults)
    steps: StepResults = field(default_factory=StepResults)
    """The results of the step schedules."""
    twins: Enumeration = field(default_factory=Enumeration)
    """The results of the enumerated Twins schedules."""
    aimed: Enumeration = field(default_factory=Enumeration)
    """The results of the Twins schedules that are aimed at safety rules."""
    search: Search = field(default_factory=Search)
    """The results of the search for Byzantine behaviour that stalls honest replicas."""
    attacks: Search = field(default_factory=Search)
    """The results of the attacks that are judged by their longest pause."""
    interrupted: bool = False
    """True if Ctrl-C ended the campaign early."""
    first_task: int | None = None
    """The number of the first task that found a failure."""
    first_kind: str = ""
    """The strategy of the first task that found a failure: "probes", or a key of `TASK_SHARES`."""

    def add(self, number: int, trial: Trial) -> None:
        """Add the outcome `trial` of scenario `number` to the counts, and keep the outcome if the scenario failed."""
        self.runs += 1
        self.deliveries += trial.deliveries
        self.blocks += trial.blocks
        self.features.update(trial.features)
        self.behaviours.update(trial.behaviours)
        if trial.failed:
            self.failures[number] = trial

    def take(self, number: int, task: Task, result: object) -> None:
        """Record the result of the campaign's task `number`. The lowest failing number is the first failure."""
        before = self._count_failures()
        task.take(result)
        if self._count_failures() > before and (self.first_task is None or number < self.first_task):
            self.first_task, self.first_kind = number, task.kind

    def _count_failures(self) -> int:
        schedules = len(self.probes.failures) + len(self.steps.failures)
        twins = len(self.twins.failures) + len(self.aimed.failures)
        return schedules + twins + len(self.failures) + len(self.search.failures) + len(self.attacks.failures)

    def awaits(self, number: int, task: Task) -> bool:
        """Return True if the unfinished task `number` is worth waiting for.

        After a failure, only earlier tasks are, if they are short or of the same strategy. Which of their failures is
        reported then does not depend on the number of cores.
        """
        return self.first_task is None or (number < self.first_task and task.kind in (*SHORT_TASKS, self.first_kind))

    @property
    def failed(self) -> bool:
        """True if any scenario or schedule has failed."""
        return self._count_failures() > 0


class Task(NamedTuple):
    """A unit of work: a worker process calls `do(*arguments)`, and the main process passes the result to `take`."""

    kind: str
    take: Callable[..., None]
    do: Callable[..., object]
    arguments: tuple[object, ...]


def run_campaign(
    protocol: str,
    *,
    seed: int,
    runs: int | None,
    seconds: float | None = None,
    schedules: int = 0,
    steps: int | None = 0,
    processes: int | None = None,
    progress: Callable[[Campaign], None] | None = None,
) -> Campaign:
    """Fuzz `protocol` in worker processes until a test fails or a limit is reached. Return the counts and failures.

    The limits are listed below. None means no limit.

    - `seconds`: the wall-clock time.
    - `runs`: the number of random scenarios.
    - `steps`: the number of runs with a random order of deliveries, timers and restarts. 0 also skips the probes.
    - `schedules`: the number of systematic Twins tests, and of random ones. They run one replica as two copies.

    Ctrl-C returns the results so far. Raises `ProtocolError` if the protocol ends a worker process.
    """
    # The strategies are interleaved, so that an early stop has tried them all. The slow search for stalls
    # (`fuzz.search`) runs only if `schedules` is positive.
    campaign = Campaign(protocol, seed)
    deadline_s = None if seconds is None else time.monotonic() + seconds
    probes = [] if steps == 0 else [Task("probes", campaign.probes.add, play_probes, (protocol,))]
    tasks = enumerate(chain(probes, _interleave_tasks(campaign, schedules, runs, steps)))
    cancelled = multiprocessing.RawValue(c_bool)  # unlike an Event, it has no lock that a dying worker could keep
    processes = pool_size(processes)
    context = start_context([__name__])
    with ProcessPoolExecutor(processes, context, _initialise_worker, (list(sys.path), cancelled)) as pool:
        pending: dict[Future[object], tuple[int, Task]] = {}
        try:
            while True:
                over = campaign.failed or (deadline_s is not None and time.monotonic() >= deadline_s)
                while not over and len(pending) < 2 * processes and (numbered := next(tasks, None)) is not None:
                    do, arguments = numbered[1].do, numbered[1].arguments
                    with shield_children_from_ctrl_c():
                        pending[pool.submit(_do_unless_cancelled, do, *arguments)] = numbered
                if not any(campaign.awaits(*each) for each in pending.values()):
                    return campaign
                done, _ = wait(pending, return_when=FIRST_COMPLETED)
                for future in done:
                    number, task = pending.pop(future)
                    campaign.take(number, task, future.result())
                if progress is not None:
                    progress(campaign)
        except KeyboardInterrupt:
            campaign.interrupted = True
            return campaign
        except BrokenProcessPool:
            sentence = f"{protocol}: a process of the campaign has ended; the protocol ended it, or used up all memory"
            raise ProtocolError(sentence) from None
        finally:
            cancelled.value = True  # leaving the pool then waits only for each worker's current run


def _do_unless_cancelled(do: Callable[..., object], *arguments: object) -> object:
    return None if is_cancelled() else do(*arguments)


def find_hidden_randomness(protocol: str, seed: int) -> str | None:
    """Check that a protocol written as an external program behaves the same in two runs.

    Returns a description of the first difference, or None if there is none. Python protocols are not checked.
    """
    # The program is run on the first scenarios of the campaign with this seed.
    if command_of(protocol) is None:
        return None
    scenarios = (make_scenario(draw_for_campaign(protocol, seed, number)) for number in range(REPEATED_SCENARIOS))
    return find_nondeterminism(scenarios, REPEATED_LINES)


def _interleave_tasks(campaign: Campaign, schedules: int, runs: int | None, steps: int | None) -> Iterator[Task]:
    """Yield a campaign's tasks, alternating between its strategies in the proportions of `TASK_SHARES`."""
    strategies: tuple[Iterable[Task], ...] = (
        _step_tasks(campaign, steps),
        _scenario_tasks(campaign, count() if runs is None else range(runs)),
        _aimed_tasks(campaign, schedules),
        _attack_tasks(campaign, count() if runs is None else range(runs // SCENARIOS_PER_ATTACK)),
        _twins_tasks(campaign, schedules),
        _search_tasks(campaign, runs) if schedules else (),
    )
    delay = 0 if command_of(campaign.protocol) is None else PROGRAM_HEAD_START / TASK_SHARES["steps"]

    def position(numbered: tuple[int, Task]) -> float:
        number, task = numbered
        return number / TASK_SHARES[task.kind] + {"steps": 0, "drawn": 0, "twins": TWINS_START}.get(task.kind, delay)

    for _, task in merge(*map(enumerate, strategies), key=position):
        yield task


def _step_tasks(campaign: Campaign, steps: int | None) -> Iterator[Task]:
    for begin in count(0, STEPS_BATCH) if steps is None else range(0, steps, STEPS_BATCH):
        end = begin + STEPS_BATCH if steps is None else min(begin + STEPS_BATCH, steps)
        yield Task("steps", campaign.steps.add, play_steps, (campaign.protocol, campaign.seed, begin, end))


def _twins_tasks(campaign: Campaign, schedules: int) -> Iterator[Task]:
    for begin in range(0, schedules, BATCH):
        end = min(begin + BATCH, schedules)
        yield Task("twins", campaign.twins.add, play_enumerated, (campaign.protocol, begin, end))


def _aimed_tasks(campaign: Campaign, schedules: int) -> Iterator[Task]:
    for begin in range(0, schedules, AIMED_BATCH):
        end = min(begin + AIMED_BATCH, schedules)
        yield Task("aimed", campaign.aimed.add, play_aimed, (campaign.protocol, campaign.seed, begin, end))


def _scenario_tasks(campaign: Campaign, numbers: count[int] | range) -> Iterator[Task]:
    for number in numbers:
        yield Task("drawn", partial(campaign.add, number), _attempt_drawn, (campaign.protocol, campaign.seed, number))


def _attack_tasks(campaign: Campaign, numbers: Iterable[int]) -> Iterator[Task]:
    for number in numbers:
        yield Task("attack", campaign.attacks.add, play_attack, (campaign.protocol, campaign.seed, number))


def _search_tasks(campaign: Campaign, scenarios: int | None) -> Iterator[Task]:
    runs = sys.maxsize if scenarios is None else scenarios // SCENARIOS_PER_SEARCH_RUN
    for begin in range(0, runs, SEARCH_BATCH):
        stretch = begin, min(begin + SEARCH_BATCH, runs)
        yield Task("search", campaign.search.add, play_search, (campaign.protocol, campaign.seed, *stretch))


def shrink_scenario(campaign: Campaign, number: int) -> tuple[Tables, Trial]:
    """Shrink the failed scenario `number` of a campaign. Return the smaller scenario and the outcome of running it."""
    tables = draw_for_campaign(campaign.protocol, campaign.seed, number)
    facts = load_protocol(campaign.protocol).facts
    return _shrink_failure(
        tables, set(campaign.failures[number].failed), lambda candidate: is_within_fault_bound(candidate, facts)
    )


def shrink_stall(campaign: Campaign, number: int) -> tuple[Tables, Trial]:
    """Shrink the scenario of the liveness search's failed run `number`. Return it and its outcome."""
    stop, facts = campaign.search.failures[number], load_protocol(campaign.protocol).facts
    return _shrink_failure(
        stop.tables, set(stop.trial.failed), lambda candidate: is_within_fault_bound(candidate, facts)
    )


def shrink_schedule(protocol: str, outcome: Outcome) -> tuple[Tables, Trial]:
    """Convert the failed Twins schedule in `outcome` to a scenario, and shrink the scenario.

    Returns the scenario and the outcome of running it. A scenario that fails no check in the full simulator is not
    shrunk.
    """
    arena = Arena(load_protocol(protocol), space_of(load_protocol(protocol)))
    tables = schedule_tables(arena, protocol, outcome)
    return _shrink_failure(tables, set(attempt(tables).failed), lambda candidate: True)


def _shrink_failure(tables: Tables, wanted: set[str], is_allowed: Callable[[Tables], bool]) -> tuple[Tables, Trial]:
    """Return the shrunk `tables`, which fail a check in `wanted` and pass `is_allowed`, and their outcome."""
    deliveries = 0

    def fails(candidate: Tables) -> bool:
        nonlocal deliveries
        try:
            trial = attempt(candidate) if deliveries < SHRINKING_DELIVERIES and is_allowed(candidate) else Trial((), ())
        except ScenarioError:
            return False
        deliveries += trial.deliveries
        return bool(wanted & set(trial.failed))

    smallest = shrink(tables, fails) if wanted else tables
    return smallest, attempt(smallest)


def _attempt_drawn(protocol: str, seed: int, number: int) -> Trial:
    return attempt(draw_for_campaign(protocol, seed, number))


def _initialise_worker(path: list[str], cancelled: c_bool) -> None:
    """Initialise a worker process with the parent's `sys.path`, so that it can import the user's protocols."""
    begin_worker()
    cancel_on(cancelled)
    sys.path[:] = path
