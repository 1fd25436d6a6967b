"""A trial changes one key of a scenario, and says where to look for the effect."""

from collections.abc import Callable
from copy import deepcopy
from dataclasses import dataclass

from quorbit import simulate

PARAMETERS = "consensus.parameters."


def written(tables, settings):
    """Return a copy of `tables` with these dotted keys. Unlike --set, this never drops or adapts another key."""
    tables = deepcopy(tables)
    for key, value in settings.items():
        *outer, last = key.split(".")
        table = tables
        for name in outer:
            table = table[int(name)] if name.isdigit() else table.setdefault(name, {})
        table[last] = deepcopy(value)
    return tables


def digest(scenario):
    """Other parts of a result repeat settings, so they may differ although nothing else happened."""
    return simulate(scenario).digest


@dataclass(frozen=True)
class Trial:
    tables: dict
    change: dict
    """One dotted key with its new value, or the same key in several tables of an array."""
    observe: Callable = digest

    @property
    def key(self):
        """The declared key, such as "shell.planes". A parameter is named after its protocol, as in "pbft.window"."""
        (key,) = {".".join(name for name in each.split(".") if not name.isdigit()) for each in self.change}
        if key.startswith(PARAMETERS):
            return f"{self.tables['consensus']['protocol']}.{key.removeprefix(PARAMETERS)}"
        return key


def trials(tables, values, *, given=None, observe=digest):
    """Return a trial for each key in `values`. All start from `tables` with the settings in `given`."""
    tables = written(tables, given or {})
    return [Trial(tables, {key: value}, observe) for key, value in values.items()]
