"""What a study's variants assume, in sentences for its page."""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from quorbit.network.tables.text_files import describe_files
from quorbit.scenario import CommitteeTable, Scenario, Walker
from quorbit.scenario.assumptions import list_assumptions
from quorbit.scenario.assumptions.alternatives import has_hosts_on_stations, is_in_orbit
from quorbit.scenario.host_values import links_of_group
from quorbit.scenario.name_lookup import LABORATORY, Places, shells_of
from quorbit.study.design.factors import MOST_NAMED, Design, join_words
from quorbit.study.design.names import as_note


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


def _describe_place(scenario: Scenario, group: CommitteeTable) -> str:
    if shells_of(group):
        return "on satellites"
    links = links_of_group(scenario, group)
    if links.antenna:
        return f"at stations linked by {'fibre and satellites' if links.fibre else 'satellites'}"
    return "in a laboratory" if group.on == LABORATORY else "on the ground"


def _describe_committee(scenario: Scenario) -> Iterator[tuple[str, str]]:
    hosts = dict.fromkeys(_describe_place(scenario, group) for group in scenario.committee)
    yield "Replicas", f"{Places(scenario).replicas:,} {join_words(list(hosts))}."
    if is_in_orbit(scenario) or has_hosts_on_stations(scenario):
        shells = []
        for shell in scenario.shell:
            if isinstance(shell, Walker):
                km = " to ".join(dict.fromkeys(f"{end(shell.altitudes_km):,g}" for end in (min, max)))
                tilt = ", sun-synchronous" if isinstance(angle := shell.inclination_deg, str) else f" and {angle:g}°"
                shells.append(f"{shell.all_planes:,} × {shell.satellites_per_plane:,} at {km} km{tilt}")
            else:
                shells.append(f"the element sets in {describe_files(shell.file, short=True)}")
        yield "Satellites", f"{'; '.join(shells)}."
