"""The templates of a verdict's lines. A new fact gets a line of its own, and never a clause in another."""

from __future__ import annotations

from typing import Final

from quorbit.result.outcome import SPLIT, STOPPED, UNDECIDED, UNEVEN, UNSAFE
from quorbit.study.findings import Word

# Findings. `a` and `b` are two values of the varied `key`, and `span` leads from `b` to `a`.

LEVELS: Final = {
    Word.HIGHER: "{metric} is higher {with_a} than {with_b}: {size}",
    Word.LOWER: "{metric} is lower {with_a} than {with_b}: {size}",
    Word.PERHAPS_HIGHER: "{metric} is perhaps higher {with_a} than {with_b}: {size}",
    Word.PERHAPS_LOWER: "{metric} is perhaps lower {with_a} than {with_b}: {size}",
    Word.EQUAL: "{metric} is the same {with_a} as {with_b}: {value}",
    Word.WITHIN: "{a} {are} within {margin} of {b}",
    Word.UNCLEAR: "{a} {show} no clear difference from {b} ({interval})",
}
SPEEDS: Final = LEVELS | {
    Word.HIGHER: "{a} {are} slower than {b}: {size}",
    Word.LOWER: "{a} {are} faster than {b}: {size}",
    Word.PERHAPS_HIGHER: "{a} {are} perhaps slower than {b}: {size}",
    Word.PERHAPS_LOWER: "{a} {are} perhaps faster than {b}: {size}",
}
TRENDS: Final = {
    Word.HIGHER: "{metric} rises as {key} grows {span}: {size}",
    Word.LOWER: "{metric} falls as {key} grows {span}: {size}",
    Word.PERHAPS_HIGHER: "{metric} perhaps rises as {key} grows {span}: {size}",
    Word.PERHAPS_LOWER: "{metric} perhaps falls as {key} grows {span}: {size}",
    Word.EQUAL: "{metric} stays at {value} when {key} goes {span}",
    Word.WITHIN: "{metric} stays within {margin} when {key} goes {span}",
    Word.UNCLEAR: "{metric} shows no clear change when {key} goes {span} ({interval})",
}
EXTREMES: Final = LEVELS | {
    Word.HIGHER: "{metric} is highest {with_a} and lowest {with_b}: {size}",
    Word.PERHAPS_HIGHER: "{metric} is perhaps highest {with_a} and lowest {with_b}: {size}",
    Word.EQUAL: "{metric} stays at {value} over {key}",
    Word.WITHIN: "{metric} stays within {margin} over {key}",
    Word.UNCLEAR: "{metric} shows no clear change between its high {with_a} and its low {with_b} ({interval})",
}
UNTESTED: Final = "untested, for lack of repetitions"
AGAINST: Final = "{a} against {b}"
FROM_TO: Final = "from {b} to {a}"
SIZE: Final = "{values}, or {size} (95 % interval {ends})"
EXACT_SIZE: Final = "{values}, or {size}"
DIFFERENCE: Final = "a difference of {size}"
RANGE: Final = "{range}, depending on {keys}"
INTERVAL: Final = "95 % interval {ends}"
INTERVALS: Final = "95 % intervals from {ends}"
NO_INTERVAL: Final = "the runs saw too few events for an interval"

ALONE: Final = "{metric} is {value}"
NO_VALUES: Final = "no run has a value of {noun}"
NO_PAIRS: Final = "the effect of {key} is unknown, because fewer than two of its values can be compared"

# Trouble

OUTCOMES: Final = {
    UNSAFE: "safety failed{after}{runs}",
    SPLIT: "the chain split{after}{runs}",
    STOPPED: "the chain stopped{after}{runs}",
    UNDECIDED: "it is too early{runs} to tell whether the chain goes on",
    UNEVEN: "some replicas lost far more blocks than others{runs}",
}
NEVER_STARTED: Final = "the chain never started{runs}"
AS_EXPECTED: Final = "no block became final{runs}, as the scenario expects"
TOO_SHORT: Final = "the runs are too short for finality, which {noun} does not need"
UNKNOWN_CAUSE: Final = "the cause is not known, and it may be a long pause"
NOT_COMPARED: Final = "{doubt}, so {noun} there is not compared"

# What qualifies the findings

TIMERS: Final = "timers, not the network, make most of a block's time: {cause}"
NO_RARE_EVENTS: Final = "each value covers a short stretch of the flight, and misses rare events and the time between"
