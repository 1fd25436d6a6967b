"""Measures who proposed the final chain: chain quality, fairness among replicas, and shares of orbital planes."""

from collections.abc import Mapping, Sequence
from typing import Annotated

import numpy as np

from quorbit.measure.result_structs import MORE, NEITHER, AtMost, ReportPart, Source
from quorbit.measure.statistics import gini
from quorbit.network.arrays import BoolArray, FloatArray, IntArray
from quorbit.scenario.name_lookup import group_of, plane_of

WINDOW = 10
"""Number of neighbouring blocks in a window of chain quality."""
MAX_GROUPS = 200
"""Maximum number of groups (planes, shells, locations) whose shares are reported individually."""
GINI = Source("Gini 1912; G = Σᵢⱼ|xᵢ-xⱼ|/(2n²x̄)")


class ChainQuality(ReportPart, frozen=True, kw_only=True):
    """Shares of blocks that honest replicas proposed."""

    k: Annotated[int, NEITHER]
    """Number of consecutive blocks in each sliding window over the final chain."""
    min: float | None
    """Share of honest blocks in the worst window; null if the chain is shorter than a window."""
    mean: float | None
    """Share of honest blocks in a window, mean over all windows."""
    whole: float | None
    """Share of honest blocks on the whole final chain."""


class ShareRatios(ReportPart, frozen=True, kw_only=True):
    """The minimum and maximum of (share of final blocks) ÷ (share of stake or hash power)."""

    min: Annotated[float | None, MORE]
    """Smallest share of the final chain divided by the share of power; null if there is no final block."""
    max: float | None
    """Largest share of the final chain divided by the share of power; null if there is no final block."""


class PlaneShare(ReportPart, frozen=True, kw_only=True):
    """Each orbital plane's share of the final blocks, counted by proposer."""

    planes: Annotated[int, NEITHER]
    """Number of orbital planes that host replicas."""
    ratio: ShareRatios
    """A plane's share of the final chain divided by its share of power; 1 is fair."""
    gini: Annotated[float | None, GINI, AtMost(1.0)]
    """Gini coefficient, over planes, of their share of the final chain divided by their share of power; 0 is fair."""
    share: Annotated[Mapping[str, float | None] | None, NEITHER] = None
    """Share of the final chain by plane (SHELL/PLANE), by shell for element sets, and by location for replicas that are
    not in orbit. Omitted if there are more than 200 such groups."""


def chain_quality(honest: BoolArray) -> ChainQuality:
    """Compute the share of final blocks with an honest proposer, overall and in sliding windows of `WINDOW` blocks.

    `honest` has one entry per block of the final chain, by height: True if its proposer is honest. Source: Garay,
    Kiayias and Leonardos, Eurocrypt 2015, definition 4.
    """
    passed = np.concatenate([[0], np.cumsum(honest)])
    windows = (passed[WINDOW:] - passed[:-WINDOW]) / WINDOW
    return ChainQuality(
        k=WINDOW,
        min=float(windows.min()) if len(windows) else None,
        mean=round(float(windows.mean()), 9) if len(windows) else None,
        whole=round(float(honest.mean()), 9) if len(honest) else None,
    )


def fairness(proposers: IntArray, weights: FloatArray) -> tuple[ShareRatios, float | None]:
    """Measure how fairly the final blocks are divided among the replicas.

    Each replica's share of final blocks is divided by its share of `weights` (stake or hash power). Return the range
    and the Gini coefficient of these ratios. `proposers` has the proposer of each final block. Replicas with zero
    weight are ignored.
    """
    ratios = _ratios(np.bincount(proposers, minlength=len(weights)), weights)
    return _range(ratios), gini(ratios)


def plane_share(proposers: IntArray, weights: FloatArray, endpoints: Sequence[str]) -> PlaneShare | None:
    """Compute the share of final blocks that each orbital plane's replicas proposed.

    `proposers` has the proposer of each final block. Return None if no replica is in an orbital plane.
    """
    # Replicas outside planes are grouped by shell or location. These groups' shares are reported, but do not enter the
    # fairness statistics.
    groups = [group_of(endpoint) for endpoint in endpoints]
    names = sorted(set(groups))
    planes = {plane for plane in map(plane_of, endpoints) if plane is not None}
    if not planes:
        return None
    group = np.searchsorted(names, groups)
    blocks = np.bincount(group[proposers], minlength=len(names))
    power = np.bincount(group, weights, len(names)).astype(np.float64)
    ratios = _ratios(blocks, power, np.array([name in planes for name in names]))
    share = {
        name: round(count / len(proposers), 9) if len(proposers) else None
        for name, count in zip(names, blocks.tolist(), strict=True)
    }
    return PlaneShare(
        planes=len(planes),
        ratio=_range(ratios),
        gini=gini(ratios),
        share=share if len(names) <= MAX_GROUPS else None,
    )


def _ratios(blocks: IntArray, weights: FloatArray, of: BoolArray | None = None) -> FloatArray:
    """Return each proposer's share of all blocks divided by its share of all stake or hash power. A ratio of 1 is fair.

    `blocks` and `weights` have each proposer's number of blocks and its weight. Proposers with zero weight, or outside
    the optional mask `of`, are omitted.
    """
    chosen = weights > 0 if of is None else of & (weights > 0)
    ratios: FloatArray = blocks[chosen] / max(1, int(blocks.sum())) / (weights[chosen] / weights.sum())
    return ratios


def _range(ratios: FloatArray) -> ShareRatios:
    if not ratios.any():
        return ShareRatios(min=None, max=None)
    return ShareRatios(min=round(float(ratios.min()), 9), max=round(float(ratios.max()), 9))
