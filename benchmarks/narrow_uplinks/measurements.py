"""Runs a valid emulation, and stores what it measured, so that a later model can be compared with it again."""

import json
import sys
from datetime import UTC, datetime
from pathlib import Path

from quorbit.emulate.emulation import Emulation
from quorbit.emulate.isolation import IsolationError
from quorbit.emulate.requirements import check_for_emulation
from quorbit.scenario import ScenarioError
from quorbit.world.build import build_world

FOLDER = Path(__file__).parent


def emulate_or_exit(scenario, folder):
    """Emulate a scenario in `folder`, and return the result. Exit if it is invalid, or if a program has failed."""
    try:
        check_for_emulation(scenario)
        folder.mkdir(parents=True, exist_ok=True)
        print(f"emulating for {scenario.duration_s:g} s; logs in {folder}", file=sys.stderr)
        result = Emulation(build_world(scenario), folder).run()
    except (ScenarioError, IsolationError) as error:
        sys.exit(str(error))
    result.write(folder)
    if result.failed or result.never_started:
        sys.exit(f"a program failed: see the logs in {folder}")
    if result.invalid:
        sys.exit(result.invalid)
    return result


def store(name, result, rows):
    """Replace the stored measurement `name` by the `rows` of an emulation's `result`. Each is a line of JSON."""
    about = {
        "date": f"{datetime.fromtimestamp(result.start_unix_s, UTC):%Y-%m-%d}",
        "congestion_control": result.congestion_control,
        "packets": result.packets,
        "forwarder_cpu_s": result.cpu_s,
        "late_p99_ms": result.lateness_ms.p99,
    }
    lines = [json.dumps(each, separators=(",", ":")) + "\n" for each in (about, *rows)]
    (FOLDER / f"{name}_measured.jsonl").write_text("".join(lines), encoding="utf-8")


def stored(name):
    """Return a line that describes the stored measurement `name`, and its rows."""
    about, *rows = map(json.loads, (FOLDER / f"{name}_measured.jsonl").read_bytes().splitlines())
    line = "measured on {date} with {congestion_control}; {packets:,} packets, {late_p99_ms:.2f} ms late at p99"
    return line.format(**about), rows
