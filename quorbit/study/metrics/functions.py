"""A user's Python functions of a `Result` as metrics of a study. Only running a study loads them, never reading one."""

import math
import secrets
import sys
from collections.abc import Callable, Collection, Iterable, Mapping
from dataclasses import dataclass
from hashlib import blake2b
from numbers import Real
from pathlib import Path

from quorbit.node.contract import PROTOCOL_EXCEPTIONS
from quorbit.node.protocol_registry import check_one_version, import_class
from quorbit.node.protocol_source import Source, is_ours, is_recorded, loaded_source
from quorbit.result.model import Result
from quorbit.study.metrics.direction import split_direction
from quorbit.study.metrics.metric import is_function

ResultFunction = Callable[[Result], float | None]


@dataclass(frozen=True)
class MetricFunction:
    """A function that gives a number for a run's result, or None."""

    name: str
    """The metric's key, "package.module:function"."""
    code: str
    """A hash of the loaded source of its module, and of those that this imports from its folder. It is random if that
    source is unknown, so that no stored run is reused."""
    folder: Path | None = None
    held: ResultFunction | None = None
    """The function itself, if its source is unknown. Otherwise each process imports it."""
    modules: tuple[str, ...] = ()
    """The modules that `code` covers. Those that a run imports later are left out, or they would look edited."""

    @classmethod
    def load(cls, name: str, folder: Path | None) -> MetricFunction:
        """Import a function, also searching `folder`. Raises ValueError if that fails."""
        module, _, attribute = name.partition(":")
        # The file of a module that the user imported or reloaded may have changed since.
        unknown = module in sys.modules and not is_recorded(module)
        found = getattr(sys.modules[module], attribute, None) if unknown else _import(name, folder)
        if not callable(found):
            raise ValueError(f"metric {name!r} is not a function")
        if is_ours(module):  # each run's key has the hash of Quorbit's source
            return cls(name, "built in", folder)
        if unknown or (source := loaded_source(module)) is None:
            return cls(name, secrets.token_hex(16), held=found)
        return cls(name, _hash_of(source, source.files), folder, modules=tuple(source.files))

    @property
    def is_own(self) -> bool:
        """True for a function of the user's, and False for one of Quorbit's."""
        return not is_ours(self.name.partition(":")[0])

    def __call__(self, result: Result) -> float | None:
        """Return the function's value. Raises ValueError with a sentence for the user if there is something wrong."""
        if self.held is None and self._was_edited():
            raise ValueError(f"metric {self.name!r} was edited after it was loaded; start again")
        function = self.held or _import(self.name, self.folder)
        try:
            value = function(result)  # type: ignore[operator]
        except PROTOCOL_EXCEPTIONS as error:
            raise ValueError(f"metric {self.name!r} raised {type(error).__name__}: {error}") from error
        if value is not None and not isinstance(value, Real):
            raise ValueError(f"metric {self.name!r} returned a {type(value).__name__}; return a number or None")
        return float(value) if value is not None and math.isfinite(value) else None

    def _was_edited(self) -> bool:
        now, source = MetricFunction.load(self.name, self.folder), loaded_source(self.name.partition(":")[0])
        return self.code != (now.code if now.held or source is None else _hash_of(source, self.modules))


def _hash_of(source: Source, modules: Collection[str]) -> str:
    contents = sorted((each, content) for each, (_, content) in source.files.items() if each in modules)
    return blake2b(repr(contents).encode(), digest_size=16).hexdigest()


def _import(name: str, folder: Path | None) -> object:
    try:
        found = import_class(f"metric {name!r}", name, folder)
        check_one_version(f"metric {name!r}", name, folder)
    except LookupError as error:
        raise ValueError(str(error)) from error
    return found


def name_function(function: ResultFunction) -> str:
    """Return the key of a function that was passed as an object. Raises ValueError if it has no name."""
    name = f"{getattr(function, '__module__', None) or '__main__'}:{getattr(function, '__name__', '')}"
    if not is_function(name):
        raise ValueError(f"{function!r}: a metric needs a name, so define it with def")
    return name


def load_functions(
    metrics: Iterable[str], folder: Path | None, objects: Mapping[str, ResultFunction] = frozendict()
) -> tuple[MetricFunction, ...]:
    """Load the functions among `metrics`. `objects` has those that were passed as such, whose state no hash covers."""
    keys = {split_direction(metric)[0] for metric in metrics}
    return tuple(
        MetricFunction(name, secrets.token_hex(16), held=objects[name])
        if name in objects
        else MetricFunction.load(name, folder)
        for name in sorted(filter(is_function, keys))
    )
