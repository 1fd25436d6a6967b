"""Litecoin Core in orbit builds the chain that a simulation of the same mining times builds."""

import shutil
import tomllib
from statistics import median

import pytest

from benchmarks.litecoin import outcomes
from quorbit import load_scenario
from tests.realtime.emulations import emulated

pytestmark = [pytest.mark.validate, pytest.mark.realtime]


@pytest.mark.skipif(shutil.which("litecoind") is None, reason="litecoind is not installed (Debian: litecoind)")
def test_blocks_take_one_delay_and_have_the_simulated_parents(tmp_path, tmp_path_factory, monkeypatch):
    home = tmp_path_factory.mktemp("home")
    monkeypatch.setenv("HOME", str(home))
    scenario = load_scenario("litecoin_in_orbit", set={"duration_s": 60})
    result, _ = emulated(tomllib.loads(scenario.toml()), tmp_path, tries=1)
    assert not result.failed
    assert not (home / ".litecoin").exists()
    real, simulated = outcomes(result, tmp_path)
    assert len(real.parents) > 25
    assert len(real.parents.items() & simulated.parents.items()) > 0.75 * len(real.parents)
    arrivals = real.arrivals_ns.keys() & simulated.arrivals_ns.keys()
    # A block that is announced and then requested would take three times as long.
    assert 1 < median(real.arrivals_ns[each] / simulated.arrivals_ns[each] for each in arrivals) < 1.5
