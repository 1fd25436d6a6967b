"""Applications for tests: one whose state depends on the order of transactions, and some that are broken."""

import itertools
from hashlib import sha256

from quorbit.application import Application, Reply


class Journal(Application):
    """Hashes all transactions in order. It refuses those that begin with "bad", and fails a repeated one."""

    def __init__(self, context):
        super().__init__(context)
        self.root, self.seen, self.last = b"", set(), (0, 0)

    def check(self, transaction):
        return Reply(7, "bad") if transaction.startswith(b"bad") else Reply()

    def apply(self, block):
        assert block.position == self.last[0] + 1
        assert block.time_ns > self.last[1]
        self.last = block.position, block.time_ns
        replies = []
        for transaction in block.transactions:
            replies.append(Reply(99) if transaction in self.seen else self.check(transaction))
            self.seen.add(transaction)
            self.root = sha256(self.root + transaction).digest()
        return replies

    def state_root(self):
        return self.root

    def query(self, path, data):
        return Reply(data=b"%d" % (len(self.seen) // len(data)))


class SameForAllClients(Journal):
    @classmethod
    def generate(cls, parameters, client, number, size_bytes, rng):
        return b"%d" % number


class Mixed(Journal):
    """Clients send a good transaction, the same again, a bad one and a large one, in turn."""

    @classmethod
    def generate(cls, parameters, client, number, size_bytes, rng):
        return (b"%d" % number, b"%d" % (number - 1), b"bad", bytes(1001))[number % 4]


class DivergesAtFive(Journal):
    def state_root(self):
        return self.root + b"!" * (self.last[0] >= 5 and self.context.replica == 2)


class DivergesAtOnce(Journal):
    def state_root(self):
        return self.root + b"!" * (self.context.replica == 2)


class RepliesDiffer(Journal):
    def apply(self, block):
        return [Reply(data=b"%d" % self.context.replica) for _ in super().apply(block)]


class LogsDiffer(Journal):
    def apply(self, block):
        return [Reply(log=str(self.context.replica)) for _ in super().apply(block)]


class InitialStateDiffers(Journal):
    starts = itertools.count()

    def __init__(self, context):
        super().__init__(context)
        self.root = b"%d" % next(self.starts)


class Raises(Journal):
    def apply(self, block):
        return [1 // 0] if block.position == 3 else super().apply(block)


class TooFewReplies(Journal):
    def apply(self, block):
        return []


class TextRoot(Journal):
    def state_root(self):
        return "abc"


class CheckReturnsBool(Journal):
    def check(self, transaction):
        return True


class GeneratesText(Journal):
    @classmethod
    def generate(cls, parameters, client, number, size_bytes, rng):
        return "abc"


class AheadOfTheChain(Journal):
    def last_position(self):
        return 3


class Hangs(Journal):
    def apply(self, block):
        while True:
            pass


class Incomplete(Application):
    pass
