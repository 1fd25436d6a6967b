"""The plan and the sentence of the demo. tests/test_documents.py runs the command for the README."""

from types import SimpleNamespace

import pytest

from quorbit.launch import LaunchError, brokers
from quorbit.study import demo_on_nodes
from quorbit.study.demo import describe_finality, plan_demo
from quorbit.virtual.simulation import simulate


def test_the_sentence_follows_the_measurements() -> None:
    measured = {("In orbit", "Tuned TCP"): 2000, ("In orbit", "Default TCP"): 3000, ("Over fibre", "Tuned TCP"): 1000}
    assert describe_finality(measured) == (
        "In orbit, a block of 1 MB is final after 2,000 ms over tuned TCP; default TCP takes 1.5 times as long, and"
        " tuned TCP over fibre 0.5 times."
    )


def test_each_leader_has_several_turns_in_every_variant() -> None:
    """A leader's first blocks find cold connections under any TCP, so they must not decide the median."""
    variants = plan_demo().sweep.variants.values()
    assert len({(each.committee[0].on, each.network.transport) for each in variants}) == 6
    for each in variants:
        slowest_block_s = each.consensus.parameters["block_interval_ms"] / 1000 + 1.4
        assert each.duration_s / slowest_block_s >= 5 * each.committee[0].count
        assert each.workload.block_bytes == 1_000_000


def test_the_demo_ends_with_a_sentence_without_a_broker_or_when_nodes_fail(monkeypatch) -> None:
    def fail(*arguments):
        raise LaunchError("nodes 1 did not get ready\nand a log")

    monkeypatch.setattr(demo_on_nodes, "choose_broker", lambda: None)
    monkeypatch.setattr(demo_on_nodes, "build_world", lambda scenario: None)
    monkeypatch.setattr(demo_on_nodes, "simulate_on_nodes", fail)
    plan = plan_demo()
    assert demo_on_nodes.compare_on_nodes(plan).endswith("could not run on this machine: nodes 1 did not get ready")
    monkeypatch.undo()
    monkeypatch.setattr(brokers, "BROKERS", ())
    assert "left out, because no broker is installed" in demo_on_nodes.compare_on_nodes(plan)


def test_the_demo_shows_the_finality_of_real_nodes_only_if_they_were_in_time() -> None:
    def result(p50_ms, invalid=None):
        consensus = SimpleNamespace(finality_ms=SimpleNamespace(p50=p50_ms, count=4))
        engine = SimpleNamespace(broker="nats")
        return SimpleNamespace(consensus=consensus, invalid=invalid, engine=engine, replicas=range(5))

    assert "1,001.000 ms, and in virtual time 999.000 ms" in demo_on_nodes.describe_comparison(
        result(1001), result(999)
    )
    late = demo_on_nodes.describe_comparison(result(1001, "late"), result(999))
    assert late.startswith("This machine was too busy")
    assert "1,001" not in late


@pytest.mark.validate
def test_the_seconds_on_real_nodes_are_enough_for_several_blocks() -> None:
    assert simulate(demo_on_nodes.short_variant(plan_demo())).consensus.finality_ms.count >= 4
