"""The starters in JavaScript and Go, and the example that drives the Raft library of etcd."""

import re
import subprocess
import tomllib
from pathlib import Path

import pytest
import tomli_w

from quorbit import load_scenario, simulate
from quorbit.cli import main
from quorbit.consensus.byzantine import BEHAVIOURS
from quorbit.fuzz.steps.replay import replay
from quorbit.fuzz.steps.scheduler import play_steps
from quorbit.fuzz.steps.script import format_script, read_script
from quorbit.virtual.repeatability import find_nondeterminism
from tests.external.programs import LABORATORY, ROOT, copy_starter, needs_go, needs_node, starter_scenario
from tests.ideal import make_scenario

ETCD = ROOT / "examples/etcd_raft/scenario.toml"
needs_etcd = pytest.mark.skipif(
    not Path("/usr/share/gocode/src/go.etcd.io/etcd/raft").is_dir(), reason="needs etcd's source"
)
JAVASCRIPT = pytest.param("javascript", marks=needs_node)
GO = pytest.param("go", marks=[needs_go, pytest.mark.validate])
TROUBLE = [
    {"kind": "crash", "target": "replica/1", "window_s": [0.5, 1.7]},
    {"kind": "loss", "target": "all", "rate": 0.1, "window_s": [0, 2]},
]


@pytest.mark.parametrize("language", ["javascript", "go"])
def test_init_writes_every_file_of_a_starter(tmp_path, language):
    assert main(["init", str(tmp_path), "--language", language]) == 0
    source = ROOT / "quorbit/starter" / language
    assert {file.name: file.read_bytes() for file in tmp_path.iterdir()} == {
        file.name: file.read_bytes() for file in source.iterdir()
    }


def shown_in_the_guide(pattern):
    (found,) = re.findall(pattern, (ROOT / "docs/any-language.md").read_text(encoding="utf-8"), re.MULTILINE)
    return found


@pytest.mark.validate
@needs_go
def test_the_guide_runs_the_starter_and_replays_its_lines(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    assert main(shown_in_the_guide("^quorbit (init .*)").split()) == 0
    monkeypatch.chdir("my")
    for key in ("command", "command_files"):
        assert shown_in_the_guide(rf"`({key} = .*?)`") in Path("scenario.toml").read_text(encoding="utf-8")
    assert main([*shown_in_the_guide("^quorbit (run .* --save-lines .*)").split(), "--set=duration_s=2"]) == 0
    assert '"proposal"' in Path("lines/output.jsonl").read_text(encoding="utf-8")
    subprocess.run(shown_in_the_guide("^go run .*"), shell=True, check=True)


@pytest.mark.validate
def test_the_guide_shows_the_answer_of_the_starters_scenario(tmp_path):
    """The starter in Python stands in for the one in Go, which has its digest and takes several times as long."""
    tables = tomllib.loads((ROOT / "quorbit/starter/go/scenario.toml").read_text(encoding="utf-8"))
    del tables["consensus"]["command"], tables["consensus"]["command_files"]
    tables["consensus"]["protocol"] = "quorbit.starter.my_protocol:MyProtocol"
    file = tmp_path / "scenario.toml"
    file.write_text(tomli_w.dumps(tables), encoding="utf-8")
    assert simulate(load_scenario(file)).answer == shown_in_the_guide("^```text\n(.*)")


@pytest.mark.parametrize("language", [JAVASCRIPT, GO])
def test_a_starter_has_the_digest_of_the_python_starter(language):
    result = simulate(starter_scenario(language))
    assert result.ok
    assert result.consensus.committed_blocks >= 14
    assert result.digest == simulate(starter_scenario("python", ROOT)).digest


@pytest.mark.validate
@needs_node
@needs_go
def test_both_starters_catch_up_alike_after_a_crash():
    tables = {"fault": TROUBLE, "expect": {"progress_after_s": 2}}
    javascript, go = (simulate(starter_scenario(language, **tables)) for language in ("javascript", "go"))
    assert javascript.ok
    assert "ancestors" in javascript.network.by_kind
    assert javascript.digest == go.digest


@needs_node
def test_a_restarted_replica_keeps_its_promise(tmp_path):
    # The first leader restarts right after its proposal, with time left to propose again in the same view.
    fault = [{"kind": "crash", "target": "replica/1", "window_s": [0.051, 0.052]}]
    kept = simulate(starter_scenario("javascript", fault=fault, duration_s=0.5))
    forgetful = copy_starter("javascript", tmp_path, "start.stored.proposed ?? 0", "0")
    forgotten = simulate(starter_scenario("javascript", forgetful, fault=fault, duration_s=0.5))
    assert [each.blocks["view"].to_pylist().count(1) for each in (kept, forgotten)] == [1, 2]


@pytest.mark.validate
@needs_node
@pytest.mark.parametrize(
    "behaviour", [name for name, each in BEHAVIOURS.items() if each.suits != "mining" and each.aims_at == "replicas"]
)
def test_each_behaviour_acts_on_the_starter_and_breaks_nothing(behaviour):
    fault = [{"kind": "byzantine", "behaviour": behaviour, "target": "replica/3"}]
    result = simulate(starter_scenario("javascript", fault=fault, duration_s=1.7))
    assert result.ok
    # The starter sends no timeout certificates and broadcasts no others, and its leaders extend their last final block.
    idle = {"old_timeout", "stale_certificate", "deep_fork", "borrowed_certificate", "old_certificate"}
    assert (result.faults[0].effect.count == 0) == (behaviour in idle)
    assert any("changed nothing" in each for each in result.warnings) == (behaviour in idle)


@pytest.mark.validate
@needs_node
@pytest.mark.parametrize(
    "rule", ["certificate.view >= this.lock.view", "new Set(certificate.signers).size >= this.quorum"]
)
def test_step_schedules_find_a_missing_rule_and_their_file_repeats_it(tmp_path, rule):
    name = starter_scenario("javascript", copy_starter("javascript", tmp_path, rule, "true")).consensus.protocol
    ((script, trial),) = play_steps(name, 1, 0, 50).failures.values()
    file = tmp_path / "found.steps.toml"
    file.write_text(format_script(script, "found"))
    assert replay(read_script(file)).failed == trial.failed


@pytest.mark.validate
@needs_go
@needs_etcd
def test_our_raft_matches_the_library_of_etcd_through_a_crash_and_an_outage():
    scenario = load_scenario(ETCD, ["duration_s=60"])
    theirs = simulate(scenario)
    ours = simulate(load_scenario(ETCD, ["duration_s=60", "consensus.protocol=raft"]), sky=theirs.sky)
    assert theirs.ok
    assert all(fault.effect.count for fault in theirs.faults)
    assert ours.consensus.finality_ms.p50 == pytest.approx(theirs.consensus.finality_ms.p50, abs=1)
    assert ours.consensus.committed_blocks == pytest.approx(theirs.consensus.committed_blocks, rel=0.03)


@pytest.mark.validate
@needs_go
@needs_etcd
@pytest.mark.parametrize("seeded", [True, False])
def test_the_library_of_etcd_repeats_only_if_it_is_seeded(seeded):
    command = [*load_scenario(ETCD).consensus.command, *([] if seeded else ["--unseeded"])]
    consensus = {"command": command, "command_files": ["*.go"], "delta_ms": 50}
    # Without a quorum, each remaining replica asks for pre-votes after a random timeout. It draws that only once, from
    # eight values, so two runs of a single replica would often be equal.
    fault = [{"kind": "crash", "target": [f"replica/{number}" for number in range(6)], "window_s": [0.2]}]
    tables = {"committee": [{"on": "laboratory", "count": 12}], "consensus": consensus, "fault": fault}
    scenario = make_scenario({**LABORATORY, **tables, "duration_s": 2}, folder=ETCD.parent)
    assert (find_nondeterminism([scenario]) is None) == seeded
