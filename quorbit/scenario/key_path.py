"""The address of a value among a scenario's nested tables."""

type KeyPath = tuple[str | int, ...]
"""The path of a value in a TOML document, such as `("shell", 0, "planes")`."""
