"""The names of a stepped node's orders in sentences."""

from quorbit.node.stepped.orders import Order, Receive, describe, encode


def test_messages_that_begin_alike_have_different_names():
    messages = [bytes(length) + end for length in (8, 1000) for end in (b"a", b"b")]
    names = {describe(encode(Order(0, 0, Receive(1, 0, 2, message)))) for message in messages}
    assert len(names) == len(messages)
