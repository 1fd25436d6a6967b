"""Two features are either an excluded pair, and refused with its reason, or they run together."""

import sys
from functools import cache
from itertools import combinations
from pathlib import Path

import pytest

from quorbit.network.delivery.faults import NETWORK_FAULTS, Slow
from quorbit.network.spreading import DISSEMINATIONS
from quorbit.scenario import ScenarioError
from quorbit.scenario.checks.exclusions import causes_in
from quorbit.scenario.features import EXCLUSIONS, SWITCHES, Feature, Trait
from quorbit.scenario.name_lookup import Places
from quorbit.virtual.simulation import simulate
from tests.external.programs import SMALL
from tests.ideal import make_scenario

BASE = {
    "duration_s": 0.4,
    "consensus": {"protocol": "hotstuff", "delta_ms": 100},
    "compute": {"signatures": "modelled", "sign_us": 0, "verify_us": 0},
    "network": {"update_interval_s": 10},
}
SHELL = {"name": "s", "planes": 6, "satellites_per_plane": 8, "phasing": 1, "altitude_km": 1600, "inclination_deg": 53}
ORBIT = {"shell": [SHELL], "network.isl_max_range_km": 8000, "network.isl_grazing_altitude_km": 0}
REGIONS = Path(__file__).parents[2] / "scenarios/data/internet_2019.csv"
LABORATORY = {"on": "laboratory"}

NETWORKS = {
    Feature.RANDOM_DELAYS: (
        LABORATORY,
        {"network.model": "uniform", "network.delay_low_ms": 25, "network.delay_high_ms": 35},
    ),
    Feature.ROUTED_DELAYS: ({"on": "s"}, ORBIT | {"network.model": "latency"}),
    Feature.QUEUED_LINKS: ({"on": "s"}, ORBIT | {"network.model": "links"}),
    Feature.FULL_NETWORK: ({"on": "s"}, ORBIT | {"network.model": "full"}),
    Feature.INTERNET: (
        LABORATORY | {"region": "NORTH_AMERICA"},
        {"network.model": "internet", "network.regions_file": str(REGIONS)},
    ),
    Feature.CONTACT_PLAN: (LABORATORY, {"network.model": "contacts", "network.file": "contacts.csv"}),
}
"""For each network model, where its replicas are and its keys. A pair runs on the first that suits both features."""
NEEDS = {
    **{network: [network] for network in NETWORKS},
    Feature.MULTICAST: [Feature.QUEUED_LINKS],
    Feature.FLOODING: [Feature.QUEUED_LINKS],
    Feature.STORE_AND_FORWARD: [Feature.ROUTED_DELAYS, Feature.CONTACT_PLAN],
    Feature.STORAGE_LIMIT: [Feature.ROUTED_DELAYS, Feature.CONTACT_PLAN],
}
"""The network models of the features that do not exist in all."""


def examples(place):
    """Return the settings that turn each feature on, for replicas at `place`."""
    first = "lab/0" if place["on"] == "laboratory" else "sat/s/00/00"
    client = {"client": [{"at": first, "transactions_per_s": 30}]}
    gossip, forward = {"network.dissemination": "gossip"}, {"network.store_and_forward": True}
    tcp, byzantine = {"network.transport.kind": "tcp"}, {"kind": "byzantine", "target": "replica/3"}
    mining = {"consensus.protocol": "longest_chain", "consensus.parameters.block_interval_s": 0.1}
    schedule = {"behaviour": "twins", "leaders": [0, 3], "partitions": [[[0, 1, 2, 3], [4]], [[0, 1, 2, 3, 4]]]}
    return {
        **{network: {} for network in NETWORKS},
        Feature.ACCESS_JITTER: {"network.access_jitter_ms": 1},
        Feature.STORE_AND_FORWARD: forward,
        Feature.STORAGE_LIMIT: forward | {"network.storage_mb": 1},
        Feature.MESSAGE_LOSS: {"network.loss": 0.02},
        Feature.TRANSPORT: tcp,
        Feature.DATAGRAMS: {"network.transport.kind": "udp", "committee.0.uplink_mbps": 50},
        Feature.LANES: tcp | {"network.transport.lanes": "by_type"},
        Feature.BLACKHOLES: {"fault": [{"kind": "blackhole", "target": "replica/2", "rate": 0.1}]},
        Feature.MULTICAST: {"network.dissemination": "multicast"},
        Feature.FLOODING: {"network.dissemination": "flood"},
        Feature.GOSSIP: gossip,
        Feature.GOSSIP_PUSH: gossip | {"network.gossip.push": 2},
        Feature.GOSSIP_TIMERS: gossip | {"network.gossip.retry_ms": 100},
        Feature.SHREDS: {"network.dissemination": "shreds"},
        Feature.COMPACT_BLOCKS: {"network.compact.enabled": True},
        Feature.CLIENTS: client,
        Feature.BATCHES: {"workload.batches": {}},
        Feature.APPLICATION: client | {"application": {}},
        Feature.SIGNATURE_TIME: {"compute.verify_us": 100},
        Feature.PAYLOAD_TIME: {"compute.execute_us": 1},
        Feature.UNEQUAL_CPUS: {"committee.0.compute": {"verify_us": 200, "hash_us_per_mb": 1000}},
        Feature.UNEQUAL_PARAMETERS: {"committee.0.parameters": {"block_interval_ms": 20}},
        Feature.RECENT_VOTERS: {"consensus.protocol": "hotstuff", "consensus.leaders": "recent_voters"},
        Feature.KEPT_LEADER: {"consensus.protocol": "hotstuff", "consensus.leaders": "until_timeout"},
        Feature.EPOCHS: {"duration_s": 0.6, "consensus.epochs": {"length_s": 0.2, "lead_s": 0.05}},
        Feature.FOLLOWERS: {"follower": [{"on": place["on"], "select": "spread", "count": 2}]},
        Feature.WINDOW: {"at_s": 0.2},
        Feature.BLOCK_COUNT: {"duration_blocks": 2, "duration_s": 0.6},
        Feature.CRASHES: {"fault": [{"kind": "crash", "target": "replica/1", "window_s": [0.2, 0.3]}]},
        Feature.NETWORK_FAULTS: {"fault": [{"kind": "partition", "target": "replica/2", "window_s": [0.2, 0.3]}]},
        Feature.DUPLICATES: {"fault": [{"kind": "duplicate", "target": "all", "rate": 0.5}]},
        Feature.BYZANTINE: {"fault": [byzantine | {"behaviour": "equivocate"}]},
        Feature.TWINS_SCHEDULE: {"fault": [byzantine | schedule]},
        Trait.DAG: {"consensus.protocol": "mysticeti"},
        Trait.LONGEST_CHAIN: mining,
        Trait.NO_VIEWS: mining,
        Trait.CHANGING_HEAD: {"consensus.protocol": "gasper"},
        Trait.PLANE_QUORUMS: {"consensus.protocol": "orbitbft"},
        Trait.CHAINLESS: {"consensus.protocol": "tests.simulation.chainless:Chatty"},
        Trait.REPLICA_PROGRAM: {"consensus.protocol": None, "consensus.command": [sys.executable, "-IS", "small.py"]},
        Trait.STAKES: {"committee": [place | {"count": 3, "select": "first"}, place | {"count": 1, "weight": 1.2}]},
        Trait.FIBRE_ONLY: {
            "ground_station": [{"name": "A", "latitude_deg": 0, "longitude_deg": 0, "fibre_only": True}]
        },
        Trait.CENSOR: client | {"fault": [byzantine | {"behaviour": "censor", "victims": first}]},
    }


ALL = [each for each in (*Feature, *Trait) if each is not Feature.UNCLASSIFIED]
OWN_PARAMETERS = {"mysticeti": {"round_interval_ms": 20}, "longest_chain": {"build_ms": 5}, "gasper": {"publish_ms": 5}}
"""What a host group sets in the protocols that have no `block_interval_ms`."""


def settings_for(*features):
    """Return the settings of a scenario with these features, or None if they need different values of one key."""
    networks = [each for each in NETWORKS if all(each in NEEDS.get(feature, NETWORKS) for feature in features)]
    if not networks:
        return None
    place, network = NETWORKS[networks[0]]
    joined = {}
    for feature in features:
        for key, value in examples(place)[feature].items():
            if key in ("fault", "client"):
                joined[key] = [*joined.get(key, ()), *(each for each in value if each not in joined.get(key, ()))]
            elif joined.setdefault(key, value) != value:
                return None
    paced = {Trait.LONGEST_CHAIN, Trait.NO_VIEWS, Trait.CHANGING_HEAD, Feature.UNEQUAL_PARAMETERS}
    if Feature.BLOCK_COUNT in features and paced.intersection(features):  # with an interval, the key is a duration
        return None
    if {Feature.WINDOW, Feature.BLOCK_COUNT}.intersection(features):  # these have only faults that last or repeat
        joined["fault"] = [each | {"every_s": 1} if "window_s" in each else each for each in joined.get("fault", ())]
    if Feature.UNEQUAL_PARAMETERS in features:
        if Trait.REPLICA_PROGRAM in features:  # a program declares no parameter that may differ
            return None
        if own := OWN_PARAMETERS.get(joined.get("consensus.protocol")):
            joined["committee.0.parameters"] = own
    return {"committee": [place | {"count": 4, "select": "first"}], **network, **joined}


@pytest.fixture(scope="module")
def folder(tmp_path_factory):
    folder = tmp_path_factory.mktemp("pairs")
    rows = [f"{a},{b},0,100,30\n" for a in range(6) for b in range(6) if a != b]
    (folder / "contacts.csv").write_text("".join(["source,target,start,end,one_way_ms\n", *rows]))
    (folder / "small.py").write_text(SMALL.replace("1500000000", "100000000") % ("return [send()]", ""))
    return folder


@pytest.fixture(scope="module")
def build(folder):
    def scenario(*features):
        settings = settings_for(*features)
        consensus = BASE["consensus"] if settings.get("consensus.protocol", "") is not None else {"delta_ms": 100}
        given = {key: value for key, value in settings.items() if value is not None}
        return make_scenario(BASE | {"consensus": consensus}, set=given, folder=folder)

    return cache(scenario)


def reasons_against(build, one, other):
    """Return the reasons that exclude two examples, each of which may bring further features with it."""
    used = {*causes_in(Places(build(one))), *causes_in(Places(build(other)))}
    return [row.reason for row in EXCLUSIONS if used & {*row.these} and used & {*row.those}]


def test_every_feature_has_an_example_that_turns_it_on(build):
    assert examples(LABORATORY).keys() == set(ALL), "add an example of the new feature"
    for feature in ALL:
        assert feature in causes_in(Places(build(feature)))


def test_every_excluded_pair_is_refused_with_its_reason(build):
    for row in EXCLUSIONS:
        for pair in ((this, that) for this in row.these for that in row.those):
            with pytest.raises(ScenarioError, match=row.reason):
                build(*pair)


def test_a_feature_is_refused_on_the_networks_that_it_is_not_tried_on(build, monkeypatch):
    for feature in NEEDS.keys() - NETWORKS.keys():
        for network in NETWORKS.keys() - NEEDS[feature]:
            monkeypatch.setitem(NEEDS, feature, [*NEEDS[feature], network])
            with pytest.raises(ScenarioError, match="needs model"):
                build(feature, network)
            monkeypatch.undo()


def test_the_table_agrees_with_what_broadcast_methods_declare():
    excluded = {(this, that) for row in EXCLUSIONS for this in row.these for that in row.those}
    for name, method in DISSEMINATIONS.items():
        feature = SWITCHES["network.dissemination"][name]
        assert ((Feature.COMPACT_BLOCKS, feature) in excluded) == (not method.compacts)
        assert ((Feature.TRANSPORT, feature) in excluded) == method.over_links


@pytest.mark.validate
@pytest.mark.parametrize(
    ("one", "other"),
    [pair for pair in combinations(ALL, 2) if settings_for(*pair) is not None and Trait.NO_VIEWS not in pair],
    ids=lambda feature: feature.name.lower(),
)
@pytest.mark.ci_covers("one", "other")
def test_every_other_pair_runs(build, one, other):
    """`NO_VIEWS` is left out, because its example is that of `LONGEST_CHAIN`."""
    if reasons := reasons_against(build, one, other):
        with pytest.raises(ScenarioError, match=reasons[0]):
            build(one, other)
        return
    scenario = build(one, other)
    assert {one, other} <= causes_in(Places(scenario)).keys()
    result = simulate(scenario)
    assert result.engine.deliveries > 0
    # The runs are too short to require progress, or that each fault has an effect.
    assert {check.name for check in result.safety.checks if not check.ok} <= {"progress", "something happened"}


OTHER_LABORATORIES = {
    "fixed": {"network.model": "fixed", "network.delay_ms": 20},
    "normal": {"network.model": "normal", "network.delay_mean_ms": 20, "network.delay_std_ms": 2},
    "pairs": {"network.model": "pairs", "network.delay_low_ms": 15, "network.delay_high_ms": 25},
    "matrix": {"network.model": "matrix", "network.file": "matrix.csv", "network.round_trips": False},
}
MODELS = {keys["network.model"]: (place, keys) for place, keys in NETWORKS.values()} | {
    name: (LABORATORY, keys) for name, keys in OTHER_LABORATORIES.items()
}


def with_fault(folder, model, transport, *faults):
    place, keys = MODELS[model]
    (folder / "matrix.csv").write_text("".join(f"{'20,' * row}0{',20' * (3 - row)}\n" for row in range(4)))
    given = {"committee": [place | {"count": 4, "select": "first"}], "fault": list(faults), **keys}
    given |= {"network.transport": {"kind": transport, "warm": True}} if transport != "none" else {}
    return make_scenario(BASE | {"expect": {"progress": False}}, set=given, folder=folder)


@pytest.mark.validate
@pytest.mark.parametrize("transport", ["none", "tcp"])
@pytest.mark.parametrize("model", SWITCHES["network.model"])
@pytest.mark.ci_cases("latency-*", "full-none", "links-*", "contacts-*", "fixed-*")
def test_every_network_fault_acts_or_is_refused(folder, model, transport):
    try:
        calm = simulate(with_fault(folder, model, transport))
    except ScenarioError:
        assert (model, transport) == ("contacts", "tcp")
        return
    refused = set()
    for name, kind in NETWORK_FAULTS.items():
        values = {key.name: {"rate": 0.5, "delay_ms": 30}[key.name] for key in kind.keys}
        fault = {"kind": name, "target": "replica/1", **values}
        try:
            result = simulate(with_fault(folder, model, transport, fault))
        except ScenarioError:
            refused.add(name)
            continue
        # In orbit, replica 1 lies on the route between its neighbours. Elsewhere nothing passes through a replica.
        if kind.harms == "relays" and MODELS[model][0] != {"on": "s"}:
            assert any("changed nothing" in warning for warning in result.warnings)
        else:
            assert result.faults[0].effect.count > 0, name
            assert (result.digest, result.engine.deliveries) != (calm.digest, calm.engine.deliveries), name
    assert refused <= {"blackhole"}


def test_a_kind_that_does_not_act_on_packets_is_refused_with_a_transport(folder, monkeypatch):
    monkeypatch.setattr(Slow, "with_transport", False)
    slow = {"kind": "slow", "target": "all", "delay_ms": 5}
    with_fault(folder, "fixed", "none", slow)
    with pytest.raises(ScenarioError, match="acts on whole messages"):
        with_fault(folder, "fixed", "tcp", slow)


def test_the_remedy_for_hosts_on_fibre_with_store_and_forward_brings_transactions_in():
    """One satellite carries them, and never sees both stations at once."""
    tables = {
        "consensus": {"protocol": "raft", "delta_ms": 600_000, "parameters": {"propose_empty": False}},
        "network": {"store_and_forward": True, "hybrid": True},
        "shell": [{"planes": 1, "satellites_per_plane": 1, "altitude_km": 510, "inclination_deg": 0, "isl": "none"}],
        "ground_station": [
            {"name": "Island", "latitude_deg": 0, "longitude_deg": 0, "fibre": False},
            {"name": "Port", "latitude_deg": 0, "longitude_deg": 90},
        ],
        "client": [{"at": "gs/Island", "transactions_per_s": 0.01}],
        "duration_s": 12_000,
    }
    with pytest.raises(ScenarioError, match=r'committee.select = \["net/NAME"\] in place of cities'):
        make_scenario(tables | {"committee": [{"on": "terrestrial", "cities": {"Port": 1}}]})
    result = simulate(make_scenario(tables | {"committee": [{"on": "terrestrial", "select": ["net/Port"]}]}))
    assert result.workload.final > 0
