"""`--sensitivity` accounts for every key: it belongs to an assumption that is varied, or is exempt with a reason."""

import re
from functools import cache
from statistics import geometric_mean
from typing import Annotated

import msgspec
import pytest

from docs.generators.roles import SMALL_SHARE, list_roles
from quorbit import load_scenario, simulate
from quorbit.consensus.key_roles import (
    DESCRIPTION,
    QUESTION,
    REAL_PROCESSES,
    Refines,
    Small,
    Varied,
    list_parameters,
    role_among,
)
from quorbit.scenario import Scenario
from quorbit.scenario.assumptions import list_assumptions
from quorbit.scenario.base import Table
from quorbit.scenario.labels import declared_roles, tables_in
from tests.cases import sample

ROLES = list_roles()
TENDERMINT = (
    "{timeout_propose_ms=3e3,timeout_prevote_ms=1e3,timeout_precommit_ms=1e3,timeout_growth_ms=500,timeout_commit_ms=5}"
)
SAMPLES = (
    ("smoke", "fault.0={kind='byzantine',behaviour='silent',target='all',count=1}", "consensus.timeout_ms=5000"),
    ("smoke", "consensus.protocol=tendermint", f"consensus.parameters={TENDERMINT}", "workload.block_bytes=9"),
    ("smoke", "consensus.protocol=mysticeti", "shell.0.isl_rate_gbps=10"),
    ("smoke", "consensus.protocol=autobahn", "constellation=telesat"),
    ("smoke", "network.transport.kind=tcp", "fault.0={kind='partition',target='replica/1'}"),
    ("orbit_forks", "constellation=starlink_shell1"),
    ("clients_hotstuff",),
    ("ground_relay_pbft", "network.gsl_policy=best"),
    ("fibre_pbft", "workload.batches={}"),
    ("five_satellites",),
    ("bitcoin",),
    ("cosmos_hub",),
    ("smoke", "consensus.protocol=gasper"),
    ("ground_relay_pbft", "ground_station.0={name='Dish',latitude_deg=0,longitude_deg=0,dish='starlink'}"),
)
"""Scenarios in which, together, every assumption has all of its alternatives."""
MEASURED = (
    ("smoke", "committee.0.select=stratified", "duration_s=5"),
    ("orbit_pbft", "duration_s=5"),
    (
        "ground_relay_pbft",
        "committee.0.select=stratified",
        "committee.0.count=7",
        "network.gsl_policy=best",
        "duration_s=5",
    ),
)
"""The examples in which small effects are measured. CI takes the first."""
INHERITING = {
    "application": "name folder parameters abci command",
    "client": "at to trace",
    "committee.compute": "preset sign_us verify_us batch_base_us batch_us aggregate_base_us aggregate_us hash_us_per_mb"
    " execute_us",
    "consensus.epochs": "length_s select count near file lead_s state_bytes",
    "expect": "progress progress_after_s safety reversals_at_most",
    "fault": "kind target count share among window_s every_s of_dish during after_s crashes_per_day reboot_s rate"
    " delay_ms protons_per_cm2_s behaviour victims avoid_after_s habits leaders partitions votes_reach",
    "follower": "on select count",
    "ground_station.gsl_rate_mbps": "up down",
    "network.compact": "enabled reference_bytes misses missing request_bytes",
    "network.compact.receiver": "name misses missing",
    "network.gossip": "peers peers_file push lazy announcement_bytes request_bytes heartbeat_ms retry_ms rounds"
    " round_ms sleep_ms flush_ms replace_ms",
    "network.shreds": "data parity fanout header_bytes whole_below_bytes",
    "real_chain": "name preset nodes validation",
    "workload.batches": "max_bytes max_delay_ms acknowledged_by",
}
"""The keys for which the role of their table is right."""


@cache
def varied_keys():
    """Return (key, topic) for each setting of an alternative."""
    found = set()
    for name, *settings in SAMPLES:
        for each in list_assumptions(load_scenario(name, settings)):
            others = [*each.alternatives, *([each.fitted(50.0)] if each.fitted else [])]
            keys = (setting.partition("=")[0] for other in others for setting in other.settings)
            found |= {(re.sub(r"\.\d+\b", "", key), each.topic) for key in keys}
    return found


def test_every_key_and_parameter_has_a_role():
    """Declare one as `name: Annotated[Type, Label("…"), Refines("Pacing")]`; `consensus/key_roles.py` has the roles."""
    assert len(ROLES) > 250
    assert [key for key, role in ROLES if role is None] == []


def inheriting_keys(table, path="", role=None):
    """Yield (table, key) for each key without a role of its own in a table that can affect a simulation."""
    for name, key in table.model_fields.items():
        own, inner = role_among(key.metadata), list(tables_in(key.annotation))
        for each in inner:
            yield from inheriting_keys(each, f"{path}.{name}".lstrip("."), own or role)
        if not (own or inner) and role not in (None, DESCRIPTION, REAL_PROCESSES):
            yield path, name


def test_no_new_key_takes_the_role_of_its_table_unseen():
    """Give the key a role of its own. Add it to `INHERITING` only if the table's role is true of it."""
    assert set(inheriting_keys(Scenario)) == {
        (table, key) for table, keys in INHERITING.items() for key in keys.split()
    }


def test_a_key_without_a_role_is_found_unless_its_table_has_one():
    class Inner(Table):
        old: Annotated[int, Refines("Pacing")] = 0
        new: int = 0

    class Outer(Table):
        mixed: Inner | None = None
        alike: Annotated[tuple[Inner, ...], QUESTION] = ()

    assert [role for _, role in declared_roles(Outer)] == [Refines("Pacing"), None, Refines("Pacing"), QUESTION]


def test_a_parameter_keeps_its_constraints_beside_its_role():
    class Own(msgspec.Struct):
        window: Annotated[int, msgspec.Meta(ge=1), Refines("Pacing")] = 1
        plain: bool = True

    window, plain = list_parameters(Own)
    assert (window.role, plain.role, plain.type) == (Refines("Pacing"), None, bool)
    with pytest.raises(msgspec.ValidationError):
        msgspec.convert(0, window.type)


@pytest.mark.validate
def test_what_is_declared_as_varied_is_varied():
    """If a new alternative needs another kind of scenario, add that to `SAMPLES`."""
    assert {(key, role.topic) for key, role in ROLES if isinstance(role, Varied)} - varied_keys() == set()
    assert {role.topic for _, role in ROLES if isinstance(role, Refines)} <= {topic for _, topic in varied_keys()}


@cache
def finality_ms(name, *settings):
    runs = (load_scenario(name, [*settings, f"seed={seed}"]) for seed in range(sample(1, 3)))
    return geometric_mean(simulate(each).consensus.finality_ms.p50 for each in runs)


@pytest.mark.validate
@pytest.mark.parametrize("example", MEASURED[: sample(1, 3)], ids=lambda example: example[0])
@pytest.mark.parametrize("setting", [f"{key}={role.tried}" for key, role in ROLES if isinstance(role, Small)])
def test_an_effect_that_is_declared_small_is_small(setting, example):
    assert load_scenario(example[0], [setting]) != load_scenario(example[0])
    assert finality_ms(*example, setting) == pytest.approx(finality_ms(*example), rel=SMALL_SHARE)
