"""Warnings are selected by their kind and subject, and stay plain sentences for programs and in stored results."""

import json
import pickle
from copy import deepcopy, replace

import pytest

from quorbit import Result, simulate
from quorbit.report.answer.compose import other_warnings
from quorbit.run_warnings import PROGRAMS_DID_NOT_RUN, Kind, RunWarning, with_fields, without
from quorbit.world.build import build_world, world_for
from tests.ideal import make_scenario

FIRST, SECOND = (RunWarning(Kind.UNROUTED_CLIENT, f"client[{i}]", "no route") for i in range(2))
DELTA = RunWarning(Kind.SHORT_DELTA, "consensus.delta_ms", "no route")
LABORATORY = {
    "duration_s": 1,
    "committee": [{"on": "laboratory", "count": 4}],
    "network": {"model": "fixed", "delay_ms": 20},
    "consensus": {"protocol": "pbft", "delta_ms": 15},
    "compute": {"signatures": "modelled"},
}


def fields(warnings):
    return [(each.kind, each.subject) for each in warnings]


@pytest.mark.parametrize(
    ("topics", "left"),
    [
        ([], [FIRST, DELTA, SECOND]),
        ([Kind.UNROUTED_CLIENT], [DELTA]),
        ([(Kind.UNROUTED_CLIENT, "client[1]")], [FIRST, DELTA]),
        ([(Kind.SHORT_DELTA, "client[1]"), Kind.BACKLOG], [FIRST, DELTA, SECOND]),
    ],
)
def test_equal_sentences_are_told_apart_by_their_fields(topics, left):
    assert fields(without([FIRST, DELTA, SECOND], *topics)) == fields(left)


@pytest.mark.parametrize("copy", [deepcopy, lambda each: pickle.loads(pickle.dumps(each))])
def test_a_copy_keeps_the_fields(copy):
    assert (copy(FIRST), *fields([copy(FIRST)])) == ("no route", *fields([FIRST]))


def test_a_stored_sentence_has_a_kind_only_if_another_stored_fact_gives_it():
    caveat = RunWarning(Kind.CAVEAT, "few_blocks", "too few blocks")
    stored = map(str, [PROGRAMS_DID_NOT_RUN, caveat, DELTA])
    assert [with_fields(each, [caveat]).kind for each in stored] == [Kind.PROGRAMS_NOT_RUN, Kind.CAVEAT, Kind.UNKNOWN]


def test_a_reused_world_takes_back_a_warning_however_it_was_worded():
    world = build_world(make_scenario(LABORATORY))
    assert fields(world.warnings) == fields([DELTA])
    reworded = replace(world, warnings=(DELTA, FIRST))
    assert fields(world_for(make_scenario(LABORATORY, ["consensus.delta_ms=100"]), reworded).warnings) == fields(
        [FIRST]
    )


def test_a_result_stores_and_exports_only_the_sentences(tmp_path):
    program = {"program": [{"name": "ping", "command": ["ping"]}], "consensus": {"protocol": "pbft"}}
    result = simulate(make_scenario(LABORATORY | program, ["compute.verification=aggregate"]))
    assert Kind.PROGRAMS_NOT_RUN in {each.kind for each in result.warnings}
    assert {type(each) for each in result.to_dict()["warnings"]} == {str}
    result.write(tmp_path)
    assert json.loads((tmp_path / "result.json").read_text(encoding="utf-8"))["warnings"] == result.warnings
    others = [each for each in result.warnings if each != PROGRAMS_DID_NOT_RUN]
    assert other_warnings(Result.read(tmp_path)) == other_warnings(result) == others
