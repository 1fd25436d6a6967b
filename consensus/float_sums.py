"""A sum of floats that is the same in every version of Python."""

from collections.abc import Iterable


def sum_in_order(values: Iterable[float]) -> float:
    """Add from left to right, and round after each addition.

    The built-in `sum` compensates for rounding, in a way that Python has changed before. A different last bit can move
    an event by a nanosecond, and so change a run.
    """
    total: float = 0
    for value in values:
        total += value
    return total
