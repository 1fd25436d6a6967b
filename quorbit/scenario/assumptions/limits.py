"""The limits that can make blocks slower than their routes allow, and how to lift each from a scenario.

A limit finds its keys by their roles and units. So a new bit rate or CPU time needs no entry here.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping
from copy import replace
from functools import cache
from math import inf
from typing import Any, Final, NamedTuple

from pydantic import BaseModel

from quorbit.consensus.key_roles import Refines, Varied
from quorbit.consensus.pace import pace_keys
from quorbit.consensus.replica import Replica
from quorbit.scenario.key_path import KeyPath
from quorbit.scenario.labels import declared_roles
from quorbit.scenario.models import Scenario
from quorbit.scenario.name_lookup import committee_key
from quorbit.scenario.unused.keys import idle_keys

Changes = dict[KeyPath, object]
"""New values for keys of a scenario."""


class Limit(NamedTuple):
    name: str
    """Identifies the limit in a result."""
    label: str
    subject: str
    """A phrase that can follow "The limit is"."""
    lifted: str
    """A phrase that can follow "with"."""
    topics: tuple[str, ...]
    """The assumptions that the roles of its keys name."""
    values: Mapping[str, object]
    """The value that lifts a key of those topics, by a part of the key's name."""
    covers: Callable[[Scenario, KeyPath], bool] = lambda scenario, path: True


def _is_uplink(scenario: Scenario, path: KeyPath) -> bool:
    is_of_hosts = scenario.network.terrestrial_rate_of == "host"
    return path[-1] == "uplink_mbps" or (path[-1] == "terrestrial_rate_gbps" and is_of_hosts)


_RATES: Final = {"_mbps": inf, "_gbps": inf}
LOSS: Final = Limit("loss", "loss", "random loss", "no loss", ("Packet loss",), {"loss": 0.0})
UPLINKS: Final = Limit(
    "uplinks", "uplinks", "the hosts' uplinks", "unlimited uplinks", ("Link rates",), _RATES, _is_uplink
)
LINK_RATES: Final = Limit(
    "link_rates",
    "link rates",
    "the links' rates",
    "unlimited link rates",
    ("Link rates",),
    _RATES,
    lambda scenario, path: not _is_uplink(scenario, path),
)
PROCESSORS: Final = Limit(
    "processors", "processors", "the processors", "no processing time", ("Processors", "Block checks"), {"_us": 0.0}
)
SLOW_START: Final = Limit(
    "slow_start",
    "slow start",
    "slow start",
    "tuned connections",
    ("Transport",),
    {"restart_after_idle": False, "warm": True},
)
RELAYING: Final = Limit(
    "relaying",
    "relaying",
    "the relaying of messages",
    "direct broadcasts",
    ("Broadcasts",),
    {"dissemination": "unicast"},
)
PACING: Final = Limit("pacing", "pacing", "the wait between blocks", "no pacing", ("Pacing",), {"parameters": 0})
FAULTS: Final = Limit("faults", "faults", "the lasting faults", "no lasting fault", (), {})
"""Has no keys. It competes with the others, so that a small limit is not blamed for the time of a fault."""
LIMITS: Final = {
    each.name: each for each in (FAULTS, LOSS, UPLINKS, LINK_RATES, PROCESSORS, SLOW_START, RELAYING, PACING)
}


def find_lifts(scenario: Scenario, protocol: type[Replica]) -> dict[str, Changes]:
    """Return the changes that lift each limit of a scenario. Keys that cannot act are left alone."""
    idle, topics = idle_keys(scenario), _declared_topics()
    for key in pace_keys(protocol):
        topics = topics | {f"{table}.parameters.{key}": "Pacing" for table in ("consensus", "committee")}
    lifts: dict[str, Changes] = {name: {} for name in LIMITS}
    for path, value in list_values(scenario).items():
        key = ".".join(part for part in path if isinstance(part, str))
        for limit in LIMITS.values():
            if topics.get(key) in limit.topics and path not in idle and limit.covers(scenario, path):
                lifted = next((new for part, new in limit.values.items() if part in key), value)
                if lifted != value:
                    lifts[limit.name][path] = lifted
    return {name: changes for name, changes in lifts.items() if changes}


@cache
def _declared_topics() -> dict[str, str]:
    return {key: role.topic for key, role in declared_roles(Scenario) if isinstance(role, Varied | Refines)}


def list_values(scenario: Scenario) -> dict[KeyPath, Any]:
    return dict(_values_in(scenario.model_dump(exclude_none=True)))


def _values_in(value: object, path: KeyPath = ()) -> Iterator[tuple[KeyPath, object]]:
    """Yield the keys within tables and arrays of tables. A list of numbers is one value."""
    if isinstance(value, dict):
        for name, inner in value.items():
            yield from _values_in(inner, (*path, name))
    elif isinstance(value, tuple | list) and all(isinstance(each, dict) for each in value):
        for index, table in enumerate(value):
            yield from _values_in(table, (*path, index))
    else:
        yield path, value


def without_faults(numbers: Iterable[int]) -> Changes:
    """Return the changes that make faults hit nobody. All faults keep their numbers, which seed their draws."""
    return {("fault", number, key): value for number in numbers for key, value in (("count", 0), ("share", None))}


def with_changes(scenario: Scenario, changes: Changes) -> Scenario:
    """Return a changed copy. Unlike an override, this also reaches the values that came from a file of stations."""
    for path, value in changes.items():
        scenario = _replaced(scenario, path, value)
    return scenario


def _replaced(part: Any, path: KeyPath, value: object) -> Any:
    if not path:
        return value
    key, rest = path[0], path[1:]
    if isinstance(key, int):
        return (*part[:key], _replaced(part[key], rest, value), *part[key + 1 :])
    if isinstance(part, BaseModel):
        return replace(part, **{key: _replaced(getattr(part, key), rest, value)})
    return {**part, key: value}


def as_settings(scenario: Scenario, changes: Changes) -> Iterator[str]:
    """Yield the changes as they are written after `--set`."""
    for path, value in changes.items():
        if value is None:  # an override drops the keys that it excludes
            continue
        parts = (committee_key(scenario, int(path[1])), *path[2:]) if path[0] == "committee" else path
        text = f"{value:g}" if isinstance(value, float) else str(value).lower()
        yield f"{'.'.join(map(str, parts))}={text}"
