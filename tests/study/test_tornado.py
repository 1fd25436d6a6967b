"""Long verdicts in the tornado chart of a sensitivity study."""

import pytest

from quorbit.report.figures.canvas import FULL_IN
from quorbit.study.output.chart import PHONE_IN, chart
from tests.study.test_sensitivity import made_up, planned


@pytest.mark.validate
@pytest.mark.parametrize("width_in", [PHONE_IN, FULL_IN])
def test_an_open_lead_is_written_in_full_and_overlaps_nothing(width_in):
    plan = planned("smoke", vary=("consensus.protocol=streamlet,tendermint,alpenglow",))
    study = made_up(plan, lambda name, number: (60, 100, 170)[number if name.startswith("str") else -1 - number])
    verdict = study.sensitivity[0].as_written.summary
    assert verdict.startswith("there is no clear lead")
    assert len(verdict) > 3 * 24  # more than three lines beside the bars
    figure = chart(study, width_in)
    figure.draw_without_rendering()
    texts = [each for each in figure.axes[0].texts if each.get_text()]
    assert verdict in [each.get_text().replace("\n", " ") for each in texts]
    boxes = [each.get_window_extent().padded(-1.5) for each in texts]
    assert all(box.x1 <= figure.bbox.x1 and box.count_overlaps(boxes) == 1 for box in boxes)
