"""Text out of files, whatever they were saved as: what people, spreadsheets and other programs write is read alike.

Every file that a user hands in goes through `read_text`. What the text means is for the reader of its format, which
`once` keeps from reading the same file again.
"""

from __future__ import annotations

import re
from codecs import BOM_UTF8, BOM_UTF16_BE, BOM_UTF16_LE, BOM_UTF32_BE, BOM_UTF32_LE
from collections.abc import Callable
from dataclasses import dataclass
from functools import lru_cache, wraps
from pathlib import Path
from typing import Final, TypeVar, TypeVarTuple
from unicodedata import normalize

_MARKS: Final = {
    BOM_UTF32_LE: "utf-32-le",  # begins as that of UTF-16 does, so it is looked for first
    BOM_UTF32_BE: "utf-32-be",
    BOM_UTF8: "utf-8",
    BOM_UTF16_LE: "utf-16-le",
    BOM_UTF16_BE: "utf-16-be",
}
_LEGACY: Final = "windows-1252"
"""What a text that is no UTF most probably is: the encoding of most spreadsheets' CSV."""
_NO_TEXT: Final = {
    b"PK\x03\x04": "is a workbook or a ZIP archive, not text; save the sheet as CSV",
    b"\xd0\xcf\x11\xe0": "is a workbook, not text; save the sheet as CSV",
    b"\x1f\x8b": "is compressed; unpack it first",
}
"""The first bytes of files that people take for text, and what to do with each."""
_BLANKS: Final = dict.fromkeys("\u00a0\u2007\u202f", " ") | dict.fromkeys("\u200b\u2060\ufeff", "")
"""Blanks that come with text from web pages and documents, and what a reader sees in their place."""
_CODE_FENCE: Final = re.compile(r"\s*(```\w*)[ \t]*\n")
"""The first line of a text that was copied from a Markdown page together with its code fence."""
_LEAST_SHARE: Final = 4
"""One in so many characters of UTF-16 without a mark is ASCII, as separators, digits and line ends are."""

_SHOWN: Final = 60
"""Characters of a line by which it can be recognised."""
_FILES_KEPT: Final = 4
"""Number of files of each kind that are remembered. A catalogue of 10,000 satellites takes some 10 MB."""

_More = TypeVarTuple("_More")
_Found = TypeVar("_Found")


@dataclass(frozen=True)
class Text:
    """The text of a file: lines end in `\\n`, blanks are spaces, accents are part of their letters, and no mark is in
    front."""

    text: str
    warning: str | None = None
    """A sentence that begins with the file if its encoding had to be guessed."""
    guessed_line: int | None = None
    """The line, from 1, on which that became necessary."""


def read_text(file: Path, *, keep_blanks: bool = False) -> Text:
    """The text of a file in UTF-8, UTF-16 or UTF-32, with a byte-order mark or without, or in a legacy code page.

    `keep_blanks` leaves no-break blanks and single accents in it, where a format has strings of its own. Raises OSError
    if the file cannot be read, and ValueError, with a sentence that lacks only its subject, if it holds no text.
    """
    data = file.read_bytes()
    for start, why in _NO_TEXT.items():
        if data.startswith(start):
            raise ValueError(why)
    if b"\0" not in data.rstrip(b"\0") and data.endswith(b"\0\0"):
        data = data.rstrip(b"\0")  # padding after the text
    mark = next((mark for mark in _MARKS if data.startswith(mark)), b"")
    encoding = _MARKS[mark] if mark else _unmarked(data)
    warning = line = None
    try:
        text = data[len(mark) :].decode(encoding)
    except UnicodeDecodeError as error:
        if encoding != "utf-8":
            raise ValueError("is not text: it begins as UTF-16 or UTF-32 does, but does not go on so") from None
        text = data[len(mark) :].decode(_LEGACY, errors="replace")
        line = _one_line_end(text[: error.start]).count("\n") + 1
        shown = _one_line_end(text).split("\n", line)[line - 1].strip()
        warning = f'{file}:{line}: is not UTF-8; read as Windows-1252: "{shown[:_SHOWN]}"'
    text = _one_line_end(text)
    if not keep_blanks and not text.isascii():
        for blank, seen in _BLANKS.items():
            text = text.replace(blank, seen)
        text = normalize("NFC", text)
    return Text(text if keep_blanks else _without_code_fence(text), warning, line)


def _without_code_fence(text: str) -> str:
    """Remove a code fence that encloses the whole text, and keep the numbers of the lines."""
    fence = _CODE_FENCE.match(text)
    if fence is None or not text.rstrip().endswith("\n```"):
        return text
    return text[: fence.start(1)] + text.rstrip()[fence.end(1) : -3]


def _unmarked(data: bytes) -> str:
    """The encoding of text without a byte-order mark: UTF-8, or UTF-16 where zeros say so. Raises ValueError."""
    if b"\0" not in data:
        return "utf-8"
    even, odd = data[::2].count(0), data[1::2].count(0)
    if len(data) % 2 == 0 and not (even and odd) and max(even, odd) * 2 * _LEAST_SHARE >= len(data):
        return "utf-16-be" if even else "utf-16-le"
    raise ValueError("is not text: it has zero bytes")


def _one_line_end(text: str) -> str:
    """The text with all line ends as one; those that were converted twice are one as well."""
    if "\r" not in text:
        return text
    return text.replace("\r\r\n", "\n").replace("\r\n", "\n").replace("\r", "\n")


def once(read: Callable[[Path, *_More], _Found]) -> Callable[[Path, *_More], _Found]:
    """Make a reader of files return what it returned before, as long as the file has not changed.

    Checks, committee and orbits all ask for the same few files. They share one object, and none of them may change it.
    A file with mistakes is read anew each time.
    """

    @lru_cache(maxsize=_FILES_KEPT)
    def version(file: Path, changed_ns: int, size_bytes: int, *more: *_More) -> _Found:
        return read(file, *more)

    @wraps(read)
    def latest(file: Path, /, *more: *_More) -> _Found:
        try:
            found = file.stat()
        except OSError:
            return read(file, *more)  # which says what is wrong in its own words
        return version(file, found.st_mtime_ns, found.st_size, *more)

    return latest
