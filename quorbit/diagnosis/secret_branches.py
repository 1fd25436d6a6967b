"""Finds the secret branch that will replace final blocks once its miners publish it, after the run has ended."""

from collections.abc import Collection

import numpy as np

from quorbit.consensus.byzantine.mining import PrivateAttack, SelfishMining
from quorbit.diagnosis.cuts import Sides, cut_off_hosts, find_lasting_cut, open_pairs_at, sides_of
from quorbit.measure.block_log import NOT_YET
from quorbit.measure.metrics import BlockMetrics
from quorbit.network.arrays import IntArray
from quorbit.world.run_settings import Setup


def lasting_proposers(setup: Setup, metrics: BlockMetrics) -> IntArray:
    """Return the miner of each final height, after the attackers that can publish their lead have done so.

    A selfish miner with about half of the power, or more, may keep its lead for the rest of a run. It never loses a
    lead, so the final blocks beside its branch are as good as reversed, unless it is down or cut off at the end.
    """
    attacks = (each for each in setup.config.adversaries if each.behaviour in (SelfishMining.name, PrivateAttack.name))
    withholders = {*each.replicas for each in attacks}
    # The search for cuts can be slow, so it needs a lead that matters.
    if np.array_equal(_after_publishing(metrics, withholders), metrics.proposers):
        return metrics.proposers
    return _after_publishing(metrics, _without_cut_off(setup, withholders, metrics.duration_ns))


def _without_cut_off(setup: Setup, miners: set[int], end_ns: int) -> set[int]:
    """Return those `miners` that neither a fault at the end nor a lasting lack of routes keeps from all honest ones."""
    passes, inactive = open_pairs_at(setup, end_ns - 1)
    honest = list(setup.honest - inactive)

    def find_apart(sides: Sides) -> set[int]:
        honest_sides = set(sides.of[honest].tolist())
        return {miner for miner in miners if honest and sides.of[miner] not in honest_sides}

    episodes = [tuple(each for each in some if end_ns - 1 in each.window) for some in setup.world.episodes]
    miners = miners - find_apart(sides_of(setup, passes)) - cut_off_hosts(setup, episodes)
    while miners and (found := find_lasting_cut(setup, end_ns - 1, end_ns, lambda sides: bool(find_apart(sides)))):
        miners = miners - find_apart(found[1])
    return miners


def _after_publishing(metrics: BlockMetrics, withholders: Collection[int]) -> IntArray:
    log, proposers = metrics.block_log, metrics.proposers.copy()
    places = {log.blocks[row].height: place for place, row in enumerate(metrics.chain.rows.tolist())}
    row = _find_leading_tip(metrics, withholders)
    while row >= 0:
        block = log.blocks[row]
        if block.height in places:
            proposers[places[block.height]] = block.proposer
        row = log.row(block.parent)
    return proposers


def _find_leading_tip(metrics: BlockMetrics, withholders: Collection[int]) -> int:
    """Return the row of the highest block of a withholder that is up, or -1 if an honest miner has one as high."""
    log, last_ns = metrics.block_log, metrics.duration_ns - 1
    may_publish = np.isin(np.arange(log.n), list(withholders)) & log.up_within(last_ns, last_ns)
    heights = np.array([block.height for block in log.blocks], dtype=np.int64)
    held = log.held_ns != NOT_YET
    secret = np.where(held[:, may_publish].any(axis=1), heights, 0)
    public = np.where(held[:, metrics.honest].any(axis=1), heights, 0)
    return int(secret.argmax()) if secret.max(initial=0) > public.max(initial=0) else -1
