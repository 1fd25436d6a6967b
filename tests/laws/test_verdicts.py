"""A verdict agrees with its table.

The studies are made up, so their truth is known: one to three curves, with noise, and with overloaded, stopped or
missing points. Only their `contrasts` are read. `pytest -s` prints the measured shares.

The exception is a curve that zigzags, as one over committees of 4, 6, 7, 9 and 10 replicas does. Few repetitions show
only some of its turns, so it is only required to invent no effect.
"""

from collections import defaultdict
from dataclasses import dataclass
from functools import cache
from itertools import combinations
from math import comb

import numpy as np
import pytest
from scipy.stats import ttest_rel

from quorbit.study.analysis import analyse
from quorbit.study.design.variants import design_of, variants_of
from quorbit.study.findings import Findings, Word
from quorbit.study.runs.row import Row
from tests.cases import SEED, sized

pytestmark = [pytest.mark.validate, pytest.mark.seeded]

WAIT = "consensus.transaction_latency_ms.mean"
STUDIES = sized(600, 3000)
CLEAR, LARGE = 1.25, 2
"""A table shows a difference by such a factor if the two intervals do not overlap either."""
ZIGZAG = "zigzag"
SHAPES = {  # from 0 to 1, for x from 0 to 1
    "flat": lambda x, turn: 0 * x,
    "monotone": lambda x, turn: x,
    "valley": lambda x, turn: abs(x - turn) / max(turn, 1 - turn),
    "peak": lambda x, turn: 1 - abs(x - turn) / max(turn, 1 - turn),
    "step": lambda x, turn: 1.0 * (x > turn),
    ZIGZAG: lambda x, turn: x / 2 + np.arange(len(x)) % 2 / 2,
}
TROUBLES = ["none", "none", "noisy", "overloaded", "overloaded", "stopped", "missing"]
DIRECTIONS = {Word.HIGHER: 1, Word.PERHAPS_HIGHER: 1, Word.LOWER: -1, Word.PERHAPS_LOWER: -1}


@dataclass(frozen=True)
class Table:
    number: int
    shape: str
    study: Findings
    truth: dict
    """The true mean of each variant whose runs are sound."""
    waits_ms: dict

    @property
    def curves(self):
        return self.study.design.groups(len(self.study.design.factors) - 1)

    @property
    def claims(self):
        return [(pair.reference, pair.variant, each.word) for each in self.study.contrasts for pair in each.pairs]

    def spans(self, curve):
        """Return the first and the last position, and the word, of each claim on a curve."""
        return [(curve.index(a), curve.index(b), word) for a, b, word in self.claims if {a, b} <= set(curve)]

    def rise(self, one, other, factor=CLEAR):
        """Return 1 if the table shows a rise from `one` to `other`, -1 for a fall, and otherwise 0."""
        if not {one, other} <= self.truth.keys():
            return 0
        a, b = self.study.points[one], self.study.points[other]
        return (b.mean > factor * a.mean and b.start > a.end) - (a.mean > factor * b.mean and a.start > b.end)

    def extremes(self, curve):
        sound = [name for name in curve if name in self.truth]
        return [extreme(sound, key=lambda name: self.study.points[name].mean) for extreme in (min, max)]

    def __str__(self):
        points = (self.study.points[name] for name in self.truth)
        cells = (f"{each.name}: {each.mean:.0f} ({each.start:.0f} to {each.end:.0f})" for each in points)
        return f"draw({self.number}), {self.shape}\n{'; '.join(cells)}\n{self.study.answer}"


@cache
def plan(curves, values):
    protocols = ["consensus.protocol=" + ",".join(["pbft", "raft", "simplex"][:curves])] if curves > 1 else []
    return design_of(variants_of([*protocols, "committee.count=" + ",".join(str(4 + 3 * at) for at in range(values))]))


def make_row(name, repetition, wait_ms, trouble):
    if trouble == "missing":
        return Row(key="", variant=name, repetition=repetition, ok=False, error="out of memory")
    is_overloaded, is_stopped = trouble == "overloaded", trouble == "stopped"
    end_s = 20 if is_stopped else 100
    final = 5000 if is_overloaded else 100 * end_s - 10
    numbers = {
        WAIT: 20 * wait_ms if is_overloaded else wait_ms,
        "consensus.transaction_latency_ms.count": final,
        "consensus.finality_ms.p50": 80,
        "engine.virtual_s": 100,
        "outcome.at_s": end_s,
        "workload.submitted": 1e4,
        "workload.final": final,
    }
    facts = {"outcome": "stopped" if is_stopped else "healthy", "last_final_s": end_s, "overloaded": is_overloaded}
    return Row(key="", variant=name, repetition=repetition, ok=True, numbers=numbers, **facts)


def draw_means(rng, shape, curves, values):
    """Return the true means of each curve. In half of the studies, the curves are parallel."""
    x = np.linspace(0, 1, values)
    forms = [rng.choice([1.5, 3, 6]) ** SHAPES[shape](x, rng.choice(x[1:-1])) for _ in range(curves)]
    forms = [form[:: rng.choice([1, -1])] for form in forms]
    if rng.random() < 0.5:
        forms = [forms[0]] * curves
    return [200 * rng.choice([1, 1.5, 2.5]) * form for form in forms]


def draw(number):
    """Draw a study. One point of its first curve may be in trouble, and the point beside an overload is noisy."""
    rng = np.random.default_rng([SEED, number])
    shape, trouble = rng.choice(list(SHAPES)), rng.choice(TROUBLES)
    curves, values, repetitions = rng.choice([1, 1, 2, 3]), rng.integers(3, 8), rng.choice([3, 5, 10])
    design, means, noise = plan(curves, values), draw_means(rng, shape, curves, values), rng.choice([0.01, 0.05, 0.15])
    troubled = rng.integers(values) if trouble == "missing" else rng.choice([0, values - 1])
    placements = rng.lognormal(0, noise, repetitions)
    truth, waits_ms, rows = {}, {}, []
    for name, levels in design.variants.items():
        curve, level = levels[0] if curves > 1 else 0, levels[-1]
        distance = abs(level - troubled) if curve == 0 else None
        is_noisy = (trouble, distance) in (("noisy", 0), ("overloaded", 1))
        own_trouble = trouble if distance == 0 and not is_noisy else "none"
        if own_trouble == "none":
            truth[name] = means[curve][level]
        waits_ms[name] = means[curve][level] * placements * rng.lognormal(0, 0.4 if is_noisy else noise, repetitions)
        rows += [make_row(name, at, wait_ms, own_trouble) for at, wait_ms in enumerate(waits_ms[name])]
    return Table(number, shape, analyse(rows, WAIT, ("start",), design), truth, waits_ms)


# Each check yields, for each case that it could compare, whether the verdict is at fault.


def contradicts(table):
    """A line spans a clear difference that goes against its word."""
    for curve in table.curves:
        for first, last, word in table.spans(curve):
            shown = {table.rise(*pair) for pair in combinations(curve[first : last + 1], 2)}
            yield not shown <= {0, DIRECTIONS.get(word, 0)}
    for reference, variant, word in table.claims:
        yield table.rise(reference, variant) not in (0, DIRECTIONS.get(word, 0))


def misplaces(table):
    """The lowest or the highest value of a curve lies clearly beyond all those that its lines name."""
    for curve in table.curves:
        if named := {curve[at] for *ends, _ in table.spans(curve) for at in ends} & table.truth.keys():
            yield any(all(table.rise(extreme, name) for name in named) for extreme in table.extremes(curve))


def tells(table, curve, one, other, words):
    """Return True if a line with one of these words covers a part of the curve from `one` to `other`."""
    start, end = curve.index(one), curve.index(other)
    return any(first < end and start < last and word in words for first, last, word in table.spans(curve))


def omits(table):
    """No line tells a factor of two."""
    for curve in table.curves:
        for one, other in combinations(curve, 2):
            if direction := table.rise(one, other, LARGE):
                words = [word for word, its in DIRECTIONS.items() if its == direction]
                yield not tells(table, curve, one, other, words)


def hedges(table):
    """A curve's extremes differ clearly, even after Bonferroni's correction, but no line says so without "perhaps"."""
    design = table.study.design
    groups = sum(len(design.groups(factor)) for factor in range(len(design.factors)))
    for curve in table.curves:
        one, other = sorted(table.extremes(curve), key=curve.index)
        if direction := table.rise(one, other):
            p_value = ttest_rel(np.log(table.waits_ms[one]), np.log(table.waits_ms[other])).pvalue
            if p_value < 0.05 / groups / comb(len(curve), 2):
                yield not tells(table, curve, one, other, [Word.HIGHER if direction > 0 else Word.LOWER])


def invents(table):
    """A line claims an effect that the truth lacks."""
    for reference, variant, word in table.claims:
        if {reference, variant} <= table.truth.keys():
            yield word.is_clear and DIRECTIONS[word] * (table.truth[variant] - table.truth[reference]) < 1e-6


MOST_SHARES = {contradicts: 0.02, misplaces: 0.01, omits: 0.01, hedges: 0, invents: 0.05}


@cache
def score():
    """Return the number of studies that each check could compare, and those at fault."""
    compared, faulty = defaultdict(int), defaultdict(list)
    for table in map(draw, range(STUDIES)):
        for check in [invents] if table.shape == ZIGZAG else MOST_SHARES:
            cases = list(check(table))
            compared[check] += bool(cases)
            if any(cases):
                faulty[check].append(str(table))
    return compared, faulty


@pytest.mark.parametrize("check", MOST_SHARES, ids=lambda check: check.__name__)
def test_a_verdict_agrees_with_its_table(check):
    compared, faulty = (each[check] for each in score())
    print(f"{check.__name__}: {len(faulty)} of {compared} verdicts")
    assert compared > STUDIES / 4
    assert len(faulty) <= MOST_SHARES[check] * compared, "\n\n".join(sorted(faulty, key=len)[:3])
