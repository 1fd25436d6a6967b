"""The plan and the sentence of the demo. tests/test_documents.py runs the command for the README."""

from quorbit.study.demo import describe_finality, plan_demo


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
