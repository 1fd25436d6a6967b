"""A stand-in for worker processes, for tests of commands that are not about workers."""

from quorbit.study.runs.job_runner import run_jobs


def in_this_process(groups, file, workers=None):
    for group in groups:
        run_jobs(group, file)
        yield
