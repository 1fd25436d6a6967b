"""The caveats of a study's runs mark its values."""

import pytest

from quorbit import load_study, run_study
from quorbit.diagnosis.caveats import RunCaveat
from quorbit.study.analysis import analyse
from quorbit.study.design.variants import design_of, variants_of
from quorbit.study.runs.row import Row
from tests.study.verdicts import words_of

FINALITY = "consensus.finality_ms.p50"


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
            warnings=[each.warning for each in some],
        )
        for one, value, some in zip(variants, values, caveats, strict=True)
        for i, noise in enumerate((0.99, 1, 1.01))
    ]
    return analyse(rows, FINALITY, ("start", "places"), design_of(variants))


@pytest.mark.parametrize("kind", ["heavy_loss", "clustered"], ids=["current", "only stored"])
def test_values_with_a_caveat_are_marked_and_still_compared(kind):
    caveat = RunCaveat(kind=kind, summary="times are too low", detail="", remedy="read them as limits")
    study = study_of("consensus.protocol=raft,pbft", (95, 200), ([caveat], []))
    assert words_of(study) == {("pbft", "raft"): "higher"}
    assert study.footnotes() == [f"† {caveat.footnote}"]
    assert study.describe_warnings() == []


@pytest.mark.validate
def test_caveats_survive_storage_and_reach_tables_and_the_figure(tmp_path):
    run_study("smoke", vary={"network.loss": [0, 0.12]}, set={"duration_s": 3}, repeat=2, workers=1, out=tmp_path)
    study = load_study(tmp_path)
    healthy, lossy = study.table("propagation.t90_ms.p50")["caveats"].to_pylist()
    assert healthy == ""
    assert "Under heavy loss" in lossy
    assert "Under heavy loss" in study.markdown()
    assert "under heavy loss" in " ".join(study.plot().texts[-1].get_text().split())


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
