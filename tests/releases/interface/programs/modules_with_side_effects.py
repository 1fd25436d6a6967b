"""Runs protocols whose modules register a name with a library, or open a log, when they are imported."""

import subprocess
import sys
from pathlib import Path

from quorbit import Result, load_study, run_study

FILES = {
    "side_effects.toml": """
duration_s = 2
consensus = { protocol = "registering:Registering", delta_ms = 50 }
network = { model = "fixed", delay_ms = 25 }
workload.transactions_per_s = 0
committee = [{ on = "laboratory", count = 4 }]
fault = [{ kind = "crash", target = "leader", window_s = [0.5] }]
""",
    "registering.py": """
from matplotlib import colormaps, colors
from quorbit.consensus.protocols.pbft import Pbft

colormaps.register(colors.ListedColormap(["black", "orange"], name="views"))

class Registering(Pbft):
    pass
""",
    "logged.py": """
from quorbit.consensus.protocols.pbft import Pbft
from quorbit.protocol import Committed

LOG = open("commits.csv", "w")
print("height", file=LOG)

class Logged(Pbft):
    def emit(self, *effects):
        for effect in effects:
            if self.me == 3 and isinstance(effect, Committed):
                print(effect.block.height, file=LOG)
        super().emit(*effects)
""",
}


def quorbit(command):
    subprocess.run([sys.executable, "-m", "quorbit", *command.split()], check=True)


if __name__ == "__main__":
    for name, text in FILES.items():
        Path(name).write_text(text)

    quorbit("run side_effects.toml --out registered")
    quorbit("sweep side_effects.toml --vary committee.0.count=4,5 --repeat 2 --workers 1 --out by_command")
    by_call = run_study("side_effects.toml", vary={"committee.0.count": [4, 5]}, repeat=2, workers=2, out="by_call")
    for study in (load_study("by_command"), by_call):
        assert study.runs["ok"].to_pylist() == [True] * 4

    quorbit("run side_effects.toml --set consensus.protocol=logged:Logged fault.0.target=replica/0 --out with_log")
    blocks = Result.read("with_log").consensus.committed_blocks
    assert blocks > 5
    assert Path("commits.csv").read_text().split() == ["height", *map(str, range(1, blocks + 1))]
