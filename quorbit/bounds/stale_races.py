"""Predicts how many of each miner's blocks go stale, from the delays of sample blocks in both directions.

Two blocks are rivals if neither miner knew the other's block when it chose its parent. So the time in which a rival can
appear is the rival's delay to the miner plus the block's delay to the rival, each with its `build_ms`. The miner of the
next block decides the race. Rivals appear as a Poisson process, and races of three or more blocks are approximated.
Where those are frequent, `simulated_races.py` takes over.
"""

from collections.abc import Callable
from functools import partial
from typing import Final, NamedTuple

import numpy as np

from quorbit.bounds.simulated_races import MiningRules, simulate_races
from quorbit.measure.stale_shares import MOST_STALE
from quorbit.network.arrays import BoolArray, FloatArray, IntArray

HELD_UP: Final = 10
"""A block has waited for a contact if it took this many times the median delay, and more than a second."""
NEVER_S: Final = 1e9
"""The delay of a block that never arrives."""
LEAST_RACING_POWER: Final = 0.03
"""Miners that lose often are counted as if they had at least this power together, so that they find enough blocks."""
FORMULA_BLOCKS: Final = 100
"""The formula is about as precise as a count of this many stale blocks, and gets that weight against a count."""


class Samples(NamedTuple):
    """Sample blocks, each with its delays to all miners. The blocks of one miner are in order of time."""

    miner: IntArray
    sent_s: FloatArray
    delay_s: FloatArray
    """The time from publication until each miner has the block, indexed [sample, miner]."""
    power: FloatArray
    """The share of all hash power that each sample stands for."""


class Losses(NamedTuple):
    """For each sample block, the probability that it goes stale, and whether it had to wait for a contact."""

    stale: FloatArray
    held_up: BoolArray
    forks_per_stale_block: float
    """Less than 1 if heights have several stale blocks."""


def predict_losses(
    samples: Samples, rules: MiningRules, intermittent: BoolArray, advance: Callable[[int], None] = lambda done: None
) -> Losses:
    """Evaluate each sample block.

    `intermittent` marks the miners that are at times out of contact with the others. Their blocks must be evenly spaced
    in time, and they must have so little power that they do not outgrow the others' chain. Some may have no samples.

    `advance` is called often with the number of samples evaluated, and may raise an exception to stop the work.
    """
    held_up, unaware_s, delay_s = _separate_waits(samples, intermittent)
    known_s = delay_s + rules.build_s[samples.miner, None]
    known_s[np.arange(len(known_s)), samples.miner] = 0.0
    stale = np.zeros(len(known_s))
    for sample, miner in enumerate(samples.miner.tolist()):
        advance(sample)
        # A block that waited for a contact comes too late to be a rival.
        others = samples.miner != miner
        rivals = others & ~held_up
        if rivals.any():
            per_s = samples.power[rivals] / samples.power[others].sum() * (1 - rules.power[miner]) / rules.interval_s
            before_s = known_s[rivals, miner] + unaware_s[sample]
            after_s = known_s[sample, samples.miner[rivals]]
            if rules.first_seen:
                winners = _winning_rivals(known_s[sample] - known_s[rivals], before_s, after_s, per_s, rules)
                # A miner that is cut off loses every long race, since it has little of the power.
                ceiling = 1.0 if intermittent[miner] else _lose_long_race(winners, per_s @ (before_s + after_s))
                stale[sample] = -ceiling * np.expm1(-winners / ceiling) if winners else 0.0
            else:
                stale[sample] = _lose_by_draw(before_s, after_s, per_s, rules.slot_s)
    check = partial(advance, len(stale))
    stale, forks_per_stale_block = _with_frequent_races(stale, samples, known_s, ~held_up, rules, check)
    for miner in _intermittent_senders(samples, intermittent):
        own = samples.miner == miner
        lost = np.median(delay_s[own][:, ~intermittent], axis=1) >= NEVER_S
        stale[own] += (1 - stale[own]) * _still_behind(samples.sent_s[own], lost, rules)
    return Losses(stale, held_up, forks_per_stale_block)


def _intermittent_senders(samples: Samples, intermittent: BoolArray) -> IntArray:
    return np.unique(samples.miner[intermittent[samples.miner]])


def _with_frequent_races(
    stale: FloatArray,
    samples: Samples,
    known_s: FloatArray,
    in_contact: BoolArray,
    rules: MiningRules,
    check: Callable[[], None],
) -> tuple[FloatArray, float]:
    """Correct the formula's values if some miner is beyond its range. Also return the forks per stale block."""
    rows = np.flatnonzero(in_contact)
    miners = samples.miner[rows]
    is_frequent = (np.bincount(miners, stale[rows]) > MOST_STALE * np.bincount(miners))[miners]
    if not is_frequent.any():
        return stale, 1.0
    power = samples.power[rows]
    races = simulate_races(miners, known_s[rows], power, rules, check)
    forks_per_stale_block = max(1, races.forked_heights) / max(1, int(races.stale.sum()))

    # The other miners lose too rarely to count each, so only their total is corrected.
    stale, rare = stale.copy(), rows[~is_frequent]
    expected = (stale[rare] * races.mined[~is_frequent]).sum()
    stale[rare] *= (races.stale[~is_frequent].sum() + FORMULA_BLOCKS) / (expected + FORMULA_BLOCKS)

    least_power = is_frequent * LEAST_RACING_POWER / is_frequent.sum()
    if (power < least_power).any():
        races = simulate_races(miners, known_s[rows], np.maximum(power, least_power), rules, check)
    counted = is_frequent & (races.mined > 0)
    stale[rows[counted]] = races.stale[counted] / races.mined[counted]
    return stale, forks_per_stale_block


def _still_behind(sent_s: FloatArray, lost: BoolArray, rules: MiningRules) -> FloatArray:
    """Return the probability that a miner lacks the tip at each of its evenly spaced blocks, of which some were `lost`.

    While its own blocks were lost, so were the others'. It learns of those only from a later block's missing parent.
    """
    step_s, behind = float(sent_s[1] - sent_s[0]), np.zeros(len(sent_s))
    missed_s, lost_until_s = 0.0, -np.inf
    for sample, at_s in enumerate(sent_s.tolist()):
        if lost[sample]:
            missed_s = step_s + (missed_s if sample and lost[sample - 1] else 0.0)
            lost_until_s = at_s + step_s / 2
        waited_s = max(0.0, at_s - lost_until_s - rules.fetch_s)
        behind[sample] = -np.expm1(-missed_s / rules.interval_s) * np.exp(-waited_s / rules.interval_s)
    return behind


def _winning_rivals(
    lag_s: FloatArray, before_s: FloatArray, after_s: FloatArray, per_s: FloatArray, rules: MiningRules
) -> float:
    """Return the expected number of rivals that the next miner has seen first.

    Each rival appears at the rate `per_s`, from `before_s` before the block until `after_s` after it. `lag_s[rival, k]`
    is how much longer the block takes to miner k than the rival does.
    """
    losing_s = np.clip(lag_s + before_s[:, None], 0.0, (before_s + after_s)[:, None]) @ rules.power
    return float(per_s @ losing_s)


def _lose_long_race(winners: float, rivals: float) -> float:
    """Return the probability of falling two blocks behind before getting two ahead, if `winners` of the `rivals` win.

    However many rivals a block has, it is not lost more often than this: among equal miners, half of the time.
    """
    return winners**2 / (winners**2 + (rivals - winners) ** 2) if winners else 0.0


def _lose_by_draw(before_s: FloatArray, after_s: FloatArray, per_s: FloatArray, slot_s: float) -> float:
    """Return the probability of losing if a block wins half of its ties, and loses against two or more rivals."""
    window_s = before_s + after_s
    if slot_s:  # its own slot, and each other one whose start lies in the window
        slots_before, slots_after = (np.maximum(1, np.ceil(side_s / slot_s)) for side_s in (before_s, after_s))
        window_s = slot_s * (slots_before + slots_after - 1)
    rivals = per_s @ window_s
    return float(1 - np.exp(-rivals) * (1 + rivals / 2))


def _separate_waits(samples: Samples, intermittent: BoolArray) -> tuple[BoolArray, FloatArray, FloatArray]:
    """Return which blocks waited for a contact, for how long their miners had been cut off, and the delays.

    In those delays, an intermittent miner receives every block as fast as it does while in contact.
    """
    delay_s, steady = samples.delay_s.copy(), ~intermittent[samples.miner]
    taken_s = np.median(delay_s[:, ~intermittent], axis=1)
    usual_s = float(np.median(taken_s[steady]))
    limit_s = max(HELD_UP * usual_s, 1.0)
    held_up, unaware_s = ~steady & (taken_s > limit_s), np.zeros(len(delay_s))
    for miner in np.flatnonzero(intermittent):
        late = delay_s[:, miner] > limit_s
        prompt = ~late & (samples.miner != miner)
        delay_s[late, miner] = np.median(delay_s[prompt, miner]) if prompt.any() else usual_s
    for miner in _intermittent_senders(samples, intermittent):
        own = np.flatnonzero(samples.miner == miner)
        unaware_s[own] = _time_without_contact_s(samples.sent_s[own], np.where(held_up[own], taken_s[own], 0.0))
    return held_up, unaware_s, delay_s


def _time_without_contact_s(sent_s: FloatArray, waited_s: FloatArray) -> FloatArray:
    """Estimate how long before each of one miner's evenly spaced blocks its last contact ended."""
    step_s, since_s = sent_s[1] - sent_s[0], np.zeros(len(sent_s))
    for sample in np.flatnonzero(waited_s):
        if sample and waited_s[sample - 1] > step_s:  # the previous block is still waiting
            since_s[sample] = since_s[sample - 1] + step_s
        else:  # a gap that is shorter than a step has as much time behind it as ahead
            since_s[sample] = min(step_s / 2, waited_s[sample])
    return since_s
