"""A disk that fills up while pages, figures, exports and tables are written leaves the old ones."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from quorbit import load_scenario, simulate

ROOT = Path(__file__).parents[2]
FILLS_UP = """
import resource, sys
from quorbit.cli import main

sys.dont_write_bytecode = True  # Python keeps half a module, and cannot import it ever after
main(["report"])  # whatever keeps something for the next time has done so
for arguments in sys.argv[2].split(";"):
    resource.setrlimit(resource.RLIMIT_FSIZE, (int(sys.argv[1]), resource.RLIM_INFINITY))
    print(main(arguments.split()), arguments)
"""
COMMANDS = {
    "report --out kept/report.html": "report.html",
    "view --out kept/view.html": "view.html",
    "plot finality --out kept/finality.pdf": "finality.pdf",
    "export runs/latest kept/run.czml": "run.czml",
    "export runs/latest kept/run.trace.json.gz": "run.trace.json.gz",
    "sky smoke --delays kept/delays.csv": "delays.csv",
    "sky smoke --graph kept/sky.graphml": "sky.graphml",
    "init kept/starter": None,
    "scenarios --copy smoke": None,
}


@pytest.mark.validate
@pytest.mark.skipif(sys.platform == "win32", reason="Windows has no limit for the size of files")
def test_a_full_disk_leaves_the_old_files(tmp_path):
    simulate(load_scenario("smoke", ["duration_s=1"])).write(tmp_path / "runs/latest")
    kept = tmp_path / "kept"
    kept.mkdir()
    for name in filter(None, COMMANDS.values()):
        (kept / name).write_text("old")
    program = [sys.executable, "-c", FILLS_UP, "100", ";".join(COMMANDS)]
    environment = {**os.environ, "PYTHONPATH": str(ROOT)}
    ended = subprocess.run(program, cwd=tmp_path, env=environment, capture_output=True, text=True, check=False)
    assert ended.returncode == 0, ended.stderr
    assert [line for line in ended.stdout.splitlines() if line[:2] in ("0 ", "1 ", "2 ")] == [
        f"2 {c}" for c in COMMANDS
    ]
    assert ended.stderr.count("cannot be written: File too large") == len(COMMANDS)
    assert {file.name: file.read_text() for file in kept.iterdir() if file.is_file()} == dict.fromkeys(
        filter(None, COMMANDS.values()), "old"
    )
    assert not any(kept.glob("starter/*"))
    assert not any(tmp_path.glob("*.toml"))
