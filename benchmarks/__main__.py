"""`python -m benchmarks` measures every performance figure and prints it with its goal and its regression limit.

The exit code is 1 if a figure is worse than its limit.
"""

from __future__ import annotations

import sys

from benchmarks import contacts, engine, geometry, globe, languages, links, nodes, schedules, sky, sweeps
from benchmarks.limits import HEADER, LIMITS


def main() -> int:
    """Run all benchmarks and print their rows. Return 1 if any figure is worse than its limit."""
    missed = 0
    print(HEADER)
    for part in (geometry, sky, engine, languages, links, contacts, schedules, sweeps, nodes, globe):
        for key, measured in part.measure().items():
            limit = LIMITS[key]
            missed += not limit.reaches(measured, limit.limit)
            print(limit.row(measured), flush=True)
    return 1 if missed else 0


if __name__ == "__main__":
    sys.exit(main())
