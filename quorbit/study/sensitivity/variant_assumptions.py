"""What a study's variants assume, in sentences for its page."""

from collections.abc import Callable, Iterator, Mapping
from typing import Final

from quorbit.network.tables.text_files import describe_files
from quorbit.scenario import CommitteeTable, Scenario, Walker
from quorbit.scenario.assumptions import list_assumptions
from quorbit.scenario.assumptions.alternatives import has_hosts_on_stations, is_in_orbit
from quorbit.scenario.host_values import links_of_group
from quorbit.scenario.models import Fault, label_of
from quorbit.scenario.name_lookup import LABORATORY, Places, shells_of
from quorbit.scenario.quantities import in_short
from quorbit.study.design.factors import MOST_NAMED, PROTOCOL, Design, capitalise, join_words
from quorbit.study.design.names import as_note

_NOT_DETAILS: Final = {"kind", "behaviour", "target", "window_s"}


def describe_assumptions(scenarios: Mapping[str, Scenario], design: Design) -> dict[str, list[str]]:
    """Return sentences by topic. One that holds only for some variants begins with their names."""
    return describe_chains(scenarios, design) | _sort_by_topic(scenarios, design, _describe_model)


def describe_chains(scenarios: Mapping[str, Scenario], design: Design) -> dict[str, list[str]]:
    """Return only the sentences on the protocol and the faults."""
    described = _sort_by_topic(scenarios, design, _describe_chain)
    if any(_names_protocols(scenarios, design, factor) for factor in range(len(design.factors))):
        described["Protocol"] = [f"{join_words([*dict.fromkeys(map(_name_protocol, scenarios.values()))])}."]
    return described


def _names_protocols(scenarios: Mapping[str, Scenario], design: Design, factor: int) -> bool:
    """Return True if the factor with this index already tells which protocol each variant has."""
    if not design.factors[factor].named:
        return design.factors[factor].key == PROTOCOL
    return all(
        design.level(variant, factor).text.lower() in (_name_protocol(each).lower(), each.consensus.protocol)
        for variant, each in scenarios.items()
    )


def _sort_by_topic(
    scenarios: Mapping[str, Scenario], design: Design, describe: Callable[[Scenario], Iterator[tuple[str, str]]]
) -> dict[str, list[str]]:
    found: dict[str, dict[str, list[str]]] = {}
    for variant, scenario in scenarios.items():
        for topic, text in describe(scenario):
            found.setdefault(topic, {}).setdefault(text, []).append(variant)
    described = {}
    for topic, texts in found.items():
        sentences = [as_note(design, text, variants) for text, variants in texts.items()]
        described[topic] = sentences if len(texts) <= MOST_NAMED + 1 else [sentences[0], "The other variants differ."]
    return described


def _describe_model(scenario: Scenario) -> Iterator[tuple[str, str]]:
    yield from _describe_committee(scenario)
    yield from ((each.topic, each.text) for each in list_assumptions(scenario))


def _name_protocol(scenario: Scenario) -> str:
    return label_of(PROTOCOL).value(scenario.consensus.protocol)


def _describe_chain(scenario: Scenario) -> Iterator[tuple[str, str]]:
    yield "Protocol", f"{_name_protocol(scenario)}."
    faults = [_describe_fault(each) for each in scenario.active_faults if not each.of_dish]
    yield "Faults", f"{capitalise('; '.join(faults) or 'none')}."


def _describe_fault(fault: Fault) -> str:
    """Return a phrase such as "crash (target all, 1 faulty replica, from 2 s)", with each key that it sets."""
    details = [f"target {in_short(fault.targets, MOST_NAMED)}"]
    for key, value in fault.model_dump(exclude_defaults=True, exclude=_NOT_DETAILS).items():
        label = label_of(f"fault.{key}")
        details.append(label.phrase(value) if label.counts else f"{label.noun} {label.value(value)}")
    until = "" if fault.end_s is None else f" to {fault.end_s:g}"
    details.append(f"from {fault.begin_s:g}{until} s")
    return f"{fault.behaviour or fault.kind} ({', '.join(details)})"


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
