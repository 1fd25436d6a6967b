"""The templates of a verdict's lines. A new fact gets a line of its own, and never a clause in another."""

from typing import Final

from quorbit.result.outcome import PARTLY_FINISHED, SPLIT, STOPPED, UNDECIDED, UNEVEN, UNFINISHED, UNSAFE
from quorbit.study.findings import Word

# Findings. `a` and `b` are values of the varied `key`, and `span` leads from `b` to `a`.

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
    Word.EQUAL: "changing {key} {span} leaves {metric} at {value}",
    Word.WITHIN: "changing {key} {span} moves {metric} by at most {margin}",
    Word.UNCLEAR: "changing {key} {span} has no clear effect on {metric} ({interval})",
}
OVER_THE_ORBIT: Final = LEVELS | {
    Word.HIGHER: "{metric} is highest {with_a} and lowest {with_b}: {size}",
    Word.PERHAPS_HIGHER: "{metric} is perhaps highest {with_a} and lowest {with_b}: {size}",
    Word.EQUAL: "{metric} stays at {value} over the flight",
    Word.WITHIN: "{metric} stays within {margin} over the flight",
    Word.UNCLEAR: "{metric} shows no clear change between its high {with_a} and its low {with_b} ({interval})",
}
TRADE_OFF: Final = "however, {finding}"
AGAINST: Final = "{a} against {b}"
FROM_TO: Final = "from {b} to {a}"
SIZES: Final = {"ratio": "a factor of {size}", "difference": "a difference of {size}"}
ENDLESS: Final = "by how much depends on the length of the run"
WITH_INTERVAL: Final = "{size} (95 % interval {ends})"
INTERVAL: Final = "95 % interval of the {by}: {ends}"
NO_INTERVAL: Final = "the runs saw too few events for an interval"
UNTESTED: Final = "untested, for lack of repetitions"
RANGE: Final = "{range}, depending on {keys}"

ALONE: Final = "{metric} is {value}"
NO_VALUES: Final = "no run has a value of {noun}"
NO_PAIRS: Final = "the effect of {key} on {metric} is unknown, because too few results can be compared"

# Trouble

OUTCOMES: Final = {
    UNSAFE: "safety failed{after} in {runs}",
    SPLIT: "the chain split{after} in {runs}",
    STOPPED: "the chain stopped{after} in {runs}",
    UNDECIDED: "{runs} ended too early to tell whether the chain goes on",
    UNEVEN: "some replicas lost far more blocks than others in {runs}",
    PARTLY_FINISHED: "only some replicas finished in {runs}",
    UNFINISHED: "no replica finished in {runs}",
}
NEVER_STARTED: Final = "the chain never started in {runs}"
AS_EXPECTED: Final = "no block became final in {runs}, as the scenario expects"
TOO_SHORT: Final = "the runs are too short for finality, which {noun} does not need"
UNKNOWN_CAUSE: Final = "the cause is not known, and it may be a long pause"

# What qualifies the findings

NOT_COMPARED: Final = "{metric} is left out of a comparison, because the trouble above could reverse it"
WORSE_STILL: Final = "{metric} may be worse still, because the trouble above can make it look too good"
TIMERS: Final = "timers, not the network, make most of a block's time: {cause}"
NO_RARE_EVENTS: Final = "Each value covers only a short stretch of the flight, so rare events may be missed."
