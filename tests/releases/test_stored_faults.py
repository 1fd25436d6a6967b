"""The faults of a scenario that 1.10.0 stored hit what they hit then."""

import pytest
import tomli_w

from quorbit import ScenarioError, load_scenario, make_scenario, simulate
from quorbit.migrations.results import RESULT
from quorbit.node.random_streams import sample_indices
from quorbit.scenario import stored_scenario
from quorbit.world.build import build_world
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
FAULTS = {
    "draws": [{"kind": kind, "target": "all", "count": 3, "window_s": [0.2, 0.4]} for kind in ("crash", "partition")],
    "share": [{"kind": "outage", "target": "shell/s1", "share": 0.3}],
    "lasers": [
        {"kind": "loss", "rate": 0.5, "target": [LASERS, "link/plane/s1/0~plane/s1/2"]},
        {"kind": "slow", "delay_ms": 30, "target": LASERS},
        {"kind": "duplicate", "rate": 0.5, "target": LASERS},
    ],
}
STORE_AND_RUN = """
import sys, quorbit
scenario = quorbit.load_scenario(sys.argv[1])
open(sys.argv[1], "w").write(scenario.toml())
print(quorbit.simulate(scenario).digest)
"""


def in_first_format(folder, faults, **others):
    """Store a scenario before its faults have drawn, as a study does."""
    tables = first_format_tables(make_scenario(ORBIT | others)) | {"fault": faults}
    (folder / "scenario.toml").write_text(tomli_w.dumps(tables))
    return folder / "scenario.toml"


@pytest.mark.validate
@pytest.mark.parametrize("faults", FAULTS.values(), ids=FAULTS)
def test_the_run_of_that_release_repeats(faults, release, tmp_path):
    file = tmp_path / "scenario.toml"
    file.write_text(tomli_w.dumps(ORBIT | {"fault": faults}))
    digest, _ = release("aa28bb24").python("-c", STORE_AND_RUN, str(file))
    assert simulate(load_scenario(file)).digest == simulate(stored_scenario(file)).digest == digest.strip()


def test_faults_draw_independently_also_with_another_seed_and_after_being_stored_again(tmp_path):
    file = in_first_format(tmp_path, FAULTS["draws"])
    (tmp_path / "again.toml").write_text(load_scenario(file).toml())
    for scenario in (stored_scenario(file), load_scenario(file, seed=5), load_scenario(tmp_path / "again.toml")):
        world = build_world(scenario, warn=False)
        victims = [world.target(fault.targets).replicas for fault in world.faults]
        assert victims == [set(sample_indices(scenario.seed, f"fault/{number}", 3, 7)) for number in (0, 1)]
        assert victims[0] & victims[1]


def test_a_share_is_one_of_replicas_and_a_link_means_the_hosts_at_its_ends(tmp_path):
    share, loss, *_ = load_scenario(in_first_format(tmp_path, FAULTS["share"] + FAULTS["lasers"])).fault
    assert share.among == "replicas"
    assert loss.targets[0] == "link/replicas/plane/s1/2~replicas/plane/s1/3"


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
