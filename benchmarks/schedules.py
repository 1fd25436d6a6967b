"""Benchmark of the speed of Twins schedules, over all protocols whose smallest committee has four replicas."""

import math
import time
from itertools import islice

from quorbit.fuzz.twins.arena import Arena
from quorbit.fuzz.twins.enumeration import has_schedules, space_of
from quorbit.fuzz.twins.play import play_all
from quorbit.fuzz.twins.schedules import FANS, Choices
from quorbit.node.protocol_registry import PROTOCOLS, load_protocol
from quorbit.virtual.event_loop import gc_disabled

_FAMILY = math.prod(FANS)
_FAMILIES, _APART, _PASSES = 4, 7, 3


def measure() -> dict[str, float]:
    """Measure Twins schedules per CPU-second, with equally many for each protocol. Each family's fastest pass
    counts."""
    families = [
        (Arena(protocol, space), list(islice(space.spread(), begin, begin + _FAMILY)))
        for protocol in map(load_protocol, PROTOCOLS)
        if has_schedules(protocol) and (space := space_of(protocol)).committee.n == 4
        for begin in range(0, _FAMILIES * _APART * _FAMILY, _APART * _FAMILY)
    ]
    passes = [[_pass_s(arena, schedules) for arena, schedules in families] for _ in range(_PASSES)]
    return {"twins": _FAMILY * len(families) / sum(map(min, zip(*passes, strict=True)))}


def _pass_s(arena: Arena, schedules: list[Choices]) -> float:
    with gc_disabled():
        before_s = time.process_time()
        for outcome in play_all(arena, schedules):
            assert not outcome.failed, "a benchmark that fails measures nothing"
        return time.process_time() - before_s
