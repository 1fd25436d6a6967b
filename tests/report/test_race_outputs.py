"""A stale block is shown with its rivals in the trace, the diagram and the page, as the run's tables have them."""

import json
import os
import re
from functools import cache
from pathlib import Path

import pytest

from quorbit import simulate
from quorbit.cli import main
from quorbit.measure import message_recorder
from quorbit.report.figures.message_picker import message_picker
from quorbit.report.figures.registry import FIGURES, figures_of
from quorbit.report.page import run_page
from quorbit.report.race_tables import describe_race, race_as_json, receipt_rows
from quorbit.report.races import Races
from quorbit.report.trace.excerpts import find_blocks
from tests.ideal import make_scenario

DOCUMENT = Path(__file__).parents[2] / "docs" / "results.md"
NETWORK = {"model": "fixed", "delay_ms": 40}


def mine(miners=4, interval_s=0.08, confirmations=6, **tables):
    parameters = {"block_interval_s": interval_s, "confirmations": confirmations}
    scenario = {
        "duration_s": 30 * interval_s,
        "consensus": {"protocol": "longest_chain", "parameters": parameters},
        "committee": [{"on": "laboratory", "count": miners}],
        "network": NETWORK,
        "compute": {"signatures": "modelled"},
    }
    return simulate(make_scenario(scenario | tables))


@cache
def four_miners():
    return mine()


@pytest.fixture
def trace(tmp_path, capsys):
    def traced(result, *options):
        result.write(tmp_path / "run")
        assert main(["trace", str(tmp_path / "run"), *options]) == 0
        return capsys.readouterr()

    return traced


def marks(figure):
    return {line.get_gid(): line.get_xydata().tolist() for line in figure.axes[0].get_lines()}


def legend(figure):
    return [text.get_text() for text in figure.axes[0].get_legend().get_texts()]


def test_races_agree_with_the_runs_counts():
    result = four_miners()
    races = Races(result)
    blocks = {"won": set(), "stale": set(), "undecided": set()}
    for height in races.heights:
        for rival in races.at(height).rivals:
            blocks[rival.fate].add(rival.block)
    assert all(blocks.values())
    assert blocks["stale"] == {each["block"] for each in result.blocks.to_pylist() if each["stale"]}
    assert len(blocks["won"]) == len(races.decided) == result.consensus.fork_rate.count


def test_a_stale_blocks_trace_has_every_block_of_its_height(trace):
    result = four_miners()
    blocks, arrivals = result.blocks.to_pylist(), result.arrivals.to_pylist()
    stale = next(each for each in blocks if each["stale"])
    told = json.loads(trace(result, "--block", stale["block"][:8], "--json").out)
    rows = [row for row, each in enumerate(blocks) if each["height"] == stale["height"]]
    for row, rival in zip(rows, told["race"]["blocks"], strict=True):
        assert rival == {
            "block": blocks[row]["block"],
            "result": "won" if blocks[row]["final"] else "stale",
            "proposer": blocks[row]["proposer"],
            "proposed_s": blocks[row]["proposed_ns"] / 1e9,
            "held_s": [each["held_ns"] / 1e9 for each in arrivals if each["row"] == row],
        }
        assert any(f"proposes {rival['block'][:8]}" in event["text"] for event in told["events"])


def test_the_manual_shows_a_real_trace(trace):
    out, err = trace(four_miners(), "--block", "stale")
    assert "heights with several blocks: " in err
    shown = "".join(f"{line.rstrip()}\n" for line in out.splitlines())
    place = re.compile(r"(<!-- race:[^\n]*-->\n```\n).*?(```\n<!-- /race -->)", re.DOTALL)
    expected, found = place.subn(lambda match: match[1] + shown + match[2], DOCUMENT.read_text(encoding="utf-8"))
    assert found == 1
    if os.environ.get("QUORBIT_REWRITE"):
        DOCUMENT.write_text(expected, encoding="utf-8")
    assert DOCUMENT.read_text(encoding="utf-8") == expected


@pytest.mark.validate
def test_a_trace_goes_on_until_a_stale_block_has_arrived_after_the_winners_last_commit(trace):
    result = mine(confirmations=1)
    for height in Races(result).decided:
        told = json.loads(trace(result, "--block", str(height), "--json").out)
        for rival in told["race"]["blocks"]:
            holds = [each for each in told["events"] if re.search(f"holds? {rival['block'][:8]}", each["text"])]
            assert sum(len(each["replicas"]) for each in holds) == 4 - rival["held_s"].count(None)


@pytest.mark.validate
def test_the_diagram_marks_each_reception_in_its_lane_although_no_message_was_kept(monkeypatch):
    monkeypatch.setattr(message_recorder, "MAX_STORED", 12)
    result = mine()
    row = next(row for row, each in enumerate(result.blocks.to_pylist()) if each["stale"] and not each["recorded"])
    race, figure = Races(result).of_block(row), result.plot.messages(block=row)
    endpoints, drawn = result.replicas["endpoint"].to_pylist(), marks(figure)
    lane_of = {text.get_text(): text.get_position()[1] for text in figure.axes[0].texts}
    for index, rival in enumerate(race.rivals):
        assert f"{rival.name} of replica {rival.proposer}: {rival.fate}" in legend(figure)
        assert drawn[f"proposed{index}"] == [[rival.proposed_ms, lane_of[rival.endpoint]]]
        for replica in set(range(4)) - {rival.proposer}:
            held_ms = race.held_ms[index, replica]
            kind = "first" if held_ms == race.held_ms[:, replica].min() else "later"
            assert [held_ms, lane_of[endpoints[replica]]] in drawn[f"{kind}{index}"]


@pytest.mark.validate
@pytest.mark.parametrize(("miners", "dissemination"), [(100, "gossip"), (1_000, "unicast")])
def test_many_miners_are_sampled_but_all_are_counted(trace, miners, dissemination):
    result = mine(miners, duration_s=1, confirmations=3, network=NETWORK | {"dissemination": dissemination})
    race = Races(result).typical()
    assert sum(map(race.count_first, range(len(race.rivals)))) == miners
    axes = result.plot.race().axes[0]
    assert re.search(rf", 4\d of {miners:,} replicas", axes.get_title())
    assert race.rivals[0].endpoint in [text.get_text() for text in axes.texts]
    assert f" of {miners:,} replicas; --replica" in trace(result, "--block", "stale").out


def test_replicas_of_a_race_can_be_chosen(trace):
    out = trace(four_miners(), "--block", "stale", "--replica", "2").out
    assert re.findall(r"^(\d) +\w{8} \+", out, re.MULTILINE) == ["2"]


def test_a_replica_that_is_down_receives_nothing():
    race = Races(mine(fault=[{"kind": "crash", "target": "replica/3"}])).typical()
    assert sum(map(race.count_first, range(len(race.rivals)))) == 3
    assert receipt_rows(race, [3]) == [("3", ", ".join(f"{rival.name} never" for rival in race.rivals))]
    assert race_as_json(race)["blocks"][0]["held_s"][3] is None


@pytest.mark.validate
def test_a_late_reception_does_not_stretch_the_axis():
    result = mine(duration_s=8, fault=[{"kind": "crash", "target": "replica/3", "window_s": [0, 2]}])
    figure = result.plot.race(block=result.blocks["stale"].to_pylist().index(True))
    assert figure.axes[0].get_xlim()[1] < 100
    assert len(marks(figure)["beyond0"] + marks(figure)["beyond1"]) == 1
    assert "beyond the axis" in legend(figure)


@pytest.mark.validate
def test_a_run_of_nothing_but_crowded_and_undecided_races():
    result = mine(40, 0.002, confirmations=50, duration_s=0.015)
    assert describe_race(Races(result).typical()).endswith("none was final when the run ended")
    assert any("other block" in entry for entry in legend(result.plot.messages()))
    assert FIGURES["messages"].summary(result) == FIGURES["race"].summary(result)
    assert not FIGURES["messages"].is_informative(result)
    assert message_picker(result) == ""
    with pytest.raises(LookupError, match="no fork was decided"):
        find_blocks(result, "stale")


def test_what_an_attacker_received_is_unknown():
    selfish = {"kind": "byzantine", "behaviour": "selfish_mining", "target": "replica/3"}
    ((_, received),) = receipt_rows(Races(mine(fault=[selfish])).typical(), [3])
    assert received.endswith(" unknown")


def test_a_block_without_a_rival_has_no_race():
    row = Races(four_miners()).has_rival.tolist().index(False)
    with pytest.raises(ValueError, match="has no rival; heights with several blocks: "):
        four_miners().plot.race(block=row)


def test_abandoned_proposals_of_a_bft_protocol_are_no_race():
    crash = {"kind": "crash", "target": "replica/3"}
    result = mine(consensus={"protocol": "jolteon", "delta_ms": 50}, fault=[crash])
    assert result.consensus.stale_blocks > 0
    assert "race" not in figures_of(result)
    with pytest.raises(LookupError, match="no height with several blocks"):
        find_blocks(result, "stale")


@pytest.mark.validate
def test_the_page_opens_on_a_race_and_its_commands_show_another(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(run_page, "_MOST_RACES", 2)
    four_miners().write("run")
    page = run_page.report_page(four_miners(), Path("run"))
    assert re.findall(r'<figure id="(\w+)"', page)[0] == "race"
    assert page.count("<td>won") == 2
    assert "These are the first 2." in page
    commands = re.findall(r"<code>quorbit ([\w ]+ --block \d+)</code>", re.sub(r"</?span[^>]*>", "", page))
    assert [main(command.split()) for command in commands] == [0, 0]


@pytest.mark.validate
def test_a_block_that_waited_for_a_check_has_a_line_for_when_it_was_found(trace):
    result = mine(compute={"verify_us": 40_000}, network=NETWORK | {"delay_ms": 1})
    told = json.loads(trace(result, "--block", "stale", "--json").out)
    late = told["race"]["blocks"][-1]
    assert [each["at_s"] for each in told["events"] if f"finds {late['block'][:8]}" in each["text"]] == [
        late["proposed_s"]
    ]
