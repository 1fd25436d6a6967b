"""Finish a release's folder, which has `scenarios/` and `study.toml`, and renew `interface/`: see `README.md`."""

import shlex
import shutil
import subprocess
import sys
from pathlib import Path
from tempfile import TemporaryDirectory

from tests.releases.folders import INTERFACE, RELEASES, pack
from tests.releases.outcomes import outcomes, write_by_line
from tests.releases.public_surface import listing, surface

STORED = {
    "run_with_client": "run scenarios/default_network_pbft.toml",
    "run_without_chain": "run scenarios/chainless_auction.toml",
    "served_chain": "serve scenarios/served_ledger_tendermint.toml --port 0 --no-live"
    " --set duration_s=10 mqtt.lateness_budget_ms=1000",
    "study": "sweep study.toml --workers 1",
    "emulation": "emulate smoke --set duration_s=2 network.model=full -- true",
}
"""Commands whose folders are kept, by name: the kinds of stored data that the newest release added or changed."""


def make(folder):
    store(folder)
    found = {file.stem: outcomes(file) for file in sorted((folder / "scenarios").glob("*.toml"))}
    write_by_line(folder / "outcomes.json", found)
    for name, options in (("started", ""), ("replica", "--language javascript")):
        shutil.rmtree(INTERFACE / name)
        quorbit(INTERFACE, f"init {name} {options}")
    (INTERFACE / "surface.txt").write_text(listing(surface()), encoding="utf-8")
    (INTERFACE / "next.txt").write_text("", encoding="utf-8")


def store(folder):
    """Keep what runs, studies and emulations store. They are made elsewhere, so that no path leads to anything here."""
    with TemporaryDirectory() as copy, TemporaryDirectory() as kept:
        shutil.copytree(folder, copy, dirs_exist_ok=True)
        for name, command in STORED.items():
            words, dashes, program = command.partition(" -- ")
            run = serve_and_pay if words.startswith("serve") else quorbit
            run(copy, f"{words} --out stored/{name}{dashes}{program}")
        left_out = shutil.ignore_patterns("files", "__pycache__")
        shutil.copytree(Path(copy) / "stored", kept, dirs_exist_ok=True, ignore=left_out)
        pack(Path(kept), folder / "stored.zip")


def quorbit(folder, command):
    """Run a command in a process of its own."""
    done = subprocess.run(
        [sys.executable, "-m", "quorbit", *shlex.split(command)], cwd=folder, capture_output=True, text=True
    )
    print(f"quorbit {command}: exit code {done.returncode}")
    if done.returncode == 2:
        sys.exit(done.stderr)


def serve_and_pay(folder, command):
    """Serve a ledger and pay on it, because a served chain has no simulated clients."""
    words = [sys.executable, "-m", "quorbit", *shlex.split(command)]
    with subprocess.Popen(words, cwd=folder, stdout=subprocess.PIPE, text=True) as chain:
        _, _, url, *_ = chain.stdout.readline().split()
        quorbit(folder, f"transfer alice bob 5 --node {url}")
        chain.communicate()
    print(f"quorbit {command}: exit code {chain.returncode}")


if __name__ == "__main__":
    make(RELEASES / sys.argv[1])
