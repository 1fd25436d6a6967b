"""A variant that overrides the three hooks, and reads the forecast."""

import os

from msgspec.structs import replace

from quorbit import load_scenario, simulate
from quorbit.consensus.protocols.hotstuff import HotStuff
from quorbit.protocol import Endpoint, Forecast, Reason


class Hooked(HotStuff):
    """Even replicas lead, after a wait of 20 ms."""

    facts = replace(HotStuff.facts, name="hooked", forecast_interval_s=60)

    @classmethod
    def choose_leaders(cls, committee, forecast, parameters):
        assert isinstance(forecast.endpoint(0), Endpoint) and forecast.delay_ns(0, 1) > 0
        return lambda turn: 2 * turn % committee.n

    def __init__(self, seat):
        super().__init__(seat)
        assert seat.connected(0) and seat.answer_bytes_per_s is None

    def choose_timeout_ns(self, view, usual_ns):
        return 2 * usual_ns

    def choose_wait_ns(self, waited_ns):
        return 20_000_000 - waited_ns


if __name__ == "__main__":
    own = {"protocol": "hooks:Hooked", "protocol_folder": os.path.abspath("programs")}
    changes = {"consensus": own, "committee.count": 4}
    result = simulate(load_scenario("1.0.0/scenarios/seven_mahi_mahi.toml", set=changes))
    assert result.ok and result.consensus.committed_blocks > 0
    assert {*result.blocks["proposer"].to_pylist()} == {0, 2}
    assert all(caveat.kind for caveat in result.caveats)
    assert Forecast.uniform(4, 1000).delay_ns(0, 1) == 1000
    assert Reason.INVALID_TRANSACTIONS != Reason.WRONG_STATE

    for mode in ("batch", "aggregate"):
        costs = {f"{mode}_base_us": 50, f"{mode}_us": 10}
        changes = {"committee.0.compute": costs, "compute": {"preset": "server", "verification": mode}}
        assert simulate(load_scenario("1.0.0/scenarios/seven_mahi_mahi.toml", set=changes)).ok

    parameters = {"leaders": 1, "free_jumps": False, "round_interval_ms": 0, "family": "mahi_mahi_4"}
    assert simulate(load_scenario("1.0.0/scenarios/seven_mahi_mahi.toml", set={"consensus.parameters": parameters})).ok
