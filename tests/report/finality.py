"""Splits the finality of a run that this process has made."""

from collections import Counter

from quorbit.report.replay import setup_of
from quorbit.virtual.reruns.finality_breakdown import split_finality


def finality_parts(result):
    return Counter(split_finality(result, setup_of(result)))
