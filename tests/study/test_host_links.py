"""What runs and studies say about hosts on the ground follows from their links, and not from `committee.on`."""

import re
import tomllib
from pathlib import Path

import pytest

from quorbit.scenario.assumptions.alternatives import has_clients_on_stations, has_hosts_on_stations
from quorbit.study.plan import plan_study
from quorbit.study.sensitivity.variant_assumptions import describe_assumptions
from quorbit.world.build import build_world
from tests.ideal import make_scenario

CITIES = ["London", "New York", "Tokyo", "Sydney"]
OWN_SITES = {"cities": dict.fromkeys(CITIES, 1)}


def on_ground(group=(), hybrid=True, **tables):
    return make_scenario(
        {
            "constellation": "starlink_shell1",
            "ground_stations": CITIES,
            "duration_blocks": 10,
            "consensus": {"protocol": "pbft"},
            "workload": {} if "client" in tables else {"block_bytes": 1000},
            "network": {"model": "full", "hybrid": hybrid},
            "committee": [{"name": "own", "on": "terrestrial", "count": 4, **dict(group)}],
            **tables,
        }
    )


@pytest.mark.parametrize(
    ("on", "group", "hybrid", "label"),
    [
        ("terrestrial", {}, False, "over fibre"),
        ("terrestrial", {}, True, "over fibre and satellites"),
        ("terrestrial", OWN_SITES, True, "over fibre"),
        ("ground", {}, False, "via satellites"),
        ("ground", {}, True, "over fibre and satellites"),
        ("ground", OWN_SITES, True, "via satellites"),
    ],
)
def test_a_location_is_labelled_by_its_links_and_keeps_its_name(on, group, hybrid, label):
    plan = plan_study(on_ground(group, hybrid), {"vary": [f"committee.0.on={on},orbit"]})
    scenario, has_antenna = plan.sweep.variants[on], "satellites" in label
    assert (plan.design.label(on), plan.design.name(on, [0])) == (label, on)
    assert has_hosts_on_stations(scenario) == has_antenna
    assert ("Satellites" in describe_assumptions({on: scenario}, plan.design)) == has_antenna


@pytest.mark.parametrize("key", ["committee.on", "committee.own.on", "committee[0].on"])
def test_the_label_does_not_depend_on_the_form_of_the_key(key):
    design = plan_study(on_ground(), {"vary": [f"{key}=terrestrial,orbit"]}).design
    assert design.label("terrestrial") == "over fibre and satellites"


def test_a_label_names_no_links_that_only_some_variants_have():
    design = plan_study(on_ground(), {"vary": ["committee.0.on=terrestrial,orbit", "network.hybrid=false,true"]}).design
    assert [level.text for level in design.factors[0].levels] == ["terrestrial", "orbit"]


@pytest.mark.parametrize(("at", "has_antenna"), [("gs/Tokyo", True), ("net/Tokyo", True), ("net/Tokyo 1", False)])
def test_a_client_has_the_antenna_of_its_station(at, has_antenna):
    assert has_clients_on_stations(on_ground(OWN_SITES, client=[{"at": at, "transactions_per_s": 1}])) == has_antenna


@pytest.mark.validate
@pytest.mark.parametrize("hybrid", [False, True])
def test_worlds_says_if_relayed_hosts_keep_their_fibre(hybrid):
    notes = plan_study(on_ground(hybrid=hybrid), {"worlds": True}).notes
    assert any("also use their stations' fibre" in note.text for note in notes) == hybrid


@pytest.mark.validate
def test_the_guide_keeps_hosts_on_fibre_beside_satellites():
    page = (Path(__file__).parents[2] / "docs" / "moving-to-orbit.md").read_text()
    tables = tomllib.loads(re.search(r"## Hosts on fibre beside.*?```toml\n(.*?)```", page, re.DOTALL)[1])
    beside = build_world(make_scenario(tables)).delays.at(0)
    alone = build_world(make_scenario({"committee": tables["committee"][:1]})).delays.at(0)
    assert beside.reachable.all()
    assert (beside.delay_ns[:3, :3] == alone.delay_ns).all()
