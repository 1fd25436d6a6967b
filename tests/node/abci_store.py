"""An ABCI 2.0 application on pyabci: `python abci_store.py PORT [FOLDER]`.

The transaction `KEY=NUMBER` adds to a counter, so one that is applied twice shows. Text after a semicolon is ignored.
With a folder, the state survives a restart. The query `/calls` lists the heights that this process has finalised.
The key `random` makes the state differ between replicas, `remove` removes a validator, and `crash` fails in Commit.
"""

import asyncio
import json
import os
import sys
from hashlib import sha256
from pathlib import Path

from abci import types
from abci.samples import SimpleApp
from abci.server import Server


class Counters(SimpleApp):
    def __init__(self, folder=None):
        super().__init__(lambda height: None)
        self.file = None if folder is None else Path(folder, "states.jsonl")
        stored = self.file is not None and self.file.exists()
        self.height, self.values = json.loads(self.file.read_text().splitlines()[-1]) if stored else (0, {})
        self.pending, self.calls, self.requests = None, [], {}

    async def info(self, request):
        return types.ResponseInfo(
            app_version=7, last_block_height=self.height, last_block_app_hash=root_of(self.values)
        )

    async def init_chain(self, request):
        self.requests["init_chain"] = request
        self.values = json.loads(request.app_state_bytes)
        return types.ResponseInitChain(app_hash=root_of(self.values))

    async def check_tx(self, request):
        if request.tx == b"raise":
            raise ValueError("a faulty check")
        valid = request.tx.partition(b";")[0].partition(b"=")[2].isdigit()
        return types.ResponseCheckTx(gas_wanted=7) if valid else types.ResponseCheckTx(code=9, codespace="store")

    async def finalize_block(self, request):
        assert request.height == self.height + 1
        self.requests["finalize_block"] = request
        self.calls.append(request.height)
        values, results = dict(self.values), []
        for transaction in request.txs:
            key, _, number = transaction.decode().partition(";")[0].partition("=")
            values[key] = values.get(key, 0) + int(number) + (os.getpid() if key == "random" else 0)
            event = types.Event("add", [types.EventAttribute("key", key, True)])
            results.append(types.ExecTxResult(data=b"%d" % values[key], gas_used=3, events=[event]))
        self.pending = request.height, values
        removed = self.requests["init_chain"].validators[:1] if "remove" in values else []
        updates = [types.ValidatorUpdate(pub_key=each.pub_key, power=0) for each in removed]
        return types.ResponseFinalizeBlock(tx_results=results, app_hash=root_of(values), validator_updates=updates)

    async def commit(self, request):
        if "crash" in self.pending[1]:
            raise ValueError("a faulty commit")
        self.height, self.values = self.pending
        if self.file is not None:
            with self.file.open("a") as file:  # replacing a file would wait for the disk
                print(json.dumps(self.pending), file=file)
        return types.ResponseCommit()

    async def query(self, request):
        if request.path == "/raise":
            raise ValueError("a faulty query")
        value = self.calls if request.path == "/calls" else self.values.get(request.data.decode(), 0)
        return types.ResponseQuery(key=request.data, value=json.dumps(value).encode(), height=self.height)


def root_of(values):
    return sha256(json.dumps(values, sort_keys=True).encode()).digest()


async def main(port, folder=None):
    server = Server(Counters(folder))
    await server.start("127.0.0.1", int(port))
    await server


if __name__ == "__main__":
    asyncio.run(main(*sys.argv[1:]))
