"""The faults of a scenario that 1.10.0 stored keep their targets."""

import pytest
import tomli_w

from quorbit import ScenarioError, load_scenario, make_scenario
from quorbit.migrations.results import RESULT
from quorbit.scenario import stored_scenario
from tests.first_format import first_format_tables

ORBIT = {
    "duration_s": 1,
    "constellation": "iridium",
    "committee": [{"on": "orbit", "count": 7, "select": "spread"}],
    "consensus": {"protocol": "pbft", "delta_ms": 500},
    "compute": {"signatures": "modelled"},
    "network": {"model": "latency"},
    "workload": {"transactions_per_s": 100},
}
LASERS = "link/plane/s1/2~plane/s1/3"


def in_first_format(folder, faults, **others):
    tables = first_format_tables(make_scenario(ORBIT | others)) | {"fault": faults}
    (folder / "scenario.toml").write_text(tomli_w.dumps(tables))
    return folder / "scenario.toml"


def test_a_link_means_the_hosts_at_its_ends(tmp_path):
    (loss,) = stored_scenario(in_first_format(tmp_path, [{"kind": "loss", "rate": 0.5, "target": [LASERS]}])).fault
    assert loss.targets == ("link/replicas/plane/s1/2~replicas/plane/s1/3",)


def test_twins_among_miners_open_but_do_not_run(tmp_path):
    twins = {"kind": "byzantine", "behaviour": "twins", "target": "replica/0"}
    file = in_first_format(tmp_path, [twins], consensus={"protocol": "longest_chain"})
    assert stored_scenario(file).fault[0].behaviour == "twins"
    with pytest.raises(ScenarioError, match="would double a miner's power"):
        load_scenario(file)


@pytest.mark.parametrize(("kind", "stable"), [("stranded_load", None), ("undelivered", False)])
def test_a_load_that_waited_at_cut_off_replicas_does_not_become_an_overload(kind, stable, tmp_path):
    stored = {"schema": "quorbit/result/15", "caveats": [{"kind": kind}], "workload": {"stable": False}}
    assert RESULT.current(stored | {"transactions": None}, tmp_path)["workload"]["stable"] is stable
