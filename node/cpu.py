"""The modelled CPU of a replica: one server with one queue, first come, first served.

It verifies a message before the replica receives it, signs a message before it leaves, and executes a block after the
replica has committed it. It also hashes incoming transactions before they enter the mempool. All of that takes modelled
time, independent of the machine that runs the simulation. Messages and timers that arrive meanwhile wait, so the load
shows in finality.

Blocks that are executed on arrival have a second core with its own queue, as in real nodes, whose votes and relaying
do not wait for an execution.

Four rules are our own and from no paper:

- A block is executed after all other effects of the event that committed it. The commit and the messages sent with it
  therefore carry the time of the decision. Real implementations also vote before they execute. Otherwise a result would
  depend on where in its list of effects a protocol puts the commit. Execution comes before the next event, also before
  messages to oneself, because there is one CPU.
- A signature that was seen recently, alone or in a certificate, is not verified again.
- A message that only passes on certificates is not signed. Its receiver verifies just the certificates.
- An aggregate signature cannot be verified in part. It is free if all its signatures were seen, because the receiver
  could build it itself. Otherwise the CPU is charged for all its signers. Building an aggregate is free. A certificate
  on several statements costs the same as a certificate on one.
"""

from collections.abc import Set
from typing import Literal, NamedTuple

import msgspec
import numpy as np

from quorbit.consensus.messages import Block
from quorbit.network.arrays import AFTER_ANY_RUN_NS, IntArray
from quorbit.node.wire import ENCODED_SIGNATURE_BYTES, Envelope

SIGNATURE_CACHE_SIZE = 1 << 12
"""Size of the cache of verified signatures: it holds at least this many of the newest, and at most twice as many."""
_PS_PER_NS = 1000

Verification = Literal["single", "batch", "aggregate"]
"""Methods of verifying a message's signatures: one by one, all in one batch, or one aggregate per certificate."""


class BlockCost(NamedTuple):
    """The CPU time for one block, by the step of its life at which it is spent."""

    sending_ns: int
    checking_ns: int
    """Spent by each receiver, before it relays the block."""
    on_arrival_ns: int
    """Spent by each receiver's second core, before the replica builds on the block."""
    after_commit_ns: int

    @property
    def total_ns(self) -> int:
        return sum(self)


class Cpu(msgspec.Struct, frozen=True, kw_only=True):
    """Costs of a replica's computations, in virtual time."""

    sign_ns: int = 0
    verify_ns: int = 0
    """Cost of verifying one signature alone."""
    signature_bytes: int = ENCODED_SIGNATURE_BYTES
    """Size with which a signature is sent and hashed, unless certificates are aggregated."""
    verification: Verification = "single"
    batch_base_ns: int = 0
    """Fixed cost of verifying a batch of two or more signatures."""
    batch_ns: int = 0
    """Cost of each signature in a batch."""
    aggregate_base_ns: int = 0
    """Fixed cost of verifying an aggregated certificate."""
    aggregate_ns: int = 0
    """Cost of each signer of an aggregated certificate."""
    hash_ps_per_byte: int = 0
    """Cost of hashing, in picoseconds per byte. The sender and each receiver of a message hash its encoding and its
    transactions; transactions from clients, and those that replicas share, are hashed by their receivers alone."""
    execute_ns: int = 0
    """Cost of executing one transaction."""
    executes_on_arrival: bool = False
    """True if a block is executed before the replica builds on it or votes for it; False if after its commit."""

    @property
    def verifies(self) -> bool:
        """True if verifying takes any time."""
        if self.verification == "batch":
            return bool(self.verify_ns or self.batch_base_ns or self.batch_ns)
        if self.verification == "aggregate":
            return bool(self.verify_ns or self.aggregate_base_ns or self.aggregate_ns)
        return bool(self.verify_ns)

    @property
    def takes_time(self) -> bool:
        return bool(self.sign_ns or self.verifies or self.hash_ps_per_byte or self.execute_ns)

    def sizing(self, voters: int) -> tuple[int, int]:
        """Return the arguments `aggregated` and `signature_bytes` of an `Envelope` in a committee of `voters`."""
        return voters if self.verification == "aggregate" else 0, self.signature_bytes

    def verifying_ns(self, envelope: Envelope, unseen: Set[bytes]) -> int:
        """Return the CPU time to verify the signatures of a message that are in `unseen`."""
        if self.verification == "aggregate":
            return self._aggregates_ns(envelope, unseen)
        if self.verification == "batch" and len(unseen) > 1:
            return self.batch_base_ns + self.batch_ns * len(unseen)
        return self.verify_ns * len(unseen)

    def _aggregates_ns(self, envelope: Envelope, unseen: Set[bytes]) -> int:
        """Return the CPU time to verify the `unseen` signatures when each certificate is one aggregate."""
        # A certificate with any unseen signature is charged in full. Other unseen signatures are charged one by one.
        cost_ns, alone = 0, set(unseen)
        for signatures in {signatures for _, signatures in envelope.aggregates}:
            if not unseen.isdisjoint(signatures):
                cost_ns += self.aggregate_base_ns + self.aggregate_ns * len(signatures)
                alone.difference_update(signatures)
        return cost_ns + self.verify_ns * len(alone)

    def hashing_ns[Size: (int, IntArray)](self, size_bytes: Size) -> Size:
        """Return the cost of hashing `size_bytes`, to the nearest nanosecond."""
        return (self.hash_ps_per_byte * size_bytes + _PS_PER_NS // 2) // _PS_PER_NS

    def executing_ns(self, transactions: int) -> int:
        """Return the cost of executing a block with this many transactions."""
        return self.execute_ns * transactions

    def block_cost(self, size_bytes: int, transactions: int) -> BlockCost:
        """Return the costs of a block with one signature. Estimates ask this, so that none misses a new cost."""
        hashing_ns = self.hashing_ns(size_bytes)
        executing_ns = self.executing_ns(transactions)
        return BlockCost(
            sending_ns=self.sign_ns + hashing_ns,
            checking_ns=self.verify_ns + hashing_ns,
            on_arrival_ns=executing_ns if self.executes_on_arrival else 0,
            after_commit_ns=0 if self.executes_on_arrival else executing_ns,
        )


class Work(msgspec.Struct, kw_only=True):
    """Totals for a modelled CPU, in ns: the time spent on each kind of work, and the time that messages waited."""

    sign_ns: int = 0
    verify_ns: int = 0
    hash_ns: int = 0
    execute_ns: int = 0
    undone_ns: int = 0
    """The part of the work that was never finished, because the replica crashed or the run ended first."""
    second_core_ns: int = 0
    """The part of the finished work that the second core did."""
    messages: int = 0
    """Number of messages received."""
    queued_ns: int = 0
    """Time that messages waited for the CPU, in total."""
    queued_max_ns: int = 0
    """The longest time that a message waited for the CPU."""

    @property
    def busy_ns(self) -> int:
        """The working time of the busier core. Their sum could exceed the length of the run."""
        done_ns = self.sign_ns + self.verify_ns + self.hash_ns + self.execute_ns - self.undone_ns
        return max(done_ns - self.second_core_ns, self.second_core_ns)

    def __add__(self, other: Work) -> Work:
        """Add two sets of CPU totals field by field; for `queued_max_ns`, take the maximum."""
        most_ns = max(self.queued_max_ns, other.queued_max_ns)
        sums = {field: getattr(self, field) + getattr(other, field) for field in self.__struct_fields__}
        return Work(**(sums | {"queued_max_ns": most_ns}))


class Processor:
    """The modelled CPU of one replica. It adds up the time that signing, verifying, hashing and executing take.

    A method that performs a task starts it at `now_ns`, and returns the time at which it ends. Recently verified
    signatures are cached.
    """

    __slots__ = (
        "_cpu",
        "_each_ns",
        "_execute_ns",
        "_executes_commits",
        "_hash_ns",
        "_messages",
        "_new",
        "_queued_max_ns",
        "_queued_ns",
        "_second_core_ns",
        "_second_core_until_ns",
        "_seen",
        "_seen_before",
        "_sign_ns",
        "_undone_ns",
        "_verifies",
        "_verify_ns",
        "busy_until_ns",
        "hashes",
        "owed_ns",
    )

    def __init__(self, cpu: Cpu) -> None:
        self.busy_until_ns = 0
        """Time at which all work given so far is done."""
        self.owed_ns = 0
        """Cost of the committed blocks that are still to be executed."""
        self.hashes = bool(cpu.hash_ps_per_byte)
        """True if hashing takes any time."""
        self._cpu = cpu
        self._verifies = cpu.verifies
        self._executes_commits = bool(cpu.executing_ns(1)) and not cpu.executes_on_arrival
        self._each_ns = cpu.verify_ns if cpu.verification == "single" else 0
        self._sign_ns = self._verify_ns = self._hash_ns = self._execute_ns = self._undone_ns = 0
        self._messages = self._queued_ns = self._queued_max_ns = 0
        self._second_core_ns = self._second_core_until_ns = 0
        self._seen: set[bytes] = set()
        self._seen_before: set[bytes] = set()
        self._new = 0
        """Number of signatures verified since the cache last evicted its older half."""

    def check(self, envelope: Envelope, due_ns: int, now_ns: int) -> int:
        """Verify and hash a message, which arrived at `due_ns`, and return the time at which that ends."""
        self._messages += 1
        queued_ns = now_ns - due_ns
        if queued_ns:
            self._queue(queued_ns)
        if self._verifies:
            seen, unseen = self._seen, envelope._charged
            if not (seen.isdisjoint(unseen) and self._seen_before.isdisjoint(unseen)):
                # Skip signatures that were seen recently, alone or in a certificate.
                unseen = unseen - seen - self._seen_before
            if unseen:
                cost_ns = self._each_ns * len(unseen) or self._cpu.verifying_ns(envelope, unseen)
                self._verify_ns += cost_ns
                self.busy_until_ns = now_ns = now_ns + cost_ns
                seen.update(unseen)
                self._remember(len(unseen))
        return self._hash(envelope.size_bytes, now_ns) if self.hashes else now_ns

    def check_many(self, due_ns: IntArray, verify_ns: IntArray, hash_ns: IntArray) -> IntArray:
        """Spend CPU time on verifying and hashing many messages in turn, and return the time at which each is done.

        The arrays give each message's arrival time, verification time and hashing time, in order of arrival.
        """
        # Work on a message starts when it has arrived and the previous message is done.
        # A running maximum of (arrival time - cost of all earlier messages) gives the start times without a loop.
        cost_ns = verify_ns + hash_ns
        done_ns = cost_ns.cumsum()
        before_ns = done_ns - cost_ns
        idle_ns = np.maximum.accumulate(np.maximum(due_ns - before_ns, self.busy_until_ns))
        queued_ns = idle_ns + before_ns - due_ns
        self._messages += len(due_ns)
        self._queued_ns += int(queued_ns.sum())
        self._queued_max_ns = max(self._queued_max_ns, int(queued_ns.max()))
        self._verify_ns += int(verify_ns.sum())
        self._hash_ns += int(hash_ns.sum())
        done_ns += idle_ns
        self.busy_until_ns = int(done_ns[-1])
        return done_ns

    def ready_ns(self, now_ns: int) -> int:
        """Return when the CPU can start to handle a timer that fires at `now_ns`. In this class, that is at once."""
        return now_ns

    @property
    def room(self) -> int:
        """The number of new signatures that it takes to overflow the signature cache, which then evicts old entries."""
        return SIGNATURE_CACHE_SIZE + 1 - self._new

    def _remember(self, verified: int) -> None:
        """Count `verified` new signatures in the cache, and evict old ones if it is full."""
        self._new += verified
        # The cache has two halves. When the newer half is full, the older half is evicted.
        if self._new > SIGNATURE_CACHE_SIZE:
            self._seen, self._seen_before, self._new = set(), self._seen, 0

    def seal(self, envelope: Envelope, now_ns: int) -> int:
        """Spend CPU time on signing and hashing an outgoing message, and return the time at which that ends."""
        if self._cpu.sign_ns and not envelope.message._is_relay:
            self._sign_ns += self._cpu.sign_ns
            self.busy_until_ns = now_ns = now_ns + self._cpu.sign_ns
        return self._hash(envelope.size_bytes, now_ns) if self.hashes else now_ns

    def take(self, size_bytes: int, due_ns: int, now_ns: int) -> int:
        """Hash incoming transactions, which arrived at `due_ns`, and return the time at which that ends."""
        self._messages += 1
        if now_ns > due_ns:
            self._queue(now_ns - due_ns)
        return self._hash(size_bytes, now_ns)

    def _queue(self, queued_ns: int) -> None:
        self._queued_ns += queued_ns
        if queued_ns > self._queued_max_ns:
            self._queued_max_ns = queued_ns

    def _hash(self, size_bytes: int, now_ns: int) -> int:
        hash_ns = self._cpu.hashing_ns(size_bytes)
        self._hash_ns += hash_ns
        self.busy_until_ns = now_ns + hash_ns
        return self.busy_until_ns

    def queue_execution(self, block: Block) -> None:
        """Queue a committed block for execution. The next call of `execute` spends the CPU time for it."""
        if self._executes_commits:
            self.owed_ns += self._cpu.executing_ns(block.payload.count)

    def execute(self, now_ns: int) -> int:
        """Spend CPU time on executing all queued committed blocks, and return the time at which that ends."""
        cost_ns = min(self.owed_ns, max(0, AFTER_ANY_RUN_NS - now_ns))
        self._execute_ns += cost_ns
        self.busy_until_ns = now_ns + cost_ns
        self.owed_ns = 0
        return self.busy_until_ns

    def execute_on_second_core(self, cost_ns: int, now_ns: int) -> int:
        """Queue the execution of a block that has arrived, and return the time at which it ends."""
        begin_ns = max(now_ns, self._second_core_until_ns)
        cost_ns = min(cost_ns, max(0, AFTER_ANY_RUN_NS - begin_ns))
        self._execute_ns += cost_ns
        self._second_core_ns += cost_ns
        self._second_core_until_ns = begin_ns + cost_ns
        return self._second_core_until_ns

    def _second_core_backlog_ns(self, at_ns: int) -> int:
        # The first core may run ahead of `at_ns`, and hand over a block only later.
        return min(self._second_core_ns, max(0, self._second_core_until_ns - at_ns))

    def crash(self, at_ns: int) -> None:
        """Drop the work that is unfinished at `at_ns`, and clear the cache of signatures."""
        backlog_ns = self._second_core_backlog_ns(at_ns)
        self._second_core_ns -= backlog_ns
        self._second_core_until_ns = 0
        self._undone_ns += backlog_ns + max(0, self.busy_until_ns - at_ns)
        self.busy_until_ns = min(self.busy_until_ns, at_ns)
        self.owed_ns = 0
        self._seen, self._seen_before, self._new = set(), set(), 0

    def reset_longest_wait(self) -> None:
        self._queued_max_ns = 0

    def work(self, by_ns: int) -> Work:
        """Return the totals of all CPU work so far. Work that is unfinished at `by_ns` is reported in `undone_ns`."""
        backlog_ns = self._second_core_backlog_ns(by_ns)
        return Work(
            sign_ns=self._sign_ns,
            verify_ns=self._verify_ns,
            hash_ns=self._hash_ns,
            execute_ns=self._execute_ns,
            undone_ns=self._undone_ns + backlog_ns + max(0, self.busy_until_ns - by_ns),
            second_core_ns=self._second_core_ns - backlog_ns,
            messages=self._messages,
            queued_ns=self._queued_ns,
            queued_max_ns=self._queued_max_ns,
        )


class UncachedProcessor(Processor):
    """A CPU without a cache of signatures, to save memory: followers see each signature only once."""

    __slots__ = ()

    def check(self, envelope: Envelope, due_ns: int, now_ns: int) -> int:
        """Hash a message and verify all its signatures, and return the time at which that ends."""
        self._messages += 1
        if now_ns > due_ns:
            self._queue(now_ns - due_ns)
        if self._verifies:
            signatures = envelope._charged
            cost_ns = self._each_ns * len(signatures) or self._cpu.verifying_ns(envelope, signatures)
            self._verify_ns += cost_ns
            self.busy_until_ns = now_ns = now_ns + cost_ns
        return self._hash(envelope.size_bytes, now_ns) if self.hashes else now_ns
