"""Runs that a test stops with Ctrl-C."""

import pytest

from quorbit import simulate


def interrupted_run(scenario, **options):
    """Return the result that `simulate` attaches to its KeyboardInterrupt."""
    with pytest.raises(KeyboardInterrupt) as raised:
        simulate(scenario, **options)
    assert raised.type is KeyboardInterrupt
    return raised.value.result
