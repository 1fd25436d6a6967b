"""The link of a real dish: `ground_station.dish` stands for some keys of the station, and for repeating faults.

Starlink moves all dishes to other satellites at the same time, every 15 s. Two public logs show what happens then:

- Packets wait for 59 to 135 ms, with a median of 75, at each of 8 boundaries (github.com/SpaceNetLab/LeoCC,
  leoreplayer/replayer/example/Cubic/delay_example.txt).
- On a poor link, 0.5 s of packets are lost, from 0.18 s before each of 10 boundaries, and the next wait for up to
  0.17 s. Apart from that, 0.1 % of the round trips are lost (github.com/clarkzjw/LEONetEM,
  latency/ping-example-isl.txt).
"""

from collections.abc import Iterator, Mapping, Sequence
from math import isfinite
from typing import Final, NamedTuple

from quorbit.scenario.access_presets import STARLINK_ACCESS
from quorbit.scenario.constellations import is_flown
from quorbit.scenario.merge.layers import tables_at

GOOD, POOR = "starlink", "starlink_poor"
SLOT_S: Final = 15.0
OTHER_LOSS: Final = 0.001
_RATES_MBPS: Final = {"up": 45, "down": 300}
"""About the medians that Starlink published for November 2026 (github.com/clarkzjw/starlink-geoip-data)."""


class _Boundary(NamedTuple):
    """What happens at each boundary: packets are lost from `begin_s` for `gap_s`, and then wait during `pause_s`."""

    begin_s: float
    gap_s: float
    pause_s: float


DISHES: Final[Mapping[str, _Boundary]] = {GOOD: _Boundary(0.0, 0.0, 0.075), POOR: _Boundary(-0.18, 0.5, 0.17)}


def expand_dishes(tables: dict[str, object], stations: Sequence[dict[str, object]]) -> None:
    """Fill in the keys of the `stations` that have a dish, and add the dishes' faults to the scenario `tables`.

    Keys that a station sets itself are kept. An unknown dish changes nothing.
    """
    faults, network = tables.get("fault", []), tables.get("network")
    if not isinstance(faults, list):
        return
    # A stored scenario has these faults already, and an override may have changed its dishes.
    faults = [fault for fault in faults if not (isinstance(fault, dict) and fault.get("of_dish") is True)]
    offset_s = network.get("reconfiguration_offset_s", 0) if isinstance(network, dict) else 0
    # The flown model was fitted with the best routes. The nearest satellite makes long paths twice as slow as measured.
    antennas = {} if is_flown(tables_at(tables, "shell")) else {"antennas": 1}
    for station in stations:
        if station.get("dish") in tuple(DISHES):
            for key, value in {**antennas, "fibre": False, **STARLINK_ACCESS}.items():
                station.setdefault(key, value)
            if isinstance(rates := station.setdefault("gsl_rate_mbps", {}), dict):
                station["gsl_rate_mbps"] = _RATES_MBPS | rates
    if isinstance(offset_s, int | float) and isfinite(offset_s):  # any other is reported by itself
        faults += list_dish_faults([(each.get("name"), each.get("dish")) for each in stations], offset_s)
    if faults or "fault" in tables:
        tables["fault"] = faults


def list_dish_faults(stations: Sequence[tuple[object, object]], offset_s: float) -> Iterator[dict[str, object]]:
    """Yield the `[[fault]]` tables of the dishes among `stations`, each of which is a name and its `dish`."""
    for dish, boundary in DISHES.items():
        if target := [f"gs/{name}" for name, own in stations if own == dish]:
            shared = {"target": target, "every_s": SLOT_S, "of_dish": True}
            yield from (fault | shared for fault in _faults_at(boundary, offset_s))


def _faults_at(boundary: _Boundary, offset_s: float) -> Iterator[dict[str, object]]:
    """Yield the faults of the first boundary after the start. Boundaries are `offset_s` after multiples of a slot."""
    begin_s = (offset_s + boundary.begin_s) % SLOT_S or SLOT_S
    pause_s, end_s = begin_s + boundary.gap_s, begin_s + boundary.gap_s + boundary.pause_s
    if boundary.gap_s:
        yield {"kind": "loss", "rate": 1.0, "window_s": [round(begin_s, 6), round(pause_s, 6)]}
    # A packet waits for the rest of the pause, which is half of it on average.
    yield {"kind": "slow", "delay_ms": 500 * boundary.pause_s, "window_s": [round(pause_s, 6), round(end_s, 6)]}
