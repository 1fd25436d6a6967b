"""Runs the code of node processes in this process, on a virtual clock and over a broker without any latency."""

from functools import partial
from heapq import heappop, heappush
from itertools import count
from pathlib import Path

from quorbit.bounds.run_setup import setup_of
from quorbit.launch.collect import ReportAssembler
from quorbit.launch.grouping import Grouping
from quorbit.launch.node_configs import node_configs
from quorbit.launch.nodes_result import Gathered, fold_nodes
from quorbit.node.process import topics
from quorbit.node.process.dispatcher import Dispatcher
from quorbit.node.process.frame_types import ALL
from quorbit.node.process.hosted_replica import HostedReplica, ReplicaAssignment, report_from
from quorbit.node.process.node_config import pack, unpack
from quorbit.node.process.replica_runner import ReplicaRunner
from quorbit.node.process.shared_parts import SharedParts
from quorbit.node.process.signed_frames import FrameSigner
from quorbit.node.protocol_registry import load_protocol
from quorbit.node.signing import SigningKey
from quorbit.world.build import build_world

RUN = "00112233445566778899aabb"


class InstantNodes:
    """The node processes of one run, which also serves as their clock and their broker. Needs an event loop."""

    def __init__(self, scenario, groups, lookahead_ns=None, killed=()):
        """With `lookahead_ns`, the nodes know the delays only so far ahead, as those of a served chain do.

        The replicas in `killed` have processes of their own, which are replaced when they report a planned crash.
        """
        self.setup = setup = setup_of(build_world(scenario), load_protocol(scenario.consensus.protocol))
        self.now_ns = self.passed_ns = 0
        self.end_ns = setup.config.duration_ns
        self.frames = 0
        self.replicas, self.shared, self.dispatchers = {}, {}, {}
        self._heap, self._serials = [], count()
        n = setup.hosts
        self._keys = [SigningKey(bytes([i]) * 32) for i in range(n)]
        self._members = tuple(key.public for key in self._keys)
        self._grouping = Grouping(tuple(groups), frozenset(i for i in range(n) if setup.down[i] and i not in killed))
        self._configs = self._configs_for(lookahead_ns and (0, lookahead_ns))
        for group in groups:
            self.start(group)
        if lookahead_ns:
            self.at(lookahead_ns // 3, self._renew_delays, lookahead_ns)

    def _configs_for(self, period_ns):
        configs = node_configs(self.setup, self._members, 1.0, self._grouping.simulated, period_ns=period_ns)
        return [unpack(pack(each)) for each in configs]

    def _renew_delays(self, lookahead_ns, now_ns):
        self._configs = self._configs_for((now_ns - lookahead_ns // 10, min(now_ns + lookahead_ns, self.end_ns)))
        for i, each in self.replicas.items():
            each.runner.renew_delays(self._configs[i])
        self.at(now_ns + lookahead_ns // 3, self._renew_delays, lookahead_ns)

    def start(self, group):
        """Start the process of the replicas in `group`, or replace it by a new one with the same stores."""
        self.shared[group] = shared = SharedParts(RUN, self._configs[group[0]], {i: self._keys[i] for i in group})
        runners = {}
        for i in group:
            assignment = ReplicaAssignment(i, self._keys[i], Path(":memory:"))
            each = self.replicas.setdefault(i, None) or HostedReplica(RUN, assignment, partial(self._publish, i))
            each.runner = runners[i] = ReplicaRunner(
                self._configs[i], shared, each.store, each.counters, each.signer, each.publish
            )
            self.replicas[i] = each
            each.runner.on_crash = partial(self.restart, group)
            each.runner.start(self)
        self.dispatchers[group] = Dispatcher(shared, runners, self, self.replicas[group[0]].counters)

    def restart(self, group):
        """Replace the process of the replicas in `group` at once, as if it was killed after saving their stores."""
        dead = [self.dispatchers[group]._inbox]
        for i in group:
            each = self.replicas[i]
            each.save()
            dead += (each.runner, each.runner._host, each.runner._intake, each.runner.executor)
            each.store.incarnation += 1
            each.signer = FrameSigner(RUN, i, each.store.incarnation, each.key)
        self._heap = sorted(event for event in self._heap if getattr(event[2], "__self__", self) not in dead)
        self.start(group)
        for i in group:
            self.replicas[i].runner.stream.greet()

    def emulated_ns(self, wall_ns):
        return wall_ns

    def at(self, due_ns, action, parcel=None):
        heappush(self._heap, (due_ns, next(self._serials), action, parcel))

    def _publish(self, sender, to, payload):
        self.frames += 1
        for group, dispatcher in self.dispatchers.items():
            if to in group or (to == ALL and group != (sender,)):
                dispatcher.receive(topics.outgoing(RUN, sender, to), payload)

    def run(self):
        """Run to the end, and return the result."""
        while self._heap and self._heap[0][0] <= self.end_ns:
            due_ns, _, action, parcel = heappop(self._heap)
            self.now_ns = self.passed_ns = max(self.now_ns, due_ns)
            action(parcel, due_ns)
            for shared in self.shared.values():
                shared.flush()
        self.passed_ns = self.end_ns
        collections = [ReportAssembler() for _ in self.replicas]
        for i, each in self.replicas.items():
            each.save()
            collections[i].node_report = report_from(each.store)
            each.store.close()
        down = self.setup.down
        crashes_ns = [[begin_ns for begin_ns, _ in windows] for windows in down]
        history = [[] for _ in down], crashes_ns, down, {}, [], self._grouping
        return fold_nodes(self.setup, Gathered("none", RUN, self._members, 1, False, 0.0, collections, *history))
