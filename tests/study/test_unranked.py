"""Variants that a time cannot rank, because it counts only what got through before they stopped."""

from collections.abc import Collection, Mapping, Sequence
from itertools import product
from pathlib import Path

import pytest

from quorbit import simulate
from quorbit.cli import main
from quorbit.study.analysis import analyse
from quorbit.study.design.factors import Design
from quorbit.study.findings import Findings
from quorbit.study.output.tables import as_markdown, make_tables
from quorbit.study.runs.row import Row, row_of
from tests.ideal import make_scenario
from tests.study.old_tables import without_outcomes
from tests.study.verdicts import words_of

FINALITY = "consensus.finality_ms.p50"
BLOCKS = "consensus.committed_blocks"
SENT = {"network.messages": 100.0, "network.bytes": 1e5}


def compared(
    runs: Mapping[str, Sequence[tuple[float, float]]],
    metric: str = FINALITY,
    design: Design | None = None,
    broken: Collection[tuple[str, int]] = (),
) -> Findings:
    """Variants of which each run of 6 s has a median finality, and a time at which its last block became final; a check
    failed in those that are `broken`, by variant and number."""
    rows = [
        Row(
            key="",
            variant=name,
            repetition=number,
            ok=(name, number) not in broken,
            last_final_s=last_s,
            numbers=SENT | {FINALITY: finality_ms + number, BLOCKS: 10 * last_s, "engine.virtual_s": 6.0},
        )
        for name, some in runs.items()
        for number, (finality_ms, last_s) in enumerate(some)
    ]
    return analyse(without_outcomes(rows), metric, ("start",), design)


@pytest.mark.validate
def test_a_protocol_that_an_outage_stops_is_not_ahead(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    """Minimmit needs more than four fifths of the committee. It is the fastest until two of ten are dark."""
    monkeypatch.chdir(tmp_path)
    study = ["sweep", "smoke", "--vary", "consensus.protocol=minimmit,pbft", "--repeat", "2", "--workers", "1"]
    outage = ["fault.0.kind=outage", "fault.0.target=all", "fault.0.count=2", "fault.0.window_s=[0.5]"]
    study += ["--set", "network.model=latency", "duration_s=2", "committee.0.count=10", *outage]
    assert main(study) == 0
    text = " ".join(capsys.readouterr().out.split())
    assert "- With Minimmit, the chain stopped after 0." in text
    assert "runs: 8 of 10 votes are left, and it needs 9." in text
    assert "The effect of the protocol on median finality is unknown" in text
    assert main([*study, "--format", "markdown"]) == 0
    assert "† Stopped after 0.5" in capsys.readouterr().out
    assert main(["report", "studies/smoke"]) == 0
    page = Path("studies/smoke/report.html").read_text()
    assert "With Minimmit, the chain stopped after 0." in page
    assert ">† Stopped after 0.5" in page, "in the chart"


def test_who_stopped_is_compared_with_nobody_and_stands_last() -> None:
    found = compared({"stops": [(100, 1.0)] * 3, "slow": [(300, 5.9)] * 3, "fast": [(200, 5.9)] * 3})
    assert words_of(found) == {("slow", "fast"): "higher"}
    assert found.verdict.startswith('With "stops", the chain stopped after 1 s')
    assert [cells[0] for cells in make_tables(found)[0].texts] == ["fast", "slow", "stops"]
    assert [variant["unranked"] for variant in found.to_dict()["variants"]] == ["", "", "stopped after 1 s"]


def test_a_run_that_pauses_at_its_end_has_not_stopped() -> None:
    """Leaders in turn pause while it is the turn of those that are down; not in every repetition when the run ends."""
    pauses = compared({"pauses": [(100, 3.1), (100, 4.4), (100, 5.3)], "steady": [(200, 5.9)] * 3})
    assert words_of(pauses) == {("steady", "pauses"): "higher"}


def test_where_everybody_stops_all_are_ranked() -> None:
    """A block that was under way when the network fell silent is no sign that its variant went on."""
    assert words_of(compared({"fast": [(100, 4.4)] * 3, "slow": [(200, 4.6)] * 3})) == {("slow", "fast"): "higher"}


def test_a_run_whose_checks_failed_shows_nobody_what_going_on_is() -> None:
    runs = {"one": [(100, 1.0), (100, 5.9)], "other": [(200, 5.9), (200, 1.0)]}
    found = compared(runs, broken={("one", 1), ("other", 0)})
    assert words_of(found) == {("other", "one"): "untested"}
    alone = compared({"stops": [(100, 1.0)] * 3, "fails": [(200, 5.9)] * 3}, broken={("fails", i) for i in range(3)})
    assert [each.kind for each in alone.caveats] == ["failed"]


def test_who_stops_is_ranked_by_what_counts_whole_runs() -> None:
    found = compared({"stops": [(100, 1.0)] * 3, "steady": [(200, 5.9)] * 3}, BLOCKS)
    assert words_of(found) == {("stops", "steady"): "lower"}


def test_who_gets_far_fewer_of_the_same_transactions_through_is_not_ranked() -> None:
    def row(variant: str, number: int, final: float, finality_ms: float) -> Row:
        numbers = {"workload.submitted": 1000.0, "workload.final": final, FINALITY: finality_ms + number}
        return Row(key="", variant=variant, repetition=number, ok=True, numbers=numbers)

    rows = [row(name, i, *each) for name, each in {"few": (240, 90), "all": (980, 100)}.items() for i in range(3)]
    study = analyse(rows, FINALITY, ("start",))
    assert study.verdict.startswith('With "few", only 24 % of the transactions finish')
    assert words_of(study) == {}


def test_a_grid_says_beside_the_value_that_it_is_not_ranked() -> None:
    design = Design.of_names(["one"]).crossed("Network", {"stops": ("one", "in orbit"), "steady": ("one", "fibre")})
    found = compared({"stops": [(100, 1.0)] * 3, "steady": [(200, 5.9)] * 3}, design=design)
    assert "| one | 101.0 ± 2.5 † | 201.0 ± 2.5 |\n\n† Stopped after 1 s" in as_markdown(found)


def test_who_has_no_value_is_no_best() -> None:
    found = compared({"one": [(100, 5.9)] * 2, "other": [(200, 5.9)] * 2}, broken=[*product(("one", "other"), (0, 1))])
    assert [cells[1:] for cells in make_tables(found)[0].texts] == [["– †"], ["– †"]]


def test_a_chain_that_waits_for_its_next_block_has_not_stopped():
    tables = {"committee": [{"on": "laboratory", "count": 4}], "network": {"model": "fixed", "delay_ms": 20}}

    def paced(interval_ms):
        consensus = {"protocol": "pbft", "parameters": {"block_interval_ms": interval_ms}}
        return row_of(
            simulate(make_scenario(tables | {"consensus": consensus, "duration_s": 0.95})), "", f"{interval_ms}", 1
        )

    assert not any(row.outcome for row in without_outcomes([paced(1000), paced(500), paced(0)]))
