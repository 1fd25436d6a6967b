"""Has the regtest litecoind beside it mine full blocks, on a schedule that all members share.

Its arguments are this member's number, all members' addresses, and the run's start in Unix time. The members take
turns. Before each block, each puts the same part of its transactions into its own mempool. Transactions have no
signatures, so that ten nodes on one machine do not wait for the processor.
"""

import base64
import hashlib
import json
import struct
import sys
import time
import urllib.request
from itertools import count
from pathlib import Path
from typing import NamedTuple


class Phase(NamedTuple):
    blocks: int
    transactions: int
    """The transactions per block, of 2,000 bytes each."""
    missing: float
    """The share of them that no mempool has."""
    gap_s: float
    """The time after each block, in which it reaches all members."""


WARM_UP = Phase(20, 1, 1.0, 1.5)
"""Small blocks, after which the nodes have asked their peers to push compact blocks."""
PHASES = (Phase(20, 100, 0.0, 2.5), Phase(20, 100, 0.1, 3.0), Phase(20, 100, 1.0, 6.0))
CONNECT_S, FIRST_BLOCK_S = 26, 30
SUBMIT_AHEAD_S = 1.2
COMMON_BLOCKS = 102
"""A reward can be spent after 100 blocks."""
REWARD, COIN = 50 * 10**8, 100_000
ANYONE = b"\x01\x51"
"""The output script OP_TRUE, with its length."""
PADDING = b"\xfd" + struct.pack("<H", 1938) + b"\x6a\x4d" + struct.pack("<H", 1934) + bytes(1934)
"""An OP_RETURN script with its length, which brings a transaction to 2,000 bytes."""
EASIEST_BITS = 0x207FFFFF


def call_all(calls):
    """Make a batch of RPC calls, each (method, *parameters), and return their results."""
    cookie = base64.b64encode(Path("regtest/.cookie").read_bytes())
    body = json.dumps([{"method": method, "params": params} for method, *params in calls]).encode()
    request = urllib.request.Request("http://127.0.0.1:19443", body, {"Authorization": b"Basic " + cookie})
    with urllib.request.urlopen(request) as reply:
        answers = json.load(reply)
    for answer in answers:
        if answer["error"]:
            sys.exit(answer["error"]["message"])
    return [answer["result"] for answer in answers]


def call(method, *params):
    return call_all([(method, *params)])[0]


def double_sha256(data):
    return hashlib.sha256(hashlib.sha256(data).digest()).digest()


def compact_size(number):
    return bytes([number]) if number < 253 else b"\xfd" + struct.pack("<H", number)


def transaction(source, index, outputs, script=b""):
    """Encode a transaction that spends output `index` of the transaction `source`. `outputs` are (value, script)."""
    spent = source + struct.pack("<I", index) + compact_size(len(script)) + script + b"\xff" * 4
    paid = b"".join(struct.pack("<q", value) + payee for value, payee in outputs)
    return struct.pack("<I", 1) + compact_size(1) + spent + compact_size(len(outputs)) + paid + bytes(4)


def coinbase(height):
    """Encode the transaction that pays a block's reward. It begins with the height, as BIP 34 demands."""
    if height <= 16:
        pushed = bytes([0x50 + height])
    else:
        pushed = bytes([1, height]) if height < 128 else b"\x02" + struct.pack("<H", height)
    reward = REWARD if height == 1 else 0
    return transaction(bytes(32), 2**32 - 1, [(reward, ANYONE)], pushed + b"\x00")


def merkle_root(transactions):
    level = [double_sha256(each) for each in transactions]
    while len(level) > 1:
        rights = [*level[1::2], level[-1]]
        level = [double_sha256(left + right) for left, right in zip(level[::2], rights, strict=False)]
    return level[0]


def mine(transactions, first_stamp_s):
    """Mine a block on the node's tip, and submit it. Its timestamp is `first_stamp_s` plus its height."""
    parent = call("getblockheader", call("getbestblockhash"))
    height = parent["height"] + 1
    transactions = [coinbase(height), *transactions]
    fields = 0x20000000, bytes.fromhex(parent["hash"])[::-1], merkle_root(transactions), first_stamp_s + height
    for nonce in count():
        header = struct.pack("<I32s32sIII", *fields, EASIEST_BITS, nonce)
        if hashlib.scrypt(header, salt=header, n=1024, r=1, p=1, dklen=32)[-1] < 0x7F:
            break
    if refusal := call("submitblock", (header + compact_size(len(transactions)) + b"".join(transactions)).hex()):
        sys.exit(f"block {height} was refused: {refusal}")


def mine_common_blocks(first_stamp_s):
    """Mine the blocks that all members make alike. Return the hash of the transaction that splits a reward in coins."""
    coins = sum(phase.blocks * phase.transactions for phase in (WARM_UP, *PHASES))
    split = transaction(double_sha256(coinbase(1)), 0, [(COIN, ANYONE)] * coins)
    for _ in range(COMMON_BLOCKS - 1):
        mine([], first_stamp_s)
    mine([split], first_stamp_s)
    return double_sha256(split)


def sleep_until(unix_s):
    time.sleep(max(0, unix_s - time.time()))


def main(me, members, start_s):
    first_stamp_s = start_s - COMMON_BLOCKS
    source, coins = mine_common_blocks(first_stamp_s), count()
    if time.time() > start_s + CONNECT_S:
        sys.exit("the start took too long for the schedule: stop other work")
    sleep_until(start_s + CONNECT_S)
    for line in Path(__file__).with_name("litecoin_peers.csv").read_text(encoding="ascii").split():
        one, other = map(int, line.split(","))
        if one == me:
            call("addnode", members[other], "onetry")
    at_s = start_s + FIRST_BLOCK_S
    for phase in (WARM_UP, *PHASES):
        for turn in range(phase.blocks):
            sleep_until(at_s - SUBMIT_AHEAD_S)
            transactions = [transaction(source, next(coins), [(0, PADDING)]) for _ in range(phase.transactions)]
            if known := transactions[: round(phase.transactions * (1 - phase.missing))]:
                call_all([("sendrawtransaction", each.hex(), 0) for each in known])
            if turn % len(members) == me:
                sleep_until(at_s)
                mine(transactions, first_stamp_s)
            at_s += phase.gap_s
        at_s += SUBMIT_AHEAD_S


if __name__ == "__main__":
    main(int(sys.argv[1]), sys.argv[2].split(","), int(sys.argv[3]))
