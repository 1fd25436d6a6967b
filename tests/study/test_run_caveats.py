"""The caveats of a study's runs mark its values, and a clustered variant is not ranked."""

import pytest

from quorbit import load_study, run_study
from quorbit.diagnosis.caveats import RunCaveat
from quorbit.study.analysis import analyse
from quorbit.study.design.variants import design_of, variants_of
from quorbit.study.runs.row import Row
from tests.study.verdicts import words_of

FINALITY = "consensus.finality_ms.p50"
CLUSTERED = RunCaveat(kind="clustered", summary="the placement is clustered", detail="4 in a slot", remedy="stratify")


def study_of(vary, values, caveats):
    variants = variants_of([vary])
    rows = [
        Row(
            key="",
            variant=one.name,
            repetition=i,
            ok=True,
            numbers={FINALITY: value * noise},
            caveats=some,
            layout="one",
            warnings=[each.warning for each in some],
        )
        for one, value, some in zip(variants, values, caveats, strict=True)
        for i, noise in enumerate((0.99, 1, 1.01))
    ]
    return analyse(rows, FINALITY, ("start", "places"), design_of(variants))


def test_a_clustered_variant_is_not_ranked():
    study = study_of("consensus.protocol=raft,pbft,hotstuff", (95, 200, 400), ([CLUSTERED], [], []))
    assert words_of(study) == {("hotstuff", "pbft"): "higher"}
    assert [point.label for point in study.variants if point.unranked] == ["Raft"]
    assert "the placement where it is not clustered" in study.scope
    assert study.footnotes() == ["† The placement is clustered; stratify."]
    assert "4 in a slot" in study.describe_warnings()[0]


def test_variants_that_are_all_clustered_are_compared_with_the_footnote():
    study = study_of("consensus.protocol=raft,pbft", (95, 200), ([CLUSTERED], [CLUSTERED]))
    assert words_of(study) == {("pbft", "raft"): "higher"}
    assert not any(point.unranked for point in study.variants)
    assert study.footnotes() == ["† The placement is clustered; stratify."]
    assert study.scope.endswith("that vary the start time.")


def test_a_trend_leaves_out_clustered_committees():
    study = study_of("committee.count=7,8,9,10", (215, 135, 120, 215), ([], [CLUSTERED], [CLUSTERED], []))
    assert words_of(study) == {("count 10", "count 7"): "within"}


def test_values_without_an_access_delay_are_marked_and_still_compared():
    ideal = RunCaveat(kind="no_access_delay", summary="ground links are ideal", detail="", remedy="add an access delay")
    study = study_of("consensus.protocol=raft,pbft", (95, 200), ([ideal], [ideal]))
    assert words_of(study) == {("pbft", "raft"): "higher"}
    assert study.footnotes() == [f"† {ideal.footnote}"]
    assert study.describe_warnings() == []


@pytest.mark.validate
def test_caveats_survive_storage_and_reach_tables_and_the_figure(tmp_path):
    vary = {"committee.select": ["spread", "stratified"]}
    run_study("smoke", vary=vary, set={"committee.count": 6, "duration_s": 1}, repeat=2, out=tmp_path)
    study = load_study(tmp_path)
    table = study.table("propagation.t90_ms.p50").to_pydict()
    marked = dict(zip(table["committee.select"], table["caveats"], strict=True))
    assert marked["spread"].startswith("The placement is clustered")
    assert marked["stratified"] == ""
    assert "The placement is clustered" in study.markdown()
    assert "The placement is clustered" in study.plot().texts[-1].get_text()


@pytest.mark.parametrize("kind", ["unreachable", "undelivered"])
def test_what_medians_leave_out_is_a_footnote_only_of_times(kind):
    missing = RunCaveat(kind=kind, summary="blocks are missing", detail="3 of 9", remedy="medians leave them out")
    times, others = (FINALITY, "propagation.pooled_ms.p50"), ("success_rate", "consensus.stale_rate.predicted")
    numbers = dict.fromkeys((*times, *others), 1.0)
    rows = [
        Row(key="", variant="a", repetition=i, ok=True, numbers=numbers, caveats=[missing], warnings=[missing.warning])
        for i in range(3)
    ]
    for metric in times:
        assert analyse(rows, metric, ()).footnotes() == [f"† {missing.footnote}"]
    for metric in others:
        study = analyse(rows, metric, ())
        assert study.footnotes() == []
        assert study.describe_warnings() == [missing.warning]
