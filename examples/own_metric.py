"""A metric of your own: the longest time without a new block, while one replica of seven is down for two seconds."""

from quorbit import Observer, load_scenario, simulate


class LongestPause(Observer):
    def __init__(self):
        self.height = 0
        self.last_ns = 0
        self.pause_ns = 0

    def committed(self, now_ns, replica, block):
        if block.height > self.height:  # nobody has committed this block before
            self.pause_ns = max(self.pause_ns, now_ns - self.last_ns)
            self.height, self.last_ns = block.height, now_ns


crash = {"kind": "crash", "target": "replica/0", "window_s": [2, 4]}
changes = {"duration_s": 10, "committee.0.count": 7, "fault": [crash]}
for protocol in ("pbft", "simplex", "hotstuff"):
    pause = LongestPause()
    result = simulate(load_scenario("smoke", set=changes | {"consensus.protocol": protocol}), observers=[pause])
    if result.partial:  # as when memory runs out
        raise SystemExit("a run was cut short")
    print(f"{protocol:8} {pause.pause_ns / 1e6:5.0f} ms")
