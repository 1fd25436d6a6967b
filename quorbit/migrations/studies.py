"""Migrations that upgrade a stored `study.json` from earlier formats to the current format.

A file takes each step from its own format on. This is what it lacks or gains, by format:

- 1 to 3: the variants' names and the study's conclusion stay as they were written; variants that failed or were not
  ranked gain a caveat that says so.
- 4: each metric gains the key `better`, which says whether more or less is better; for a metric that you defined
  yourself, the lowest value still ranks first.
- 5: `cross_checks` and the folder `first-runs` are absent.
- 6: each caveat gains `per_metric`, which is false if it stays when `--metric` changes the view; a cross-check has no
  `repetition`, and is of the first.
- 8: `theory` is true, so the formula's fork rate stays in tables and figures; the `margin` of a change's effect is
  taken from its `summary`; `first-runs/draws.parquet` is absent, so only each variant's first run can be repeated.
- 9 to 12: the fields of `judged`, which the text showed, replace those of the same names.

Up to format 7, a study keeps its stored sentences, and has no `contrasts` until it is analysed again. Up to format 9,
it has the longest pause, but no longest stall.
"""

import re
from typing import Any, Final

import msgspec

from quorbit.stored_format import StoredFormat, unchanged
from quorbit.study.design.factors import VARIANT
from quorbit.study.design.variants import Variant, design_of
from quorbit.study.findings import Caveat
from quorbit.study.metrics.metric import Metric


def _with_ends(found: dict[str, Any]) -> dict[str, Any]:
    """Add the ends of each interval to an old `study.json`, which stored only the mean and the half-width."""
    # The old format is that of 18 December 2026.
    variants = []
    for variant in found["variants"]:
        mean, half = variant["mean"], variant["half"]
        endless = mean is None or half is None
        ends = {"from": None, "to": None} if endless else {"from": mean - half, "to": mean + half}
        variants.append({**variant, **ends})
    return {**found, "variants": variants}


def _with_design(found: dict[str, Any]) -> dict[str, Any]:
    """Upgrade a study stored by release 0.2.0, by adding the fields for its design and caveats."""
    variants = found["variants"]
    if found["varied"] and all(variant["at"] is not None for variant in variants):
        levels = [[(found["varied"], f"{variant['at']:.12g}")] for variant in variants]
        if len({variant["line"] for variant in variants}) > 1:
            for level, variant in zip(levels, variants, strict=True):
                level.append((VARIANT, variant["line"]))
    elif all("row" in variant for variant in variants):
        levels = [[(VARIANT, variant["row"]), ("Series", variant["column"])] for variant in variants]
    else:
        levels = [[(VARIANT, variant["name"])] for variant in variants]
    design = design_of(
        [
            Variant(variant["name"], tuple(each[:1]) if each[0][0] != VARIANT else (), tuple(each))
            for variant, each in zip(variants, levels, strict=True)
        ]
    )
    columns = {name: _with_caveats(column) for name, column in found.get("columns", {}).items()}
    return {**_with_caveats(found), "columns": columns, "design": msgspec.to_builtins(design)}


def _with_caveats(found: dict[str, Any]) -> dict[str, Any]:
    caveats = []
    for variant in found["variants"]:
        failures = (
            variant.get("failures") and f"no value in {variant['failures']} of {found['repetitions']} repetitions"
        )
        for kind, clause in (("unranked", variant.get("unranked")), ("failed", failures)):
            if clause:
                caveats.append(msgspec.to_builtins(Caveat(kind, [variant["name"]], clause, f"{clause.capitalize()}.")))
    # Release 0.1.0 kept only the verdict, in which a name may look like the end of a sentence.
    sentences = found.get("sentences") or re.split(r"(?<=[.)]) (?=[A-Za-z])", found["verdict"])
    return {**found, "sentences": sentences, "caveats": caveats}


def _with_directions(found: dict[str, Any]) -> dict[str, Any]:
    """Upgrade a study of release 0.3.0 or 1.0.0, which ordered the values of every formula from the lowest up."""

    def directed(measure: dict[str, Any]) -> dict[str, Any]:
        metric = Metric(measure["metric"])
        scope = next((each for each in measure["sentences"] if each.startswith("Intervals are 95 %")), "")
        return {**measure, "better": "" if metric.is_own else metric.better, "scope": scope}

    columns = {name: directed(column) for name, column in found.get("columns", {}).items()}
    return {**directed(found), "columns": columns, "x": found.get("x") and directed(found["x"])}


def _with_lasting_caveats(found: dict[str, Any]) -> dict[str, Any]:
    """Upgrade a study of release 1.3.0, in which only a caveat's kind tells whether it holds for all metrics."""
    lasting = (
        *("programs", "model", "paces", "knee", "draining", "unbracketed"),
        *("traded_rates", "move", "still", "ideal_ground_links", "estimated_fibre"),
    )

    def marked(measure: dict[str, Any]) -> dict[str, Any]:
        caveats = [{**each, "per_metric": each["kind"] not in lasting} for each in measure.get("caveats", [])]
        return {**measure, "caveats": caveats}

    columns = {name: marked(column) for name, column in found.get("columns", {}).items()}
    return {**marked(found), "columns": columns, "x": found.get("x") and marked(found["x"])}


def _with_margins(found: dict[str, Any]) -> dict[str, Any]:
    """Upgrade a study of release 1.5.0, which has the margin of a change's effect only within its summary."""

    def split(effect: dict[str, Any]) -> dict[str, Any]:
        _, bracket, rest = effect["summary"].partition(" (")
        return {**effect, "margin": bracket.strip() + rest}

    sensitivity = []
    for each in found.get("sensitivity", []):
        effects = [split(effect) for effect in each["effects"]]
        sensitivity.append({**each, "as_written": split(each["as_written"]), "effects": effects})
    return {**found, "sensitivity": sensitivity}


def _as_one_analysis(found: dict[str, Any]) -> dict[str, Any]:
    """Upgrade a study of release 1.10.0, whose text and figure showed a second analysis, `judged`, if it had one."""
    judged = found.get("judged")
    if judged is None:
        return found
    aliases = {name: found["columns"][name] for name in found.get("aliases", ()) if name not in judged["columns"]}
    return {**found, **judged, "columns": judged["columns"] | aliases, "aliases": list(aliases)}


STUDY: Final = StoredFormat(
    "study",
    13,
    {
        1: _with_ends,
        2: lambda found: {**found, "quorbit": "0.1.0", "asked": "", "runs": ""},
        3: _with_design,
        4: _with_directions,
        5: unchanged,
        6: _with_lasting_caveats,
        7: unchanged,
        8: lambda found: {**_with_margins(found), "theory": True},
        9: unchanged,
        10: unchanged,
        11: unchanged,
        12: _as_one_analysis,
    },
    unnamed=lambda found: 1 if any("half" in variant for variant in found["variants"]) else 2,
)
"""The format of `study.json`. Version 1 is that of 18 December 2026, 2 that of release 0.1.0, 3 that of 0.2.0, 4
that of 0.3.0 and 1.0.0, 5 that of 1.1.0 and 1.2.0, 6 that of 1.3.0, 7 that of 1.4.0, 8 that of 1.5.0, 9
that of 1.6.0, 10 that of 1.7.0 and 1.8.0, 11 that of 1.9.0, and 12 that of 1.10.0."""
