"""Compare the transport model with the kernel's TCP and with aioquic, and give the verdict on each target.

Measuring runs `quorbit emulate`. It needs Linux, root (for CUBIC and a sysctl in the members' own network namespaces),
an idle machine and, for QUIC, `pip install --group benchmarks`. `--stored` needs none of these, and adds the suites of
`blocks.py`. The exit code is 1 if a target is missed.
"""

import argparse
import platform
import sys
from pathlib import Path
from statistics import median
from tempfile import TemporaryDirectory

from benchmarks.transport import broadcast, comparison, measure, replay, simplex
from benchmarks.transport.cases import SUITES
from benchmarks.transport.comparison import EMULATED, NAMES, Measurement
from quorbit.scenario import load_scenario

METHOD = """Written by `python -m benchmarks.transport --out FILE` on {system}. cases.py defines each suite.
A median time runs from sending a message (fresh: from connect) to reading its last byte, under `quorbit emulate`.
Outages: the longest wait of any message. Simplex: from the proposal to finality at the median replica.
Lasers and uplinks: from one host to another, in a broadcast.
late_p99_ms is the emulator's lateness in that run, and valid is its verdict."""


def medians(name, times_ms, late_p99_ms, valid):
    """Reduce the times in the probes' logs to one measurement for each case."""
    if name in SUITES:
        runs = ((script, times_ms[number]) for number, script in enumerate(SUITES[name].scripts))
        samples_ms = replay.by_case(SUITES[name], runs)
    elif name in broadcast.SUITES:
        samples_ms = broadcast.measured(broadcast.SUITES[name], times_ms)
    else:
        samples_ms = simplex.measured(simplex.SUITES[name], times_ms)
    return [
        Measurement(name, *case, len(each), round(median(each), 1), round(late_p99_ms, 1), int(valid))
        for case, each in sorted(samples_ms.items(), key=lambda item: item[0][:3])
    ]


def measure_suite(name):
    """Emulate a suite and return its measurements."""
    with TemporaryDirectory(prefix="quorbit-transport-") as temporary:
        folder = Path(temporary)
        if name in SUITES:
            scenario = load_scenario(str(measure.write_scenario(SUITES[name], folder)))
        elif name in broadcast.SUITES:
            scenario = broadcast.probe_scenario(broadcast.SUITES[name])
        else:
            scenario = simplex.probe_scenario(simplex.SUITES[name])
        print(f"Measuring {name} for {scenario.duration_s:.0f} s", file=sys.stderr)
        result = measure.emulate(scenario, folder)
        return medians(name, measure.read_times(folder), result.lateness_ms.p99, not result.invalid)


def print_rows(rows):
    """Print each measurement beside the model's value."""
    print(
        f"{'suite':<25}{'transport':<17}{'RTT, ms':>7}{'bytes':>12}  {'state':<41}"
        f"{'samples':>7}{'measured, ms':>14}{'model, ms':>11}{'error':>7}"
    )
    for row in rows:
        each = row.measured
        print(
            f"{each.suite:<25}{each.transport:<17}{each.round_trip_ms or '':>7}{each.size_bytes:>12,}  {each.state:<41}"
            f"{each.samples:>7}{each.time_ms:>14,.0f}{row.model_ms:>11,.0f}{row.error:>+7.0%}"
        )


def print_summary(rows):
    """Print the errors by group, apart for runs in which the emulator was late."""
    print(f"\n{'':<20}{'runs':<9}{'cases':>5}{'within 15 %':>13}{'median error':>14}{'worst':>7}")
    for group, late in sorted({(row.group, not row.measured.valid) for row in rows}):
        own = [row for row in rows if (row.group, not row.measured.valid) == (group, late)]
        print(
            f"{group:<20}{'invalid' if late else 'valid':<9}{len(own):>5}"
            f"{round(comparison.share_close(own) * len(own)):>13}{comparison.median_error(own):>14.1%}"
            f"{max((row.error for row in own), key=abs):>+7.0%}"
        )
    for suite, late_ms in {
        row.measured.suite: row.measured.late_p99_ms for row in rows if not row.measured.valid
    }.items():
        print(f"The run of {suite} was invalid: 1 % of its packets were more than {late_ms} ms late.")


def main(arguments=None):
    """Measure or read, compare and print. Return the exit code."""
    parser = argparse.ArgumentParser(prog="python -m benchmarks.transport", description=__doc__)
    parser.add_argument("suites", nargs="*", metavar="SUITE", help=f"default: all, over an hour. {', '.join(NAMES)}")
    source = parser.add_mutually_exclusive_group()
    source.add_argument("--stored", action="store_true", help="use the stored measurements")
    source.add_argument("--out", type=Path, metavar="FILE", help="write the new measurements to this CSV file")
    options = parser.parse_args(arguments)
    if unknown := [name for name in options.suites if name not in NAMES]:
        parser.error(f"there is no suite {unknown[0]}; choose from {', '.join(NAMES)}")
    available = NAMES if options.stored else EMULATED
    if only_stored := [name for name in options.suites if name not in available]:
        parser.error(f"this command cannot measure {only_stored[0]}; add --stored to compare with its measurement")
    names, measurements = options.suites or available, []
    if options.stored:
        measurements = [each for each in comparison.stored() if each.suite in names]
    else:
        for name in names:
            measurements += measure_suite(name)
            if options.out:
                system = f"{platform.system()} {platform.release()}"
                comparison.write(options.out, measurements, METHOD.format(system=system))
    rows = comparison.compare(measurements)
    print_rows(rows)
    print_summary(rows)
    verdicts = list(comparison.verdicts([row for row in rows if row.measured.valid]))
    print("\nTargets, on valid runs:" if verdicts else "\nNo target has a valid run among these suites.")
    for group, target, met in verdicts:
        print(f"  {'met' if met else 'MISSED':<7}{group}: {target}")
    return int(not all(met for _, _, met in verdicts))


if __name__ == "__main__":
    sys.exit(main())
