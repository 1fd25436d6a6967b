"""An observer of its own: everything that happens, as it happens."""

from collections import Counter

from quorbit import Observer, load_scenario, simulate


class Everything(Observer):
    """Counts events, and looks at what comes with them."""

    def __init__(self):
        self.events = Counter()
        self.bytes = 0
        self.first_commit_ns = None

    def sent(self, now_ns, envelope, due_ns, taken_ns):
        self.events["sent"] += 1
        self.bytes += envelope.size_bytes * (1 if due_ns is None else len(due_ns))
        assert taken_ns <= now_ns
        assert due_ns is None or (due_ns >= now_ns).all() or (due_ns < 0).any()

    def received(self, now_ns, replica, envelope):
        self.events["received"] += 1
        assert envelope.sender != replica
        assert envelope.message.kind

    def carried(self, now_ns, source, target, kind, size_bytes, due_ns):
        self.events["carried"] += 1

    def proposed(self, now_ns, replica, block, message):
        self.events["proposed"] += 1
        assert block.proposer == replica
        assert message.proposes() is not None

    def entered(self, now_ns, replica, view, timed_out):
        self.events["entered"] += 1

    def held(self, now_ns, replica, block):
        self.events["held"] += 1

    def adopted(self, now_ns, replica, block):
        self.events["adopted"] += 1

    def speculated(self, now_ns, replica, block):
        self.events["speculated"] += 1

    def committed(self, now_ns, replica, block):
        self.events["committed"] += 1
        self.first_commit_ns = self.first_commit_ns or now_ns
        assert block.height >= 1

    def rejected(self, now_ns, replica, sender, reason):
        self.events["rejected"] += 1

    def stopped(self, now_ns, replica):
        self.events["stopped"] += 1

    def restarted(self, now_ns, replica):
        self.events["restarted"] += 1


for name, events in {
    "0.1.0/scenarios/crashes_and_partitions_pbft.toml": {"sent", "received", "proposed", "held", "stopped", "restarted"},
    "0.1.0/scenarios/lost_and_doubled_monadbft.toml": {"entered", "adopted", "speculated", "committed"},
    "0.1.0/scenarios/cities_through_satellites_tendermint.toml": {"carried"},
}.items():
    seen = Everything()
    result = simulate(load_scenario(name), observers=[seen])
    assert events <= set(seen.events), (name, seen.events)
    assert seen.events["proposed"] == result.consensus.proposed_blocks
    assert seen.first_commit_ns > 0
    assert seen.bytes > 0
