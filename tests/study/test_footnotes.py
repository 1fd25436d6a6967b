"""A study's table has one footnote for each thing that a reader must know, and no more."""

from quorbit.study.analysis import analyse
from quorbit.study.row import Row

CONFIRMATION = "workload.confirmation_ms.p50"
HEALTHY = {
    CONFIRMATION: 50.0,
    "workload.confirmation_ms.count": 99.0,
    "workload.submitted": 100.0,
    "consensus.committed_blocks": 9.0,
    "engine.virtual_s": 10.0,
    "network.messages": 9.0,
    "network.bytes": 900.0,
}


def footnotes(**last_runs):
    """Return the footnotes of variants that each have a healthy run, and then a run with the given fields."""
    healthy = {"key": "", "ok": True, "numbers": HEALTHY}
    rows = [
        Row(variant=name, repetition=number, **healthy | fields)
        for name, last in last_runs.items()
        for number, fields in enumerate(({}, last))
    ]
    return analyse(rows, CONFIRMATION, ()).footnotes()


def paused(needed_s, confirmed=99.0):
    numbers = HEALTHY | {"outcome.needed_s": needed_s, "workload.confirmation_ms.count": confirmed}
    return {"outcome": "undecided", "last_final_s": 5.0, "numbers": numbers}


def test_a_value_that_is_marked_as_incomplete_is_not_marked_as_undecided_too():
    assert footnotes(a=paused(20, confirmed=9.0)) == [
        "† Incomplete: times cover only the 54 % of the transactions that finished."
    ]


def test_an_advised_duration_is_rounded_up_to_three_digits():
    for needed_s, advised in ((77, "77"), (232, "232"), (1000, "1000"), (631_158, "632000")):
        (note,) = footnotes(a=paused(needed_s))
        assert note.endswith(f"try --set duration_s={advised}.")


def test_runs_that_committed_nothing_share_the_footnote_of_others_without_a_value():
    nothing = {"ok": False, "error": "progress: nothing was committed", "numbers": {}}
    unconfirmed = {"numbers": {key: value for key, value in HEALTHY.items() if not key.startswith("workload.")}}
    assert footnotes(a=nothing) == ["† No value in 1 of 2 repetitions (progress: nothing was committed)."]
    assert footnotes(a=nothing, b=unconfirmed, c={"ok": False, "error": "out of memory", "numbers": {}}) == [
        "† No value in 1 of 2 repetitions (the run has no median time until confirmation).",
        "‡ No value in 1 of 2 repetitions (out of memory).",
    ]
