"""The definition of a study (question, scenario, varied keys), and reading it from the `[study]` table of a file."""

import json
import re
from collections.abc import Mapping
from contextlib import suppress
from copy import replace
from pathlib import Path
from typing import Annotated, Any, Final

import msgspec

from quorbit.example_menu import shipped_study
from quorbit.network.tables.json_and_toml import parse_toml
from quorbit.network.tables.text_files import read_text
from quorbit.scenario.quantities import unknown_name_message
from quorbit.study.design.factors import VARIANT, AxisScale
from quorbit.study.design.repetition import check_over
from quorbit.study.design.variants import Varied
from quorbit.study.metrics.metric import Metric


class Study(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True, omit_defaults=True):
    """The complete definition of a study. Most keys can also be given on the command line."""

    scenario: str
    """The scenario: a file, relative to the study's, or the name of an example."""
    question: str = ""
    vary: tuple[Varied, ...] = ()
    """The keys to vary, as after `--vary`. Keys in an inner list change together, and the first names the values."""
    variants: Mapping[str, tuple[str, ...] | Mapping[str, tuple[str, ...]]] = {}
    """Named variants, each with its settings. An inner table is a set of named variants under a heading."""
    labels: Mapping[str, str] = {}
    """Display names that override the default labels of varied keys."""
    settings: tuple[str, ...] = msgspec.field(default=(), name="set")
    """Settings that all variants share, as after `--set`."""
    repeat: Annotated[int, msgspec.Meta(ge=1)] = 10
    """Number of repetitions."""
    until: Annotated[float, msgspec.Meta(gt=0)] | None = None
    """Add repetitions until each interval's half-width is at most this percentage of its mean."""
    metric: str = ""
    """Key of the metric to compare. The default is median finality, or the stale rate for longest chains."""
    metrics: tuple[str, ...] = ()
    """Metrics to show under their own names, each as a column and a panel. The first is the default of `metric`."""
    columns: Mapping[str, str] = {}
    """Metrics to show, by heading. Each becomes a table column and a chart panel. The default shows only `metric`."""
    aliases: Mapping[str, str] = {}
    """Metrics by headings that the study once had. They are added to `columns` in the JSON, and are not shown."""
    saturate: bool = False
    """Find the highest load that each variant sustains, and draw latency against throughput."""
    sensitivity: bool = False
    """Change one assumption at a time, and show which changes move the answer."""
    worlds: bool = False
    """Run every variant on three networks: over fibre, relayed by satellites, and in orbit. A scenario without
    satellites runs on the ground and on both models of Starlink."""
    share: Annotated[float, msgspec.Meta(gt=0, le=1)] | None = None
    """With `worlds`, the share of the stake that moves to Starlink. The default moves all hosts."""
    relay: bool = False
    """With `worlds`, the hosts stay on the ground and send through Starlink, with one antenna and with many."""
    over: tuple[str, ...] = ()
    """The random inputs that repetitions vary. The default is all that apply to the scenario."""
    x: str = ""
    """The varied key for the rows and the x axis, or a metric for the x axis. The default is a numeric key."""
    x_scale: AxisScale = "auto"
    y_scale: AxisScale = "auto"
    theory: bool = False
    """Show the counted stale rate or fork rate with the formula's value, instead of the estimate."""

    @property
    def named_variants(self) -> dict[str, dict[str, tuple[str, ...]]]:
        """The variants that the study file lists by name, as {group heading: {variant name: settings}}."""
        loose = {name: entry for name, entry in self.variants.items() if isinstance(entry, tuple)}
        sets = {heading: dict(entry) for heading, entry in self.variants.items() if not isinstance(entry, tuple)}
        return {heading: variants for heading, variants in ({VARIANT: loose} | sets).items() if variants}


_FORMS: Final = {
    "scenario": "a file or the name of an example, in quotes",
    "vary": 'a list such as ["committee.count=4,16", "consensus.protocol=pbft,hotstuff"]',
    "set": 'a list such as ["duration_s=10"]',
    "metrics": 'a list such as ["consensus.finality_ms.p50"]',
    "repeat": "an integer, at least 1",
    "over": 'a list such as ["start", "leader"]',
    "variants": 'a table of lists, such as "Slow links" = ["network.isl_rate_gbps=1"]',
    "share": "a number above 0 and at most 1",
    "until": "a percentage above 0, without its sign",
    **dict.fromkeys(("question", "metric", "x"), "text in quotes"),
    **dict.fromkeys(("labels", "columns", "aliases"), "a table of texts"),
    **dict.fromkeys(("saturate", "sensitivity", "worlds", "relay", "theory"), "true or false"),
    **dict.fromkeys(("x_scale", "y_scale"), '"auto", "linear" or "log"'),
}
"""The form that each key of `[study]` must have, for error messages."""


def read_study(file: Path) -> Study:
    """Read a study from a file, or a bundled study by name. A scenario file gives a default study of that scenario.

    Raises ValueError for a user's mistake.
    """
    if not file.exists():
        file = shipped_study(file) or file
    tables = _tables_in(file)
    if "study" not in tables:
        return Study(scenario=str(file))
    try:
        study = msgspec.convert(tables["study"], Study)
        check_over(study.over)
        for metric in filter(None, (study.metric, *study.metrics, *study.columns.values(), *study.aliases.values())):
            Metric(metric)
    except msgspec.ValidationError as error:
        raise ValueError(f"{file}: [study]: {_explain_mistake(error, tables['study'])}") from None
    except ValueError as error:
        raise ValueError(f"{file}: [study]: {error}") from None
    beside = file.parent / study.scenario
    return replace(study, scenario=str(beside)) if beside.is_file() else study


def _explain_mistake(error: msgspec.ValidationError, table: Any) -> str:
    """Reword a validation error of the `[study]` table as a sentence with the key, its value and the expected form."""
    if not isinstance(table, dict):
        return "must be a single table"
    if unknown := [key for key in table if key not in _FORMS]:
        return unknown_name_message(unknown[0], "key", list(_FORMS))
    if (found := re.search(r"at `\$\.(\w+)", str(error))) is None:
        return f"scenario is missing; it must be {_FORMS['scenario']}"
    return f"{found[1]} = {json.dumps(table[found[1]], ensure_ascii=False, default=str)}: must be {_FORMS[found[1]]}"


def unread_warnings(file: Path) -> list[str]:
    """Return a warning if a study file has keys outside its `[study]` table, which are ignored."""
    tables = _tables_in(file)
    if "study" not in tables or len(tables) == 1:
        return []
    others = ", ".join(key for key in tables if key != "study")
    return [f"{file}: only [study] is read, and not {others}; change the scenario with study.set"]


def _tables_in(file: Path) -> dict[str, Any]:
    """Parse a TOML file. Returns {} on failure, because loading the file as a scenario reports the error later."""
    with suppress(ValueError):
        if file.is_file():
            return parse_toml(read_text(file, keep_blanks=True).text)
    return {}
