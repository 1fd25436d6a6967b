"""Formats numbers, times, percentages and lists of replicas for display, with no more digits than are known."""

import math
import re
from collections.abc import Callable, Collection, Iterable, Sequence
from decimal import Decimal
from itertools import pairwise
from typing import Final

from quorbit.measure.statistics import Rate
from quorbit.scenario.quantities import in_short
from quorbit.time_units import MILLISECONDS, SECONDS, TimeUnit, format_duration, three_digits, unit_of
lazy from quorbit.measure.metrics import ConsensusMetrics
lazy from quorbit.result.model import LatenessPercentiles

_SMALLEST_SHOWN: Final = 0.0005
"""Smaller non-zero numbers are displayed as "<0.0005"."""
_MARKS: Final = "†‡§¶"
NAMED: Final = 6
"""Maximum number of replicas, or ranges of replicas, that a list names. The rest are counted."""

_PLURAL: Final = re.compile(r"(\w+s[hs])es\b|(\w+)s\b")


def number(value: object, width: float = 0.0) -> str:
    """Format a number with thousands separators and a suitable number of digits. None becomes a dash.

    `width` is the width of the value's confidence interval. If it is given, the value is rounded at the first uncertain
    digit, but keeps at least two digits.
    """
    if value is None:
        return "–"
    if not isinstance(value, float):
        return f"{value:,}" if isinstance(value, int) else str(value)
    places = _known_decimals(value, width) if width > 0 else 6
    if 0 < abs(value) < _SMALLEST_SHOWN:
        return f"<{_SMALLEST_SHOWN:g}"
    value = round(value, places)
    if abs(value) < 10 and places > 0:
        return f"{value:,.3g}"
    return f"{value:,.{max(0, min(places, 1 if abs(value) >= 100 else 2))}f}"


def _known_decimals(value: float, width: float) -> int:
    """Return how many decimals of `value` are worth printing, given the `width` of its confidence interval.

    A negative result means rounding to tens, hundreds and so on.
    """
    # The last printed digit is the first uncertain one, but at least two significant digits are kept.
    if not value:
        return 6
    magnitude = math.floor(math.log10(abs(value)))
    return max(-math.floor(math.log10(width)), 1 - magnitude)


def format_rate(count: float | None) -> str:
    """Format a count per second or per block: rounded to an integer from 10 up, else with two significant digits."""
    return "–" if count is None else f"{count:,.0f}" if count >= 10 else f"{count:.2g}"


def time_text(time_ms: float) -> str:
    """Format a time for a sentence, in a suitable unit: `140 ms`, `57.5 min`."""
    # Milliseconds are rounded to integers, keeping at least two digits. Other units get three significant digits.
    unit = unit_of(time_ms)
    if unit is MILLISECONDS:
        return f"{number(time_ms, 1.0)} ms"
    return f"{three_digits(time_ms / unit.ms)} {unit.name}"


def in_unit(time_ms: float | None, unit: TimeUnit, width_ms: float = 0.0) -> str:
    """Convert a time to `unit`, and format the number without the unit's name.

    `width_ms` is the width of the time's confidence interval. If it is given, uncertain digits are rounded away.
    """
    return number(None if time_ms is None else time_ms / unit.ms, width_ms / unit.ms)


def format_precise_time(time_ms: float | None) -> str:
    """Format a time in a suitable unit with the higher precision used in tables: `91.67 min`."""
    unit = unit_of(time_ms or 0.0)
    return f"{in_unit(time_ms, unit)} {unit.name}"


def format_time_range(least_ms: float, most_ms: float) -> str:
    """Format a range such as `140 to 350 ms` or `20 min to 11.3 h`, or one time if both ends round to it."""
    least, most = time_text(least_ms), time_text(most_ms)
    digits, unit = least.split(" ")
    return most if least == most else f"{digits if most.endswith(f' {unit}') else least} to {most}"


def format_seconds(time_s: float, width_s: float = 0.0) -> str:
    """Format a duration in seconds, or in a larger unit if it is long, but never in ms.

    `width_s` is the width of the duration's confidence interval. If it is given, uncertain digits are rounded away.
    """
    return f"{number(time_s, width_s)} s" if unit_of(1e3 * time_s).ms <= SECONDS.ms else format_duration(time_s)


def mark_footnotes(texts: Iterable[str]) -> dict[str, str]:
    """Give each distinct text a footnote symbol. When the symbols run out, they are doubled."""
    distinct = dict.fromkeys(texts)
    return {text: _MARKS[index % len(_MARKS)] * (1 + index // len(_MARKS)) for index, text in enumerate(distinct)}


def counted(count: int, what: str) -> str:
    """Format a count with a singular noun, pluralised as needed: `1 block`, `2,000 blocks`."""
    return f"{count:,} {what}" if count == 1 else f"{count:,} {what}s"


def counted_in(count: int, unit: str) -> str:
    """Format a count with a plural noun, made singular as needed: `1 crash`, `2,000 crashes`."""
    return f"{count:,} {unit}" if count != 1 else "1 " + _PLURAL.sub(r"\1\2", unit, count=1)


def megabytes(size_bytes: float) -> str:
    """Format a number of bytes in megabytes: `1,234.5 MB`."""
    return f"{size_bytes / 1e6:,.1f} MB"


def format_targets(targets: Sequence[str], during: str | None) -> str:
    """List a fault's targets, or the first few of many. A `during` of "shadow" appends ", in the shadow"."""
    return ", ".join((in_short(targets, 12) or "nobody", *(() if during is None else (f"in the {during}",))))


def name_targets(targets: Sequence[str], during: str | None = None) -> str:
    """List a fault's targets as `format_targets` does, but call replicas by the name that an answer has for them."""
    numbers = [name.removeprefix("replica/") for name in targets if name.startswith("replica/")]
    if not numbers or len(numbers) < len(targets) or not all(each.isdecimal() for each in numbers):
        return format_targets(targets, during)
    return format_targets([named_replicas({int(each) for each in numbers})], during)


def format_percent(value: float | None) -> str:
    """Format a fraction as a percentage with three significant digits. None becomes a dash."""
    return "–" if value is None else f"{100 * value:.3g} %"


def describe_rate(found: Rate, of: str, *, with_theory: bool = True) -> str:
    """Format the measured rate `found`, such as "4.5 % (45 of 1,000 blocks; 95 % interval 3.4 to 6.0 %)".

    `of` is the noun for the counted things, here "blocks". An estimate comes first, and a prediction last.
    """
    figure, counts, interval = rate_parts(found, of)
    if not counts:
        return figure
    text = f"{figure} ({'; '.join(filter(None, (counts, interval)))})"
    if found.estimated is not None:
        text = f"estimated {format_estimate(found.estimated)}; counted {text}"
    return text + describe_prediction(found) if with_theory else text


def describe_prediction(found: Rate) -> str:
    """Return a clause such as "; predicted 4.8 %", or "" if a rate has no prediction besides its estimate."""
    if found.predicted is None or found.predicted == found.estimated:  # sample blocks give both
        return ""
    return f"; predicted {_format_prediction(found.predicted)}"


def format_estimate(share: float) -> str:
    """Format an estimated rate with two digits, which is as much as a few blocks give."""
    return f"{Decimal(f'{100 * share:#.2g}'):f} %" if share else "0 %"


def rate_parts(found: Rate, of: str) -> tuple[str, str, str]:
    """Format a rate's percentage, counts and interval. One of 0 or 100 % is a one-sided limit, such as "below 3 %"."""
    if found.value is None or found.low is None or found.high is None:
        return "–", "", ""
    width = 100 * (found.high - found.low)
    if 0 < found.count < found.of:  # rounding must not make the value look like an end of its interval
        ends = {_percent(found.low, width), _percent(found.high, width)}
        width /= 10 if _percent(found.value, width) in ends else 1
    value, low, high = (_percent(share, width) for share in (found.value, found.low, found.high))
    counts = f"{number(found.count)} of {number(found.of)} {of}"
    if not found.count:
        return f"below {high} %", counts, ""
    if found.count == found.of:
        return f"above {low} %", counts, ""
    return f"{value} %", counts, f"95 % interval {low} to {high} %"


def interval_text(found: Rate) -> str:
    """Format the 95 % interval of a rate that has one: "81 to 98 %", or with a decimal "0.1 to 3.1 %"."""
    low, high = found.low or 0.0, found.high or 0.0
    width = min(100 * (high - low), max(0.1, 100 * low))
    return f"{_percent(low, width)} to {_percent(high, width)} %"


def describe_pace(consensus: ConsensusMetrics) -> str:
    """Return the mean time between final blocks, or between a DAG's rounds, as a clause; "" with too few blocks."""
    if consensus.round_interval_ms is not None:
        return f"a round comes every {time_text(consensus.round_interval_ms.mean)} on average"
    if consensus.block_interval_ms is not None:
        return f"a block comes every {time_text(consensus.block_interval_ms.mean)} on average"
    return ""


def describe_interval(consensus: ConsensusMetrics) -> str:
    """Return the clause that must go with a longest chain's fork rate or stale rate: ", at a block interval of 2 s"."""
    if consensus.mining_interval_ms is not None:
        return f", at a block interval of {format_duration(consensus.mining_interval_ms / 1e3)}"
    if consensus.block_interval_ms is None:
        return ""
    return f", with a final block every {time_text(consensus.block_interval_ms.mean)}"


def _format_prediction(share: float) -> str:
    return format_percent(share) if share > 1e-5 or not share else "less than 0.001 %"


def _percent(share: float, width: float) -> str:
    """Format a fraction as a percentage without the % sign.

    `width` is the width of its confidence interval in percentage points. The last printed digit is the first uncertain
    one.
    """
    return f"{100 * share:.{max(0, -math.floor(math.log10(width)))}f}"


def names(replicas: Collection[int], others: Sequence[str] = ()) -> str:
    """Format replica numbers as a list with ranges, such as "0, 2-5 and 7". The texts in `others` are appended."""
    ordered = sorted(replicas)
    runs: list[list[int]] = [[ordered[0]]] if ordered else []
    for before, replica in pairwise(ordered):
        if replica == before + 1:
            runs[-1].append(replica)
        else:
            runs.append([replica])
    texts = [text for run in runs for text in ([f"{run[0]}-{run[-1]}"] if len(run) > 2 else map(str, run))]
    if len(texts) > NAMED:
        unnamed = sum(len(run) for run in runs) - _count(texts[:NAMED])
        texts = [*texts[:NAMED], f"{unnamed} more"]
    texts += others
    return f"{', '.join(texts[:-1])} and {texts[-1]}" if len(texts) > 1 else "".join(texts)


def _count(texts: Sequence[str]) -> int:
    ends = [[int(end) for end in text.split("-")] for text in texts]
    return sum(each[-1] - each[0] + 1 for each in ends)


def named_replicas(numbers: Collection[int]) -> str:
    """Format replica numbers with the noun: "replica 3", "replicas 2-5 and 7"."""
    noun = "replica" if len(numbers) == 1 else "replicas"
    return f"{noun} {names(numbers)}"


def describe_lateness(late: LatenessPercentiles, format_ms: Callable[[float], str]) -> str:
    """List the percentiles of lateness. Those that are infinite are replaced by their cause."""
    values = {"p50": late.p50, "p99": late.p99, "max": late.max}
    finite = [f"{name} {format_ms(ms)}" for name, ms in values.items() if math.isfinite(ms)]
    return ", ".join(finite if len(finite) == len(values) else [*finite, "some never arrived"])
