"""Links that cannot change are not chosen again, and are still those that a choice would give."""

import pytest

from quorbit.network.arrays import SECOND_NS
from quorbit.network.delay_map import Outage
from quorbit.network.routes.handover import CHECK_CONSTANT_FROM, Handover, ReconfigurationSchedule
from quorbit.network.space.links import Topology
from quorbit.world.build import build_world
from tests.ideal import make_scenario

STEP_NS, STEPS = 60 * SECOND_NS, CHECK_CONSTANT_FROM + 30
SHELL = {"name": "s", "planes": 12, "satellites_per_plane": 12, "altitude_km": 1_400, "inclination_deg": 60}


@pytest.mark.validate
@pytest.mark.parametrize(("range_km", "searches"), [(9_000, CHECK_CONSTANT_FROM + 3), (3_500, STEPS + 1)])
def test_a_grid_is_chosen_again_only_if_it_can_change(range_km, searches, monkeypatch):
    scenario = {"shell": [SHELL], "committee": [{"on": "s", "count": 4}], "network": {"isl_max_range_km": range_km}}
    topology, asked, isl_at = build_world(make_scenario(scenario)).topology, [], Topology.isl_at
    outage = Outage((STEPS - 10) * STEP_NS, (STEPS - 7) * STEP_NS, frozenset({"sat/s/00/00"}))

    def history():
        handover = Handover(topology, ReconfigurationSchedule(STEP_NS), [outage], acquisition_ns=SECOND_NS)
        times_ns = range(STEP_NS, (STEPS + 1) * STEP_NS, STEP_NS)
        return [(handover.counts(at), handover.links(at).isl.tolist(), handover.span_ns(at)) for at in times_ns]

    monkeypatch.setattr(Topology, "isl_at", lambda *given: asked.append(given) or isl_at(*given))
    found = history()
    assert len(asked) == searches
    monkeypatch.setattr(Topology, "constant_isls", lambda _: None)
    assert found == history()
