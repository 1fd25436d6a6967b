"""What surrounds `network.model = "full"`: its results, its refusals, and the advice that names it."""

from functools import cache

import pytest

from quorbit import Result, ScenarioError, load_scenario, simulate
from quorbit.emulate.requirements import check_for_emulation
from quorbit.launch.supported_on_nodes import check_for_nodes, needs_stepping
from quorbit.network.delivery.faults import Slow
from quorbit.report.page.run_page import report_page
from quorbit.scenario.assumptions import list_assumptions
from quorbit.scenario.assumptions.alternatives import allows_full_model
from quorbit.scenario.assumptions.network import full_model_settings
from quorbit.scenario.load import changed_scenario, load_warnings
from quorbit.scenario.unused.keys import unused_key_warnings
from quorbit.study.worlds.network_variants import worlds_of
from quorbit.world.build import build_world
from tests.ideal import make_scenario
from tests.report.finality import gain_without

FULL, IDEAL = "network.model=full", "network.model=latency"
BLOCKS = ("workload.block_bytes=100000", "network.isl_rate_gbps=0.05", "consensus.delta_ms=2000", "duration_s=1")
SMALL_BUFFERS = "network.isl_buffer_mb=0.02"
QUIC_IN_BURSTS = ("network.transport.kind=quic", "network.transport.initial_window=100")


def smoke(*settings):
    return load_scenario("smoke", settings)


@cache
def run(*settings):
    return simulate(smoke(*BLOCKS, *settings))


def problems_of(call, *arguments):
    with pytest.raises(ScenarioError) as caught:
        call(*arguments)
    return caught.value.problems


@pytest.mark.validate
def test_loads_and_drops_are_reported_and_waits_are_absent(tmp_path):
    run(FULL, SMALL_BUFFERS).write(tmp_path / "run")
    result = Result.read(tmp_path / "run")
    network = result.to_dict()["network"]
    assert network["link_drops"] == sum(result.links["dropped"].to_pylist()) > 0
    assert network["most_utilised_link"]["utilisation"] == pytest.approx(
        max(result.links["utilisation"].to_pylist()), abs=1e-6
    )
    assert not any(word in str(network) for word in ("queueing", "propagation", "delays_ms"))
    assert result.links["queued_ns"].null_count == result.links["longest_queued_ns"].null_count == len(result.links)


@pytest.mark.validate
def test_the_page_gives_the_time_of_queues_together_with_the_link_rates(tmp_path):
    narrow = smoke(*BLOCKS, FULL, "duration_s=3", "network.isl_rate_gbps=0.005", "network.transport.kind=quic")
    result = simulate(narrow, cross_check=True)
    page = report_page(result, tmp_path)
    assert gain_without(result, "link_rates") > 0
    assert "link rates</dt>" in page
    assert "busy; messages wait" not in page


@pytest.mark.validate
@pytest.mark.parametrize(
    ("settings", "warns"),
    [
        ((FULL, SMALL_BUFFERS), True),
        ((FULL,), False),
        (("network.model=links", *QUIC_IN_BURSTS, SMALL_BUFFERS), True),
        (("network.model=links", SMALL_BUFFERS), False),
    ],
)
def test_a_transport_that_meets_full_buffers_gets_a_caveat(settings, warns):
    result = run(*settings)
    assert any(result.links["dropped"].to_pylist()) == (SMALL_BUFFERS in settings)
    assert ("full_buffers" in [each.kind for each in result.caveats]) == warns


@pytest.mark.parametrize(
    ("settings", "words"),
    [
        ((FULL, "network.isl_buffer_mb=1", "network.vanished_links=reroute", "network.mtu_bytes=1400"), None),
        ((FULL, "network.mtu_bytes=1501"), "above the 1,500 bytes"),
        (("network.model=links", "network.transport.kind=quic", "network.mtu_bytes=1400"), "above the 1,228 bytes"),
        (("network.model=links", "network.mtu_bytes=20000"), None),
        ((FULL, "network.mtu_bytes=9000"), None),
    ],
)
def test_a_packet_size_above_that_of_the_transport_is_named(settings, words):
    assert [words in each for each in unused_key_warnings(smoke(*settings))] == [True] * bool(words)


@pytest.mark.parametrize(
    ("setting", "model"),
    [
        ("network.dissemination=flood", "links"),
        ("network.store_and_forward=true", "latency"),
        ('fault=[{kind="slow",target="all",delay_ms=5}]', "links"),
    ],
)
def test_what_excludes_a_transport_is_refused_with_a_model_that_takes_it(setting, model, monkeypatch):
    monkeypatch.setattr(Slow, "with_transport", False)
    (problem,) = problems_of(smoke, FULL, setting)
    assert f'model = "{model}"' in problem
    assert "transport.kind" not in problem
    assert not allows_full_model(smoke(FULL, setting, f"network.model={model}"))


def test_nodes_in_real_time_get_remedies_that_work_and_real_programs_need_none():
    full = smoke(FULL, 'program=[{command=["true"]}]')
    assert needs_stepping(full)
    (problem,) = problems_of(check_for_nodes, full)
    assert problem.endswith('use --clock stepped, or use "latency" with network.transport.kind = "tcp"')
    check_for_nodes(changed_scenario(full, ["network.model=latency", "network.transport.kind=tcp"]))
    check_for_emulation(full)


def test_a_copy_that_lacks_the_transport_does_not_run_without_it():
    plain = smoke(IDEAL)
    copy = plain.model_copy(update={"network": plain.network.model_copy(update={"model": "full"})})
    assert "load_scenario" in problems_of(build_world, copy)[0]
    assert changed_scenario(copy, ["seed=1"]) == smoke(FULL)


@pytest.mark.parametrize(
    ("own", "added", "expected"),
    [
        ("{}", 0, ("tcp", True)),
        ('{kind="none",warm=false}', 2, ("tcp", True)),
        ('{kind="quic"}', 0, ("quic", True)),
        ('{kind="quic",warm=false}', 0, ("quic", False)),
        ('{kind="tcp",warm=true}', 0, ("tcp", True)),
    ],
)
def test_the_advised_settings_keep_a_transport_as_it_is_or_add_warm_tcp(own, added, expected):
    scenario = smoke(IDEAL, f"network.transport={own}")
    settings = full_model_settings(scenario)
    advised = changed_scenario(scenario, settings)
    assert (settings[0], len(settings) - 1, load_warnings(advised)) == (FULL, added, ())
    assert (advised.network.transport.kind, advised.network.transport.warm) == expected
    varied, done = ({each.topic: each.alternatives for each in list_assumptions(one)} for one in (scenario, advised))
    queues_alone = [["network.model=links"]] if scenario.network.transport.kind == "none" else []
    assert ([each.settings for each in varied["Queues"]], done["Queues"]) == ([settings, *queues_alone], ())


@pytest.mark.validate
def test_all_worlds_keep_the_model():
    cities = 'ground_stations=["London","Tokyo","Chicago","Sydney"]'
    scenario = smoke(FULL, cities, 'committee=[{on="ground"}]', "network.gsl_max_range_km=4000", "duration_s=1")
    for move in worlds_of(scenario).values():
        result = simulate(move(scenario))
        assert result.ok
        assert result.network.most_utilised_link
        assert result.network.transport


@pytest.mark.validate
@pytest.mark.parametrize(
    "transactions",
    [("workload.batches={}", "workload.transactions_per_s=500"), ('client=[{at="net/Paris",transactions_per_s=500}]',)],
    ids=["batches", "client"],
)
def test_a_busy_replicas_votes_do_not_hold_up_earlier_transactions(transactions):
    tables = {
        "duration_s": 3,
        "consensus": {"protocol": "hotstuff", "delta_ms": 2000},
        "compute": {"signatures": "modelled", "verify_us": 5000, "execute_us": 500},
        "committee": [{"on": "terrestrial", "select": ["net/Frankfurt", "net/Paris", "net/London", "net/Madrid"]}],
        "network": {"transport": {"kind": "tcp", "warm": True}},
    }
    full, exact = (simulate(make_scenario(tables, [*transactions, model])) for model in (FULL, "network.model=links"))
    waits_ms = [each.consensus.transaction_latency_ms.p50 for each in (full, exact)]
    assert waits_ms[0] == pytest.approx(waits_ms[1], rel=0.005)
