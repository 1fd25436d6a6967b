"""`quorbit trace`: a failure can be understood from it alone, and what it says is what happened."""

import json
import os
import re
import sys
from copy import replace
from pathlib import Path
from typing import Any

import pytest

from quorbit.cli import main
from quorbit.consensus.notarizing import Nullify
from quorbit.consensus.protocols.alpenglow import Certificates, Skip
from quorbit.protocol import GENESIS, BlockId, Entered, Height, Message, Timeout, View, Vote, genesis_certificate
from quorbit.report.number_format import names
from quorbit.report.replay import RunReplayer, same_run
from quorbit.report.trace.event_words import phrase
from quorbit.report.trace.excerpts import Excerpt, Selection, around_failure, excerpt, find_blocks, first_final
from quorbit.report.trace.violation_causes import MOST_LINES
from quorbit.result.model import Result
from quorbit.starter import my_protocol
from quorbit.virtual.simulation import simulate
from tests.ideal import make_scenario
from tests.launch.test_launch_fold import folded, gathered, in_virtual_time

DOCUMENT = Path(__file__).parents[2] / "docs" / "results.md"
LABORATORY: dict[str, Any] = {
    "duration_s": 4,
    "consensus": {"protocol": "hotstuff", "delta_ms": 20},
    "committee": [{"on": "laboratory", "count": 4}],
    "network": {"model": "fixed", "delay_ms": 10},
    "compute": {"signatures": "modelled", "sign_us": 0, "verify_us": 0},
}
CRASHES = """
duration_s = 1
[consensus]
protocol = "hasty:MyProtocol"
delta_ms = 20
[[committee]]
on = "laboratory"
count = 4
[network]
model = "fixed"
delay_ms = 10
[compute]
signatures = "modelled"
sign_us = 0
verify_us = 0
[workload]
transactions_per_s = 1000
[[fault]]
kind = "crash"
target = ["replica/1", "replica/2", "replica/3"]
window_s = [0.115, 0.125]
[[fault]]
kind = "crash"
target = "replica/0"
window_s = [0.13]
"""
"""Replica 0 alone gets the votes on the second block, and is gone when the next leader proposes."""


def run(**tables: Any) -> Result:
    return simulate(make_scenario({**LABORATORY, **tables}))


def told(found: Excerpt | None) -> list[str]:
    assert found is not None, "there is something to tell"
    assert not found.doubt
    assert len(found.lines) <= MOST_LINES
    assert [line.at_s for line in found.lines] == sorted(line.at_s for line in found.lines)
    return [line.text for line in found.lines]


@pytest.fixture
def hasty(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """A scenario of the starter protocol with a bug: it commits after one round of votes, not two."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(sys, "path", list(sys.path))
    sys.modules.pop("hasty", None)
    rule = 'if certificate.phase == "finalize":'
    source = Path(my_protocol.__file__).read_text(encoding="utf-8")
    assert source.count(rule) == 1
    (tmp_path / "hasty.py").write_text(source.replace(rule, 'if certificate.phase == "certify":'), encoding="utf-8")
    (tmp_path / "crashes.toml").write_text(CRASHES)
    return Path("crashes.toml")


def test_a_planted_bug_is_understood_from_the_trace_alone(hasty: Path, capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["run", str(hasty)]) == 1
    (command,) = re.findall(r"^what led to it: quorbit (.+)$", capsys.readouterr().err, re.MULTILINE)
    assert main(command.split()) == 0
    out, err = capsys.readouterr()
    assert not err
    lines = [line.rstrip() for line in out.splitlines()]
    # One vote of the second round, where three are needed, and a commit all the same.
    vote = next(number for number, line in enumerate(lines) if "(finalize, view 2); 3 votes are needed" in line)
    assert re.search(r"replica 0 commits \w+ \(height 2, view 2\)$", lines[vote + 1])
    assert re.search(r"replicas 1-3 commit \w+ \(height 2, view 3\)$", lines[-2])
    assert "FAILED agreement: height 2: replica 0 has" in lines[-1]
    assert main(["trace", str(hasty)]) == 0
    assert capsys.readouterr().out == out, "a scenario is run first"
    in_document = re.compile(r"(<!-- trace:[^\n]*-->\n```\n).*?(```\n<!-- /trace -->)", re.DOTALL)
    document = DOCUMENT.read_text(encoding="utf-8")
    expected, found = in_document.subn(lambda match: "\n".join([match[1].rstrip(), *lines, match[2]]), document)
    assert found == 1
    if os.environ.get("QUORBIT_REWRITE"):
        DOCUMENT.write_text(expected, encoding="utf-8")
    assert DOCUMENT.read_text(encoding="utf-8") == expected


@pytest.mark.validate
def test_too_many_twins_are_told_apart_copy_by_copy() -> None:
    twins = {"kind": "byzantine", "behaviour": "twins", "target": ["replica/1", "replica/2"], "victims": ["replica/0"]}
    tendermint, network = {"protocol": "tendermint", "delta_ms": 50}, {"model": "fixed", "delay_ms": 20}
    lines = told(around_failure(run(consensus=tendermint, network=network, compute={}, fault=[twins])))
    assert lines[0] == "a fault begins: byzantine behaviour (twins) of replica/1, replica/2"
    votes = [line for line in lines if "(precommit" in line]
    assert any(line.startswith("replicas 3, 1 (copy 1) and 2 (copy 1) vote") for line in votes)
    assert any(line.startswith("replicas 0, 1 (copy 2) and 2 (copy 2) vote") for line in votes)
    assert sum(" commits " in line for line in lines) == 2
    assert lines[-1].startswith("FAILED agreement: height ")


@pytest.mark.validate
def test_a_chain_that_forks_is_followed_up_to_the_blocks_that_decided_it() -> None:
    """Three of nine are no quorum, but the scenario says so."""
    apart = {"kind": "partition", "target": [f"replica/{i}" for i in range(4)], "window_s": [0.5, 1.5]}
    small = {"protocol": "hotstuff", "delta_ms": 25, "quorum": 3}
    lines = told(around_failure(run(committee=[{"on": "laboratory", "count": 9}], consensus=small, fault=[apart])))
    committed = [re.findall(r"commits? (\w+) \(height (\d+)", line) for line in lines]
    (one, height), (other, same) = (found[0] for found in committed if found)
    assert (one != other, height) == (True, same)
    proposals = (re.search(r"proposes? (\w+) \(.*\) on (\w+)", line) for line in lines)
    parents = {match[1]: match[2] for match in proposals if match}
    for block in (one, other):
        branch = {block}
        for _ in range(3):  # a block is final when three in a row are certified, itself the first
            branch = {child for child, parent in parents.items() if parent in branch}
            assert branch
    assert any("without reaching replicas 4-8" in line for line in lines)


def test_who_is_stuck_is_shown_with_what_it_did_last() -> None:
    dead = {"kind": "crash", "target": ["replica/1", "replica/2"], "window_s": [2]}
    lines = told(around_failure(run(fault=[dead], expect={"progress_after_s": 3})))
    assert any(re.match(r"replicas 0 and 3 commit \w+ \(height", line) for line in lines)
    assert any(re.match(r"replicas 0 and 3 end view \d+, knowing .*, \d+ times in \d", line) for line in lines)
    assert lines[-1] == "FAILED recovery: replica 0 has committed nothing after 3 s"
    dead["window_s"] = [0]
    assert told(around_failure(run(fault=[dead])))[-1] == "FAILED progress: nothing was committed"


def test_a_restart_does_not_hide_the_crash_that_did_the_harm() -> None:
    dead = {"kind": "crash", "target": ["replica/1", "replica/2"], "window_s": [1, 4]}
    lines = told(around_failure(run(duration_s=4, fault=[dead], expect={"progress_after_s": 2})))
    assert "replicas 1 and 2 crash" in lines
    assert "replicas 1 and 2 restart" in lines


def test_a_reversal_shows_both_branches() -> None:
    mining = {"protocol": "longest_chain", "parameters": {"block_interval_s": 0.1, "confirmations": 1}}
    network = {"model": "fixed", "delay_ms": 40}
    lines = told(around_failure(run(consensus=mining, network=network, expect={"reversals_at_most": 0})))
    match = re.match(r"FAILED reversals: height (\d+): replica (\d) had (\w+) and has (\w+)$", lines[-1])
    assert match is not None
    _, replica, old, new = match.groups()
    assert any(line.startswith(f"replica {replica} commits {old} ") for line in lines)
    assert any(re.search(rf"proposes \w+ \(.*\) on {new}", line) for line in lines), "what made the branch longer"


def test_real_nodes_tell_the_same_story_from_what_they_wrote_down(tmp_path: Path) -> None:
    virtual, logs = in_virtual_time("hotstuff")
    folded(logs, gathered(virtual, logs)).write(tmp_path)
    real = Result.read(tmp_path)
    vars(virtual)["sky"] = vars(real)["sky"] = logs.machine.setup.world  # its delays are in no scenario
    assert len(virtual.records) == 0 < len(real.records)
    for choice in (
        Selection(window_s=(0.6, 0.95)),
        Selection(replicas=frozenset({2})),
        Selection(find_blocks(real, "9")),
    ):
        ours, theirs = (excerpt(RunReplayer(each), choice, "") for each in (real, virtual))
        assert len(ours.lines) > 3
        assert sorted(ours.lines) == sorted(theirs.lines)


def test_a_replica_is_shown_with_what_it_hears() -> None:
    result = run(duration_s=1)
    witness = RunReplayer(result)
    lines = told(excerpt(witness, Selection(replicas=frozenset({2}), window_s=(0.0, 0.05)), ""))
    assert any(re.match(r"replica 2 hears 1 propose \w+ \(height 1, view 1\) on genesis$", line) for line in lines)
    votes = r"replica 2 hears 0, 1 and 3 vote for \w+ \(view 1\), within 10 ms$"
    assert any(re.match(votes, line) for line in lines), lines
    assert all(line.startswith("replica 2 ") for line in lines)


@pytest.mark.validate
def test_a_repeated_run_is_compared_as_far_as_it_went() -> None:
    whole, other = run(duration_s=10), run(duration_s=10, workload={"transactions_per_s": 7})
    half = simulate(whole.scenario, enough=lambda: True)
    assert half.partial
    assert same_run(whole, whole)
    assert same_run(whole, half)
    assert same_run(half, whole)
    assert not same_run(whole, other)
    assert not same_run(other, half)
    doubted = excerpt(RunReplayer(replace(whole, digest="")), Selection(), "")
    assert "not the run that was stored" in doubted.doubt


def test_blocks_are_found_by_height_and_by_name() -> None:
    result = run(duration_s=1)
    first = first_final(result)
    assert first is not None
    assert find_blocks(result, "1") == find_blocks(result, first[:8].upper()) == {first}
    for wrong in ("999", "xyz", ""):
        with pytest.raises(LookupError, match="block"):
            find_blocks(result, wrong)


@pytest.mark.validate
def test_a_good_run_shows_its_first_block_and_mistakes_are_one_sentence(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    run(duration_s=1).write(tmp_path)
    folder = str(tmp_path)
    assert main(["trace", folder, "--json"]) == 0
    report = json.loads(capsys.readouterr().out)
    assert report["about"].startswith("the first block that became final")
    assert re.match(r"replica 1 proposes \w+ \(height 1, view 1\) on genesis$", report["events"][0]["text"])
    assert main(["trace", "--replica", "0", "2", "--between", "0", "0.05", folder]) == 0
    assert "replica 2 hears 1 propose" in capsys.readouterr().out
    for wrong in (
        ["--block", "999"],
        ["--replica", "4"],
        ["--between", "3", "2"],
        ["--between", "3"],
        ["--between", "500", "600"],
        ["--around", "failure"],
        ["--around", "noon"],
        ["--around", "failure", "--block", "1"],
    ):
        assert main(["trace", folder, *wrong]) == 2
        out, err = capsys.readouterr()
        assert (out, err.count("\n")) == ("", 1), err


class Own(Message, frozen=True, array_like=True, tag=True):
    """A message of a protocol that nobody here knows."""

    view: View
    best_block: BlockId
    votes: tuple[int, ...]
    proof: bytes
    nothing: None = None

    @property
    def kind(self) -> str:
        return "new_view"


@pytest.mark.parametrize(
    ("what", "words"),
    [
        (
            Own(View(3), BlockId(bytes(range(32))), (4, 5), b"?"),
            "send new view (view 3, best block 00010203, votes: 4, 5)",
        ),
        (Nullify(View(3)), "send nullify (view 3)"),
        (Skip(View(3)), "send skip (view 3)"),
        (Skip(View(3), fallback=True), "send skip fallback (view 3, fallback)"),
        (
            Certificates(final=(genesis_certificate("finalize"),)),
            "send certificates (final: finalize certificate of genesis)",
        ),
        (Vote("certify", View(3), Height(0), GENESIS.id), "vote for genesis (certify, view 3)"),
        (Timeout(View(3), genesis_certificate("vote")), "end view 3, knowing the certificate of genesis"),
        (Entered(View(3), True), "enter view 3 after a timeout"),
    ],
)
def test_messages_are_read_by_their_fields(what: Any, words: str) -> None:
    assert " ".join(phrase(what)) == words


def test_a_view_has_the_name_that_its_protocol_gives_it() -> None:
    """Tendermint's numbers of views are made of a height and a round, and who votes for nil names no block."""
    scenario = {**LABORATORY, "duration_s": 0.3, "consensus": {"protocol": "tendermint", "delta_ms": 20}}
    result = simulate(make_scenario({**scenario, "fault": [{"kind": "crash", "target": "replica/1", "window_s": [0]}]}))
    texts = [line.text for line in excerpt(RunReplayer(result), Selection(), "").lines]
    assert "replicas 0, 2 and 3 vote for no block (prevote, height 1, round 0)" in texts
    assert any(text.startswith("replicas 0, 2 and 3 enter height 1, round 1 after a timeout") for text in texts)
    assert any(re.match(r"replica 2 proposes \w+ \(height 1, round 1\) on genesis", text) for text in texts)


def test_many_replicas_are_named_in_runs() -> None:
    assert names([]) == ""
    assert names([4]) == "4"
    assert names([4, 5, 7]) == "4, 5 and 7"
    assert names(range(50)) == "0-49"
    assert names([*range(0, 20, 2), 21, 22, 23]) == "0, 2, 4, 6, 8, 10 and 7 more"
    assert names([0, 1, 2], ["3 (copy 1)"]) == "0-2 and 3 (copy 1)"
