"""`make studies` regenerates the tables and charts in docs/ that come from studies.

This takes hours of CPU time. `python -m benchmarks.studies NAME ...` regenerates only the named tables. Runs that are
already stored in `studies/` are reused.
"""

from __future__ import annotations

import re
import subprocess
import sys
from collections.abc import Collection
from functools import cache
from pathlib import Path
from typing import Final

ROOT: Final = Path(__file__).parent.parent
PAGES: Final = tuple(
    ROOT / page
    for page in (
        "docs/protocols.md",
        "docs/few-satellites.md",
        "docs/gallery.md",
        "docs/findings.md",
    )
)
PICTURES: Final = ROOT / "docs/pictures"
PHONE_WIDTH_MM: Final = "105"
"""The width of the claims' charts, at which their labels stay readable on a phone."""
BLOCK: Final = re.compile(
    r"(<!-- (\w+): printed by ([^;\n]+); `make studies` writes it -->\n)"
    r".*?(<!-- /\2 -->)",
    re.DOTALL,
)
LEFT_OUT: Final = re.compile(
    r"^(\d+ repetitions |.+: replica \d+ committed nothing |Blocks are mined at ).*\n+", re.MULTILINE
)
"""Notes under a table on its ranking, on single replicas and on the block interval. The pages have their own words."""


def main(names: Collection[str]) -> int:
    """Regenerate the tables in `names`, or all of them, between their markers in the pages, and redraw their charts."""
    pages = {file: file.read_text(encoding="utf-8") for file in PAGES}
    charts = set(re.findall(r"pictures/(\w+)\.svg", "".join(pages.values())))
    studies = {
        name: f"{prefix}{name}"
        for folder, prefix in (("studies", ""), ("claims", "claims/"))
        for name in charts
        if (ROOT / f"scenarios/{folder}/{name}.toml").is_file()
    }
    known = studies.keys() | {block[2] for page in pages.values() for block in BLOCK.finditer(page)}
    if unknown := set(names) - known:
        print(f"there is no table {min(unknown)}: use {', '.join(sorted(known))}", file=sys.stderr)
        return 2
    wanted = set(names) or known

    def rewrite(block: re.Match[str]) -> str:
        return f"{block[1]}{printed(block[3])}{block[4]}" if block[2] in wanted else block[0]

    for file, page in pages.items():
        file.write_text(BLOCK.sub(rewrite, page), encoding="utf-8")
    for study in sorted(wanted & charts):
        if study in studies:  # whose chart may stand without a table
            printed(f"quorbit sweep {studies[study]}")
        draw(study)
    return 0


@cache
def printed(command: str) -> str:
    """Run `quorbit sweep STUDY` or `python -m MODULE`, and return the Markdown table that it prints."""
    program, *words = command.split()
    words = ["-m", program, *words, "--format", "markdown"] if program == "quorbit" else words
    done = subprocess.run([sys.executable, *words], check=True, stdout=subprocess.PIPE, text=True, cwd=ROOT)
    return LEFT_OUT.sub("", done.stdout).strip() + "\n"


def draw(study: str) -> None:
    """Draw a study's chart for the pages that show it."""
    command = [sys.executable, "-m", "quorbit", "plot", f"studies/{study}", "-o", str(PICTURES / f"{study}.svg")]
    if (ROOT / f"scenarios/claims/{study}.toml").is_file():
        command += ["--width", PHONE_WIDTH_MM]
    subprocess.run(command, check=True, cwd=ROOT)


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
