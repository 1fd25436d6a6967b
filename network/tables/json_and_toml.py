"""Parsers for JSON and TOML that report deep nesting and huge integers in a sentence, not in a traceback."""

import json
import re
import tomllib
from collections.abc import Callable
from typing import Any, Final

MAX_DEPTH: Final = 64
"""Maximum nesting depth. Code that copies, validates or prints a value recurses at least once per level."""
MAX_DIGITS: Final = 308
"""Maximum number of digits in an integer, so that it can still be converted to a float."""

_TOO_LARGE: Final = 10**MAX_DIGITS
_SEQUENCES: Final = (list, tuple)
_NOT_BLANK: Final = re.compile(r"\S")
_DOTTED_KEY: Final = re.compile(
    rf"""^[ \t\[]*+(?:(?:[\w-]++|"[^"\n]*+"|'[^'\n]*+')[ \t]*+\.[ \t]*+){{{MAX_DEPTH}}}""", re.MULTILINE
)
"""A TOML key with too many parts, for which `tomllib` needs quadratic time and memory."""


class NestingError(ValueError):
    """A parsed value is nested too deeply, or holds an integer that is too large.

    The error text is a sentence without a subject; the caller puts the name of the input in front.
    """


_TOO_DEEP: Final = f"has brackets or keys that are nested more than {MAX_DEPTH} levels deep"
_TOO_LONG: Final = f"has a number of more than {MAX_DIGITS} digits"


def parse_toml(text: str) -> dict[str, Any]:
    """Parse a TOML document. Raises NestingError, or `tomllib.TOMLDecodeError` for a syntax error."""
    if _DOTTED_KEY.search(text):
        raise NestingError(_TOO_DEEP)
    tables: dict[str, Any] = _parse(lambda: tomllib.loads(text))
    return tables


def parse_json(text: str, **options: Any) -> Any:
    """Parse JSON with the options of `json.loads`. Raises NestingError, or `json.JSONDecodeError` for syntax."""
    return _parse(lambda: json.loads(text, **options))


def parse_json_at(text: str, begin: int, **options: Any) -> tuple[Any, int]:
    """Parse the JSON value at `text[begin]`. Return it, and where the next text begins. Raises as `parse_json` does."""
    end = begin

    def parse() -> object:
        nonlocal end
        value, end = json.JSONDecoder(**options).raw_decode(text, _after_blanks(text, begin))
        return value

    value = _parse(parse)
    return value, _after_blanks(text, end)


def parse_joined_json(text: str, **options: Any) -> list[Any]:
    """Parse one JSON document or several in a row, as `cat` joins the pages of an export."""
    document, end = parse_json_at(text, 0, **options)
    documents = [document]
    while end < len(text):
        document, end = parse_json_at(text, end, **options)
        documents.append(document)
    return documents


def _after_blanks(text: str, begin: int) -> int:
    found = _NOT_BLANK.search(text, begin)
    return len(text) if found is None else found.start()


def check_nesting(value: object) -> None:
    """Raise NestingError if dicts and lists are nested too deeply in a value, or if it holds a huge integer."""
    level = [value]
    for _ in range(MAX_DEPTH):
        below: list[object] = []
        for item in level:
            if isinstance(item, int):
                if abs(item) >= _TOO_LARGE:
                    raise NestingError(_TOO_LONG)
            elif isinstance(item, dict):
                below += item.values()
            elif isinstance(item, _SEQUENCES):
                below += item
        if not below:
            return
        level = below
    raise NestingError(_TOO_DEEP)


def _parse(parse: Callable[[], object]) -> Any:
    try:
        value = parse()
    except RecursionError:
        raise NestingError(_TOO_DEEP) from None
    except json.JSONDecodeError, tomllib.TOMLDecodeError:
        raise
    except ValueError:  # Python's own limit on the digits of an integer
        raise NestingError(_TOO_LONG) from None
    check_nesting(value)
    return value
