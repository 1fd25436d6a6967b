"""Measures which part of the simulator takes a run's CPU time, by sampling the call stack."""

from __future__ import annotations

import signal
import time
from collections import Counter, defaultdict
from collections.abc import Iterator
from contextlib import contextmanager
from types import FrameType
from typing import Final, NamedTuple

from quorbit.consensus.float_sums import sum_in_order
from quorbit.node.signal_handlers import handling
from quorbit.node.transactions.client_intake import BATCH, TRANSACTION
from quorbit.scenario import Scenario

SAMPLE_S: Final = 0.02
LEAST_SHARE: Final = 1 / 3
"""No part is named unless it takes this share of the time."""


class Part(NamedTuple):
    name: str
    key: str
    """The scenario key that decides its cost."""
    modules: tuple[str, ...]
    """The beginnings of its modules' names, after "quorbit."."""


ROUTES: Final = Part("links and routes", "network.reconfiguration_interval_s", ("network.routes", "network.space"))
_TRANSPORT: Final = Part("the transport", "network.transport.kind", ("network.transport",))
PARTS: Final = (
    Part("store and forward", "network.store_and_forward", ("network.routes.contact", "network.delivery.store_and")),
    Part("the links' queues", "network.model", ("network.delivery.queued_links", "network.delivery.link_")),
    ROUTES,
    _TRANSPORT,
    Part("gossip or shreds", "network.dissemination", ("network.spreading.gossip", "network.spreading.shreds")),
    Part("the application", "application", ("node.applications",)),
    Part("transactions", "workload", ("node.transactions", "virtual.client_streams")),
    Part("signatures", "compute.signatures", ("node.keys",)),
    Part("the replicas' messages", "committee.count", ("consensus", "node.host", "virtual.batched")),
)
"""A sample counts for the innermost call that belongs to a part, and there for the first part that matches."""


_NOT_FOR_MESSAGES: Final = (ROUTES.key, "application", "compute.signatures")
"""The keys of the parts whose cost does not follow from the number of messages."""


def describe_cause(part: Part | None, share: float, messages: Counter[str], scenario: Scenario) -> str:
    """Return a clause that names what costs most, given the costliest part and the run's messages by kind."""
    if part == _TRANSPORT and scenario.network.has_own_transport:
        part = _TRANSPORT._replace(name="the transport and the links' queues", key="network.model")
    shared, submitted = messages[BATCH], messages[TRANSACTION]
    if part and part.key not in _NOT_FOR_MESSAGES and 2 * (shared + submitted) > messages.total():
        # The part that moves these messages is only their means.
        keys = f"{'client' if scenario.client else 'workload'}.transactions_per_s"
        if shared > submitted:
            keys += f", workload.{'batches.max_delay_ms' if scenario.workload.batches else 'share_interval_ms'}"
        return f"{_percent((shared + submitted) / messages.total())} of the messages so far carry transactions ({keys})"
    return f"{_percent(share)} of the time so far was for {part.name} ({part.key})" if part else ""


def _percent(share: float) -> str:
    return f"{100 * round(share, 1):.0f} %"


class CostProfile:
    def __init__(self) -> None:
        self._spent_s = defaultdict[Part | None, float](float)
        self._last_s = 0.0

    @contextmanager
    def measuring(self) -> Iterator[None]:
        """Take samples inside the `with` block, unless the system has no such timer or the caller uses it."""
        if not hasattr(signal, "setitimer") or signal.getsignal(signal.SIGVTALRM) is not signal.SIG_DFL:
            yield
            return
        with handling(signal.SIGVTALRM, self._sample) as is_installed:
            if not is_installed:
                yield
                return
            self._last_s = time.process_time()
            signal.setitimer(signal.ITIMER_VIRTUAL, SAMPLE_S, SAMPLE_S)
            try:
                yield
            finally:
                signal.setitimer(signal.ITIMER_VIRTUAL, 0)

    def costliest(self) -> tuple[Part, float] | None:
        """Return the part that has taken the most time, and its share; None if no part stands out."""
        spent_s = self._spent_s.copy()  # a sample may arrive at any time
        total_s = sum_in_order(spent_s.values())
        part = max(PARTS, key=spent_s.__getitem__)
        return (part, spent_s[part] / total_s) if spent_s[part] > LEAST_SHARE * total_s else None

    def _sample(self, number: int, frame: object) -> None:
        # A signal waits for a long call into numpy, so each sample stands for all the time since the last one.
        now_s = time.process_time()
        self._spent_s[_part_of(frame)] += now_s - self._last_s
        self._last_s = now_s


def _part_of(frame: object) -> Part | None:
    while isinstance(frame, FrameType):
        package, _, module = str(frame.f_globals.get("__name__")).partition(".")
        for part in PARTS:
            if package == "quorbit" and module.startswith(part.modules):
                return part
        frame = frame.f_back
    return None
