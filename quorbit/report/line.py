"""One line of a run's answer."""

from __future__ import annotations

from typing import Final, NamedTuple

OPTION_LABEL: Final = "To run that"


class Line(NamedTuple):
    """One fact that is clear without the other lines, so that it can stand anywhere in an answer.

    The text has three parts, because a page emphasises the `figure` of the first line.
    """

    before: str
    figure: str = ""
    after: str = ""
    option: str = ""
    """The option for a run that measures what the line estimates."""

    @property
    def text(self) -> str:
        return f"{self.before}{self.figure}{self.after}"
