"""Presets for the delay that a ground link adds to the propagation delay: `network.access_preset`.

Starlink publishes round trips between its users and the exchange behind their gateway. On such a round trip a message
crosses a ground link four times: up and down to get there, up and down to come back. Light needs 1.83 ms for 550 km
straight up and 3.75 ms for the 1,123 km at an elevation of 25°, so 7.3 to 15.0 ms for all four; in the middle 11.2.

    published median  less light  for each crossing
    25.7 ms           14.5 ms     3.6 ms             (2.7 to 4.6 for light of 15.0 to 7.3 ms)
    33 ms             21.8 ms     5.5 ms

The fixed part is one frame, 1/750 s, which must arrive completely before it can be decoded. The rest varies. It is
taken to be exponentially distributed, so its sum over four crossings has a median of 3.67 means: (14.5 - 4 * 1.33) /
3.67 = 2.5 and (21.8 - 4 * 1.33) / 3.67 = 4.5 ms. The 99th percentile then follows, 10.05 means in place of 3.67: round
trips of 42 and 62 ms, where Starlink says "under 55" and "under 65".
"""

from collections.abc import Mapping
from typing import Final

_FRAME_MS: Final = 1.33
"""Length of one radio frame. Source: Humphreys et al., "Signal structure of the Starlink Ku-band downlink", IEEE TAES
59(5), 2023."""

_PRESETS: Final[Mapping[str, Mapping[str, float]]] = {
    "starlink_2025": {"access_delay_ms": _FRAME_MS, "access_jitter_ms": 2.5},
    "starlink_2024": {"access_delay_ms": _FRAME_MS, "access_jitter_ms": 4.5},
}
"""Access delay and jitter by preset name. Sources for 2025: median of 25.7 ms in June, fewer than 1 % above 55 ms
(starlink.com, "Starlink network update", July 2025). 2024: 33 ms at peak hours in the USA, 99th percentile below 65 ms
(SpaceX, "Improving Starlink's latency", March 2024)."""

ACCESS_PRESETS: Final = tuple(_PRESETS)
LATEST_PRESET: Final = "starlink_2025"
STARLINK_ACCESS: Final = _PRESETS[LATEST_PRESET]


def fill_in_access(tables: dict[str, object]) -> None:
    """Apply the preset of ground-link delays that `network.access_preset` names to the parsed scenario `tables`.

    Keys that the scenario sets itself are kept. An unknown preset changes nothing.
    """
    network = tables.get("network")
    if isinstance(network, dict) and isinstance(preset := network.get("access_preset"), str):
        for key, time_ms in _PRESETS.get(preset, {}).items():
            network.setdefault(key, time_ms)
