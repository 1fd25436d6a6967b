"""A user's attack works wherever a built-in behaviour does, and its mistakes are reported as its own."""

import re
import shutil
import sys
from pathlib import Path

import pytest

from quorbit import ProtocolError, Result, ScenarioError, load_scenario, run_study, simulate
from quorbit.cli import main
from quorbit.commands.run_folder import run_folder
from quorbit.launch.launcher import Options
from quorbit.launch.stepped.run import simulate_stepped
from quorbit.report.stored_report_parts import NOTES_FILE
from quorbit.study.runs.job_runner import run_jobs
from quorbit.study.runs.portable_jobs import pack, run_portable_jobs
from quorbit.study.runs.run_key import run_key
from quorbit.study.runs.sweep import Sweep
from quorbit.world.build import build_world
from tests.cases import quickly
from tests.ideal import make_scenario

HERE = Path(__file__).parent
ROOT = HERE.parents[1]
FLAT = {"protocol": "hotstuff"}
PLACES = {
    "flat": {"consensus": FLAT},
    "groups": {"consensus": {"protocol": "orbitbft", "parameters": {"plane_size": 4}}},
    "epochs": {"consensus": FLAT | {"epochs": {"length_s": 0.3}}},
    "miners": {"consensus": {"protocol": "longest_chain", "parameters": {"block_interval_s": 0.02}}},
    "dag": {"consensus": {"protocol": "mysticeti"}},
}


def attack(behaviour, **keys):
    return {"kind": "byzantine", "behaviour": behaviour, "target": "replica/1", **keys}


def scenario_with(*faults, place="flat"):
    tables = {
        "duration_s": 0.7,
        "committee": [{"on": "laboratory", "count": 8 if place == "groups" else 4}],
        "network": {"model": "fixed", "delay_ms": 10},
        "compute": {"signatures": "modelled"},
        "workload": {"transactions_per_s": 100},
        "consensus": PLACES[place]["consensus"] | {"delta_ms": 20},
        "fault": list(faults),
    }
    return make_scenario(tables, folder=HERE)


@pytest.mark.parametrize("place", quickly(PLACES, lambda place: place == "flat"))
def test_an_attack_acts_as_the_built_in_behaviour_that_it_repeats(place):
    keys = {"victims": ["replica/2", "replica/3"], "window_s": [0.1, 0.6]}
    if place == "groups":  # the second plane's leader, which is number 0 there
        keys |= {"target": "replica/4", "victims": "replica/6"}
    own = simulate(scenario_with(attack("own_attacks:WithholdBlock", **keys), place=place))
    built_in = simulate(scenario_with(attack("withhold_block", **keys), place=place))
    assert built_in.faults[0].effect.count > 0
    assert own.ok
    assert own.digest == built_in.digest


@pytest.mark.validate
@pytest.mark.parametrize("place", PLACES)
@pytest.mark.parametrize("order", [1, -1], ids=["inside", "outside"])
def test_an_attack_nests_with_others(place, order):
    def run(slow):
        return simulate(scenario_with(*[attack(slow, delay_ms=7), attack("silent_leader")][::order], place=place))

    own, built_in = run("own_attacks:Slow"), run("slow")
    assert own.faults[::order][0].effect.count > 0
    assert [fault.effect for fault in own.faults] == [fault.effect for fault in built_in.faults]
    assert own.digest == built_in.digest


@pytest.mark.parametrize("place", quickly(["flat", "groups", "epochs"], lambda place: place == "flat"))
def test_changes_are_counted_and_only_those(place):
    result = simulate(
        scenario_with(attack("own_attacks:Idle"), attack("own_attacks:Deaf", window_s=[0.2, 0.3]), place=place)
    )
    idle, deaf = result.faults
    assert (idle.effect.count, deaf.effect.count > 0) == (0, True)
    assert ["own_attacks:Idle" in each for each in result.warnings if "changed nothing" in each] == [True]


@pytest.mark.validate
def test_an_attacks_own_names_hide_none_of_ours():
    own, built_in = (
        simulate(scenario_with(attack(name, delay_ms=7))) for name in ("own_attacks:UsesCommonNames", "slow")
    )
    assert own.consensus.committed_blocks == built_in.consensus.committed_blocks > 0


def timer_warnings(result):
    return [each for each in result.warnings if "SetTimer" in each or "changed nothing" in each]


@pytest.mark.parametrize("place", quickly(["flat", "groups", "epochs"], lambda place: place == "flat"))
def test_an_attacks_own_timer_is_no_misbehaviour_and_gets_one_warning(place):
    faults = [
        attack("own_attacks:OwnTimer", target=f"replica/{number}") for number in (1, 5 if place == "groups" else 2)
    ]
    result = simulate(scenario_with(*faults, attack("own_attacks:Slow", delay_ms=1), place=place))
    assert result.ok
    assert [fault.effect.count > 0 for fault in result.faults] == [False, False, True]
    (warning,) = timer_warnings(result)
    assert re.fullmatch(r"the attack own_attacks:OwnTimer returned a SetTimer .* later\(\).*", warning)


@pytest.mark.validate
@pytest.mark.parametrize(("name", "warnings"), [("OwnTimerLater", 1), ("TakesOwnTimer", 0), ("StretchesTimers", 0)])
def test_only_a_timer_that_nobody_knows_gets_the_warning(name, warnings):
    result = simulate(scenario_with(attack(f"own_attacks:{name}")))
    assert result.faults[0].effect.count > 0
    assert len(timer_warnings(result)) == warnings


def test_an_attacks_own_timer_does_not_reach_a_protocol_that_knows_its_name():
    result = simulate(scenario_with(attack("own_attacks:PublishesByTimer"), place="miners"))
    assert result.ok
    assert len(timer_warnings(result)) == 1


def known_to(name, monkeypatch, load):
    """Return what the instances of an attack know; `load` makes its scenario from the behaviour."""
    scenario, known = load(f"own_attacks:{name}"), set()
    monkeypatch.setattr(sys.modules["own_attacks"].Introduces, "known", known)
    simulate(scenario)
    return known


@pytest.mark.validate
def test_accomplices_have_the_numbers_of_their_committee(monkeypatch):
    def load(behaviour):
        return scenario_with(attack(behaviour, target=["replica/1", "replica/6"]), place="groups")

    known = known_to("Introduces", monkeypatch, load)
    everybody = frozenset({1, 6})
    assert known >= {(8, 1, everybody), (8, 6, everybody), (4, 1, frozenset({1})), (4, 2, frozenset({2}))}


@pytest.mark.validate
@pytest.mark.parametrize("keys", [{"count": 2}, {"during": "shadow"}], ids=["drawn", "with their own windows"])
def test_accomplices_are_all_replicas_of_the_fault(monkeypatch, keys):
    def load(behaviour):
        faults = [attack(behaviour, target="committee/0", **keys)]
        changes = {"duration_s": 3000, "consensus.protocol": "longest_chain", "fault": faults}
        changes |= {"consensus.parameters.block_interval_s": 600, "network.update_interval_s": 1000}
        changes |= {"network.reconfiguration_interval_s": 1000}
        return load_scenario("smoke", set=changes | {"consensus.protocol_folder": str(HERE)})

    known = known_to("Introduces", monkeypatch, load)
    attackers = frozenset(me for _, me, _ in known)
    assert len(attackers) >= 2
    assert {accomplices for _, _, accomplices in known} == {attackers}


@pytest.mark.parametrize("name", quickly(["GangInInstance", "GangInClass", "GangInLaterBase"], lambda n: "Inst" in n))
def test_an_attack_keeps_its_own_accomplices(monkeypatch, name):
    assert known_to(name, monkeypatch, lambda behaviour: scenario_with(attack(behaviour))) == {(4, 1, "own")}


ONLY = r"but an attack may return only Send, Broadcast and the timers of later\(\)"
MISTAKES = {
    "Raises": "raised IndexError",
    "RaisesInBase": "raised IndexError",
    "RaisesWhenMade": "raised ZeroDivisionError",
    "ForgetsBase": r"does not pass its argument to super\(\).__init__",
    "ReturnsNone": "returned None, which is not a list of Send, Broadcast and timers",
    "ReturnsOne": r"returned \w+\(.*, which is not a list of Send, Broadcast and timers",
    "ReturnsBare": rf"returned \w+\(.*, {ONLY}",
    "Commits": rf"returned Committed\(.*, {ONLY}",
    "CommitsAtStart": rf"returned Committed\(.*, {ONLY}",
    "CommitsLater": rf"later\(\) was given Committed\(.*, {ONLY}",
    "Proposes": rf"returned Proposed\(.*, {ONLY}",
    "Persists": rf"returned Persist\(.*, {ONLY}",
    "SendsToNobody": "but replicas are the integers 0 to 3",
    "ListsOneReceiver": "whose receivers must be a tuple",
    "NamesNoProposer": "whose block names the proposer 99",
    "NamesNoProposerInBase": "whose height is 9223372036854775808",
    "Garbles": "its view must be int, not str",
    "WaitsAFloat": "its delay_ns must be int, not float",
}


def line_of(name):
    lines = (HERE / "own_attacks.py").read_text().splitlines()
    return next(number for number, line in enumerate(lines, 1) if line.endswith(f"# {name.removesuffix('InBase')}"))


@pytest.mark.parametrize(
    ("name", "place"),
    quickly(
        [*((name, "flat") for name in MISTAKES), ("Commits", "groups"), ("Commits", "epochs"), ("Raises", "epochs")],
        lambda case: case[1] == "flat",
    ),
)
def test_a_mistake_is_one_line_with_the_users_file_and_line(name, place):
    with pytest.raises(ProtocolError) as raised:
        simulate(scenario_with(attack(f"own_attacks:{name}"), place=place))
    told = rf"protocol \w+, replica 1 with the attack own_attacks:{name}, .*{MISTAKES[name]}"
    assert re.fullmatch(rf"{told}.* \(\S*own_attacks\.py:{line_of(name)}, in .*\)", str(raised.value))


@pytest.mark.parametrize(
    ("keys", "told"),
    [
        ({"behaviour": "own_attacks:Nothing"}, "attack 'own_attacks:Nothing' cannot be loaded: .*has no attribute"),
        ({"behaviour": "no_attacks:Slow"}, "No module named 'no_attacks', neither among installed packages nor in"),
        ({"behaviour": "own_attacks:Vote"}, "is not a subclass of quorbit.adversary.Byzantine"),
        ({"behaviour": "own_attacks:OmitsTime"}, r"define receive\(self, sender, message, now_ns\) .*attacks.py:\d+"),
        ({"behaviour": "own_attacks.Slow"}, 'must be one of "silent", .*"package.module:Class"'),
        ({"behaviour": "own_attacks:Slow", "habits": ["Vote"]}, "habits = .*: has no effect with"),
    ],
)
def test_a_mistake_in_the_scenario_is_refused(keys, told):
    with pytest.raises(ScenarioError, match=told):
        scenario_with(attack(**keys))


@pytest.mark.validate
def test_stepped_nodes_run_an_attack_and_report_its_mistakes():
    scenario = scenario_with(attack("own_attacks:Slow", delay_ms=7), attack("own_attacks:OwnTimer"))
    stepped, virtual = simulate_stepped(build_world(scenario), Options(processes=1)), simulate(scenario)
    assert virtual.faults[0].effect.count > 0
    assert (stepped.digest, stepped.faults) == (virtual.digest, virtual.faults)
    assert ["later()" in each for each in timer_warnings(stepped)] == [True]
    with pytest.raises(ProtocolError, match=rf"{ONLY} \(\S*own_attacks\.py:{line_of('Commits')}, in receive\)"):
        simulate_stepped(build_world(scenario_with(attack("own_attacks:Commits"))), Options(processes=1))


# The manual's attack, in a folder of its own


@pytest.fixture
def late(tmp_path):
    """The file of a scenario, beside which the manual's attack is saved."""
    (shown,) = re.findall(r"^```py\n(.*?)^```$", (ROOT / "docs/adversaries.md").read_text("utf-8"), re.S | re.M)
    folder = tmp_path / "mine"
    folder.mkdir()
    (folder / "late.py").write_text(shown)
    text = (ROOT / "examples/forking_attack/scenario.toml").read_text("utf-8")
    text = text.replace("forking:Overwrite", "late:LateBlocks").replace("duration_s = 4", "duration_s = 0.5")
    (folder / "scenario.toml").write_text(text)
    yield folder / "scenario.toml"
    sys.modules.pop("late", None)


def test_an_edited_attack_gets_no_earlier_run(late):
    before = load_scenario(late)
    key, folder = run_key(before), run_folder("mine", before, "virtual")
    assert run_key(load_scenario(late)) == key
    module = late.with_name("late.py")
    module.write_text(module.read_text().replace("// 4", "// 40"))
    del sys.modules["late"]
    after = load_scenario(late)
    assert run_key(after) != key
    assert run_folder("mine", after, "virtual") != folder


@pytest.mark.validate
def test_a_worker_refuses_an_attack_that_was_edited_after_the_study_began(late):
    (job,) = Sweep.of({"one": load_scenario(late)}).jobs(1)
    with late.with_name("late.py").open("a") as file:
        file.write("# edited\n")
    del sys.modules["late"]
    (run,) = run_jobs([job])
    assert "late was edited after it was loaded" in run.error


@pytest.mark.validate
def test_a_job_for_another_machine_has_the_attack(late):
    jobs = Sweep.of({"one": load_scenario(late)}).jobs(1)
    (here,), parcels = run_jobs(jobs), [pack(job) for job in jobs]
    shutil.rmtree(late.parent)
    del sys.modules["late"]
    assert here.ok
    assert [row.digest for row in run_portable_jobs(parcels)] == [here.digest]


@pytest.mark.validate
def test_a_stored_run_opens_without_the_module_and_runs_it_only_on_request(late, tmp_path, capsys):
    run, page = tmp_path / "run", str(tmp_path / "page.html")
    result = simulate(load_scenario(late))
    assert result.ok
    assert result.faults[0].effect.count > 0
    result.write(run)
    del sys.modules["late"]
    shutil.rmtree(late.parent)

    (run / "protocol" / NOTES_FILE).unlink()  # the page would now need a rerun
    Result.read(run).write(tmp_path / "copy")
    assert (tmp_path / "copy/protocol/late.py").is_file()
    shutil.rmtree(tmp_path / "copy/protocol")
    for folder in (run, tmp_path / "copy"):
        assert main(["report", str(folder), "--out", page]) == 0
    assert "late" not in sys.modules
    with pytest.raises(ScenarioError, match="attack 'late:LateBlocks' cannot be loaded"):
        simulate(Result.read(tmp_path / "copy").scenario)

    assert main(["report", str(run), "--out", page, "--run-protocol"]) == 0
    assert "running the attack of this run" in capsys.readouterr().err
    assert simulate(load_scenario(run / "scenario.toml")).digest == result.digest


@pytest.mark.validate
def test_the_examples_study_gives_the_manuals_table(tmp_path):
    page = (ROOT / "docs/adversaries.md").read_text("utf-8")
    rows = re.findall(r"^\| `(fork\S*)` \| (\d) \| (\d) \| (\d) \|$", page, re.M)
    assert [row[1:] for row in rows] == [("0", "0", "0"), ("1", "1", "0"), ("2", "1", "0")]
    study = run_study(ROOT / "examples/forking_attack/study.toml", repeat=1, out=tmp_path, workers=1)
    runs = study.runs.to_pylist()
    assert all(run["ok"] for run in runs)
    found = {(run["fault.0.behaviour"], run["consensus.protocol"]): run["losses:lost_per_turn"] for run in runs}
    protocols = ("hotstuff", "jolteon", "monadbft")
    assert found == {(row[0], name): int(lost) for row in rows for name, lost in zip(protocols, row[1:], strict=True)}


@pytest.mark.validate
@pytest.mark.parametrize(("protocol", "name", "lost"), [("hotstuff", "Overwrite", 13), ("jolteon", "HideVotes", 7)])
def test_the_examples_attackers_spare_each_other(protocol, name, lost):
    # These leaders form seven stretches. `HideVotes` removes one honest block before each, and `Overwrite` two, except
    # before 30, where the second is that of the accomplice 28.
    leaders = [f"replica/{each}" for each in (3, 11, 16, 17, 20, 24, 25, 28, 30, 31)]
    changes = {"committee.0.count": 32, "consensus.protocol": protocol, "duration_s": 6}
    changes["fault"] = [attack(f"forking:{name}", target=leaders)]
    result = simulate(load_scenario(ROOT / "examples/forking_attack/scenario.toml", set=changes))
    views = [block["view"] for block in result.blocks.to_pylist() if block["final"]]
    rotations = max(views) // 32 - 1  # whole ones, after the first
    assert rotations >= 2
    per_rotation = sum(32 <= view < 32 * (rotations + 1) for view in views) / rotations
    assert per_rotation == pytest.approx(32 - lost, rel=0.05)
