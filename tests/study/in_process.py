"""A stand-in for worker processes, for tests of commands that are not about workers."""

from quorbit.study.row import rows_of


def in_this_process(groups, file, workers=None):
    for group in groups:
        rows_of(group, file)
        yield
