"""Allocate the limited link terminals of satellites and ground stations."""

import numpy as np

from quorbit.network.arrays import BoolArray, IntArray


def grant_terminals(pairs: IntArray, terminals: IntArray) -> BoolArray:
    """Grant links to the node `pairs` in the order given, and return a mask of the pairs that were granted.

    `terminals` has each node's number of link terminals. A link uses one at each end, and is refused if either end has
    none left.
    """
    found = np.ones(len(pairs), dtype=np.bool_)
    if not len(pairs):
        return found
    short = np.bincount(pairs.ravel(), minlength=len(terminals)) > terminals
    # Only pairs that touch an oversubscribed node need the sequential loop.
    asking = np.flatnonzero(short[pairs].any(axis=1))
    if not len(asking):
        return found
    left = dict(zip(np.flatnonzero(short).tolist(), terminals[short].tolist(), strict=True))
    for place, (one, other) in zip(asking.tolist(), pairs[asking].tolist(), strict=True):
        if left.get(one, 1) and left.get(other, 1):
            for end in (one, other):
                if end in left:
                    left[end] -= 1
        else:
            found[place] = False
    return found
