"""A forecast as rows of delays at regular times: computed on demand in virtual time, and in advance for real nodes."""

from __future__ import annotations

from collections.abc import Callable, Sequence

import msgspec
import numpy as np

from quorbit.consensus.forecast import Endpoint, Forecast
from quorbit.network.arrays import UNREACHABLE, IntArray


class ForecastTable(msgspec.Struct, frozen=True):
    """The endpoints of all hosts, and the `steps` times, `interval_ns` apart, at which their delays are predicted."""

    endpoints: Sequence[Endpoint]
    interval_ns: int
    steps: int
    delay_ns: bytes = b""
    """Little-endian int64 values, indexed by [step, source, target]; empty if they are computed on demand."""

    def forecast(self, row: Callable[[int, int], IntArray] | None = None) -> Forecast:
        """Return the forecast. `row(step, source)` computes the delays to all hosts if the table does not hold them."""
        n = len(self.endpoints)
        stored = np.frombuffer(self.delay_ns, dtype="<i8").reshape(-1, n, n)

        def delay_ns(source: int, target: int, at_ns: int) -> int | None:
            step = min(max(0, int(at_ns) // self.interval_ns), self.steps - 1)
            found_ns = int((stored[step, source] if row is None else row(step, source))[target])
            return None if found_ns == UNREACHABLE else found_ns

        return Forecast(self.endpoints, delay_ns)
