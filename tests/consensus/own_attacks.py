"""Attacks as a user writes them. The first ones repeat built-in behaviours, and the others have a mistake each."""

from copy import replace

from quorbit.adversary import Byzantine, proposed_block, rewritten
from quorbit.protocol import GENESIS, Broadcast, Committed, Persist, Proposed, Send, SetTimer, Vote, Within


class Slow(Byzantine):
    def edit_message(self, outgoing):
        yield self.later(self.delay_ns, (outgoing,))


class WithholdBlock(Byzantine):
    def edit_message(self, outgoing):
        if outgoing.message.proposes() is None:
            return [outgoing]
        return self.send_only_to(outgoing, lambda to: to not in self.victims)


class Idle(Byzantine):
    pass


class Introduces(Byzantine):
    """Notes what each instance knows, as (size of its committee, its number, its accomplices)."""

    known = None

    def __init__(self, part):
        super().__init__(part)
        self.known.add((self.seat.committee.n, self.me, self.accomplices))


class Gang:
    accomplices = "own"


class GangInInstance(Introduces):
    def __init__(self, part):
        self.accomplices = "own"
        super().__init__(part)


class GangInClass(Introduces):
    accomplices = "own"


class GangInLaterBase(Introduces, Gang):
    pass


class OwnTimer(Byzantine):
    def edit_message(self, outgoing):
        return [outgoing, SetTimer("begin", 50_000_000)]


class OwnTimerLater(Byzantine):
    def edit_message(self, outgoing):
        return [outgoing, self.later(1, [SetTimer("begin", 50_000_000)])]


class PublishesByTimer(Byzantine):
    def edit_message(self, outgoing):
        return [outgoing, SetTimer("publish", 1)]


class TakesOwnTimer(OwnTimer):
    def fire(self, timer, now_ns):
        return [] if timer == "begin" else super().fire(timer, now_ns)


class StretchesTimers(Byzantine):
    def receive(self, sender, message, now_ns):
        effects = super().receive(sender, message, now_ns)
        return [SetTimer(each.timer, 2 * each.delay_ns) if isinstance(each, SetTimer) else each for each in effects]


class Deaf(Byzantine):
    def receive(self, sender, message, now_ns):
        assert self.now_ns == now_ns
        assert not isinstance(message, Within)
        return [] if self.active else super().receive(sender, message, now_ns)


class Raises(Byzantine):
    def edit_message(self, outgoing):
        return [outgoing][1]  # Raises


class RaisesInBase(Raises):
    pass


class RaisesWhenMade(Byzantine):
    def __init__(self, part):
        super().__init__(part)
        self.share = 1 / 0  # RaisesWhenMade


class ForgetsBase(Byzantine):
    def __init__(self, part):  # ForgetsBase
        self.seen = []


class ReturnsNone(Byzantine):
    def edit_message(self, outgoing):  # ReturnsNone
        pass


class ReturnsOne(Byzantine):
    def edit_message(self, outgoing):  # ReturnsOne
        return outgoing


class Commits(Byzantine):
    def receive(self, sender, message, now_ns):  # Commits
        return [*super().receive(sender, message, now_ns), Committed(proposed_block(message) or GENESIS)]


class CommitsAtStart(Byzantine):
    def start(self, recovered, now_ns):  # CommitsAtStart
        return [Committed(GENESIS)]


class CommitsLater(Byzantine):
    def edit_message(self, outgoing):
        return [self.later(1, [Committed(GENESIS)])]  # CommitsLater


class Proposes(Byzantine):
    def edit_message(self, outgoing):  # Proposes
        yield Proposed(GENESIS)


class Persists(Byzantine):
    def edit_message(self, outgoing):  # Persists
        yield Persist("promise", GENESIS)


class SendsToNobody(Byzantine):
    def edit_message(self, outgoing):  # SendsToNobody
        return [Send(99, outgoing.message)]


class Garbles(Byzantine):
    def edit_message(self, outgoing):  # Garbles
        is_late_vote = isinstance(outgoing.message, Vote) and outgoing.message.view > 3
        return [Broadcast(rewritten(outgoing.message, view="one"))] if is_late_vote else [outgoing]


class ReturnsBare(Byzantine):
    def edit_message(self, outgoing):  # ReturnsBare
        return [outgoing.message]


class WaitsAFloat(Byzantine):
    def edit_message(self, outgoing):  # WaitsAFloat
        return [SetTimer("mine", 0.5)]


class ListsOneReceiver(Byzantine):
    def edit_message(self, outgoing):  # ListsOneReceiver
        return [Broadcast(outgoing.message, 2)]


class NamesNoProposer(Byzantine):
    changes = (("proposer", 99),)

    def edit_message(self, outgoing):  # NamesNoProposer
        if (block := proposed_block(outgoing.message)) is None:
            return [outgoing]
        return self.send_instead(outgoing, rewritten(outgoing.message, block=replace(block, **dict(self.changes))))


class NamesNoProposerInBase(NamesNoProposer):
    changes = (("height", 2**63),)


class OmitsTime(Byzantine):
    def receive(self, sender, message):
        return []


class UsesCommonNames(Byzantine):
    def __init__(self, part):
        super().__init__(part)
        self.n, self._waiting = 0, []

    def _attack(self, outgoing):
        return [self.later(self.delay_ns, self.send_only_to(outgoing, lambda to: True))]

    def _handle(self, outgoing):
        return self._attack(outgoing)

    def edit_message(self, outgoing):
        return self._handle(outgoing)
