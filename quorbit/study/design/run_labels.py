"""Names stored runs, or a study's variants, by what differs between them, in words with units."""

import json
import re
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from enum import IntEnum, auto
from typing import Any, Final, NamedTuple

from quorbit.report.number_format import counted
from quorbit.scenario import Scenario
from quorbit.scenario.key_path import KeyPath
from quorbit.scenario.merge.key_sources import Source, source_of
from quorbit.scenario.mistakes import key_text
from quorbit.scenario.models import label_of
from quorbit.study.design.factors import Design, capitalise, join_words
from quorbit.study.design.scenario_diff import differing_values
from quorbit.study.design.variants import Variant, design_of
lazy from quorbit.result.model import Result

MOST_KEYS: Final = 3
"""The largest number of settings that a label or a note names."""
LONGEST_PHRASE: Final = 60
_DATE: Final = re.compile(r"\d{4}-\d\d-\d\dT[\d:.]+Z")
_PROTOCOL: Final = ("consensus", "protocol")
_INCIDENTAL: Final = ("seed", "start", "duration_s", "duration_blocks", "mqtt", "real_chain")
_ARRAYS: Final = {
    "shell": ("satellites", "shell"),
    "ground_station": ("ground stations", "ground station"),
    "committee": ("hosts", "host group"),
    "follower": ("followers", "follower group"),
    "client": ("clients", "client"),
    "fault": ("faults", "fault"),
}
"""For each array of tables, what it describes and what one table is called."""


class _Rank(IntEnum):
    LEADING = auto()
    """Other settings tend to follow it, as they follow the protocol."""
    PLAIN = auto()
    INCIDENTAL = auto()
    """It is in a label only if nothing else tells two runs apart."""


class _Difference(NamedTuple):
    noun: str
    phrases: Sequence[str]
    """One for each run; empty if the values have no short names."""
    rank: _Rank = _Rank.PLAIN


def label_runs(runs: Mapping[str, Result]) -> tuple[list[str], list[str]]:
    """Return a distinct label for each run, and a note on differences that they omit. The keys are the last resort."""
    results = list(runs.values())
    found = sorted(_find_differences(results), key=lambda each: each.rank)
    usable = [each for each in found if len(set(each.phrases)) > 1]
    chosen = [each for each in usable if each.rank is not _Rank.INCIDENTAL]
    if len(chosen) > MOST_KEYS and _have_own_titles(results):
        return _label_by_title(runs), _note_omitted(found, [], "The runs differ in")
    chosen = _extend(chosen if len(chosen) <= MOST_KEYS else [], usable, len(results))
    labels = [capitalise(label) for label in _join(chosen, len(results))]
    counts = Counter(labels)
    labels = [
        label if label and counts[label] == 1 else f"{label} ({name})" if label else name
        for label, name in zip(labels, runs, strict=True)
    ]
    if not found:
        return labels, ["The runs have the same settings."]
    return labels, _note_omitted(found, chosen, "The runs also differ in" if chosen else "The runs differ in")


def label_variant(design: Design, variant: str) -> str:
    """Return the label of a study's variant for a legend, which has no heading to name the varied settings."""
    design = design.for_figures()
    varied = [index for index, factor in enumerate(design.factors) if len(factor.levels) > 1] or [design.main]
    return design.capitalise(", ".join(design.factors[at].spell_out(design.level(variant, at)) for at in varied))


def _have_own_titles(results: Sequence[Result]) -> bool:
    """Return True if the runs have titles that are more than variants of one title."""
    titles = {result.scenario.title for result in results}
    shortest = min(titles, key=len)
    return not all(shortest in title for title in titles)


def _label_by_title(runs: Mapping[str, Result]) -> list[str]:
    labels = {name: result.scenario.title for name, result in runs.items()}
    for title in set(labels.values()):
        same = {name: result for name, result in runs.items() if result.scenario.title == title}
        if len(same) > 1:
            labels |= {name: f"{title}: {label}" for name, label in zip(same, label_runs(same)[0], strict=True)}
    return list(labels.values())


def _extend(chosen: list[_Difference], usable: Sequence[_Difference], count: int) -> list[_Difference]:
    """Add those differences that tell more of the `count` runs apart, as long as the labels have room."""
    for each in usable:
        longer = [*chosen, each]
        if len(longer) <= MOST_KEYS and len(set(_join(longer, count))) > len(set(_join(chosen, count))):
            chosen = longer
    return chosen


def _join(chosen: Sequence[_Difference], count: int) -> list[str]:
    return [", ".join(each.phrases[run] for each in chosen) for run in range(count)]


def _note_omitted(found: Sequence[_Difference], chosen: Sequence[_Difference], opening: str) -> list[str]:
    nouns = list(dict.fromkeys(each.noun for each in found if each not in chosen))
    if len(nouns) > MOST_KEYS + 1:
        nouns[MOST_KEYS:] = [counted(len(nouns) - MOST_KEYS, "other setting")]
    return [f"{opening} {join_words(nouns)}."] if nouns else []


def _find_differences(results: Sequence[Result]) -> Iterator[_Difference]:
    scenarios = [result.scenario for result in results]
    values = {path: found for path, found in differing_values(scenarios).items() if path[0] != "expect"}
    if values.get(("workload", "block_max_bytes")) == values.get(("workload", "block_bytes")):
        values.pop(("workload", "block_max_bytes"), None)  # its default
    counts = [path for path in values if path[0] == "committee" and path[2:] == ("count",)]
    is_resized = len({result.committee_size for result in results}) > 1 and len(counts) <= 1
    of_stations = {path: values.pop(path) for path in list(values) if path[0] == "ground_station" and len(path) > 1}
    if of_stations:
        yield _describe_stations(of_stations, scenarios)
    for path, found in values.items():
        if path[:2] == ("consensus", "parameters") and _PROTOCOL in values:
            yield _describe_key(path, found, scenarios)._replace(noun="protocol parameters", rank=_Rank.INCIDENTAL)
        elif path[0] in _ARRAYS and len(path) == 1:
            yield _describe_array(str(path[0]), scenarios)
        elif not (is_resized and path in counts):
            yield _describe_key(path, found, scenarios)
    if is_resized:
        yield _Difference(
            "committee size", [counted(each.committee_size, "replica") for each in results], _Rank.LEADING
        )
    buses = ["virtual time" if each.engine.bus == "virtual" else "real nodes" for each in results]
    releases = [f"Quorbit {each.quorbit}" for each in results]
    others = (_Difference("engine", buses), _Difference("Quorbit's release", releases, _Rank.INCIDENTAL))
    yield from (each for each in others if len(set(each.phrases)) > 1)


def _describe_array(key: str, scenarios: Sequence[Scenario]) -> _Difference:
    """Describe an array that has not as many tables in each scenario."""
    noun, table = _ARRAYS[key]
    arrays = [getattr(scenario, key) for scenario in scenarios]
    phrases = [counted(len(each), table) if each else f"no {noun}" for each in arrays]
    if key == "fault":
        kinds = [join_words([*dict.fromkeys(one.kind.replace("_", " ") for one in each)] or ["no"]) for each in arrays]
        named = [f"{kind} fault" for kind in kinds]
        return _Difference(noun, named if len(set(named)) >= len(set(phrases)) else phrases)
    if key == "shell" and len({len(each) for each in arrays if each}) == 1:
        return _Difference(noun, ["with satellites" if each else "no satellites" for each in arrays], _Rank.LEADING)
    # Stations come and go with the hosts and satellites.
    return _Difference(noun, phrases, _Rank.INCIDENTAL if key == "ground_station" else _Rank.PLAIN)


def _describe_key(path: KeyPath, values: Sequence[Any], scenarios: Sequence[Scenario]) -> _Difference:
    key = key_text(path)
    given = [value for value in values if value is not None]
    if any(isinstance(each, Mapping) for value in given for each in (value if isinstance(value, list) else [value])):
        return _Difference(label_of(key).noun, [label_of(key).phrase(value is not None) for value in values])
    texts = [None if value is None else _as_toml(value) for value in values]
    variants = [Variant(text, ((key, text),)) for text in dict.fromkeys(texts) if text is not None]
    design = design_of(variants, scenarios=scenarios).for_figures()
    noun = design.axis.label.noun
    phrases = [f"{noun}: default" if text is None else design.axis.spell_out(design.level(text)) for text in texts]
    is_incidental = path[0] in _INCIDENTAL or _follows_others(path, scenarios)
    rank = _Rank.LEADING if path == _PROTOCOL else _Rank.INCIDENTAL if is_incidental else _Rank.PLAIN
    return _Difference(noun, phrases if max(map(len, phrases)) <= LONGEST_PHRASE else (), rank)


def _describe_stations(values: Mapping[KeyPath, Sequence[Any]], scenarios: Sequence[Scenario]) -> _Difference:
    """Describe the differing keys of all stations. They have a short name if they are one change, of one or of all."""
    (path, found), *others = values.items()
    stations = scenarios[0].ground_station
    if all(other[2:] == path[2:] and same == found for other, same in others):
        change = _describe_key(path, found, scenarios)
        if len(values) == len(stations):
            return change
        if not others:
            return change._replace(phrases=[f"{each} at {stations[int(path[1])].name}" for each in change.phrases])
    return _Difference("ground stations", ())


def _as_toml(value: object) -> str:
    """Format a value of a resolved scenario, which has dates and infinity as text."""
    return str(value) if value == "inf" or _DATE.fullmatch(str(value)) else json.dumps(value, ensure_ascii=False)


def _follows_others(path: KeyPath, scenarios: Sequence[Scenario]) -> bool:
    """Return True if no user wrote the key, so that it can differ only because others do."""
    bases = {each.real_chain.preset if each.real_chain else each.title for each in scenarios}
    sources = {source_of(scenario, path) for scenario in scenarios}
    return Source.WRITTEN not in sources and (Source.INHERITED not in sources or len(bases) == 1)
