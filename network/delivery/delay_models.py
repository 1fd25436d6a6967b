"""The choices for the scenario key `network.model`, which determine where a run's message delays come from.

The models `latency`, `full` and `links` compute delays from the positions of satellites and stations. The other models
are synthetic and ignore positions; the code calls them "laboratory" models. A model with a fixed or random delay needs
no code besides its entry in `MODELS`.
"""

import math
from collections.abc import Callable
from dataclasses import dataclass

import numpy as np

from quorbit.network.arrays import FloatArray
from quorbit.network.key_declarations import Key


@dataclass(frozen=True)
class ModelEntry:
    """One choice for `network.model`: the settings that it takes, and how it produces delays."""

    name: str
    does: str
    """Short description of the model for the reference page."""
    laboratory: bool = True
    """True if delays come from the scenario's keys instead of from geometry."""
    queues: bool = False
    """True if messages queue at each link of their route."""
    own_transport: bool = False
    """True if the model always has a transport, which is warm TCP unless the scenario chooses another."""
    measured: bool = False
    """True if the delays are those of real paths, so that hosts talk over TCP unless the scenario chooses otherwise."""
    ideal_keys: tuple[str, ...] = ()
    """The keys in `[network]` that choose a way of sending in place of that TCP."""
    shortcuts: bool = False
    """True if messages skip the links at which they would not wait. The times at single links are then unknown."""
    keys: tuple[Key, ...] = ()
    """The model's numeric keys in `[network]`, in the order in which its functions take their values."""
    file: str | None = None
    """The key of `[network]` that names the model's data file, if it has one."""
    optional_keys: tuple[str, ...] = ()
    """The keys of `[network]` that tell this model from another with the same required keys."""
    typical_ms: Callable[..., float] | None = None
    """Function of the key values that returns the nominal delay between any two endpoints."""
    mean_ms: Callable[..., float] | None = None
    """Function of the key values that returns the exact mean of the random delay."""
    longest_ms: Callable[..., float] | None = None
    """Function of the key values that returns a random delay which hardly any message exceeds."""
    draw: Callable[..., FloatArray] | None = None
    """`draw(rng, count, *values)` returns float64[count] random message delays in ms. Negative values count as 0."""
    draw_pairs: Callable[..., FloatArray] | None = None
    """`draw_pairs(rng, count, *values)` returns float64[count] delays in ms from one location to each other, fixed for
    the run."""

    @property
    def needed(self) -> tuple[str, ...]:
        """The names of the `[network]` keys that this model requires."""
        return (*(key.name for key in self.keys), *((self.file,) if self.file else ()))


def _mean_above_zero(mean_ms: float, std_ms: float) -> float:
    """Return the mean of max(0, X) for a normally distributed X."""
    if not std_ms:
        return max(0.0, mean_ms)
    z = mean_ms / std_ms
    density = math.exp(-z * z / 2) / math.sqrt(2 * math.pi)
    return mean_ms * (1 + math.erf(z / math.sqrt(2))) / 2 + std_ms * density


def _middle(low_ms: float, high_ms: float) -> float:
    return (low_ms + high_ms) / 2


_FIXED_DELAY = "One-way delay in ms of every message, which is half the RTT. A ping measures that round-trip time."
_INTERVAL = (
    Key("delay_low_ms", "ms or 0", "Minimum one-way delay in ms.", label="Minimum delay"),
    Key("delay_high_ms", "ms or 0", "Maximum one-way delay in ms.", label="Maximum delay"),
)

MODELS: dict[str, ModelEntry] = {
    model.name: model
    for model in (
        ModelEntry(
            "latency", "routed propagation delay, and transmission at the slowest link of the route", laboratory=False
        ),
        ModelEntry(
            "full",
            "queues at links and a transport, by default warm TCP, with shortcuts that make it fast",
            laboratory=False,
            queues=True,
            own_transport=True,
            shortcuts=True,
        ),
        ModelEntry("links", "messages cross every link one by one, with queues", laboratory=False, queues=True),
        ModelEntry(
            "fixed",
            "one delay for all pairs",
            keys=(Key("delay_ms", "ms or 0", _FIXED_DELAY, label="One-way delay"),),
            typical_ms=lambda delay_ms: delay_ms,
        ),
        ModelEntry(
            "normal",
            "each message draws its delay from a normal distribution",
            keys=(
                Key("delay_mean_ms", "ms", "Mean one-way delay in ms; a draw below 0 counts as 0.", label="Mean delay"),
                Key(
                    "delay_std_ms",
                    "ms or 0",
                    "Standard deviation in ms of the one-way delay: its jitter.",
                    label="Standard deviation of the delay",
                ),
            ),
            typical_ms=lambda mean_ms, std_ms: mean_ms,
            mean_ms=_mean_above_zero,
            longest_ms=lambda mean_ms, std_ms: mean_ms + 3 * std_ms,
            draw=lambda rng, count, mean_ms, std_ms: rng.normal(mean_ms, std_ms, count),
        ),
        ModelEntry(
            "uniform",
            "each message draws its delay from an interval",
            keys=_INTERVAL,
            typical_ms=_middle,
            mean_ms=_middle,
            longest_ms=lambda low_ms, high_ms: high_ms,
            draw=lambda rng, count, low_ms, high_ms: rng.uniform(low_ms, high_ms, count),
        ),
        ModelEntry(
            "pairs",
            "each pair draws one delay from an interval for the run, so an indirect path may be the fastest",
            keys=_INTERVAL,
            typical_ms=_middle,
            draw_pairs=lambda rng, count, low_ms, high_ms: rng.uniform(low_ms, high_ms, count),
        ),
        ModelEntry("matrix", "the delays of a CSV", measured=True, file="file", optional_keys=("round_trips",)),
        ModelEntry(
            "contacts", "links exist in the periods that a contact plan lists", file="file", optional_keys=("nodes",)
        ),
        ModelEntry(
            "internet",
            "regions with uplinks and downlinks, where each message draws its latency",
            measured=True,
            ideal_keys=("uplink", "small_below_bytes", "small_message_ms"),
            file="regions_file",
        ),
    )
}


@dataclass(frozen=True)
class Draws:
    """A random delay model: its name, and the values of its keys in ms."""

    model: str
    values_ms: tuple[float, ...]

    @property
    def longest_ms(self) -> float:
        """A delay that hardly any message exceeds."""
        longest_ms = MODELS[self.model].longest_ms
        assert longest_ms is not None, f"messages of {self.model} draw no delays"
        return longest_ms(*self.values_ms)

    def drawer(self, rng: np.random.Generator) -> Callable[[int], FloatArray]:
        """Return a function `draw(count)` that draws `count` random message delays in ms from `rng`."""
        draw = MODELS[self.model].draw
        assert draw is not None, f"messages of {self.model} draw no delays"
        return lambda count: draw(rng, count, *self.values_ms)
