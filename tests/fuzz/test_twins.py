"""Twins schedules: all of them, played at speed as they are in runs; ours bear them, mutants do not."""

import json
import re
import tomllib
from collections import Counter
from itertools import islice
from pathlib import Path
from random import Random
from typing import Any

import pytest

from quorbit.cli import main
from quorbit.consensus.replica import LaneCuts
from quorbit.fuzz import campaign as campaigns
from quorbit.fuzz.campaign import Campaign
from quorbit.fuzz.trial import IDLE, Trial, attempt
from quorbit.fuzz.twins.arena import Arena
from quorbit.fuzz.twins.checks import FEATURES, LOCKS, Outcome
from quorbit.fuzz.twins.enumeration import (
    AIMED_BATCH,
    AIMED_ROUNDS,
    BATCH,
    MISBEHAVIOURS,
    ROUNDS,
    Enumeration,
    has_schedules,
    play_aimed,
    play_enumerated,
    space_of,
)
from quorbit.fuzz.twins.play import RECOVERING, Play, play_all
from quorbit.fuzz.twins.schedules import FANS, Round, Space, set_partitions
from quorbit.fuzz.twins.targeted import Aim, search
from quorbit.fuzz.twins.to_scenario import schedule_tables
from quorbit.measure.dag_as_chain import as_child_of
from quorbit.node.protocol_registry import PROTOCOLS, load_protocol
from quorbit.node.trace_observers import Observer
from quorbit.protocol import GENESIS, Block, Committee, Dag, ReplicaId
from quorbit.scenario import make_scenario
from quorbit.virtual.simulation import simulate
from tests.cases import RUNS, SEED, quickly, sized, validated

MUTANTS = "tests.fuzz.mutants"
WITH_VIEWS = [name for name in PROTOCOLS if has_schedules(load_protocol(name))]
QUICKLY = quickly(WITH_VIEWS, ("pbft", "hotstuff", "mysticeti").__contains__)
"""A protocol of each shape, and for `make validate` the others."""
CAMPAIGN = sized(266, 1_000)
"""Number of schedules that a protocol has to bear."""


def arena(name: str, rounds: int, most_groups: int = 2) -> Arena:
    protocol = load_protocol(name)
    return Arena(protocol, Space(space_of(protocol).committee, rounds, most_groups))


# The schedules


@pytest.mark.parametrize(("nodes", "ways"), [(1, [1]), (3, [1, 4, 5]), (5, [1, 16, 41, 51, 52])])
def test_partitions_are_as_many_as_stirling_says(nodes: int, ways: list[int]) -> None:
    """Sums of Stirling numbers of the second kind; the last one is Bell's."""
    for most_groups, expected in enumerate(ways, 1):
        found = list(set_partitions(nodes, most_groups))
        assert len(set(found)) == len(found) == expected
        for groups in found:
            assert sorted(node for group in groups for node in group) == list(range(nodes))
            assert len(groups) <= most_groups


def test_a_round_has_every_leader_and_every_partition_with_a_quorum_somewhere() -> None:
    space = Space(Committee.of(4), 1)
    # One of all; five of four and one; ten of three and two, less the three whose three are the copies and one more.
    assert len(space.partitions) == 1 + 5 + 7
    assert space.partitions[0] == ((0, 1, 2, 3, 4),)
    assert ((0, 1), (2, 3, 4)) not in space.partitions
    assert space.size == len(space.choices) == 52
    chosen = {first for (first,) in space.spread()}
    assert chosen == {Round(leader, groups) for leader in range(4) for groups in space.partitions}


@pytest.mark.parametrize(("n", "rounds", "most_groups"), [(4, 1, 2), (4, 2, 2), (4, 3, 2), (4, 2, 5), (5, 2, 3)])
def test_the_walk_comes_to_every_schedule_once(n: int, rounds: int, most_groups: int) -> None:
    space = Space(Committee.of(n), rounds, most_groups)
    found = list(space.spread())
    assert len(found) == len(set(found)) == space.size


def test_the_walk_begins_everywhere() -> None:
    """Each round's choices are all met early, though neighbours have all but two rounds in common."""
    space = Space(Committee.of(4), ROUNDS)
    family = FANS[0] * FANS[1]
    early = list(islice(space.spread(), 400 * family))
    assert len({schedule[:-2] for schedule in early[:family]}) == 1
    for number in range(1, ROUNDS):
        assert len({schedule[number] for schedule in early}) == len(space.choices)


# The play


class Commits(Observer):
    """Who commits which block when; those of a DAG in the one order that they come to."""

    def __init__(self, shape: object = None) -> None:
        self.blocks: dict[int, list[tuple[int, Block]]] = {}
        self._is_dag = isinstance(shape, Dag)

    def committed(self, now_ns: int, replica: ReplicaId, block: Block) -> None:
        before = self.blocks.setdefault(replica, [])
        if self._is_dag:
            block = as_child_of(before[-1][1] if before else GENESIS, block)
        before.append((now_ns, block))


def told(blocks: list[tuple[int, Block]]) -> list[tuple[Any, ...]]:
    """Names of blocks hang on their transactions' numbers, which differ: here parents are told by their views."""
    views = {block.id: block.view for _, block in blocks}
    return [
        (at_ns, block.height, block.view, block.proposer, block.payload.count, views.get(block.parent))
        for at_ns, block in blocks
    ]


@pytest.mark.quick_cases(1)
@pytest.mark.parametrize("name", QUICKLY)
@pytest.mark.ci_cases("hotstuff", "tendermint", "mysticeti")
def test_a_schedule_is_played_as_a_run_plays_it(name: str) -> None:
    """Two implementations: hosts, wrappers, channels and clock on one side, the arena on the other."""
    where = arena(name, 5, most_groups=3)
    blocks = 0
    for choices in islice(where.space.spread(), 0, 8 * 53, 53):
        outcome, run = Play(where, choices).run(), Commits(load_protocol(name).facts.shape)
        result = simulate(make_scenario(schedule_tables(where, name, outcome)), observers=[run])
        assert result.ok, result.to_dict()["safety"]["violations"]
        assert not outcome.failed
        for replica, played in outcome.committed.items():
            # The run goes on for a while.
            until = [block for block in run.blocks[replica] if block[0] < outcome.ended_ns]
            ran, done = told(run.blocks[replica])[: len(played)], told(played)
            if isinstance(load_protocol(name).facts.shape, Dag):  # the arena deals no transactions
                ran, done = ([row[:4] + row[5:] for row in rows] for rows in (ran, done))
            assert ran == done, (choices, replica)
            assert len(until) <= len(played)
            blocks += len(played)
    assert blocks > 8 * 3


@pytest.mark.parametrize("name", QUICKLY)
@pytest.mark.quick_cases(1)
@pytest.mark.ci_cases("jolteon")
def test_a_schedule_does_not_depend_on_those_before_it(name: str) -> None:
    where = arena(name, ROUNDS)
    schedules = list(islice(where.space.spread(), 0, 3 * FANS[0] * FANS[1], 3))
    played = list(play_all(where, schedules))
    assert [outcome.choices for outcome in played] == schedules
    for number, outcome in enumerate(played):
        assert outcome == Play(arena(name, ROUNDS), outcome.choices).run(recover=number % RECOVERING == 0)


@pytest.mark.validate
@pytest.mark.parametrize("name", WITH_VIEWS)
@pytest.mark.ci_cases("hotstuff2", "streamlet", "minimmit")
def test_nothing_breaks_a_protocol_and_much_happens(name: str) -> None:
    facts = load_protocol(name).facts
    # Rounds of several views take as many times as long, and lanes talk ten times as much.
    campaign = CAMPAIGN // (10 if isinstance(facts.shape, LaneCuts) else facts.views_per_turn)
    if name == "pbft":  # the first few hundred schedules leave it without a lock
        campaign = max(campaign, 666)
    seen = play_enumerated(name, 0, campaign)
    assert not seen.failures
    assert seen.schedules == campaign
    assert seen.features["recoveries"] == -(-campaign // RECOVERING)
    # PBFT is left with the fewest locks: whoever lags behind is told at once what has been committed. A DAG has none.
    wanted = {*FEATURES[:-1]} - ({LOCKS} if isinstance(facts.shape, Dag) else set())
    assert all(seen.features[feature] >= campaign // 100 for feature in wanted), seen.features


@pytest.mark.parametrize(
    ("mutant", "begin", "end", "sentence"),
    [
        *validated([("FastJolteon", 0, 400, "agreement: two blocks are final")]),
        *validated([("FastHotStuff2", 0, 1_000, "agreement: two blocks are final")]),
        ("FewerPbft", 0, 10, "certificates: one of view"),
        ("FewerHotStuff", 0, 10, "certificates: one of view"),
        ("FewerStreamlet", 0, 10, "certificates: one of view"),
        ("FewerTendermint", 0, 400, "certificates: one of view"),
        ("DeafJolteon", 0, 100, "recovery: replica"),
        # The first that it does not bear; to come to it takes half a minute.
        ("LocklessTendermint", 4_780, 4_800, "agreement: two blocks are final"),
    ],
)
@pytest.mark.ci_cases("FastJolteon-*")
def test_a_mutant_is_found(mutant: str, begin: int, end: int, sentence: str) -> None:
    seen = play_enumerated(f"{MUTANTS}:{mutant}", begin, end)
    assert seen.failures
    assert seen.failures[min(seen.failures)].sentences[0].startswith(sentence)


# Aimed schedules


@pytest.mark.validate
@pytest.mark.parametrize(("name", "height"), [("hotstuff", 2), *validated([("pbft", 2), ("tendermint", 2)])])
@pytest.mark.ci_cases("hotstuff-*")
def test_an_aimed_schedule_is_played_as_a_run_plays_it(name: str, height: int) -> None:
    """Votes that reach one replica, restarts and misbehaviour included."""
    protocol, seen = load_protocol(name), Counter[str]()
    for seed, behaviours in enumerate(MISBEHAVIOURS):
        where = Arena(protocol, Space(space_of(protocol).committee, AIMED_ROUNDS, 3), behaviours=behaviours)
        for outcome in islice(search(where, Random(seed)), 0, 10, 9):
            run = Commits()
            result = simulate(make_scenario(schedule_tables(where, name, outcome)), observers=[run])
            # Not every lie means something in every protocol.
            assert {check.name for check in result.safety.checks if not check.ok} <= {IDLE}
            for replica, played in outcome.committed.items():
                assert told(run.blocks[replica])[: len(played)] == told(played), (outcome.choices, replica)
                seen["blocks"] += len(played)
            seen["restarts"] += len(outcome.restarts)
            seen["votes"] += any(each.votes_reach for each in outcome.choices)
    assert seen["blocks"] > len(MISBEHAVIOURS) * height
    assert seen["restarts"]
    assert seen["votes"]


@pytest.mark.quick_cases(1)
@pytest.mark.parametrize("name", ["jolteon", "simplex", "tendermint"])
def test_what_the_copies_hold_back_is_late_in_a_run_too(name: str) -> None:
    where = Arena(load_protocol(name), Space(space_of(load_protocol(name)).committee, AIMED_ROUNDS, 3))
    where.restarting = True
    aim = Aim(where.space, Random(1))
    for _ in range(3):
        outcome, run = Play(where, aim.attack_after_timeout()).run(recover=False), Commits()
        assert outcome.held_back
        assert all(outcome.held_back.values())
        result = simulate(make_scenario(schedule_tables(where, name, outcome)), observers=[run])
        assert {check.name for check in result.safety.checks if not check.ok} <= {IDLE}
        for replica, played in outcome.committed.items():
            assert told(run.blocks[replica])[: len(played)] == told(played), (outcome.choices, replica)


@pytest.mark.quick_cases(5)
@pytest.mark.parametrize(
    ("mutant", "behaviour", "sentence"),
    [
        ("LocklessHotStuff", "deep_fork", "agreement: two blocks are final"),
        ("ShortSightedJolteon", "deep_fork", "agreement: two blocks are final"),
        ("CredulousHotStuff", "weak_certificate", "certificates: one of view"),
        ("ForgetfulPbft", "stale_certificate", "agreement: two blocks are final"),
        ("LawlessHotStuff", "out_of_turn", "validity: replica 3 proposed a final block"),
        ("YieldingTendermint", "stale_certificate", "agreement: two blocks are final"),
        ("CredulousTendermint", "weak_certificate", "agreement: two blocks are final"),
        ("LooseHotStuff", "two_chains", "agreement: two blocks are final"),
        ("WaveringSimplex", "slow", "double vote: replica"),
        ("HastySimplex", "stale_certificate", "agreement: two blocks are final"),
        ("CredulousSimplex", "deep_fork", "agreement: two blocks are final"),
        ("WaveringJolteon", "stale_certificate", "agreement: two blocks are final"),
        ("ForgetfulHotStuff", "deep_fork", "agreement: two blocks are final"),
        ("LooseMonadBft", "slow", "agreement: two blocks are final"),
        ("CredulousMonadBft", "deep_fork", "commit order: replica"),
        ("ShortSightedMonadBft", "old_certificate", "agreement: two blocks are final"),
        ("TimelessMonadBft", "old_timeout", "agreement: two blocks are final"),
        ("TimelessJolteon", "old_timeout", "agreement: two blocks are final"),
        ("ShortSimplex", "old_certificate", "agreement: two blocks are final"),
    ],
)
def test_a_rule_that_only_a_lie_at_the_right_moment_tests_is_found_broken(
    mutant: str, behaviour: str, sentence: str
) -> None:
    turn = next(turn for turn, behaviours in enumerate(MISBEHAVIOURS) if behaviours[:1] == (behaviour,))
    begin, end = turn * AIMED_BATCH, (turn + 1) * AIMED_BATCH
    seen = (play_aimed(f"{MUTANTS}:{mutant}", seed, begin, end) for seed in range(8))
    # An earlier schedule may trip another check first, such as the one for double votes.
    outcomes = (outcome for each in seen for outcome in each.failures.values())
    assert any(each.startswith(sentence) for outcome in outcomes for each in outcome.sentences)


@pytest.mark.validate
@pytest.mark.parametrize("name", WITH_VIEWS)
@pytest.mark.seeded
@pytest.mark.ci_cases("hotstuff", "jolteon", "monadbft", "tendermint", "simplex")
def test_no_aimed_schedule_breaks_a_protocol(name: str) -> None:
    """Half as many of each kind as there are scenarios to draw, with the same seed, and five in CI."""
    length = min(AIMED_BATCH, sized(5, RUNS // 2))
    for begin in range(0, len(MISBEHAVIOURS) * AIMED_BATCH, AIMED_BATCH):
        assert not play_aimed(name, SEED, begin, begin + length).failures, f"repeat with FUZZ_SEED={SEED}"


# From the failure to a file


@pytest.mark.validate
@pytest.mark.parametrize(
    ("mutant", "check"),
    [
        ("FewerHotStuff", "certificate soundness"),
        ("RaisingHotStuff", "error: ProtocolError"),
        ("FallingSilentJolteon", "recovery"),
        *validated(
            [
                ("FastJolteon", "agreement"),
                ("DeafJolteon", "recovery"),
                ("EndlessHotStuff", "error: ProtocolError"),
                ("SleepingJolteon", "error: ProtocolError"),
            ]
        ),
    ],
)
@pytest.mark.ci_cases("FewerHotStuff-*")
def test_what_is_found_is_small_and_repeats_with_one_command(
    mutant: str, check: str, tmp_path: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    if check.startswith("error"):  # elsewhere a busy machine could take longer
        monkeypatch.setenv("QUORBIT_PATIENCE_S", "0.4")
    # Only Twins schedules are played, because the drawn scenario would find some of these mutants first.
    tasks = campaigns._interleave_tasks
    monkeypatch.setattr(
        campaigns, "_interleave_tasks", lambda *given: (task for task in tasks(*given) if task.kind == "twins")
    )
    name = f"{MUTANTS}:{mutant}"
    assert main(["fuzz", name, "--runs", "1", "--steps", "0", "--twins", "520", "--json"]) == 1
    out, err = capsys.readouterr()
    report = json.loads(out)
    assert check in report["failure"]["checks"]
    file = Path(report["failure"]["scenario"])
    assert file.name == f"fuzz-{mutant}-twins-{report['failure']['number']}.toml"
    assert f"repeat with: quorbit run {file}" in err
    assert len(report["failure"]["sentences"]) == len(report["failure"]["checks"]), "one for each"
    text = file.read_text()
    assert not re.search(r"^ *\d+,$", text, re.MULTILINE), "groups of replicas stand on one line"
    tables = tomllib.loads(text)
    assert all(sum(len(groups) > 1 for groups in fault["partitions"]) < ROUNDS for fault in tables.get("fault", ()))
    if check.startswith("error"):
        assert main(["run", str(file)]) == 2
        assert mutant in capsys.readouterr().err
    else:
        assert main(["run", str(file)]) == 1
        assert check in capsys.readouterr().out


@pytest.mark.validate
def test_the_schedule_that_breaks_a_mutant_does_not_break_the_protocol() -> None:
    seen = play_enumerated(f"{MUTANTS}:FastJolteon", 0, 400)
    (outcome,) = seen.failures.values()
    where = arena("jolteon", ROUNDS)
    assert "agreement" in attempt(schedule_tables(where, f"{MUTANTS}:FastJolteon", outcome)).failed
    assert not attempt(schedule_tables(where, "jolteon", outcome)).failed
    assert not Play(where, outcome.choices).run().failed


@pytest.mark.validate
def test_stretches_make_a_whole(capsys: pytest.CaptureFixture[str]) -> None:
    arguments = ["fuzz", "jolteon", "--runs", "1", "--twins", f"{BATCH + 100}", "--json"]
    assert main(arguments) == 0
    report = json.loads(capsys.readouterr().out)["twins"]
    whole = play_enumerated("jolteon", 0, BATCH + 100)
    assert report["schedules"] == whole.schedules == BATCH + 100
    assert report["schedules_with"] == dict(whole.features)


@pytest.mark.validate
def test_a_protocol_without_views_has_no_schedules(capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["fuzz", "longest_chain", "--runs", "1", "--json"]) == 0
    assert json.loads(capsys.readouterr().out)["twins"]["schedules"] == 0


@pytest.mark.validate
def test_a_protocol_from_elsewhere_may_keep_anything_and_draw_by_chance() -> None:
    name, count = f"{MUTANTS}:OwnJolteon", 60
    seen = play_enumerated(name, 0, count)
    assert seen.schedules == count
    assert seen == play_enumerated(name, 0, count)
    where = Arena(load_protocol(name), space_of(load_protocol(name)))
    schedules = list(islice(where.space.spread(), count))
    assert list(play_all(where, schedules[::-1]))[::-1][-1] == Play(where, schedules[-1]).run()


def test_a_protocol_that_ends_its_process_is_one_sentence(capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["fuzz", f"{MUTANTS}:LeavingJolteon", "--runs", "1", "--steps", "0"]) == 2
    out, err = capsys.readouterr()
    assert not out
    assert err.splitlines()[-1].startswith(f"{MUTANTS}:LeavingJolteon: a process of the campaign has ended")


def test_a_parameter_without_a_default_is_one_sentence(capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["fuzz", f"{MUTANTS}:NeedyJolteon"]) == 2
    assert "every parameter needs a default to be fuzzed with" in capsys.readouterr().err


@pytest.mark.quick_cases(1)
@pytest.mark.parametrize("schedule", [True, False])
def test_what_a_run_does_not_repeat_is_said_so(
    schedule: bool, tmp_path: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    sentence = "agreement: two blocks are final at height 1"
    played = Enumeration(1, failures={0: Outcome((Round(0, ((0, 1, 2, 3, 4),)),) * ROUNDS, violations=[sentence])})

    def fails(protocol: str, **_: Any) -> Campaign:
        if schedule:
            return Campaign(protocol, 1, twins=played)
        return Campaign(protocol, 1, failures={0: Trial(("agreement",), (sentence,))})

    monkeypatch.setattr("quorbit.commands.fuzz.run_campaign", fails)
    assert main(["fuzz", "jolteon", "--out", str(tmp_path)]) == 1
    err = capsys.readouterr().err.splitlines()
    assert err[-2:] == [
        "jolteon FAILED: agreement: two blocks are final at height 1",
        f"a run of the same schedule, {tmp_path}/fuzz-jolteon-twins-0.toml, does not fail: is it random?"
        if schedule
        else f"a run of the same scenario, {tmp_path}/fuzz-jolteon-1-0.toml, does not fail: is it random?",
    ]
