"""What a study's variants assume, in sentences for its page."""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from quorbit.network.tables.text_files import describe_files
from quorbit.scenario import CommitteeTable, Scenario, Walker
from quorbit.scenario.assumptions import list_assumptions
from quorbit.scenario.name_lookup import GROUND, LABORATORY, TERRESTRIAL, Places, shells_of
from quorbit.study.design.factors import MOST_NAMED, Design, join_words
from quorbit.study.design.names import as_note

_HOSTS = {GROUND: "at stations linked by satellites", TERRESTRIAL: "on the ground", LABORATORY: "in a laboratory"}


def describe_assumptions(scenarios: Mapping[str, Scenario], design: Design) -> dict[str, list[str]]:
    """Return sentences by topic. One that holds only for some variants begins with their names."""
    found: dict[str, dict[str, list[str]]] = {}
    for variant, scenario in scenarios.items():
        assumed = [(each.topic, each.text) for each in list_assumptions(scenario)]
        for topic, text in (*_describe_committee(scenario), *assumed):
            found.setdefault(topic, {}).setdefault(text, []).append(variant)
    described = {}
    for topic, texts in found.items():
        sentences = [as_note(design, text, variants) for text, variants in texts.items()]
        described[topic] = sentences if len(texts) <= MOST_NAMED + 1 else [sentences[0], "The other variants differ."]
    return described


def _describe_place(group: CommitteeTable) -> str:
    return "on satellites" if shells_of(group) else _HOSTS[str(group.on)]


def _describe_committee(scenario: Scenario) -> Iterator[tuple[str, str]]:
    hosts = dict.fromkeys(map(_describe_place, scenario.committee))
    yield "Replicas", f"{Places(scenario).replicas:,} {join_words(list(hosts))}."
    if any(each.on not in (TERRESTRIAL, LABORATORY) for each in scenario.committee):
        shells = []
        for shell in scenario.shell:
            if isinstance(shell, Walker):
                km = " to ".join(dict.fromkeys(f"{end(shell.altitudes_km):,g}" for end in (min, max)))
                tilt = ", sun-synchronous" if isinstance(angle := shell.inclination_deg, str) else f" and {angle:g}°"
                shells.append(f"{shell.all_planes:,} × {shell.satellites_per_plane:,} at {km} km{tilt}")
            else:
                shells.append(f"the element sets in {describe_files(shell.file, short=True)}")
        yield "Satellites", f"{'; '.join(shells)}."
