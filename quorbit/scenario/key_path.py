"""The address of a value among a scenario's nested tables."""

from typing import TypeAlias

KeyPath: TypeAlias = tuple[str | int, ...]
"""The path of a value in a TOML document, such as `("shell", 0, "planes")`."""
