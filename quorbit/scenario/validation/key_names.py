"""Reads the name of a key that a user has guessed: its words, its unit, and the key that it may misspell."""

import re
from collections.abc import Iterable, Mapping
from difflib import SequenceMatcher
from functools import lru_cache
from typing import Final, NamedTuple

_CLOSE: Final = 0.85
"""The likeness from which a key counts as misspelt. Different keys with the same unit often reach 0.8."""
_TIMES: Final = {
    **{"ns": 1e-9, "us": 1e-6, "ms": 1e-3, "s": 1, "sec": 1, "secs": 1, "second": 1, "seconds": 1},
    **{"min": 60, "minute": 60, "minutes": 60, "h": 3600, "hour": 3600, "hours": 3600, "day": 86_400, "days": 86_400},
}
_FACTORS: Final[dict[str, Mapping[str, float]]] = {
    "time": _TIMES,
    "frequency": {"tps": 1} | {f"per_{time}": 1 / factor for time, factor in _TIMES.items()},
    "size": {"bytes": 1, "kb": 1e3, "mb": 1e6, "gb": 1e9, "kib": 2**10, "mib": 2**20, "gib": 2**30},
    "bit rate": {"bps": 1, "kbps": 1e3, "mbps": 1e6, "gbps": 1e9},
    "number per block": {"per_block": 1},
    "flux": {"per_cm2_s": 1},
    "time per size": {"us_per_mb": 1, "ms_per_mb": 1e3},
    "length": {"m": 1, "km": 1e3},
    "angle": {"deg": 1, "degrees": 1},
    "": {"": 1, "percent": 0.01, "pct": 0.01},
}
_DATA_RATE: Final = re.compile(r"(?<=_)([kKMG]?B[pP][sS]|(?i:([kmg]?i?b|[kmg]?bits?|bytes)_(per_)?(s|sec|second)))$")
"""A data rate in another spelling, such as `MBps` or `mb_s`, which may count bytes or bits. It has no factor."""
_SYNONYMS: Final = {
    **{"bandwidth": "rate", "latency": "delay", "fraction": "share", "upload": "uplink", "download": "downlink"},
    **dict.fromkeys(("node", "validator", "miner", "host"), "replica"),
    **{"tx": "transaction", "sat": "satellite", "min": "minimum", "max": "maximum", "num": "number", "n": "number"},
}
"""Words that mean the same in every key. Those of a single key belong in its description."""
_FILLERS: Final = frozenset({"a", "the", "of", "in", "per", "each", "config", "parameters", "params", "simulation"})
_ENDING: Final = re.compile(r"(?<=...)(ication|ation|ate|ion|ing|ie|ed|e|y)?s?$")


class Unit(NamedTuple):
    suffix: str = ""
    quantity: str = ""


@lru_cache(maxsize=1024)
def unit_of(name: str) -> Unit:
    """Return the unit in which a name ends. A plain number or a share has an empty one."""
    if rate := _DATA_RATE.search(f"_{name}"):
        return Unit(rate[0], "bit rate")
    if name.endswith(("Kb", "Mb", "Gb")):  # may be bits
        return Unit(name[-2:], "size")
    padded = "_" + name.lower().removesuffix("_per_hop")
    units = (Unit(suffix, quantity) for quantity, factors in _FACTORS.items() for suffix in factors)
    endings = (unit for unit in units if padded.endswith(f"_{unit.suffix}"))
    return max(endings, key=lambda unit: len(unit.suffix), default=Unit())


def convert(value: object, old: Unit, new: Unit) -> object:
    """Return a number or a list of numbers in another unit, or None if that takes a guess."""
    if old == new:
        return value
    factors = _FACTORS[new.quantity]
    may_be_minimum = old.suffix == "min" and new.suffix != "s"  # as in `delay_min`
    if old.suffix not in factors or new.suffix not in factors or may_be_minimum:
        return None
    if isinstance(value, list):
        items = [convert(item, old, new) for item in value]
        return None if None in items else items
    if isinstance(value, bool) or not isinstance(value, int | float) or not abs(value) < 1e18:
        return None
    number = float(f"{value * factors[old.suffix] / factors[new.suffix]:.12g}")
    return int(number) if number.is_integer() else number


def words_of(text: str) -> frozenset[str]:
    """Return the stems of the words in a sentence, or in a name such as `block_size` or `BlockSize`."""
    words = (word.lower() for word in re.findall(r"[A-Z]+s?(?![a-z])|[A-Z]?[a-z]+", text))
    usual = (_SYNONYMS.get(word.removesuffix("s"), word) for word in words if word not in _FILLERS)
    return frozenset(_ENDING.sub("", word) for word in usual)


def words_of_name(name: str) -> frozenset[str]:
    """Return the stems of the words in a key's name, without its unit."""
    stem = name[: len(name) - len(unit_of(name).suffix)] if not name.endswith("_per_hop") else name.replace("_us", "")
    return words_of(stem or name)


def find_misspelt(written: str, names: Iterable[str]) -> str | None:
    """Return the name from which `written` differs only by a typo or a missing unit, and not by another unit."""
    unit = unit_of(written)
    known = [name for name in names if name != written and unit in (Unit(), unit_of(name))]
    with_unit = [name for name in known if name == f"{written}_{unit_of(name).suffix}"]
    close = with_unit or [name for name in known if _is_typo(written, name)]
    return max(close, key=lambda name: SequenceMatcher(None, written, name).ratio(), default=None)


def _is_typo(written: str, name: str) -> bool:
    """Return True if the words are nearly the same, or if one letter is wrong, missing, added or moved."""
    matcher = SequenceMatcher(None, written.lower().replace("-", "_"), name)
    shared = sum(block.size for block in matcher.get_matching_blocks())
    return matcher.ratio() >= _CLOSE or shared >= max(3, len(written) - 1, len(name) - 1)
