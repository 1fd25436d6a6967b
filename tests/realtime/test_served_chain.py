"""`quorbit serve` as a user runs it: real processes, real clients, and nodes that are killed."""

import json
import os
import pty
import re
import shutil
import signal
import subprocess
import sys
import threading
import time
from base64 import b64decode
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from hashlib import sha256
from http.client import HTTPConnection, HTTPException
from itertools import count
from pathlib import Path

import pytest

from benchmarks.serve import served
from quorbit.application import account_key, address_of, sign_transfer
from quorbit.cli import main
from quorbit.node.process.replica_runner import RESEND_WINDOW_NS
from quorbit.result.model import Result
from tests.measure.transaction_sums import assert_transactions_add_up
from tests.realtime.nodes import LAUNCHED, descendants, processes, until

pytestmark = [pytest.mark.realtime, pytest.mark.validate]
STORE = Path(__file__).parents[1] / "node" / "abci_store.py"


def get(url, target):
    """Return the result of a request with URL parameters, or None after an error or if the node is dead."""
    with closing(HTTPConnection(url.removeprefix("http://"), timeout=150)) as connection:
        try:
            connection.request("GET", target)
            return json.load(connection.getresponse()).get("result")
        except ConnectionError, HTTPException:
            return None


def height(url):
    status = get(url, "/status")
    return -1 if status is None else int(status["sync_info"]["latest_block_height"])


def query(url, path, data="x"):
    return json.loads(b64decode(get(url, f'/abci_query?path="{path}"&data="{data}"')["response"]["value"]))


def left_over(started):
    return [words for pid, _, words in processes() if started.get(pid) == words]


@pytest.mark.tolerant
def test_the_readme_example_ends_with_an_ordinary_result(tmp_path, capsys):
    with served(tmp_path, "ledger", "--from", "berlin") as chain:
        assert main(["transfer", "alice", "bob", "25", "--node", chain.urls[0]]) == 0
        block = int(re.search(r"final in block (\d+)", capsys.readouterr().out)[1])
        until(lambda: height(chain.urls[2]) >= block, "the commit at node 2")
        assert main(["balance", "bob", "--node", chain.urls[2]]) == 0
        assert capsys.readouterr().out.startswith("bob has 1,000,025 as of block")
        host, _, path = re.search(r"live at http://(\S+)", chain.log())[1].partition("/")
        with closing(HTTPConnection(host, timeout=150)) as globe:
            globe.request("GET", f"/{path}scenes")
            scene = json.loads(globe.getresponse().readline().removeprefix(b"data: "))
        assert (scene["manifest"]["shown_s"], scene["over"]) == (120, False)
        started = descendants(chain.process.pid)
        result = chain.stop()
    assert result.ok
    assert not result.partial
    assert chain.process.returncode == (0 if result.invalid is None else 3)
    assert 0 < result.scenario.duration_s == result.engine.virtual_s < 150
    assert result.blocks["transactions"].to_numpy()[result.blocks["final"].to_numpy()].sum() == 1
    assert result.transactions.select(["client", "replica"]).to_pylist() == [{"client": None, "replica": 0}]
    assert_transactions_add_up(result)
    assert not left_over(started)


@pytest.mark.parametrize(("protocol", "durable"), [("tendermint", True), ("hotstuff", False), ("mysticeti", True)])
def test_no_confirmed_transaction_is_lost_or_applied_twice_when_nodes_are_killed(tmp_path, protocol, durable):
    command = [sys.executable, str(STORE), "{port}", *["{folder}"] * durable]
    settings = f"application={{command={json.dumps(command)}}}", f'consensus.protocol="{protocol}"'
    sent, confirmed, numbers, over = [], [], count(), threading.Event()

    def client(url):
        while not over.wait(0.05):
            if height(url) < 0:  # the node is dead
                over.wait(0.3)
                continue
            transaction = f"x=1;{next(numbers)}".encode()
            sent.append(transaction)
            for _ in range(2):  # a client that gets no answer tries again
                result = get(url, f"/broadcast_tx_commit?tx=0x{transaction.hex()}")
                if result is not None and result["height"] != "0":
                    confirmed.append((transaction, result["height"]))

    def more_confirmed():
        before = len(confirmed)
        until(lambda: len(confirmed) >= before + 10, "ten more confirmations")

    with served(tmp_path, "ledger", "--no-live", "--set", *settings) as chain, ThreadPoolExecutor(8) as pool:
        clients = [pool.submit(client, url) for url in chain.urls * 2]
        try:
            for victims in ([1], [0, 2, 3]):
                more_confirmed()
                reached = height(chain.urls[victims[0]])
                for victim in victims:
                    os.kill(chain.pids[victim], signal.SIGKILL)
                until(lambda least=reached + 3: min(map(height, chain.urls)) > least, "the recovery")
            more_confirmed()
        finally:
            over.set()
        for each in clients:
            each.result()
        assert max(Counter(transaction for transaction, _ in confirmed).values()) == 1

        def committed(url):
            found = {each: get(url, f"/tx?hash=0x{sha256(each).hexdigest()}") for each in sent}
            return {each: result["height"] for each, result in found.items() if result is not None}

        for url in chain.urls:
            until(lambda url=url: height(url) >= max(int(at) for _, at in confirmed), "the last confirmed block")
        # A transaction whose client lost its connection may still be on its way into a block.
        for _ in range(10):
            counters, found = [query(url, "/") for url in chain.urls], committed(chain.urls[1])
            if counters == [len(found)] * 4:
                break
        assert counters == [len(found)] * 4
        assert set(confirmed) <= found.items()
        # pyabci exits when its node dies. With its state on disk, it does not get the old blocks again.
        calls = query(chain.urls[1], "/calls")
        assert calls == list(range(calls[0], calls[-1] + 1))
        assert (calls[0] > 1) == durable
        started = descendants(chain.process.pid)
        result = chain.stop()
    assert sum("abci_store" in words for words in started.values()) == 4
    assert not left_over(started)
    assert not result.safety.violations
    assert result.engine.node_deaths == 4


@pytest.mark.tolerant
def test_an_application_that_does_not_start_is_reported_with_its_log(tmp_path):
    command = [sys.executable, "-c", "raise SystemExit('no such option: {port}')"]
    serve = [sys.executable, "-m", "quorbit", "serve", "ledger", "--port", "0", "--no-live", "--set"]
    settings = f"application={{command={json.dumps(command)}}}"
    done = subprocess.run([*serve, settings], cwd=tmp_path, capture_output=True, text=True, check=False)
    assert done.returncode == 2
    assert re.search(r"exited with code 1 instead of listening.*log ends:\nno such option", done.stderr, re.DOTALL)


def two_nodes(folder, *settings):
    """Write a scenario with two replicas in a laboratory, and return the arguments that serve it."""
    file = folder / "two.toml"
    file.write_text('[[committee]]\non = "laboratory"\ncount = 2\n[network]\nmodel = "fixed"\ndelay_ms = 20\n')
    consensus = 'consensus={protocol="tendermint", delta_ms=500, parameters={block_interval_ms=100}}'
    return str(file), "--no-live", "--set", consensus, *settings


ON_STORE = f"application={{command={json.dumps([sys.executable, str(STORE), '{port}'])}}}"


@pytest.mark.tolerant
def test_ignored_answers_and_diverged_states_are_printed_while_the_chain_is_served(tmp_path):
    with served(tmp_path, *two_nodes(tmp_path, ON_STORE), nodes=2) as chain:
        removed = until(lambda: get(chain.urls[0], '/broadcast_tx_commit?tx="remove=1"'), "a confirmation")
        warning = f"the application returned validator updates at height {removed['height']}"
        until(lambda: warning in chain.log(), "the warning")
        get(chain.urls[0], '/broadcast_tx_sync?tx="random=1"')
        until(lambda: "safety check failed" in chain.log(), "the failed check")
        for url in chain.urls:
            until(lambda url=url: get(url, "/health") is None, "the halt")
            assert get(url, '/broadcast_tx_commit?tx="a=1"') is None
            assert query(url, "/", "remove") == 1
        result = chain.stop()
    assert (chain.process.returncode, result.ok, result.partial) == (1, False, False)
    assert chain.log().count(warning) == sum(warning in each for each in result.warnings) == 1


@pytest.mark.tolerant
def test_an_error_of_the_application_leaves_the_blocks_so_far(tmp_path):
    with served(tmp_path, *two_nodes(tmp_path, ON_STORE), nodes=2) as chain:
        confirmed = until(lambda: get(chain.urls[0], '/broadcast_tx_commit?tx="a=1"'), "a confirmation")
        get(chain.urls[0], '/broadcast_tx_sync?tx="crash=1"')
        chain.process.communicate(timeout=150)
    result = Result.read(tmp_path / "out")
    assert (chain.process.returncode, result.partial, result.safety.violations) == (2, True, [])
    assert result.blocks["final"].to_numpy().sum() >= int(confirmed["height"])
    assert "never arrived" not in chain.log()
    assert re.search("failed in Commit.*neither PrepareProposal", chain.log())
    assert "failed in Commit" in result.engine.failure
    assert any(each.startswith("the run ended at") for each in result.warnings)


@pytest.mark.tolerant
def test_a_closed_terminal_leaves_a_result(tmp_path):
    arguments = *two_nodes(tmp_path, 'application.name="ledger"'), "--port", "0", "--out", str(tmp_path / "out")
    terminal, inside = pty.openpty()
    with open(terminal, "rb", buffering=0) as screen:
        words = ["env", "--default-signal=HUP", sys.executable, "-m", "quorbit", "serve", *arguments]
        LAUNCHED.append(process := subprocess.Popen(words, stdin=subprocess.DEVNULL, stdout=inside, stderr=inside))
        os.close(inside)
        shown = b""
        while b"Ctrl-C ends it" not in shown:
            shown += screen.read(4096)
    process.send_signal(signal.SIGHUP)
    assert process.wait(150) in (0, 3)
    assert not Result.read(tmp_path / "out").partial


def test_cosmjs_uses_the_chain(tmp_path):
    if not (shutil.which("node") and shutil.which("npm")):
        pytest.skip("Node.js is not installed")
    install = ["npm", "install", "--prefix", str(tmp_path), "--ignore-scripts", "--no-audit", "--fetch-retries=0"]
    if subprocess.run([*install, "@cosmjs/tendermint-rpc@0.39.0"], capture_output=True, check=False).returncode:
        pytest.skip("npm cannot install CosmJS")
    script = shutil.copy(Path(__file__).with_name("programs") / "cosmjs_client.cjs", tmp_path)
    payments = [sign_transfer(account_key("alice"), address_of("dave"), 7, nonce).hex() for nonce in range(2)]
    with served(tmp_path, "ledger", "--no-live") as chain:
        done = subprocess.run(["node", script, chain.urls[3], *payments], capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    seen = json.loads(done.stdout)
    assert (seen["client"], seen["codes"], seen["balance"]) == ("Comet38Client", [0, 0, 0], "7")
    assert seen["transactions"] == payments[:1] * 2
    assert seen["first"] == 1 <= min(seen["heights"]) == max(seen["heights"]) <= seen["latest"]
    assert seen["validators"] == 4


def resident_mb(pid):
    return int(re.search(r"RssAnon:\s+(\d+)", Path(f"/proc/{pid}/status").read_text())[1]) / 1e3


@pytest.mark.parametrize(("protocol", "pause"), [("pbft", "block"), ("mysticeti", "round"), ("autobahn", "batch")])
def test_memory_stays_flat_for_an_hour(tmp_path, protocol, pause):
    """An hour passes in 144 s, with a height and a transaction every 5 s. Each half brings 9 MB, so a leak shows."""
    scale, half_blocks = 0.04, 360
    # A node keeps what it has sent for a fixed wall time. With a steady load, that buffer is full at both measurements.
    assert 1800 * scale > RESEND_WINDOW_NS / 1e9
    settings = [f"mqtt.time_scale={scale}", "consensus.delta_ms=60000", "network.update_interval_s=15"]
    settings += [f'consensus.protocol="{protocol}"', f"consensus.parameters.{pause}_interval_ms=5000"]
    with served(tmp_path, "ledger", "--from", "berlin", "--set", *settings) as chain:
        began_s = time.monotonic()

        def memory_after(nonces):
            """Submit a transfer for each nonce on schedule, wait for the commits, and return each process's memory."""
            for nonce in nonces:
                time.sleep(max(0, began_s + nonce * 5 * scale - time.monotonic()))
                transaction = sign_transfer(account_key("alice"), address_of("dave"), 1, nonce, bytes(25_000))
                assert get(chain.urls[nonce % 4], f"/broadcast_tx_sync?tx=0x{transaction.hex()}")["code"] == 0
            until(lambda: query(chain.urls[0], "balance", "dave") == nonces.stop, "the commits")
            return [resident_mb(pid) for pid in (chain.process.pid, *chain.pids)]

        early_mb, late_mb = memory_after(range(half_blocks)), memory_after(range(half_blocks, 2 * half_blocks))
    assert max(late - early for early, late in zip(early_mb, late_mb, strict=True)) < 4, (early_mb, late_mb)
