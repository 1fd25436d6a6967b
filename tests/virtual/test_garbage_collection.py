"""The user's code runs with the garbage collector on, and built-in code without it."""

import gc
from functools import partial

import pytest

from quorbit import simulate
from quorbit.consensus.byzantine import Byzantine
from quorbit.consensus.protocols.pbft import Pbft
from quorbit.fuzz.steps.scheduler import play_steps
from quorbit.fuzz.twins.enumeration import play_enumerated
from quorbit.node.applications.ledger import Ledger
from quorbit.node.garbage_collection import USERS_THRESHOLD
from quorbit.node.process import lifecycle
from quorbit.node.trace_observers import Observer
from quorbit.virtual.assemble import assemble
from quorbit.virtual.event_loop import run_events
from quorbit.world.build import build_world
from tests.ideal import make_scenario

THRESHOLDS = (500_000, 10, 10)
TABLES = {
    "duration_s": 0.1,
    "consensus": {"protocol": "pbft", "delta_ms": 20},
    "committee": [{"on": "laboratory", "count": 4}],
    "network": {"model": "fixed", "delay_ms": 10},
}


class OwnProtocol(Pbft):
    pass


class OwnAttack(Byzantine):
    pass


class OwnApplication(Ledger):
    pass


class OwnObserver(Observer):
    pass


OWN_PROTOCOL = {"consensus": {"protocol": f"{__name__}:OwnProtocol", "delta_ms": 20}}
OWN_ATTACK = {"kind": "byzantine", "behaviour": f"{__name__}:OwnAttack", "target": "replica/1", "window_s": [0.0]}


def run(tables=frozendict(), **arguments):
    simulate(make_scenario(TABLES | tables), **arguments)


def rerun(tables=frozendict()):
    run_events(assemble(build_world(make_scenario(TABLES | tables))), None, None, 10, None)


BUILT_IN_RUNS = {
    "simulate": run,
    "class": partial(run, protocol=Pbft),
    "application": partial(run, {"application": {"name": "ledger"}}),
    "rerun": rerun,
    "steps": partial(play_steps, "pbft", 1, 0, 1),
}
USERS_RUNS = {
    "protocol": partial(run, OWN_PROTOCOL),
    "class": partial(run, protocol=OwnProtocol),
    "attack": partial(run, {"fault": [OWN_ATTACK]}),
    "application": partial(run, {"application": {"name": f"{__name__}:OwnApplication"}}),
    "observer": partial(run, observers=[OwnObserver()]),
    "rerun": partial(rerun, OWN_PROTOCOL),
    "steps": partial(play_steps, f"{__name__}:OwnProtocol", 1, 0, 1),
    "twins": partial(play_enumerated, f"{__name__}:OwnProtocol", 0, 1),
}


@pytest.fixture(autouse=True)
def _thresholds_of_the_command_line():
    before = gc.get_threshold()
    gc.set_threshold(*THRESHOLDS)
    yield
    gc.set_threshold(*before)


@pytest.fixture
def seen(monkeypatch):
    """The collector's thresholds during the handlers, with None for a collector that is off."""
    thresholds, on_message = set(), Pbft.on_message

    def note(*arguments):
        thresholds.add(gc.get_threshold()[0] if gc.isenabled() else None)
        on_message(*arguments)

    monkeypatch.setattr(Pbft, "on_message", note)
    return thresholds


@pytest.mark.parametrize("name", BUILT_IN_RUNS)
def test_built_in_code_runs_without_the_collector(seen, name):
    BUILT_IN_RUNS[name]()
    assert seen == {None}


@pytest.mark.parametrize("name", USERS_RUNS)
def test_the_users_code_runs_with_the_collector(seen, name):
    USERS_RUNS[name]()
    assert seen == {USERS_THRESHOLD}
    assert gc.get_threshold() == THRESHOLDS


@pytest.mark.parametrize("has_users_code", [False, True])
def test_a_node_keeps_full_collections_for_the_users_code(monkeypatch, has_users_code):
    monkeypatch.setattr(lifecycle, "any_imported", lambda: has_users_code)
    monkeypatch.setattr(gc, "freeze", lambda: None)
    lifecycle.shorten_collection_pauses(served=False)
    assert (gc.get_threshold() == (USERS_THRESHOLD, 10, 10)) == has_users_code
