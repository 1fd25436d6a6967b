"""The names of the networks that `--worlds` compares."""

from __future__ import annotations

from typing import Final

NETWORK: Final = "Network"
"""The factor of a study whose values are the worlds. Programs select by their names."""
ON_GROUND, FILED, FLOWN = "on the ground", "Starlink as filed", "Starlink as flown"
