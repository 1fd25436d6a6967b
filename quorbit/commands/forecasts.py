"""Says what a long run or study will cost, and again if that has grown a lot."""

from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Final

from quorbit.commands.progress import ProgressLine
from quorbit.commands.terminal import wrap_for_stderr
from quorbit.escaping import command_line

if TYPE_CHECKING:
    from quorbit.result.model import Result
    from quorbit.study.plan import Plan
    from quorbit.study.runs.run_costs import RunCost
    from quorbit.virtual.event_loop import Progress
    from quorbit.world.build import World

LONG_S: Final = 60.0
"""Wall time from which a forecast is printed."""
SETTLED_S: Final = 15.0
"""Wall time after which a study's finished runs show its pace, because workers start slowly."""
AGAIN: Final = 3.0
"""Factor by which a forecast must grow to be printed again."""
_LEAST_BLOCKS: Final = 3
"""With fewer blocks, a run's time is mostly that of its start, and says nothing about a longer one."""
_PREDICTING_BLOCKS: Final = 20
"""The least number of blocks per run from whose delays a study predicts a stale rate. Deep finality needs more."""


class RunForecast:
    def __init__(self, line: ProgressLine, world: "World", sweep: Sequence[str], *, stepped: bool = False) -> None:
        self._stepped = stepped
        self._line = line
        self._world = world
        self._sweep = sweep
        self._above_s = LONG_S
        self._said_full = False
        self._said: set[str] = set()
        """The topics that have had their line."""
        self.cheaper = ""
        """Once the run is over, any new advice on how others like it can cost less."""

    def update(self, progress: "Progress") -> None:
        from quorbit.virtual.cost_advice import advise_standing_still, describe_cost

        if progress.over and "still" not in self._said:
            self.cheaper = advise_standing_still(self._world, progress.costliest_part)
        cost = progress.cost
        if cost is None or progress.over:
            return
        full = cost.memory_bytes > cost.limit_bytes
        if cost.wall_s <= self._above_s and (self._said_full or not full):
            return
        self._above_s, self._said_full = max(self._above_s, AGAIN * cost.wall_s), self._said_full or full
        new = {topic: text for topic, text in self._explain(progress, cost.wall_s) if text and topic not in self._said}
        self._said.update(new)
        self._line.tell(_lay_out(f"this run will take {describe_cost(cost)}", *new.values()))

    def _explain(self, progress: "Progress", wall_s: float) -> Iterator[tuple[str, str]]:
        """Yield the cause and then the remedies, each as a topic and a line."""
        from quorbit.virtual.cost_advice import advise_standing_still, advise_without_lead_in, short_runs

        yield str(progress.costliest_part), progress.costliest
        if self._stepped:
            yield "stepped", "stepped nodes take every event through the broker, so virtual time can be far faster"
            return
        if found := short_runs(self._world.scenario, progress.virtual_s / max(1, _heights(progress))):
            gain = f"{found.gain} sooner{name_cost(found.cost_share * wall_s, found.cost_of)}"
            yield "short", f"{gain}, but no tail or rare event:\n{command_line(*self._sweep, *found.options)}"
        yield "still", advise_standing_still(self._world, progress.costliest_part)
        yield "lead-in", advise_without_lead_in(self._world.scenario)


def suggest_sensitivity(
    result: "Result", file: Path, settings: Sequence[str], cpu_s: float, cheaper: str
) -> Iterator[str]:
    """Yield the lines that suggest a study after a run of `file` that took `cpu_s`, with the line `cheaper`."""
    from quorbit.scenario.checks.protocol import clock_sets_finality
    from quorbit.virtual.sensitivity_cost import duration_for_propagation_s, estimate_runs

    scenario, subject, options = result.scenario, "it", ["--sensitivity"]
    may_shorten = not any(each.startswith("duration_") for each in settings)
    if clock_sets_finality(scenario):  # no assumption would change it
        from quorbit.study.metrics.defaults import Question, choose_metrics

        subject, options = "its propagation", [*options, "--metric", choose_metrics([scenario], Question.NETWORK)[0]]
        if may_shorten and (duration_s := duration_for_propagation_s(scenario)) < scenario.duration_s:
            settings = [*settings, f"duration_s={duration_s:g}", "expect.progress=false"]
            cpu_s *= duration_s / scenario.duration_s
        may_shorten = False
    sweep = command_line("quorbit", "sweep", file, *options, *(("--set", *settings) if settings else ()))
    cost = name_cost(cpu_s * estimate_runs(result, may_shorten=may_shorten))
    yield f"which assumptions decide {subject}{cost}: {sweep}"
    if cost and cheaper:
        yield _indented(cheaper)


def describe_longer_run(result: "Result") -> str:
    """Return a line on the cost of the duration that an undecided run advises, or "" if that is small or unknown."""
    needed_s = None if result.outcome is None else result.outcome.needed_s
    if needed_s is None or len(result.blocks) < _LEAST_BLOCKS:
        return ""
    cost = name_cost(result.engine.cpu_s * needed_s / result.engine.virtual_s)
    return f"--set duration_s={needed_s:.0f} makes a long run{cost}" if cost else ""


def name_cost(cpu_s: float, scope: str = "") -> str:
    from quorbit.virtual.cost_advice import rough_duration

    return f" (about {rough_duration(cpu_s)} of CPU time{scope})" if cpu_s > LONG_S else ""


def advise_cheaper_study(plan: "Plan") -> str:
    """Return a cheaper way to ask a study's question if its runs are long, or "" if there is none."""
    from quorbit.bounds.fork_rates import why_no_theory
    from quorbit.scenario.checks.protocol import load_scenario_protocol
    from quorbit.study.metrics.defaults import COUNTED_STALE, PREDICTED_STALE
    from quorbit.virtual.cost_advice import advise_without_lead_in
    from quorbit.world.run_settings import scenario_pace

    scenarios = plan.sweep.variants.values()
    if advice := advise_without_lead_in(*scenarios):
        return advice
    if plan.metric != COUNTED_STALE:
        if any(each.lead_in_s for each in scenarios):
            return ""  # each further repetition would simulate the lead-in again
        return "more repetitions with a shorter duration_s are cheaper"
    # A count needs the same number of blocks, however they are divided among runs.
    if any(each.active_faults or why_no_theory(each, load_scenario_protocol(each)) for each in scenarios):
        return ""  # the prediction is for honest miners on an intact network
    least = max(scenario_pace(each, load_scenario_protocol(each)).least_blocks for each in scenarios)
    option = f"--set duration_blocks={max(_PREDICTING_BLOCKS, least)} --metric {PREDICTED_STALE}"
    return f"the delays of a few blocks predict the stale rate, which takes many to count:\nadd {option}"


class StudyForecast:
    def __init__(self, line: ProgressLine, at_once: int, cheaper: str = "", noun: str = "run") -> None:
        """Create a forecast for a study of which `at_once` runs are made in parallel.

        `cheaper` is the advice for long runs, and `noun` is what the forecast calls a run.
        """
        self._line, self._at_once, self._cheaper, self._noun = line, at_once, cheaper, noun
        self._above_s = LONG_S

    def update(self, passed_s: float, made: int, missing: Mapping[str, int], costs: "Mapping[str, RunCost]") -> None:
        """Note that `made` runs took `passed_s` seconds.

        `missing` counts the runs that remain, and `costs` has the forecasts of long runs, both by variant.
        """
        count, known = sum(missing.values()), {name: cost for name, cost in costs.items() if missing.get(name)}
        # A variant whose runs gave no forecast has short runs, or has not begun. If no run has ended, it is the latter.
        if made >= self._at_once and passed_s >= SETTLED_S:
            each_s = passed_s * self._at_once / made
        elif known:
            each_s = 0.0 if made else min(cost.wall_s for cost in known.values())
        else:
            return
        total_s = sum(runs * (known[name].wall_s if name in known else each_s) for name, runs in missing.items())
        left_s = total_s / max(1, min(self._at_once, count))
        if left_s <= self._above_s:
            return
        from quorbit.virtual.cost_advice import describe_cost, rough_duration

        self._above_s = AGAIN * left_s
        runs = f"{count:,} more {self._noun}{'s' if count > 1 else ''}"
        lines = [f"{runs}, about {rough_duration(left_s)}"]
        if known:
            worst = max(known.values(), key=lambda cost: cost.wall_s)
            lines += [f'a run of "{worst.variant}" takes {describe_cost(worst.cost)}', worst.cause]
            if worst.wall_s > LONG_S:
                lines.append(self._cheaper)
        lines.append("Ctrl-C stops the study, and the same command resumes it")
        self._line.tell(_lay_out(*lines))


def _lay_out(estimate: str, *details: str) -> str:
    return "\n".join([wrap_for_stderr(estimate), *map(_indented, filter(None, details))])


def _indented(detail: str) -> str:
    """Indent a sentence, and any commands on the lines below it. These are not wrapped, so that they can be copied."""
    sentence, *commands = detail.split("\n")
    return "\n    ".join([wrap_for_stderr(f"  {sentence}"), *commands])


def _heights(progress: "Progress") -> int:
    """Return the length of the chain so far. A DAG has many blocks at each height."""
    blocks = progress.watch.block_log.blocks
    return blocks[-1].height if blocks else progress.blocks
