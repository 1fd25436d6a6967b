"""Measures what a scenario's simplifications cost, by repeating a few blocks under a fuller model.

The same blocks run under both models, and the ratio of their times scales the figure of the whole run. A ratio depends
far less than a time on which blocks were taken. Three shortcuts keep the reruns short:

- The satellites stand still. Mined blocks then keep their long pauses, in which windows shrink, at no cost.
- Only the second half of the blocks counts, because windows take a while to settle.
- A fault is active from the start if it covers most of the run, and otherwise not at all.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager, redirect_stdout
from io import StringIO
from typing import TYPE_CHECKING, Final, NamedTuple

import msgspec
import numpy as np

from quorbit.diagnosis.caveats import as_notes
from quorbit.diagnosis.cross_check import MEAN_DELAY, NOTABLE_RATIO, CrossCheck, Rerun, ScaledLoss, ScaledTime
from quorbit.diagnosis.run_length import ENOUGH_BLOCKS, may_count_blocks
from quorbit.diagnosis.timeout_advice import BlockTimes, has_short_timeouts
from quorbit.measure.block_log import BlockLog
from quorbit.measure.result_structs import flat_numbers
from quorbit.network.arrays import SECOND_NS, FloatArray
from quorbit.node.fresh_modules import SecondImportError
from quorbit.node.user_files.file_use import RefusedWriteError
from quorbit.result.build_result import block_metrics
from quorbit.scenario import Scenario, ScenarioError
from quorbit.scenario.assumptions.network import NO_RESTART, ONE_ANTENNA, TCP_AND_QUEUES, TUNED_TCP, full_model_settings
from quorbit.scenario.load import changed_scenario
from quorbit.scenario.quantities import MAX_TIME_S
from quorbit.virtual.reruns.cross_check_plan import (
    FEWEST_TYPICAL,
    GIVEN_UP,
    TABLE_SAMPLES,
    CrossCheckPlan,
    Part,
    allowed_events,
    blocks_per_s,
    is_suspect,
    is_typical,
    plan_cross_check,
    restarts_often,
    spent_events,
)
from quorbit.virtual.reruns.fault_reruns import measure_fault_costs
from quorbit.virtual.reruns.first_blocks import FirstBlocks, block_times_ns, find_long_faults, held_steady, rerun_blocks
from quorbit.virtual.reruns.limit_search import search_limit
from quorbit.virtual.reruns.sample_blocks import sample_stale_rates
from quorbit.virtual.reruns.shared_reruns import SharedReruns, gains_without_slow_start, with_estimate_of
from quorbit.virtual.unasked_runs import NO_RERUNS, explain_skipped_reruns, reruns_asked
from quorbit.world.build import World, build_world

if TYPE_CHECKING:
    from quorbit.result.model import Result

DELTA_FACTORS: Final = (1, 4, 16, 64)
"""The multiples of Δ that are tried, one after the other, while views time out under the fuller model."""
SLOWEST: Final = 100
"""A rerun has time for blocks that take this many times as long as the run's."""


class _SkippedError(Exception):
    """A rerun cannot give a figure. The message says why."""


class _TooCostlyError(_SkippedError):
    """The reruns have used up their limit."""


@contextmanager
def _measuring() -> Iterator[None]:
    try:
        yield
    except Exception as error:  # whatever it is, it must not cost the user a finished run
        raise _SkippedError(f"measuring the rerun failed with {type(error).__name__}") from None


class _Sample(NamedTuple):
    """A rerun that reached its blocks."""

    settings: Sequence[str]
    run: FirstBlocks
    times_ns: FloatArray
    """The time of each block that counts."""

    def number(self, metric: str) -> float | None:
        """Return a number of the result, whose `running` part has only the later half of the blocks."""
        warm_up_s = float(self.run.block_log.proposed_ns[len(self.times_ns)]) / SECOND_NS
        with _measuring():
            return dict(flat_numbers(self.run.result(warm_up_s).to_dict())).get(metric)

    def stale_rates(self) -> dict[str, float]:
        """Predict each host group's stale rate. A small group has no block of its own among the first ones."""
        with _measuring():
            return sample_stale_rates(self.run.result(), self.run.machine.setup, TABLE_SAMPLES)


def with_cross_check(result: Result, *, forced: bool) -> Result:
    """Return `result` with the effects of its simplifications and faults, and its limit.

    `forced` ignores the cost, and lets the user's code write its files again.
    """
    try:
        with reruns_asked(forced):
            checked = _with_limit_and_models(result, forced=forced)
            costs = measure_fault_costs(checked, forced=forced)
    except (RefusedWriteError, SecondImportError) as error:
        if any(warning.startswith(NO_RERUNS) for warning in result.warnings):  # as after a run on stepped nodes
            return result
        return msgspec.structs.replace(result, warnings=[*result.warnings, explain_skipped_reruns(error)])
    return checked if costs is None else msgspec.structs.replace(checked, fault_costs=costs)


def _with_limit_and_models(result: Result, *, forced: bool) -> Result:
    plan, often = _plan_for(result, forced=forced, may_be_slow_start=True)
    shared = SharedReruns(plan)
    limit = search_limit(result, forced=forced, on_rerun=shared.offer)
    if limit is not None:
        result = msgspec.structs.replace(result, limit=limit)
    shared.keep_if_enough(limit)
    if often and not shared.runs and gains_without_slow_start(limit) is False:  # it is no longer a suspect
        plan, often = _plan_for(result, forced=forced, may_be_slow_start=False)
    if plan is None:
        return result
    if result.partial:
        check = CrossCheck(skipped="the run was stopped early")
    else:
        check = with_estimate_of(limit, _check_after_search(result.scenario, plan, shared), plan)
    return _with_caveats_of(msgspec.structs.replace(check, restarts_often=often), result)


def _plan_for(result: Result, *, forced: bool, may_be_slow_start: bool) -> tuple[CrossCheckPlan | None, bool]:
    """Return the plan of a run's cross-check, and whether the run has often restarted in slow start."""
    numbers, engine = dict(flat_numbers(result.to_dict())), result.engine
    spent = spent_events(engine.deliveries, batched=engine.is_batched)
    is_sound = result.ok and not (result.partial or result.invalid or result.outcome.is_interrupted)
    guesses = result.caveats or ()
    tuned = result.scenario.network.transport.kind == "none" or not has_short_timeouts(numbers, guesses)
    often = may_be_slow_start and is_sound and tuned and restarts_often(result.scenario, numbers)
    suspect = often or is_suspect(guesses)
    allowed = math.inf if forced else allowed_events(spent, suspect=suspect)
    plan = plan_cross_check(result.scenario, numbers if is_sound else {}, allowed, suspect=suspect, tuned=tuned)
    return plan, often


def _check_after_search(scenario: Scenario, plan: CrossCheckPlan, shared: SharedReruns) -> CrossCheck:
    """Make those of the planned reruns that the search for the limit has not made."""
    tuned = _compare_shared(scenario, plan, shared) if shared.runs else None
    shared.runs.clear()
    if tuned is None:
        return run_cross_check(scenario, plan)
    rest = msgspec.structs.replace(plan, parts=[each for each in plan.parts if each != "tuned"])
    return msgspec.structs.replace(run_cross_check(scenario, rest), tuned=tuned)


def _compare_shared(scenario: Scenario, plan: CrossCheckPlan, shared: SharedReruns) -> Rerun | None:
    """Return the effect of tuned TCP from the search's reruns; None unless they give every planned figure."""
    try:
        reruns = _Reruns(scenario, msgspec.structs.replace(plan, blocks=shared.blocks), shared.runs)
        tuned = reruns.compare(TUNED_TCP.name, [NO_RESTART])
    except _SkippedError:
        return None
    lacks_figure = (plan.client_metric and tuned.client is None) or (plan.compares_tables and not tuned.losses)
    return None if lacks_figure else tuned


def _with_caveats_of(check: CrossCheck, result: Result) -> Result:
    """Return `result` with its cross-check, whose caveats replace the guessed ones."""
    guesses = result.caveats or ()
    caveats = check.revise(guesses)
    before, after = ([note.warning for note in as_notes(each)] for each in (guesses, caveats))
    warnings = [each for each in result.warnings if each in after or each not in before]
    warnings += (each for each in after if each not in before)
    return msgspec.structs.replace(result, cross_check=check, caveats=caveats, warnings=warnings)


def run_cross_check(
    scenario: Scenario, plan: CrossCheckPlan, on_skip: Callable[[Exception], None] = lambda _: None
) -> CrossCheck:
    """Make the planned reruns. One that fails is reported as skipped, because the run itself is still right.

    `on_skip` gets an exception for each skipped rerun, whose context is the error that ended it, if any.
    """
    if not plan.parts:
        return plan.without_reruns()
    try:
        reruns = _Reruns(scenario, plan, {})
    except _SkippedError as error:
        on_skip(error)
        return CrossCheck(skipped=str(error), too_costly=isinstance(error, _TooCostlyError))
    skipped = [plan.skipped] if plan.skipped else []

    def measure(part: Part, name: str, settings: Sequence[str]) -> Rerun | None:
        try:
            rerun = reruns.compare(name, settings) if part in plan.parts else None
        except _SkippedError as error:
            on_skip(error)
            skipped.append(f"with {name}, {error}")
            return None
        if rerun is not None and plan.compares_tables and not rerun.losses:
            skipped.append(f"with {name}, the sample blocks gave no stale rates of the host groups")
        return rerun

    # The antenna comes first, because it is cheap, and the others may use up the limit.
    one_antenna = measure("one_antenna", ONE_ANTENNA.name, ONE_ANTENNA.settings)
    settings, adds_transport = full_model_settings(scenario), scenario.network.transport.kind == "none"
    full = measure("full", TCP_AND_QUEUES if adds_transport else "queues", settings)
    if adds_transport:
        tuned = measure("tuned", "tuned TCP and queues", [*settings, NO_RESTART]) if full and full.moves else None
    else:
        tuned = measure("tuned", TUNED_TCP.name, [NO_RESTART])
    return CrossCheck(
        adds_transport=adds_transport,
        full=full,
        tuned=tuned,
        one_antenna=one_antenna,
        skipped=next(iter(skipped), None),
        too_costly=plan.too_costly or reruns.events_left < 0,
        untested=None if full is None else _untested(plan, full),
    )


def _untested(plan: CrossCheckPlan, rerun: Rerun) -> str | None:
    if plan.has_losses and not rerun.losses:
        return "the host groups' losses"
    return "the clients' wait" if plan.client_metric and rerun.client is None else None


class _Reruns:
    """The reruns of one scenario, which share its satellites, the blocks under its own model, and a limit on cost."""

    def __init__(self, scenario: Scenario, plan: CrossCheckPlan, made: Mapping[tuple[str, ...], FirstBlocks]) -> None:
        """Rerun the first blocks under the scenario's own model. Raises `_SkippedError`.

        `made` has the reruns that need not be made again, by their settings.
        """
        self._made = made
        self._scenario = scenario
        self._plan = plan
        self.events_left = plan.most_events
        self._world: World | None = None
        own = self._sample(())
        if own is None or not is_typical(float(np.median(own.times_ns)) / 1e6, plan.numbers[plan.block_metric]):
            raise _SkippedError("the first blocks are not typical of the run")
        self._own = own
        self._own_client_ms = own.number(plan.client_metric) if plan.client_metric else None
        self._own_delay_ms = own.number(MEAN_DELAY) if plan.forks else None
        self._own_stale_rates = own.stale_rates() if plan.compares_tables else {}

    def compare(self, name: str, settings: Sequence[str]) -> Rerun:
        """Measure how `settings` change the run's times. Raises `_SkippedError`."""
        plan, other, client = self._plan, self._sample_with_enough_time(settings), None
        if plan.client_metric and self._own_client_ms and (client_ms := other.number(plan.client_metric)):
            client = self._scaled(plan.client_metric, client_ms / self._own_client_ms)
        delay_ratio = None
        if self._own_delay_ms and (delay_ms := other.number(MEAN_DELAY)):
            delay_ratio = round(delay_ms / self._own_delay_ms, 4)
        return Rerun(
            name=name,
            settings=[*other.settings, *self._longer_duration(other)],
            blocks=len(other.times_ns),
            block=self._scaled(plan.block_metric, self._median_ratio(other)),
            client=client,
            mean_delay_ratio=delay_ratio,
            losses=self._scaled_losses(other),
        )

    def _scaled_losses(self, other: _Sample) -> list[ScaledLoss]:
        own, losses = self._own_stale_rates, []
        for table, rate in (other.stale_rates() if own else {}).items():
            before = self._plan.numbers.get(f"consensus.by_committee.{table}.stale_rate.predicted")
            if before and table in own:
                ratio = round(rate / own[table], 4)
                losses.append(ScaledLoss(table=table, ratio=ratio, estimate=round(before * ratio, 9)))
        return sorted(losses, key=lambda each: -abs(each.estimate - each.estimate / each.ratio))

    def _median_ratio(self, other: _Sample) -> float:
        """Compare the blocks that resemble the run's median one, or all if few do.

        Blocks of slow proposers may be half of a random sample, although they are a minority of the run.
        """
        own_ns, run_ns = self._own.times_ns, 1e6 * self._plan.numbers[self._plan.block_metric]
        typical = (own_ns >= run_ns / NOTABLE_RATIO) & (own_ns <= run_ns * NOTABLE_RATIO)
        chosen = typical if typical.sum() >= FEWEST_TYPICAL else slice(None)
        return float(np.median(other.times_ns[chosen]) / np.median(own_ns[chosen]))

    def _scaled(self, metric: str, ratio: float) -> ScaledTime:
        return ScaledTime(
            metric=metric, ratio=round(ratio, 4), estimate_ms=round(ratio * self._plan.numbers[metric], 3)
        )

    def _sample_with_enough_time(self, settings: Sequence[str]) -> _Sample:
        """Rerun with `settings`, and with a longer Δ if views then time out. A Δ that does not help is left out."""
        consensus = self._scenario.consensus
        limits_ms = {"consensus.delta_ms": consensus.delta_ms, "consensus.timeout_ms": consensus.timeout_ms}
        for factor in (1,) if self._plan.forks else DELTA_FACTORS:
            longer = [f"{key}={factor * ms:.10g}" for key, ms in limits_ms.items() if ms is not None and factor > 1]
            sample = self._sample([*settings, *longer], give_up=self._has_more_timeouts)
            if sample is not None and not self._is_delta_short(sample.run):
                return sample
        sample = None if self._plan.forks else self._sample(settings)
        if sample is None:
            raise _SkippedError("the first blocks did not arrive")
        return sample

    def _has_more_timeouts(self, block_log: BlockLog) -> bool:
        """Return True if more views have timed out than under the own model. If that has any, one may be random."""
        own = self._own.run.block_log
        expected = len(own.view_changes_ns) / len(own.blocks) * max(len(block_log.blocks), self._plan.blocks)
        return not self._plan.forks and len(block_log.view_changes_ns) > expected + bool(expected)

    def _is_delta_short(self, run: FirstBlocks) -> bool:
        """Return True also if a whole run would find that blocks are late, among the timeouts of a fault."""
        has_own_timeouts = bool(self._own.run.block_log.view_changes_ns and run.machine.setup.facts.timeout_deltas)
        setup, watch, end_ns = run.machine.setup, run.machine.watch, run.report.reached_ns
        is_blamed = has_own_timeouts and BlockTimes(setup, block_metrics(setup, watch, end_ns)[0]).are_late()
        return is_blamed or self._has_more_timeouts(run.block_log)

    def _sample(self, settings: Sequence[str], give_up: Callable[[BlockLog], bool] = lambda _: False) -> _Sample | None:
        """Rerun the first blocks with `settings`; None if too few of them finish. Raises `_SkippedError`."""
        blocks = self._plan.blocks
        run = self._made.get(tuple(settings)) or self._rerun(settings, give_up)
        times_ns = block_times_ns(run.block_log, self._plan.block_metric)
        if len(times_ns) >= blocks:
            return _Sample(settings, run, times_ns[blocks // 2 : blocks])
        if self.events_left < 0:
            raise _TooCostlyError(GIVEN_UP)
        return None

    def _rerun(self, settings: Sequence[str], give_up: Callable[[BlockLog], bool]) -> FirstBlocks:
        blocks, metric = self._plan.blocks, self._plan.block_metric

        def is_over(block_log: BlockLog) -> bool:
            proposed = len(block_log.blocks)
            if give_up(block_log) or proposed >= 4 * blocks:
                return True
            return proposed >= blocks and len(block_times_ns(block_log, metric)) >= blocks

        try:
            changed = changed_scenario(self._scenario, settings) if settings else self._scenario
            self._world = build_world(self._shortened(changed), before=self._world, to_run=False, warn=False)
            with redirect_stdout(StringIO()):  # the run itself has shown what a protocol prints
                run = rerun_blocks(self._world, is_over, self.events_left)
        except ScenarioError:
            raise _SkippedError("the scenario is refused") from None
        except Exception as error:  # whatever it is, it must not cost the user a finished run
            raise _SkippedError(f"the rerun failed with {type(error).__name__}") from None
        self.events_left -= run.events
        return run

    def _shortened(self, scenario: Scenario) -> Scenario:
        """Apply the shortcuts, and give the scenario enough time for its blocks."""
        plan = self._plan
        block_s = 3 / blocks_per_s(plan.numbers) + SLOWEST * plan.numbers[plan.block_metric] / 1e3 / plan.width
        lasting = find_long_faults(scenario, self._scenario.duration_s)
        return held_steady(scenario, min(plan.blocks * block_s, MAX_TIME_S), lasting)

    def _longer_duration(self, other: _Sample) -> Iterator[str]:
        """Yield a setting if a slower chain would make so few blocks that its first ones decide the median."""
        plan = self._plan
        other_s, own_s = (each.run.block_log.proposed_ns[plan.blocks - 1] / SECOND_NS for each in (other, self._own))
        needed_s = 1.5 * other_s
        scenario = self._scenario
        if plan.forks or scenario.duration_blocks or other_s <= own_s or needed_s <= scenario.duration_s:
            return
        if may_count_blocks(scenario, other.run.machine.setup.pace.interval_s):
            yield f"duration_blocks={ENOUGH_BLOCKS}"
        else:
            step_s = 10 ** math.floor(math.log10(needed_s))
            yield f"duration_s={step_s * math.ceil(needed_s / step_s):.10g}"
