"""One line of a run's answer."""

from typing import Final, Literal, NamedTuple

OPTION_LABEL: Final = "To run that"

Subject = int | str
"""The number of a fault, or the name of another cause."""
SHORT_TIMEOUT: Final = "short timeout"


class Claim(NamedTuple):
    """What a line says of possible causes. Code and tests read this, and never the line's words."""

    subjects: frozenset[Subject] = frozenset()
    stance: Literal["names", "blames", "clears"] = "names"
    metric: str = ""
    """The key in the result of what the subjects are blamed for."""


class Line(NamedTuple):
    """One fact that is clear without the other lines, so that it can stand anywhere in an answer.

    The text has three parts, because a page emphasises the `figure` of the first line.
    """

    before: str
    figure: str = ""
    after: str = ""
    option: str = ""
    """The option for a run that measures what the line estimates."""
    claim: Claim = Claim()

    @property
    def text(self) -> str:
        return f"{self.before}{self.figure}{self.after}"
