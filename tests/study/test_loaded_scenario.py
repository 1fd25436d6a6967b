"""`run_study` with a `Scenario` in place of a file."""

import pytest

from quorbit import load_scenario, run_study
from tests.ideal import make_scenario


@pytest.mark.validate
def test_a_loaded_scenario_gives_the_study_of_its_file(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    options = {"vary": {"committee.producers.count": [5, 7]}, "set": {"duration_blocks": 10}, "repeat": 1}
    loaded = run_study(make_scenario({"chain": "cardano", "title": "../My chain"}), **options)
    named = run_study("cardano", **options)
    assert loaded.runs["digest"].to_pylist() == named.runs["digest"].to_pylist()
    assert loaded.warnings == named.warnings
    assert sorted(each.name for each in (tmp_path / "studies").iterdir()) == ["cardano", "my_chain"]


@pytest.mark.validate
def test_it_still_knows_which_keys_the_user_wrote(tmp_path):
    scenario = load_scenario("big_blocks_starlink", ["network.gossip.peers=3", "committee.count=4", "duration_s=0.2"])
    told = " ".join(run_study(scenario, repeat=1, out=tmp_path).warnings)
    assert "network.gossip.peers has no effect" in told
    assert "shreds" not in told
