"""The alternatives to the assumptions on timers, broadcasts and lasers: what they change, and what that does."""

import pytest

from quorbit import load_scenario, simulate
from quorbit.scenario.assumptions import list_assumptions
from quorbit.study.sensitivity.changes import list_alternatives

LAB = ("committee.0={on='laboratory',count=4}", "shell=[]", "network={model='fixed',delay_ms=40}")


def assumed(topic, name, *settings):
    (found,) = (each for each in list_assumptions(load_scenario(name, settings)) if each.topic == topic)
    return found


def alternatives(topic, name, *settings):
    found = list_alternatives(assumed(topic, name, *settings), load_scenario(name, settings))
    return {each.name: [*each.settings] for each in found}


@pytest.mark.parametrize(
    ("settings", "name", "changed"),
    [
        ((), "a Δ that fits the routes", ["consensus.delta_ms=60"]),
        (("network.dissemination=gossip",), "a Δ that fits the routes", ["consensus.delta_ms=180"]),
        (("consensus.parameters.block_interval_ms=600",), "a Δ that fits the routes", ["consensus.delta_ms=150"]),
        (("consensus.delta_ms=70",), "twice Δ", ["consensus.delta_ms=140"]),
        (("network.delay_ms=0",), "twice Δ", ["consensus.delta_ms=500"]),
        (
            (
                "consensus.protocol=tendermint",
                "consensus.timeout_ms=2400",
                "consensus.parameters.timeout_prevote_ms=900",
            ),
            "a Δ that fits the routes",
            ["consensus.delta_ms=60", "consensus.timeout_ms=240", "consensus.parameters.timeout_prevote_ms=90"],
        ),
    ],
)
def test_timeouts_are_fitted_to_the_network_or_else_doubled(settings, name, changed):
    assert alternatives("Timeouts", "smoke", *LAB, *settings) == {name: changed}


def test_a_pace_is_short_enough_for_the_timeout():
    paces = [alternatives("Pacing", "smoke", f"consensus.delta_ms={delta_ms}") for delta_ms in (250, 50)]
    assert [each for found in paces for (each,) in found.values()] == [
        f"consensus.parameters.block_interval_ms={pace_ms}" for pace_ms in (400, 200)
    ]


def test_pages_state_a_timer_that_the_block_interval_lengthens():
    paced = ("smoke", "consensus.protocol=hotstuff", "consensus.parameters.block_interval_ms=6000")
    assert "its view timer is 14 s" in assumed("Timeouts", *paced).text
    assert "its first timeout is 3,000 ms" in assumed("Timeouts", *paced, "consensus.timeout_ms=3000").text


def test_pages_state_the_pacing_and_delta_where_the_protocol_has_them():
    assert assumed("Pacing", "orbit_pbft").text == "Blocks are paced by block_interval_ms = 500."
    assert "Δ = 250 ms, and its first timeout is 2,000 ms" in assumed("Timeouts", "smoke").text
    assert "block_interval_s = 1." in assumed("Pacing", "orbit_forks").text
    assert "Timeouts" not in {each.topic for each in list_assumptions(load_scenario("orbit_forks"))}


def test_the_other_shells_leave_the_scenarios_own_shell_as_it_is():
    written = ("shell.0={name='star',planes=72,satellites_per_plane=22,altitude_km=550,inclination_deg=53,phasing=17}",)
    (settings,) = alternatives("Other shells", "smoke", *written).values()
    first, *others = load_scenario("smoke", [*written, *settings]).shell
    assert (first,) == load_scenario("smoke", written).shell
    assert [each.links_to for each in others] == [("star",)] * 4


@pytest.mark.validate
@pytest.mark.parametrize(
    ("topic", "name", "written", "least", "most"),
    [
        ("Timeouts", "a Δ that fits the routes", ("consensus={protocol='streamlet'}",), 0.35, 0.5),
        ("Pacing", "no pacing", ("consensus.protocol=hotstuff",), 0.2, 0.4),
        ("Broadcasts", "gossip by announcements", (), 2.5, 3.5),
        ("Other shells", "the system's other shells", (), 0.6, 0.9),
        ("Laser layout", "an open seam", (), 1.1, 1.5),
    ],
)
def test_an_alternative_shows_its_known_effect(topic, name, written, least, most):
    written = ("duration_s=4", "compute.signatures=modelled", "network.update_interval_s=15", *written)
    changed = (*written, *alternatives(topic, "orbit_pbft", *written)[name])
    before, after = (simulate(load_scenario("orbit_pbft", each)).consensus.finality_ms for each in (written, changed))
    assert least < after.p50 / before.p50 < most


@pytest.mark.validate
def test_miners_that_announce_and_check_blocks_fork_far_more_often():
    written = ("duration_s=200", "network.update_interval_s=15")
    (settings,) = alternatives("Block checks", "orbit_forks", *written).values()
    before, after = (
        simulate(load_scenario("orbit_forks", each)).consensus for each in (written, (*written, *settings))
    )
    assert after.stale_rate.low > before.stale_rate.high
