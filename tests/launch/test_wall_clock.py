"""The two clocks of real nodes, with voters that take 60 ms for each proposal."""

import time
from types import SimpleNamespace

import pytest
from rich.console import Console

from quorbit.cli import main
from quorbit.consensus.protocols.hotstuff import HotStuff
from quorbit.protocol import Proposal
from quorbit.report.summary import render_summary
from quorbit.result.model import Result
from tests.ideal import make_scenario
from tests.launch.instant_nodes import InstantNodes

ALONE = [(i,) for i in range(4)]
SLOW_NS = 60_000_000


class Slow(HotStuff):
    def on_message(self, sender, message):
        if isinstance(message, Proposal) and self.me not in (sender, self.leader(message.block.view + 1)):
            self.work()
        super().on_message(sender, message)

    def work(self):
        time.sleep(SLOW_NS / 1e9)


def scenario(protocol, **changes):
    tables = {
        "duration_s": 2,
        "committee": [{"on": "laboratory", "count": 4}],
        "consensus": {"protocol": protocol, "delta_ms": 1000},
        "network": {"model": "fixed", "delay_ms": 100},
        "compute": {"signatures": "modelled", "sign_us": 0, "verify_us": 0},
        "workload": {"transactions_per_s": 0},
    }
    return make_scenario(tables, set=changes)


def run_slow(monkeypatch, **changes):
    """Run nodes whose wall clock advances only in `Slow.work`. Each has a core of its own, so it is set back after."""
    nodes = InstantNodes(scenario(f"{__name__}:Slow", **changes), ALONE)
    monkeypatch.setattr(Slow, "work", lambda self: setattr(nodes, "passed_ns", nodes.passed_ns + SLOW_NS))
    return nodes.run()


def summary_of(result):
    console = Console(width=200, record=True, quiet=True)
    return "".join(segment.text for segment in console.render(render_summary(result)))


async def test_the_wall_clock_counts_three_slow_rounds(monkeypatch):
    result = run_slow(monkeypatch, **{"mqtt.clock": "wall"})
    assert result.ok
    assert result.consensus.finality_ms.p50 == 700 + 3 * 60
    assert (result.engine.clock, result.warnings, result.invalid) == ("wall", [], None)
    assert "wall: times include" in summary_of(result)


async def test_the_models_clock_warns_of_what_it_leaves_out(monkeypatch):
    result = run_slow(monkeypatch)
    assert result.consensus.finality_ms.p50 == 700
    (warning,) = result.warnings
    assert "60 ms longer than [compute] allows" in warning.replace("60.0", "60")
    assert "model: times are modelled" in summary_of(result)


async def test_time_that_compute_allows_for_is_no_surprise(monkeypatch):
    assert not [each for each in run_slow(monkeypatch, **{"compute.verify_us": 60_000}).warnings if "handlers" in each]


async def test_the_modelled_cpu_is_a_minimum_by_the_wall_clock():
    costly = {"compute.verify_us": 1000, "compute.sign_us": 500}
    model, wall = (
        InstantNodes(scenario("hotstuff", **costly, **{"mqtt.clock": clock}), ALONE).run()
        for clock in ("model", "wall")
    )
    assert wall.consensus.finality_ms == model.consensus.finality_ms
    assert wall.consensus.finality_ms.p50 > 700
    assert model.warnings == []


@pytest.mark.parametrize("clock", ["model", "wall"])
async def test_a_message_is_late_although_the_replica_has_just_handled_another(clock):
    class Behind(InstantNodes):
        """A machine that runs everything 20 ms late, and takes no time for it."""

        passed_ns = property(lambda self: self.now_ns + 20_000_000, lambda self, value: None)

    result = Behind(scenario("pbft", duration_s=1, **{"mqtt.clock": clock}), ALONE).run()
    assert result.engine.lateness_ms.p50 == pytest.approx(20, rel=0.05)


async def test_a_message_that_waits_for_a_slow_handler_is_not_late():
    nodes = InstantNodes(scenario("hotstuff", **{"mqtt.clock": "wall"}), ALONE)
    host = nodes.replicas[0].runner._host
    host._replica = SimpleNamespace(receive=lambda *_: setattr(nodes, "passed_ns", 10 + SLOW_NS) or [])
    nodes.passed_ns = 10
    host.deliver(SimpleNamespace(valid=True, sender=1, message=None), 10)
    nodes.passed_ns += 5
    assert [host.lateness_ns(due_ns) for due_ns in (0, 20, SLOW_NS + 13)] == [15, 5, 2]
    host._replica = None
    nodes.run()


def test_the_clock_needs_real_nodes(capsys):
    assert main(["run", "smoke", "--clock", "wall"]) == 2
    assert "--bus mqtt" in capsys.readouterr().err


@pytest.mark.validate
def test_a_slow_protocol_is_slower_on_real_processes(tmp_path):
    """A busy machine only adds time, so there is no upper limit."""
    slow = scenario("tests.launch.test_wall_clock:Slow", duration_s=5, **{"mqtt.lateness_budget_ms": 5000})
    (tmp_path / "slow.toml").write_text(slow.toml())
    assert main(["run", str(tmp_path / "slow.toml"), "--bus", "mqtt", "--clock", "wall", "--out", str(tmp_path)]) == 0
    assert Result.read(tmp_path).consensus.finality_ms.p50 >= 700 + 3 * 60
