"""Read users' text files, and cache the parsed results.

Every input file goes through `read_text`. Parsers are decorated with `cached_by_file`, so that an unchanged file is
parsed only once.
"""

import re
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import lru_cache, wraps
from pathlib import Path
from typing import Final
from unicodedata import normalize

import webencodings

_NO_TEXT: Final = {
    b"PK\x03\x04": "is a workbook or a ZIP archive, not text; save the sheet as CSV",
    b"\xd0\xcf\x11\xe0": "is a workbook, not text; save the sheet as CSV",
    b"\x1f\x8b": "is compressed; unpack it first",
}
"""Magic numbers of binary formats that users mistake for text, each with its error message."""
_BLANKS: Final = dict.fromkeys("\u00a0\u2007\u202f", " ") | dict.fromkeys("\u200b\u2060\ufeff", "")
"""Non-breaking and zero-width spaces, as pasted from web pages and documents, and their replacements."""
CONTROL_CHARACTERS: Final = re.compile("[\x00-\x08\x0b\x0c\x0e-\x1f\x7f-\x9f\u202a-\u202e\u2066-\u2069]")
"""Matches terminal control characters and Unicode characters that override the text direction."""
_UNPRINTABLE: Final = re.compile(rf"\x1b\[[\d;]*m|{CONTROL_CHARACTERS.pattern}|[\ufffe\uffff]")
"""Matches a terminal's colour code, a control character, or another character that XML, and so SVG, forbids."""
_PRINTABLE_ASCII: Final = bytes(range(32, 127)) + b"\t\n\r"
CONTROLS_DROPPED: Final = "has control characters, which are left out"
_CODE_FENCE: Final = re.compile(r"\s*(```\w*)[ \t]*\n")
"""The first line of a text that was copied from a Markdown page together with its code fence."""
_LOST_LETTERS: Final = re.compile("[?\ufffd]{2}")
SAVE_AS_UTF8: Final = 'save the file as UTF-8, which in Excel is "CSV UTF-8"'

_MOST_LINES: Final = 10
"""Number of further line numbers that a warning lists; the rest are counted."""
_FILES_KEPT: Final = 4
"""Number of files that each parser caches. A catalogue of 10,000 satellites takes about 10 MB."""

Files = Path | tuple[Path, ...]  # no `type` statement, which would give it a name of its own in the scenario's schema
"""One file, or several that are read as one, such as the pages of an export."""


class EncodingError(ValueError):
    """A file is neither UTF-8, nor UTF-16 with a byte-order mark. The message follows the file's name and `line`."""

    def __init__(self, text_before: str) -> None:
        super().__init__(f"is not UTF-8; {SAVE_AS_UTF8}")
        self.line = _normalise_line_ends(text_before).count("\n") + 1


@dataclass(frozen=True)
class Text:
    """A file's normalised text: LF line ends, plain spaces, composed accents (NFC), and no byte-order mark."""

    text: str
    warnings: tuple[str, ...] = ()


def read_text(file: Path, *, keep_blanks: bool = False) -> Text:
    """Read a text file. Raises OSError if it cannot be read, and ValueError, such as EncodingError, if it is not text.

    Unless `keep_blanks` is set, special spaces and combining accents are normalised, and control characters are
    dropped, so that no name has any.
    """
    # `keep_blanks` is for formats with string literals. The text of a ValueError is worded to follow the file's name.
    data = file.read_bytes()
    for start, why in _NO_TEXT.items():
        if data.startswith(start):
            raise ValueError(why)
    text = _normalise_line_ends(_decode(data))
    if keep_blanks:
        return Text(text)
    if not text.isascii():
        for blank, seen in _BLANKS.items():
            text = text.replace(blank, seen)
        text = normalize("NFC", text)
    dropped: tuple[str, ...] = ()
    if data.translate(None, _PRINTABLE_ASCII) and _UNPRINTABLE.search(text):  # the first test is much faster
        lines = [number for number, each in enumerate(text.split("\n"), start=1) if _UNPRINTABLE.search(each)]
        text, dropped = without_controls(text), (warning_on_lines(file, lines, CONTROLS_DROPPED),)
    return Text(_without_code_fence(text), dropped)


def without_controls(text: str) -> str:
    """Remove colour codes and control characters, other than tabs and line ends."""
    return _UNPRINTABLE.sub("", text)


def has_lost_letters(name: str) -> bool:
    """Return True for a name such as "??", which is what remains of "東京" in an encoding that lacks its letters."""
    return _LOST_LETTERS.search(name) is not None


def warning_on_lines(file: Path, lines: Sequence[int], text: str) -> str:
    """Format one warning that applies to several lines of a file: `plan.csv:3: TEXT (also lines 5, 8)`."""
    first, *others = lines
    more = f" and {len(others) - _MOST_LINES:,} more" if len(others) > _MOST_LINES else ""
    noun = "lines" if len(others) > 1 else "line"
    likewise = f" (also {noun} {', '.join(map(str, others[:_MOST_LINES]))}{more})"
    return f"{file}:{first}: {text}{likewise if others else ''}"


def _without_code_fence(text: str) -> str:
    """Remove a Markdown code fence (```) that encloses the whole text. Line numbers stay unchanged."""
    fence = _CODE_FENCE.match(text)
    if fence is None or not text.rstrip().endswith("\n```"):
        return text
    return text[: fence.start(1)] + text.rstrip()[fence.end(1) : -3]


def _decode(data: bytes) -> str:
    try:
        text: str = webencodings.decode(data, "utf-8", errors="strict")[0]
    except UnicodeDecodeError as error:
        raise EncodingError(error.object[: error.start].decode(error.encoding)) from None
    text = text.rstrip("\0")  # padding after the text
    if "\0" in text:
        raise EncodingError(text.partition("\0")[0])
    return text


def _normalise_line_ends(text: str) -> str:
    """Convert CR, CRLF and doubly converted CRCRLF line ends to LF."""
    if "\r" not in text:
        return text
    return text.replace("\r\r\n", "\n").replace("\r\n", "\n").replace("\r", "\n")


def each_file(files: Files) -> tuple[Path, ...]:
    return files if isinstance(files, tuple) else (files,)


def describe_files(files: Files, *, short: bool = False) -> str:
    """Name `files` in a message: "a.tle", or "a.tle and 2 more files". With `short`, folders are left out."""
    first, *others = each_file(files)
    name = first.name if short else str(first)
    if not others:
        return name
    return f"{name} and {len(others):,} more {'file' if len(others) == 1 else 'files'}"


def name_among(file: Path, files: Files) -> str:
    """Name one of `files` with as many folders as tell them apart: "monday/passes.csv"."""
    shared = set.intersection(*(set(each.parents) for each in each_file(files)))
    return str(next((file.relative_to(folder) for folder in file.parents if folder in shared), file))


def cached_by_file[SomeFiles: Files, *More, Found](
    read: Callable[[SomeFiles, *More], Found],
) -> Callable[[SomeFiles, *More], Found]:
    """Decorate a parser of one file or several to cache its result until a size or modification time changes.

    All callers share the cached object, and must not modify it. Errors are not cached.
    """

    @lru_cache(maxsize=_FILES_KEPT)
    def version(files: SomeFiles, stamps: tuple[tuple[int, int], ...], *more: *More) -> Found:
        return read(files, *more)

    @wraps(read)
    def latest(files: SomeFiles, /, *more: *More) -> Found:
        try:
            found = [file.stat() for file in each_file(files)]
        except OSError:
            return read(files, *more)  # let the parser report the error
        return version(files, tuple((each.st_mtime_ns, each.st_size) for each in found), *more)

    return latest
