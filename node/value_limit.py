"""The limit on the memory that a protocol's `Measured` effects may take in one run."""

import os
from typing import Final

from quorbit.node.capacity import LIFT_LIMIT_HINT, LIMITS_VARIABLE

MAX_BYTES: Final = 256_000_000
VALUE_BYTES: Final = 32
"""The size of a row of the table `values`."""
RECORD_BYTES: Final = 320
"""The size of a value from a node in real time, which the launcher holds as a record of that node's trace."""
NAME_BYTES: Final = 20_000
"""The size of a name's statistics, which a study stores again for each of its runs."""


class ValueLimit:
    """Counts the bytes of the values that a process's replicas report. Each value counts as `value_bytes`."""

    def __init__(self, value_bytes: int = VALUE_BYTES) -> None:
        self._value_bytes = value_bytes
        self._values = 0
        self._names: set[str] = set()

    @classmethod
    def of_node(cls, replicas: int, hosts: int) -> ValueLimit:
        """Return the share of a node in real time, which runs `replicas` of all `hosts`."""
        return cls(RECORD_BYTES * hosts // replicas)

    def count(self, name: str) -> str | None:
        """Count one value. Return a phrase that says what to do if it exceeds the limit, or else None."""
        self._values += 1
        self._names.add(name)
        of_values, of_names = self._values * self._value_bytes, len(self._names) * NAME_BYTES
        if of_values + of_names <= MAX_BYTES or os.environ.get(LIMITS_VARIABLE) == "off":
            return None
        if of_names > of_values:
            what, remedy = f"{len(self._names):,} names", "put no view, block or time into a name"
        else:
            what = f"{self._values:,} values"
            remedy = "report a value only when it changes, or from fewer replicas, or shorten the run"
        share = "" if self._value_bytes == VALUE_BYTES else "this node's share of "
        limit = f"which fill {share}the {MAX_BYTES // 10**6} MB that a run has for them"
        return f"emitted Measured({name!r}, …) and so reached {what}, {limit}; {remedy}; {LIFT_LIMIT_HINT}"
