"""A rich console that prints users' text literally, without interpreting `[/b]` as markup or `:rocket:` as emoji."""

from collections.abc import Iterator
from typing import TextIO

from rich.console import Console, ConsoleOptions, RenderableType
from rich.segment import Segment

from quorbit.network.tables.text_files import CONTROL_CHARACTERS


class LiteralConsole(Console):
    """A console with markup and emoji codes disabled. Use `rich.text.Text` to apply styles."""

    def __init__(self, file: TextIO, width: int | None = None) -> None:
        super().__init__(file=file, width=width, markup=False, emoji=False)

    def render(self, renderable: RenderableType, options: ConsoleOptions | None = None) -> Iterator[Segment]:
        """Render an object, removing from its text any control characters that a terminal would interpret."""
        for segment in super().render(renderable, options):
            yield segment if segment.control else segment._replace(text=CONTROL_CHARACTERS.sub("", segment.text))
