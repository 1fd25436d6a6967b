"""Relies on a new import for each run and rerun, with a module that keeps state and opens a log."""

import subprocess
import sys
from pathlib import Path

from quorbit import Result, load_study

Path("fresh.toml").write_text("""
duration_s = 2
consensus = { protocol = "stateful:Stateful", delta_ms = 50 }
network = { model = "fixed", delay_ms = 25 }
workload.transactions_per_s = 0
committee = [{ on = "laboratory", count = 4 }]
fault = [{ kind = "crash", target = "replica/0", window_s = [0.5] }]
""")
Path("stateful.py").write_text("""
from quorbit.consensus.protocols.pbft import Pbft

LOG = open("starts.txt", "w")
STARTED = set()

class Stateful(Pbft):
    def on_start(self, recovered):
        assert self.me not in STARTED
        STARTED.add(self.me)
        print(self.me, file=LOG)
        super().on_start(recovered)
""")


def quorbit(command):
    subprocess.run([sys.executable, "-m", "quorbit", *command.split()], check=True)


quorbit("run fresh.toml --cross-check --out fresh")
quorbit("run fresh.toml --set consensus.protocol=pbft --out built_in")
costs = Result.read("fresh").fault_costs
assert costs[0].figures
assert costs == Result.read("built_in").fault_costs

quorbit("sweep fresh.toml --vary committee.0.count=4,5 --repeat 2 --workers 1 --out study")
assert load_study("study").runs["ok"].to_pylist() == [True] * 4
