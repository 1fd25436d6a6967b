"""The scenario keys that an emulation accepts and does not use, and the warnings that name them.

All other keys act, or belong to a feature that `requirements` refuses. `tests/laws/test_emulated_keys.py` checks that
for every key.
"""

from collections.abc import Mapping
from typing import Final

from quorbit.run_warnings import Kind, RunWarning, of_kind
from quorbit.scenario import Scenario
from quorbit.scenario.features import scenario_keys
from quorbit.scenario.key_path import KeyPath

_OWN_CONSENSUS: Final = "programs have their own consensus, load and ways to send messages"
_OWN_TRANSPORT: Final = "programs choose their own transport, and get this machine's other settings of TCP"
_OF_NODES: Final = "an emulation has no broker, and runs in real time"
_OF_CONNECTIONS: Final = "restart_after_idle initial_window buffer_mb nagle handshake_trips warm give_up_s lanes"

UNUSED: Final[Mapping[str, str]] = {
    **dict.fromkeys(("consensus", "workload", "client", "compute", "expect"), _OWN_CONSENSUS),
    **{f"committee.{key}": _OWN_CONSENSUS for key in ("weight", "receiver", "compute", "parameters")},
    **dict.fromkeys(("ground_station.weight", "real_chain.mesh_peers"), _OWN_CONSENSUS),
    **{f"network.{key}": _OWN_CONSENSUS for key in ("dissemination", "gossip", "shreds", "compact", "validation_us")},
    **{f"network.transport.{key}": _OWN_TRANSPORT for key in _OF_CONNECTIONS.split()},
    **{f"mqtt.{key}": _OF_NODES for key in ("broker", "time_scale", "clock")},
}
"""Keys and whole tables, each with the reason why it is not used."""


def stated_in_vain(scenario: Scenario) -> dict[KeyPath, str]:
    """Return the keys that the scenario or its preset states, and that are not used, each with its entry of `UNUSED`.

    Defaults are left out, because a stored scenario states every key.
    """
    fields, found = scenario_keys(), {}
    for path in scenario._sources.written | scenario._sources.inherited:
        names = [part for part in path if isinstance(part, str)]
        outer = [".".join(names[: length + 1]) for length in range(len(names))]
        entry = next((name for name in outer if name in UNUSED), None)
        key = next((name for name in outer if name in fields), None)
        if entry is None or key is None:
            continue
        if _value_of_key(scenario, path, key) not in (None, fields[key].get_default(call_default_factory=True)):
            found[path] = entry
    return found


def unused_keys(scenario: Scenario) -> list[RunWarning]:
    """Return one warning for each reason why stated keys are not used."""
    stated = set(stated_in_vain(scenario).values())
    by_reason: dict[str, list[str]] = {}
    if scenario.network.transport.kind == "quic":  # like TCP, it still turns on the limits of hosts
        by_reason[_OWN_TRANSPORT] = ['network.transport.kind = "quic"']
    for entry, reason in UNUSED.items():
        if entry in stated:
            by_reason.setdefault(reason, []).append(entry)
    sentences = [f"{_subject(entries)} not used: {reason}" for reason, entries in by_reason.items()]
    return of_kind(Kind.UNUSED_KEY, "scenario", sentences)


def _value_of_key(scenario: Scenario, path: KeyPath, key: str) -> object:
    """Return the value of the dotted `key` at or above `path`; None if loading has dropped its table."""
    value: object = scenario
    names_left = key.count(".") + 1
    for part in path:
        if isinstance(part, str):
            value, names_left = getattr(value, part, None), names_left - 1
        else:
            value = value[part] if isinstance(value, tuple) and part < len(value) else None
        if not names_left:
            break
    return value


def _subject(names: list[str]) -> str:
    *others, last = names
    return f"{', '.join(others)} and {last} are" if others else f"{last} is"
