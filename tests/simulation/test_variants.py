"""Variants of built-in protocols: the forecast that they may use, and their hooks for leaders, timeouts and waits."""

from copy import replace

import pytest

from quorbit import Observer, ScenarioError, simulate
from quorbit.bounds.prediction import scenario_bound
from quorbit.bounds.run_setup import setup_of
from quorbit.consensus.protocols.hotstuff import HotStuff
from quorbit.consensus.protocols.pbft import Pbft
from quorbit.consensus.protocols.streamlet import Streamlet
from quorbit.fuzz.draw import must_recover
from quorbit.fuzz.steps.cluster import Cluster
from quorbit.fuzz.steps.script import Script
from quorbit.node.contract import ProtocolError
from quorbit.node.protocol_registry import BUILT_IN, load_protocol
from quorbit.protocol import Endpoint, Forecast, Group, Replica, Within
from quorbit.world.build import build_world
from tests.consensus.stage import seat
from tests.external.programs import small_scenario
from tests.ideal import make_scenario
from tests.launch.instant_nodes import InstantNodes

MS, S = 10**6, 10**9
FREE = {"signatures": "modelled", "sign_us": 0, "verify_us": 0}
SHELL = {"name": "s", "planes": 6, "satellites_per_plane": 8, "phasing": 1, "altitude_km": 1600, "inclination_deg": 53}
ORBIT = {
    "duration_s": 2,
    "shell": [SHELL],
    "committee": [{"on": "s", "count": 7, "select": "random"}],
    "consensus": {"protocol": f"{__name__}:Central", "delta_ms": 200},
    "network": {"isl_max_range_km": 9000, "isl_grazing_altitude_km": 0},
    "compute": FREE,
}
LABORATORY = {
    "duration_s": 0.6,
    "consensus": {"protocol": "hotstuff", "delta_ms": 20},
    "committee": [{"on": "laboratory", "count": 6}],
    "network": {"model": "fixed", "delay_ms": 10},
    "compute": FREE,
}


def central(forecast, n):
    return sorted(range(n), key=lambda a: sum(forecast.delay_ns(a, b) for b in range(n)))[:3]


class Central(HotStuff):
    facts = replace(HotStuff.facts, name="central", forecast_interval_s=1)

    @classmethod
    def choose_leaders(cls, committee, forecast, parameters):
        best = central(forecast, committee.n)
        return lambda turn: best[turn % 3]


class OldStyle(HotStuff):
    def leader(self, view):
        return (0, 6, 2)[view % 3]

    @staticmethod
    def proposers(committee, view, lead):
        return [(0, 6, 2)[view % 3]]


class Astray(HotStuff):
    @classmethod
    def choose_leaders(cls, committee, forecast, parameters):
        return lambda turn: committee.n


class Undeclared(Central):
    facts = HotStuff.facts


class Shards(Replica):
    facts = replace(Pbft.facts, name="shards", shape=None)
    Parameters = Pbft.Parameters

    class Said(Within[Pbft.messages[0] | Pbft.messages[1]], frozen=True, array_like=True, tag=True):
        pass

    messages = (Said,)

    def on_start(self, recovered):
        first = self.me // 3 * 3
        name = bytes([first])
        self.group = Group(Pbft, range(first, first + 3), name, self._seat, lambda *said: self.Said(name, *said))
        self.emit(*self.group.start(recovered, self.now_ns))

    def on_message(self, sender, message):
        self.emit(*self.group.receive(sender, message, self.now_ns))

    def on_timer(self, timer):
        self.emit(*self.group.fire(timer, self.now_ns))


class Events(Observer):
    def __init__(self):
        self.proposals, self.timeouts_ns = [], []

    def proposed(self, now_ns, replica, block, message):
        self.proposals.append((now_ns, replica, block))

    def entered(self, now_ns, replica, view, timed_out):
        self.timeouts_ns += [now_ns] * timed_out


def run(tables, protocol=None, **changes):
    events = Events()
    return simulate(make_scenario(tables, set=changes), protocol=protocol, observers=[events]), events


def setup(tables=ORBIT, **changes):
    return setup_of(build_world(make_scenario(tables, set=changes)), Central)


def matrix(forecast, at_ns, n=7):
    return [[forecast.delay_ns(a, b, at_ns) for b in range(n)] for a in range(n)]


def test_the_forecast_has_the_delays_without_faults_at_its_own_times():
    intact = setup()
    cut = setup(ORBIT | {"fault": [{"kind": "outage", "target": "replica/1", "window_s": [0]}]})
    assert (cut.world.delays.at(0).delay_ns[1, 2:] < 0).all()
    first, second = (intact.world.delays.at(at_ns).delay_ns.tolist() for at_ns in (0, S))
    assert first != second
    for forecast in (cut.terms(0).forecast, cut.forecaster.table.forecast()):
        assert [matrix(forecast, at_ns) for at_ns in (-S, S - 1, S, 99 * S)] == [first, first, second, second]
        for replica, name in enumerate(intact.world.hosts):
            assert forecast.endpoint(replica) == Endpoint(name, "orbit", "s", int(name.split("/")[2]))


def test_the_forecast_includes_waits_for_contacts(tmp_path):
    lines = ("a contact +5 +8 {} 1000000", "a range +5 +8 {} 1")
    (tmp_path / "plan.ionrc").write_text("".join(f"{line.format(p)}\n" for line in lines for p in ("1 2", "2 1")))
    network = {"model": "contacts", "file": str(tmp_path / "plan.ionrc")}
    tables = LABORATORY | {"duration_s": 20, "network": network, "committee": [{"on": "laboratory", "count": 2}]}
    forecast = setup(tables, **{"consensus.timeout_ms": 9000}).terms(0).forecast
    assert [forecast.delay_ns(0, 1, at_s * S) for at_s in (0, 2, 6, 9)] == [6 * S, 4 * S, S, None]


def test_a_protocol_that_does_not_ask_gets_no_forecast():
    assert setup_of(build_world(make_scenario(LABORATORY)), HotStuff).forecaster is None
    with pytest.raises(ProtocolError, match="facts do not set forecast_interval_s"):
        run(LABORATORY, Undeclared)


def test_real_nodes_refuse_a_forecast_that_is_too_large():
    with pytest.raises(ScenarioError, match=r"1,080,000 delays.*raise forecast_interval_s"):
        setup(LABORATORY, duration_s=30_000).forecaster.table  # noqa: B018


@pytest.mark.parametrize("name", ["Central", "OldStyle"])
def test_protocol_checks_and_bounds_follow_the_chosen_leaders(name):
    changes = {"consensus.protocol": f"{__name__}:{name}"}
    result, events = run(ORBIT, **changes)
    expected = central(setup().terms(0).forecast, 7) if name == "Central" else (0, 6, 2)
    assert all(replica == expected[block.view % 3] for _, replica, block in events.proposals)
    assert result.ok, result.safety.violations
    assert result.bound.ratio == pytest.approx(1, abs=1e-3)
    predicted, measured = scenario_bound(make_scenario(ORBIT, set=changes)).finality_ms, result.consensus.finality_ms
    assert (predicted.p50, predicted.max) == pytest.approx((measured.p50, measured.max), rel=0.01)


@pytest.mark.validate
def test_each_epoch_has_the_forecast_and_the_leaders_of_its_committee():
    changes = {"duration_s": 9, "committee.0.count": 20, "consensus.epochs": {"length_s": 3, "count": 7}}
    made, (result, events) = setup(**changes), run(ORBIT, **changes)
    assert result.ok, result.safety.violations
    assert result.bound.ok
    seats = set()
    for epoch, voters in enumerate(made.config.membership.committees[:3]):
        delay_ns = made.world.all_delays.at(3 * epoch * S).delay_ns
        best = sorted(range(7), key=lambda seat: sum(delay_ns[voters[seat], other] for other in voters))[:3]
        led = {replica for _, replica, block in events.proposals if block.payload.stamp[0] == epoch}
        assert led == {voters[seat] for seat in best}
        seats.add(frozenset(best))
    assert len(seats) > 1


def test_a_group_sees_its_members_and_chooses_among_them():
    line = Forecast([Endpoint(f"lab/{at}", "laboratory") for at in range(12)], lambda a, b, _: abs(a - b))
    group = Group(Central, (0, 3, 4, 11), b"g", seat(3, HotStuff.Parameters(), 12, forecast=line), None)
    assert [group.replica.leader(view) for view in range(3)] == [1, 2, 0]
    assert group.replica._seat.forecast.endpoint(3).name == "lab/11"


def test_the_fuzzer_follows_the_chosen_leaders():
    cluster = Cluster(Script(protocol=f"{__name__}:Central", replicas=5, seed=0, steps=()))
    assert [cluster.leader(cluster.committee, view) for view in range(1, 6)] == [1, 2, 0, 1, 2]
    assert must_recover(ORBIT, Central.facts, [])
    assert not must_recover(ORBIT, Central.facts, [0])


def test_a_leader_that_does_not_exist_is_an_error_of_the_protocol():
    scenario = make_scenario(LABORATORY, set={"consensus.protocol": f"{__name__}:Astray"})
    for command, error in ((simulate, ProtocolError), (scenario_bound, ScenarioError)):
        with pytest.raises(error, match=r"choose_leaders gives 6 for turn \d, not one of 0 to 5"):
            command(scenario)


def test_a_replica_program_asks_for_the_forecast(tmp_path):
    code = (
        'assert ask(dict(ask="endpoint", replica=3)) == dict(name="lab/3", kind="laboratory", shell=None, plane=None);'
        'assert ask({"ask": "delay", "source": 0, "target": 1, "at_ns": 5}) == {"delay_ns": 10**7}; return [send()]'
    )
    declared, network = 'HELLO["facts"]["forecast_interval_s"] = 60', LABORATORY["network"]
    assert simulate(small_scenario(tmp_path, code, declared, network=network)).network.by_kind["note"].messages == 3
    with pytest.raises(ProtocolError, match="facts do not set forecast_interval_s"):
        simulate(small_scenario(tmp_path, code))


def using(hook):
    return [name for name in BUILT_IN if hook not in load_protocol(name)._unused_hooks]


@pytest.mark.quick_cases(2)
@pytest.mark.parametrize("name", using("choose_leaders"))
def test_every_protocol_takes_the_chosen_leaders(name):
    asked = set()

    class Pair(load_protocol(name)):
        @classmethod
        def choose_leaders(cls, committee, forecast, parameters):
            return lambda turn: asked.add(turn) or (4, 2)[turn % 2]

    longer = {"duration_s": 2} if name == "gasper" else {}
    result, events = run(LABORATORY | longer, Pair, **{"consensus.protocol": name})
    assert result.ok, result.safety.violations
    assert min(asked) <= 1
    if name not in ("mysticeti", "mahi_mahi", "autobahn"):  # where all replicas propose
        expected = {4} if name in ("pbft", "orbitbft") else {2} if name == "raft" else {2, 4}
        assert {replica for _, replica, _ in events.proposals} == expected


@pytest.mark.quick_cases(2)
@pytest.mark.parametrize("name", using("choose_wait_ns"))
def test_every_leader_waits_as_chosen(name):
    class Patient(load_protocol(name)):
        def choose_wait_ns(self, waited_ns):
            return 25 * MS - waited_ns

    changes = {"consensus.protocol": name, "consensus.delta_ms": 50}
    (plain, _), (patient, _) = (run(LABORATORY, each, **changes) for each in (None, Patient))
    assert patient.ok, patient.safety.violations
    usual_ms = plain.consensus.block_interval_ms.p50
    keeps_lead = name in ("pbft", "orbitbft", "raft")
    assert patient.consensus.block_interval_ms.p50 == (max(usual_ms, 25) if keeps_lead else usual_ms + 25)


@pytest.mark.quick_cases(2)
@pytest.mark.parametrize("name", using("choose_timeout_ns"))
def test_every_timeout_is_as_chosen(name):
    base = load_protocol(name)

    class Chosen(base):
        def choose_timeout_ns(self, view, usual_ns):
            return 77 * MS

    replica = Chosen(seat(3, base.Parameters(), 6))
    assert 77 * MS in [getattr(effect, "delay_ns", 0) for effect in replica.start({}, 0)]


def test_the_former_hook_still_delays_proposals_beside_the_new_one():
    class Both(HotStuff):
        def _hold_back_ns(self):
            return max(0, self._turn_began_ns + 30 * MS - self.now_ns)

        def choose_wait_ns(self, waited_ns):
            return 5 * MS - waited_ns

    assert run(LABORATORY, Both)[0].consensus.block_interval_ms.p50 == 50


def test_a_hook_that_is_never_called_is_refused():
    with pytest.raises(TypeError, match="Late overrides choose_wait_ns, which its base protocol never calls"):
        type("Late", (Streamlet,), {"choose_wait_ns": lambda self, waited_ns: 1})


def test_a_run_in_which_only_groups_commit_says_so():
    result, _ = run(LABORATORY, Shards, duration_s=0.1)
    (sentence,) = result.safety.violations
    assert "only groups settled blocks, and Quorbit measures one chain" in sentence


async def test_real_nodes_choose_the_same_leaders():
    scenario = make_scenario(ORBIT, set={"consensus.first_leader": 1})
    real = InstantNodes(scenario, [(0, 1, 2), (3, 4, 5, 6)]).run()
    assert real.ok
    assert real.arrivals.equals(simulate(scenario).arrivals)
