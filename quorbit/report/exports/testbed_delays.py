"""Exports the delays between endpoints for other testbeds: netem, Shadow and CometBFT's latency emulation."""

from collections.abc import Callable, Iterator, Mapping
from io import StringIO
from typing import Final

import numpy as np

from quorbit.escaping import gml_string, write_csv
from quorbit.network.delay_map import DelayMap

_HOUR_US: Final = 3_600_000_000
_NETEM: Final = """\
#!/bin/sh
# Delays between {count} nodes for {until_s:g} s: {names}.
# On each node at the same time, as root:   sh FILE NUMBER DEVICE ADDRESS-OF-0 ADDRESS-OF-1 …
# Afterwards:                               tc qdisc del dev DEVICE root
set -e
own=$1 device=$2
shift 2
tc qdisc replace dev "$device" root handle 1: htb
number=0
for address; do
    class=1:$(printf %x $((number + 16))) number=$((number + 1))
    tc class add dev "$device" parent 1: classid "$class" htb rate 100gbit quantum 60000
    tc qdisc add dev "$device" parent "$class" netem limit 100000
    tc filter add dev "$device" parent 1: protocol ip u32 match ip dst "$address" flowid "$class"
done
began=$(date +%s)
# Second, from, to, and what netem does from then on.
while read -r second from to what; do
    [ "$from" = "$own" ] || continue
    wait=$((began + second - $(date +%s)))
    [ "$wait" -le 0 ] || sleep "$wait"
    # shellcheck disable=SC2086
    tc qdisc change dev "$device" parent 1:$(printf %x $((to + 16))) netem limit 100000 $what
done <<END
"""


def netem(delays: DelayMap, at_s: float, until_s: float) -> str:
    """Return a shell script that sets the delays between nodes with `tc`, every second from `at_s` to `until_s`."""
    names = ", ".join(f"{number} {name}" for number, name in enumerate(delays.endpoints))
    head = _NETEM.format(count=len(delays.endpoints), names=names, until_s=until_s - at_s)
    return "\n".join([head + "\n".join(_changes(delays, at_s, until_s)), "END", ""])


def _changes(delays: DelayMap, at_s: float, until_s: float) -> Iterator[str]:
    """Yield the lines of the netem script's schedule, such as "3 0 1 delay 4200us" (second, source, target, delay).

    Delays are sampled once per second. A pair of endpoints gets a new line only when its delay has changed.
    """
    before = np.full((len(delays.endpoints),) * 2, -2)
    for second in range(int(until_s - at_s) + 1):
        snapshot = delays.at(round((at_s + second) * 1e9))
        now_us = np.where(snapshot.reachable, np.rint(snapshot.delay_ns / 1e3), -1).astype(np.int64)
        np.fill_diagonal(now_us, -2)
        for source, target in np.argwhere(now_us != before).tolist():
            delay_us = now_us[source, target]
            yield f"{second} {source} {target} {'loss 100%' if delay_us < 0 else f'delay {delay_us}us'}"
        before = now_us


def shadow(delays: DelayMap, at_s: float, until_s: float) -> str:
    """Return a network graph for the Shadow simulator, with the fixed delays at `at_s`.

    Shadow needs an edge between every two nodes, so a pair without a route gets an edge that loses all packets. That
    edge is an hour longer than any other, because Shadow by default takes the shortest path, whatever it loses.
    """
    snapshot = delays.at(round(at_s * 1e9))
    no_route_us = _HOUR_US + int(snapshot.delay_ns[snapshot.reachable].max(initial=0)) // 1000
    lines = ["graph [", "  directed 1"]
    for number, name in enumerate(delays.endpoints):
        up, down = (_slowest_mbit(snapshot.ns_per_byte[across]) for across in (number, np.s_[:, number]))
        lines += [
            f"  node [\n    id {number}\n    label {gml_string(name)}",
            f'    host_bandwidth_up "{up} Mbit"\n    host_bandwidth_down "{down} Mbit"\n  ]',
        ]
    for (source, target), reachable in np.ndenumerate(snapshot.reachable):
        # Shadow rejects a delay of 0, even from a node to itself.
        delay_us = max(1, round(int(snapshot.delay_ns[source, target]) / 1e3)) if reachable else no_route_us
        loss = "" if reachable else "\n    packet_loss 1.0"
        lines.append(f'  edge [\n    source {source}\n    target {target}\n    latency "{delay_us} us"{loss}\n  ]')
    return "\n".join([*lines, "]", ""])


def _slowest_mbit(ns_per_byte: np.ndarray[tuple[int, ...], np.dtype[np.float64]]) -> int:
    """Return the rate in Mbit/s of the slowest route, given each route's transmission time in ns per byte.

    If all rates are unlimited, the result is 100,000 (100 Gbit/s).
    """
    slowest = float(ns_per_byte.max(initial=0.0))
    return max(1, round(8e3 / slowest)) if slowest else 100_000


def cometbft(delays: DelayMap, at_s: float, until_s: float) -> str:
    """Return the one-way delays at `at_s` as a CSV table for CometBFT's end-to-end tests.

    Raises ValueError if any two endpoints have no route between them.
    """
    # Each endpoint becomes one of CometBFT's zones. The test runner reads integer milliseconds and takes 0 as no delay,
    # so delays between zones are at least 1 ms. The table cannot express a missing route.
    snapshot = delays.at(round(at_s * 1e9))
    if not snapshot.reachable.all():
        source, target = np.argwhere(~snapshot.reachable)[0].tolist()
        raise ValueError(
            f"{delays.endpoints[source]} has no route to {delays.endpoints[target]}, and cometbft needs all"
        )
    zones = [name.replace("/", "-") for name in delays.endpoints]
    text = StringIO()
    delay_ms = np.maximum(1, np.rint(snapshot.delay_ns / 1e6).astype(np.int64))
    np.fill_diagonal(delay_ms, 0)
    rows = ([zone, *row] for zone, row in zip(zones, delay_ms.tolist(), strict=True))
    write_csv(text, [["from/to", *zones], *rows], line_end="\n")
    return text.getvalue()


TESTBEDS: Final[Mapping[str, Callable[[DelayMap, float, float], str]]] = {
    "netem": netem,
    "shadow": shadow,
    "cometbft": cometbft,
}
"""The export function for each testbed. It takes the delays, a start time and an end time, and returns the
file's text."""
