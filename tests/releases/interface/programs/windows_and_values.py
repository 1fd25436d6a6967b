"""Reads the times of a window, the replica that a fault on the leader hit, and the values of a protocol."""

from quorbit import Observer, Result, load_scenario, simulate

scenario = load_scenario("1.4.0/scenarios/window_pbft.toml")
assert scenario.flown_s + scenario.lead_in_s == scenario.at_s == 100
assert scenario.run_s == scenario.lead_in_s + scenario.duration_s
for window in (simulate(scenario), Result.read("1.4.0/stored/window")):
    assert window.counts_from_s == window.engine.lead_in_s == scenario.lead_in_s > 0
    assert window.counted_s == scenario.duration_s
    assert window.network.most_utilised_link.bytes > 0 and window.network.link_drops == 0

crashed = Result.read("1.4.0/stored/run_with_crashed_leader")
assert crashed.faults[0].leader in range(3) and not crashed.cross_check.too_costly


class Distances(Observer):
    def __init__(self):
        self.seen_km = []

    def measured(self, now_ns, replica, name, value):
        if name == "distance_km":
            self.seen_km.append(value)


distances = Distances()
own = simulate(load_scenario("nearest.toml"), observers=[distances])
assert distances.seen_km[-1] < distances.seen_km[0]  # the leader has handed over
assert own.measured["distance_km"].count == len(distances.seen_km)
for result in (own, Result.read("1.4.0/stored/run_with_values")):
    assert 7100 < result.measured["radius_km"].time_mean < 7200
    assert 0 <= result.measured["sunlit"].min <= result.measured["sunlit"].max <= 1
    assert {"name", "replica", "at_ns", "until_ns", "value"} <= set(result.values.column_names)
