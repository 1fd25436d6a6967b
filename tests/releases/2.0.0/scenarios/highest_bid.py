"""An algorithm without a chain: each replica bids its number, and finishes when it has all bids."""

from quorbit.protocol import BftParameters, Broadcast, Measured, Message, ProtocolFacts, Replica


class Bid(Message, frozen=True, array_like=True, tag=True):
    amount: int


class HighestBid(Replica):
    facts = ProtocolFacts(name="highest_bid", chainless=True)
    Parameters = BftParameters
    messages = (Bid,)

    def on_start(self, recovered):
        self.bids = {}
        self.emit(Broadcast(Bid(self.me)))

    def on_message(self, sender, message):
        self.bids[sender] = message.amount
        if len(self.bids) == self.committee.n:
            self.emit(Measured("price", max(self.bids.values())))
            self.finish()

    def on_timer(self, timer):
        pass
