"""Scenarios changed by keyword, and a run that is written, read back and repeated."""

import quorbit
from quorbit import Observer, Result, load_scenario, simulate

assert isinstance(quorbit.__version__, str)

scenario = load_scenario("smoke", seed=3, set={"duration_s": 1})
assert (scenario.seed, scenario.duration_s, scenario.times_from) == (3, 1, "start")
result = simulate(scenario)
assert result.consensus.longest_pause_ms > 0
assert not result.consensus.never_committed
assert {check.name for check in result.safety.checks if check.applies} >= {"agreement", "no double vote"}

result.write("kept")
again = Result.read("kept")
assert simulate(again.scenario).digest == result.digest


class Groups(Observer):
    """Collects the groups that have agreed on a block."""

    def __init__(self):
        self.members = set()

    def settled(self, now_ns, replica, members, group, block):
        assert replica in members
        self.members.add(members)


groups = Groups()
simulate(load_scenario("0.2.0/scenarios/planes_orbitbft.toml"), observers=[groups])
assert len(groups.members) >= 4
