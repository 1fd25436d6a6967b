"""`make studies` regenerates those tables and charts in docs/ whose studies have changed.

It runs the first repetition of each study, and the others only if the stamp in `study_stamps.json` has moved. Runs that
are already stored in `studies/` are reused.
"""

import argparse
import json
import os
import re
import subprocess
import sys
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Final

from benchmarks.findings import FIGURES
from benchmarks.study_stamps import stamp_of

ROOT: Final = Path(__file__).parent.parent
PAGES: Final = tuple(
    ROOT / page
    for page in (
        "docs/few-satellites.md",
        "docs/claims.md",
        "docs/findings.md",
    )
)
PICTURES: Final = ROOT / "docs/pictures"
STAMPS: Final = ROOT / "benchmarks/study_stamps.json"
PHONE_WIDTH_MM: Final = "105"
"""The width of the claims' charts, at which their labels stay readable on a phone."""
BLOCK: Final = re.compile(
    r"(<!-- (\w+): printed by ([^;\n]+); `make studies` writes it -->\n)"
    r".*?(<!-- /\2 -->)",
    re.DOTALL,
)
VERDICT: Final = re.compile(r"\A(?:[^|\n].*\n\n){1,2}(?:- .*\n)+")
"""The headings and the list above a study's table. The pages tell the findings in their own words."""
LEFT_OUT: Final = re.compile(
    r"^(\d+ repetitions |.+, replica \d+ committed nothing |Blocks are made at "
    r"|Hosts in orbit start |Some ground links are idealised|Delays over fibre are estimated ).*\n+",
    re.MULTILINE,
)
"""Notes on a table's ranking, single replicas, block interval and worlds. The pages have their own words."""
ADVICE: Final = re.compile(r"; try --set.*(?=\.$)", re.MULTILINE)
"""The end of a footnote that advises another duration. A published study should follow that advice."""
COUNTED_STALE: Final = re.compile(r"^Stale rate \(%\), by .*\n\n(\|.*\n)+\n", re.MULTILINE)
"""The table of counted stale rates that a study of miners prints below its times."""
TOO_FEW_BLOCKS: Final = ("peers",)
"""The tables whose runs are too short for that count. They lose it, and their pages quote the estimate."""


def main(arguments: Sequence[str]) -> int:
    parser = argparse.ArgumentParser(prog="python -m benchmarks.studies", description=__doc__)
    parser.add_argument("names", nargs="*", help="only these tables and charts")
    mode = parser.add_mutually_exclusive_group()
    mode.add_argument(
        "--all", action="store_true", help="ignore the stamps, which miss rare events and changed wording or drawing"
    )
    mode.add_argument("--probe", action="store_true", help="only name the stamps that have moved, and fail if any has")
    asked = parser.parse_args(arguments)
    pages = "".join(file.read_text(encoding="utf-8") for file in PAGES)
    charts = find_charts(pages)
    commands = charts | {block[2]: block[3] for block in BLOCK.finditer(pages)}
    if unknown := set(asked.names) - commands.keys():
        parser.error(f"there is no table {min(unknown)}: use {', '.join(sorted(commands))}")
    stamps = json.loads(STAMPS.read_text(encoding="utf-8"))
    chosen = {name: prepared(commands[name]) for name in asked.names or sorted(commands)}
    if asked.probe:
        return probe(chosen, stamps)
    for name, command in chosen.items():
        print(f"{name}: ", end="", flush=True)
        found = stamps_of(command)
        if found == stamps.get(name) and not asked.all:
            print("unchanged", flush=True)
            continue
        print("running all repetitions", flush=True)
        write_table(name, printed(command))
        if name in charts:
            printed(charts[name])  # the table may show another metric
            draw(name)
        # The stamp comes last, so that an interrupted study is continued by the next call.
        stamps[name] = found
        STAMPS.write_text(json.dumps(stamps, indent=1, sort_keys=True) + "\n", encoding="utf-8")
    return 0


def probe(commands: Mapping[str, str], stamps: Mapping[str, Mapping[str, str]]) -> int:
    """Name the tables and charts whose stamps have moved, and return the exit code. No page changes."""
    moved = []
    for name, command in commands.items():
        print(f"{name}: ", end="", flush=True)
        if stamps_of(command) != stamps.get(name):
            moved.append(name)
        print("MOVED" if name in moved else "unchanged", flush=True)
    remedy = f'; {len(moved)} moved, so run make studies STUDIES="{" ".join(moved)}"' if moved else ""
    print(f"{len(commands) - len(moved)} of {len(commands)} tables and charts are unchanged{remedy}")
    return int(bool(moved))


def find_charts(pages: str) -> dict[str, str]:
    """Return the command of each study whose chart the pages show."""
    return {
        name: f"quorbit sweep {prefix}{name}"
        for folder, prefix in (("studies", ""), ("claims", "claims/"))
        for name in re.findall(r"pictures/(\w+)\.svg", pages)
        if (ROOT / f"scenarios/{folder}/{name}.toml").is_file()
    }


def prepared(command: str) -> str:
    """Run the scripts that write a study's input, as in `python SCRIPT && quorbit sweep STUDY`, and return the rest."""
    *scripts, rest = command.split(" && ")
    for script in scripts:
        subprocess.run([sys.executable, *script.split()[1:]], check=True, stdout=subprocess.DEVNULL)
    return rest


def stamps_of(command: str) -> dict[str, str]:
    """Return the stamp of each study that a table's command runs."""
    match command.split():
        case ["python", "-m", "benchmarks.findings", "chains"]:
            return {chain: stamp_of(chain, {"worlds": True}) for chain in FIGURES}
        case ["python", "-m", "benchmarks.findings", "chains_relayed"]:
            return {chain: stamp_of(chain, {"worlds": True, "relay": True}) for chain in FIGURES}
        case ["python", "-m", "benchmarks.findings", study] | ["quorbit", "sweep", study]:
            return {study: stamp_of(study, {})}
        case ["quorbit", "sweep", study, "--metric", metric]:
            return {study: stamp_of(study, {"metric": metric})}
    raise ValueError(f"{command}: add this form of command to stamps_of, or move its options into the study's file")


def write_table(name: str, table: str) -> None:
    """Put a table between its markers, on each page that has them."""
    if name in TOO_FEW_BLOCKS:
        table = COUNTED_STALE.sub("", table)
    for file in PAGES:
        page = file.read_text(encoding="utf-8")
        rewritten = BLOCK.sub(lambda block: f"{block[1]}{table}{block[4]}" if block[2] == name else block[0], page)
        file.write_text(rewritten, encoding="utf-8")


def printed(command: str) -> str:
    """Run `quorbit sweep STUDY` or `python -m MODULE`, and return the Markdown table that it prints."""
    program, *words = command.split()
    words = ["-m", program, *words, "--format", "markdown"] if program == "quorbit" else words
    done = subprocess.run([sys.executable, *words], check=True, stdout=subprocess.PIPE, text=True)
    return LEFT_OUT.sub("", VERDICT.sub("", done.stdout)).strip() + "\n"


def draw(study: str) -> None:
    """Draw a study's chart for the pages that show it."""
    command = [sys.executable, "-m", "quorbit", "plot", f"studies/{study}", "-o", str(PICTURES / f"{study}.svg")]
    if (ROOT / f"scenarios/claims/{study}.toml").is_file():
        command += ["--width", PHONE_WIDTH_MM]
    subprocess.run(command, check=True)


if __name__ == "__main__":
    os.chdir(ROOT)
    try:
        sys.exit(main(sys.argv[1:]))
    except KeyboardInterrupt:
        sys.exit("\nInterrupted. Call `make studies` again to continue.")
