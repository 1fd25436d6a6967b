"""Attacks on the councils of `examples/groups/`, whose leader carries another block than the next valid one."""

from copy import replace

from msgspec import msgpack

from quorbit.adversary import Byzantine, proposed_block, rewritten
from quorbit.protocol import Block, Payload, body_of, with_body


class CarriesLie(Byzantine):
    def edit_message(self, outgoing):
        block = proposed_block(outgoing.message)
        inner = block and msgpack.decode(body_of(block), type=Block)
        if not inner or not inner.view or not inner.payload.count:  # a shard's blocks have no view
            return [outgoing]
        payload = with_body(block.payload, msgpack.encode(self.lie(inner)))
        return self.send_instead(outgoing, rewritten(outgoing.message, block=replace(block, payload=payload)))


class SkipsAHeight(CarriesLie):
    def lie(self, block):
        return Block(block.id, block.height + 1, block.height + 1, block.proposer, Payload(block.payload.end, 0, 0))


class TakesFutureTransactions(CarriesLie):
    def lie(self, block):
        count = block.payload.count + 15
        size_bytes = block.payload.size_bytes // block.payload.count * count
        return replace(block, payload=Payload(block.payload.first, count, size_bytes))
