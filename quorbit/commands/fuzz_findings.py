"""The output of `quorbit fuzz`: tables for the terminal, the JSON report, and the file with a shrunk failure."""

import os
import re
import sys
from collections.abc import Mapping, Sequence
from copy import replace
from pathlib import Path
from typing import Any, Final, NamedTuple, TypedDict

import tomli_w
from rich.console import Group, RenderableType
from rich.table import Table
from rich.text import Text

from quorbit.commands.step_scripts import SUFFIX
from quorbit.consensus.byzantine import BEHAVIOURS
from quorbit.fuzz.campaign import Campaign, shrink_scenario, shrink_schedule, shrink_stall
from quorbit.fuzz.draw import Tables
from quorbit.fuzz.search import Stall
from quorbit.fuzz.steps.probes import PROBES
from quorbit.fuzz.steps.replay import shrink_script
from quorbit.fuzz.steps.run import FEATURES as STEP_FEATURES
from quorbit.fuzz.steps.scheduler import StepResults
from quorbit.fuzz.steps.script import format_script
from quorbit.fuzz.trial import FEATURES, Trial
from quorbit.fuzz.twins.checks import FEATURES as TWINS_FEATURES
from quorbit.fuzz.twins.checks import Outcome
from quorbit.fuzz.twins.enumeration import AIMED_ROUNDS, ROUNDS, Enumeration, has_schedules, space_of
from quorbit.node.external.command import command_of, protocol_keys
from quorbit.node.external.protocol import why_inapplicable
from quorbit.node.external.translation import Opaque
from quorbit.node.protocol_registry import load_protocol
from quorbit.report.number_format import counted
from quorbit.result.output_folder import write_scenario_file

_SHORT_LIST: Final = re.compile(r"\[\n\s+((?:[^\[\]{}]|\[[^\[\]{}\n]*\])*?),?\n\s*\]")
"""Matches a multi-line TOML list whose nested lists, if any, each fit on one line."""


class Failure(TypedDict):
    """A description of one failure that the fuzzer found, including the path of a file that reproduces it."""

    number: int
    checks: list[str]
    sentences: list[str]
    scenario: str


class Destination(NamedTuple):
    """The folder for a failure's file, and that of the protocol's module, if the fuzzed scenario has one."""

    folder: Path
    code: Path | None = None

    @property
    def code_keys(self) -> dict[str, Any]:
        """The key with which the file finds the module. Its path is relative, so that it can join a repository."""
        if self.code is None:
            return {}
        return {"protocol_folder": os.path.relpath(self.code.resolve(), self.folder.resolve())}


def first_failure(campaign: Campaign, out: Destination) -> Failure | None:
    """Shrink a campaign's first failure, write it to `out`, and describe it. Return None if nothing failed."""
    kinds: dict[str, tuple[str, str, Mapping[int, Outcome | Trial | Stall]]] = {
        "twins": ("twins", "Twins schedule", campaign.twins.failures),
        "aimed": (f"{campaign.seed}-aimed", "aimed schedule", campaign.aimed.failures),
        "drawn": (str(campaign.seed), "scenario", campaign.failures),
        "search": (f"{campaign.seed}-search", "run of the search", campaign.search.failures),
        "attack": (f"{campaign.seed}-attack", "attack", campaign.attacks.failures),
    }
    if not campaign.failed:
        return None
    if campaign.first_kind == "steps":
        return _script_failure(campaign, campaign.steps, str(campaign.seed), "step schedule", out)
    if campaign.first_kind == "probes":
        return _script_failure(campaign, campaign.probes, "probe", "probe", out)
    kind, what, failures = kinds.get(campaign.first_kind) or next(each for each in kinds.values() if each[2])
    number = min(failures)
    first = failures[number]
    is_attack = failures is campaign.attacks.failures
    print(f"{what} {number} fails{'' if is_attack else '; making it smaller …'}", file=sys.stderr)
    if is_attack:  # it is small already, and its verdict takes two runs
        tables, trial = campaign.attacks.failures[number]
    elif isinstance(first, Outcome):
        tables, trial = shrink_schedule(campaign.protocol, first)
    elif isinstance(first, Trial):
        tables, trial = shrink_scenario(campaign, number)
    else:
        tables, trial = shrink_stall(campaign, number)
    stem = f"fuzz-{campaign.protocol.rpartition(':')[2]}-{kind}-{number}"
    found = write_failure(campaign, out, stem, number, tables, trial)
    return found if trial.failed else {**found, "sentences": list(first.sentences)}


def _script_failure(campaign: Campaign, results: StepResults, kind: str, what: str, out: Destination) -> Failure:
    """Shrink the first failing step schedule, and write it to `out` as a script that can be replayed."""
    number = min(results.failures)
    script, first = results.failures[number]
    print(f"{what} {number} fails; making it smaller …", file=sys.stderr)
    # Each replay of a handler that does not return would wait for the watchdog.
    script, trial = (script, first) if first.overdue else shrink_script(script, first.failed[0])
    sentences = trial.sentences or first.sentences
    stem = f"fuzz-{campaign.protocol.rpartition(':')[2]}-{kind}-{number}"
    comment = f"Found by quorbit fuzz, seed {campaign.seed}, and shrunk. quorbit trace shows what happens."
    text = format_script(replace(script, **out.code_keys), "\n".join((comment, *sentences)))
    file = write_scenario_file(out.folder, stem, SUFFIX, text)
    return {"number": number, "checks": list(trial.failed), "sentences": list(sentences), "scenario": str(file)}


def write_failure(
    campaign: Campaign, out: Destination, stem: str, number: int, tables: Tables, trial: Trial
) -> Failure:
    """Save a scenario that failed during fuzzing under the name `stem`, or a free one like it, and describe it.

    `tables` is the scenario as parsed TOML, and `trial` holds the checks that failed. `number` identifies the scenario
    within the fuzzing session.
    """
    tables = {**tables, "consensus": tables["consensus"] | out.code_keys}
    file = write_scenario_file(out.folder, stem, ".toml", _scenario_text(campaign, tables, trial))
    return {
        "number": number,
        "checks": list(trial.failed),
        "sentences": list(trial.sentences),
        "scenario": str(file),
    }


def _scenario_text(campaign: Campaign, tables: Tables, trial: Trial) -> str:
    texts = {
        "question": f"What breaks {campaign.protocol}? Found by quorbit fuzz, seed {campaign.seed}, and shrunk.",
        "expectation": " ".join("; ".join(trial.sentences).split()),
    }
    tables = {**tables, "consensus": tables["consensus"] | protocol_keys(tables["consensus"]["protocol"])}
    text = tomli_w.dumps({**texts, **{key: value for key, value in tables.items() if value != {}}})
    for _ in range(2):  # lists of names, times and groups read best on one line
        text = _SHORT_LIST.sub(lambda found: f"[{' '.join(found[1].split())}]", text)
    return text


def protocol_report(campaign: Campaign) -> dict[str, object]:
    """Return the statistics of fuzzing a protocol, such as the number of scenarios tried, for JSON output."""
    return {
        "protocol": campaign.protocol,
        **engine_report(campaign),
        "scenarios_with": {name: campaign.features[name] for name in FEATURES},
        "probes": {
            "schedules": campaign.probes.schedules,
            "schedules_with": {name: campaign.probes.features[name] for name in PROBES},
        },
        "steps": {
            "schedules": campaign.steps.schedules,
            "events": campaign.steps.events,
            "schedules_with": {name: campaign.steps.features[name] for name in STEP_FEATURES},
        },
        "twins": _of_schedules(campaign.twins, ROUNDS),
        "aimed": _of_schedules(campaign.aimed, AIMED_ROUNDS),
        "search": {"runs": campaign.search.runs, "slowest": campaign.search.slowest},
        "attacks": campaign.attacks.runs,
        "not_applicable": _inapplicable(campaign.protocol),
    }


def engine_report(campaign: Campaign) -> dict[str, object]:
    """Return the statistics of fuzzing Quorbit itself, such as the number of scenarios tried, for JSON output."""
    return {
        "seed": campaign.seed,
        "scenarios": campaign.runs,
        "deliveries": campaign.deliveries,
        "blocks": campaign.blocks,
        "scenarios_with": dict(sorted(campaign.features.items())),
        "adversaries": dict(sorted(campaign.behaviours.items())),
    }


def _of_schedules(played: Enumeration, rounds: int) -> dict[str, object]:
    return {
        "schedules": played.schedules,
        "rounds": rounds,
        "schedules_with": {name: played.features[name] for name in TWINS_FEATURES},
    }


def campaign_table(campaign: Campaign, features: Sequence[str] = FEATURES) -> Group:
    """Build the terminal summary of a fuzzing session, which shows how many cases each strategy tried."""
    # The counts keep a short session without failures from being mistaken for a thorough one.
    title = Text.assemble((f"fuzz {campaign.protocol}", "bold"), f", seed {campaign.seed}")
    schedules = campaign.twins.schedules + campaign.aimed.schedules
    parts: list[RenderableType] = [title, *([] if campaign.failed else [_nothing_failed(campaign, schedules)])]
    parts += [Text(f"Not applicable: {what}: {why}.") for what, why in _inapplicable(campaign.protocol).items()]
    if campaign.probes.schedules:
        parts += ["", _step_table("probes", campaign.probes, PROBES)]
    if campaign.steps.schedules:
        parts += ["", _step_table("step schedules", campaign.steps, STEP_FEATURES)]
    if schedules:
        parts += ["", _schedule_table(campaign)]
    if campaign.search.runs:
        parts += ["", _search_table(campaign)]
    if campaign.runs:
        parts += ["", _scenario_table(campaign, features)]
    return Group(*parts)


def _inapplicable(name: str) -> dict[str, str]:
    """Return {attack: reason} for the attacks that cannot be used against an external program; {} for Python."""
    if command_of(name) is None:
        return {}
    protocol = load_protocol(name)
    if protocol.facts.crashes_only:
        return {"Byzantine replicas and Twins schedules": "the protocol tolerates only crashes"}
    behaviours: dict[str, list[str]] = {}
    for behaviour in BEHAVIOURS:
        if (why := why_inapplicable(behaviour, protocol)) is not None:
            behaviours.setdefault(why, []).append(behaviour)
    found = {", ".join(names): why for why, names in behaviours.items()}
    if not has_schedules(protocol):
        found["Twins schedules"] = "the program's facts have no timeout_deltas"
    if Opaque in protocol.messages:
        found['forging of fields in the bodies of "own" messages'] = "Quorbit cannot read them"
    return found


def _nothing_failed(campaign: Campaign, schedules: int) -> str:
    tried = [(campaign.steps.schedules, "step schedule"), (schedules, "Twins schedule")]
    tried += [(campaign.search.runs, "short run"), (campaign.attacks.runs, "attack"), (campaign.runs, "scenario")]
    *others, last = (counted(number, what) for number, what in tried if number or what == "scenario")
    return f"Nothing failed in {' and '.join([*filter(None, [', '.join(others)]), last])}."


def _step_table(title: str, steps: StepResults, features: Sequence[str]) -> Table:
    table = Table(box=None)
    table.add_column(title)
    table.add_column(f"{steps.schedules:,}", justify="right")
    for name in features:
        table.add_row(f"with {name}", f"{steps.features[name]:,}")
    table.add_row("that failed", f"{len(steps.failures):,}")
    table.add_row("events", f"{steps.events:,}")
    return table


def _schedule_table(campaign: Campaign) -> Table:
    table, both = Table(box=None), (campaign.twins, campaign.aimed)
    table.add_column(f"Twins schedules, n = {space_of(load_protocol(campaign.protocol)).committee.n}")
    table.add_column(f"enumerated, {ROUNDS} rounds", justify="right")
    table.add_column(f"aimed, {AIMED_ROUNDS} rounds", justify="right")
    table.add_row("played", *(f"{each.schedules:,}" for each in both))
    for name in TWINS_FEATURES:
        table.add_row(f"with {name}", *(f"{each.features[name]:,}" for each in both))
    table.add_row("that failed", *(f"{len(each.failures):,}" for each in both))
    return table


def _search_table(campaign: Campaign) -> Table:
    table = Table(box=None)
    table.add_column("search for attacks on liveness")
    table.add_column(counted(campaign.search.runs, "short run"), justify="right")
    table.add_row("lowest throughput, relative to a silent replica", f"{campaign.search.slowest:.0%}")
    table.add_row("that failed", f"{len(campaign.search.failures):,}")
    return table


def _scenario_table(campaign: Campaign, features: Sequence[str]) -> Table:
    table = Table(box=None)
    table.add_column("scenarios")
    table.add_column(f"{campaign.runs:,}", justify="right")
    for name in features:
        table.add_row(f"with {name}", f"{campaign.features[name]:,}")
    for name, times in sorted(campaign.behaviours.items()):
        table.add_row(f"  {name}", f"{times:,}")
    table.add_row("that failed", f"{len(campaign.failures):,}")
    table.add_row("blocks committed", f"{campaign.blocks:,}")
    table.add_row("deliveries", f"{campaign.deliveries:,}")
    return table
