"""Studies in which a fault on a numbered replica hits the leader of only some variants."""

import pytest

from quorbit import run_study, simulate
from quorbit.cli import main
from quorbit.result.stable_leader import leader_hits
from quorbit.study.analysis import analyse
from quorbit.study.runs.row import Row
from quorbit.study.verdict.spared_leaders import SPARED_LEADER
from tests.study.verdicts import words_of
from tests.virtual.test_leader_search import fault, lab

STALL = "consensus.longest_pause_ms"


def compared(hits, targets=("11111", "11111")):
    """Compare "a" with the clearly better "b". `hits` has a letter for each run: Hit, Spared or Rotating."""
    rows = [
        Row(
            key="",
            variant=name,
            repetition=number,
            ok=True,
            leader_hits={f"replica/{target[number]}": {"H": True, "S": False, "R": None}[hit]},
            numbers={STALL: stall_ms + number, "engine.virtual_s": 6.0},
        )
        for name, stall_ms, some, target in zip("ab", (1000, 100), hits, targets, strict=True)
        for number, hit in enumerate(some)
    ]
    findings = analyse(rows, STALL, ("start",), None)
    assert any(point.unranked for point in findings.variants) != bool(findings.contrasts)
    return words_of(findings), [each for each in findings.caveats if each.kind == SPARED_LEADER]


@pytest.mark.parametrize("hits", [("HHHHH", "SSSSS"), ("HHHHH", "HHHHS"), ("HHHHS", "SSSHS")])
def test_no_variant_is_ahead_if_their_leaders_fared_differently(hits):
    words, (caveat,) = compared(hits)
    assert words == {}
    assert caveat.variants == ["a", "b"]
    assert 'target = "leader"' in caveat.text


@pytest.mark.parametrize(
    "hits", [("HHHHH",) * 2, ("SSSSS",) * 2, ("HHHSS", "SSSHH"), ("RRRRR", "HHHHH"), ("RRRRR",) * 2]
)
def test_variants_that_fared_alike_are_ranked(hits):
    words, caveats = compared(hits)
    assert words == {("a", "b"): "higher"}
    assert not caveats


def test_a_variant_that_is_worse_although_its_leader_was_spared_is_compared():
    words, (_,) = compared(("SSSSS", "HHHHH"))
    assert words == {("a", "b"): "higher"}


def test_a_rare_hit_gets_a_note_but_leaves_the_ranking():
    words, (caveat,) = compared(("HHSSS", "SSSSS"))
    assert words == {("a", "b"): "higher"}
    assert "had the lead in 2 of 5 runs" in caveat.text


def test_a_study_may_vary_the_target_or_draw_it():
    assert not compared(("HHHHH", "SSSSS"), targets=("00000", "11111"))[1]
    assert not compared(("HHHHH", "SSSSS"), targets=("01230", "01230"))[1]


def test_a_spared_leader_beside_leaders_in_turn_is_ranked_with_a_note():
    words, (caveat,) = compared(("RRRRR", "SSSSS"))
    assert words == {("a", "b"): "higher"}
    assert (caveat.variants, caveat.comparable) == (["b"], True)


@pytest.mark.parametrize(("hits", "noted"), [("SSSSS", [["b"]]), ("SSHSS", [])])
def test_a_drawn_target_that_always_spared_the_leader_is_noted(hits, noted):
    _, notes = compared(("RRRRR", hits), targets=("01234", "01234"))
    assert [each.variants for each in notes] == noted


@pytest.mark.validate
def test_the_answer_and_the_warnings_tell_of_a_spared_leader_also_for_another_metric(tmp_path):
    scenario = lab(fault("replica/2"), protocol="raft", duration_s=2.0)
    protocols = {"consensus.protocol": ["raft", "jolteon"]}
    (tmp_path / "lab.toml").write_text(scenario.toml())
    (tmp_path / "study.toml").write_text('[study]\nscenario = "lab.toml"\nover = ["chance"]')
    study = run_study(tmp_path / "study.toml", vary=protocols, metrics=[STALL], repeat=2, out=tmp_path / "out")
    told = "the target replica/2 was not the leader when the first fault began"
    assert study.answer.splitlines()[1] == f"- With Raft, {told}."
    assert any(each.startswith(f"With Raft: T{told[1:]}, whereas") for each in study.warnings)
    assert told in study.markdown("consensus.finality_ms.p50")


@pytest.mark.parametrize(
    ("protocol", "faults", "expected"),
    [
        ("pbft", [fault("replica/2")], {"replica/2": True}),
        ("raft", [fault("replica/2", "partition")], {"replica/2": False}),
        ("hotstuff", [fault("replica/2")], {"replica/2": None}),
        ("longest_chain", [fault("replica/2")], {"replica/2": None}),
        ("mysticeti", [fault("replica/2")], {"replica/2": None}),
        ("raft", [fault("replica/3", begin_s=0)], {"replica/3": True}),
        ("raft", [fault("replica/2", begin_s=0)], {"replica/2": False}),
        ("pbft", [fault(["replica/1", "replica/2"], "slow")], {"replica/1, replica/2": True}),
        ("pbft", [fault(), fault("replica/3", "slow", 0.9)], {"replica/3": False}),
        ("pbft", [fault("replica/2", count=1)], {"replica/2": True}),
        ("pbft", [fault("replica/1", "partition", 0)], {"replica/1": False}),
    ],
)
@pytest.mark.quick_cases(2)
def test_a_run_knows_whether_its_target_led_before_any_fault(protocol, faults, expected):
    own = {"consensus": {"parameters": {"block_interval_s": 0.05}}} if protocol == "longest_chain" else {}
    scenario = lab(*faults, protocol=protocol, duration_s=1.2, **own)
    assert leader_hits(simulate(scenario)) == expected


@pytest.mark.validate
def test_raft_and_pbft_are_compared_only_if_both_lose_their_leader(tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "lab.toml").write_text(lab(fault("replica/3"), duration_s=2).toml())
    study = ["sweep", "lab.toml", "--vary", "consensus.protocol=raft,pbft", "--repeat", "3"]

    def printed(*options, metric=STALL):
        assert main([*study, "--workers", "1", "--metric", metric, *options]) == 0
        return " ".join(capsys.readouterr().out.split())

    numbered = printed("--over", "chance")
    assert "The effect of the protocol on longest pause is unknown" in numbered
    assert "had the lead in 3 of 3 runs with Raft, but in 0 of 3 runs with PBFT" in numbered
    by_role = printed("--set", "fault.0.target=leader", "--over", "chance", metric="consensus.view_changes")
    assert "not compared" not in by_role
    assert "is the same with PBFT as with Raft: 1" in by_role
