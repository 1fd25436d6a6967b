"""Generates a study's jobs, one per variant and repetition, and tracks which jobs already have stored results.

The variants of one repetition are a group, so that a worker can share a network among them. Results are looked up by
cache key, so an interrupted study resumes where it stopped.
"""

from collections.abc import Callable, Generator, Iterable, Iterator, Mapping, Sequence
from copy import replace
from dataclasses import dataclass
from pathlib import Path

from quorbit.node.protocol_registry import load_protocol
from quorbit.node.user_files.opened_files import note_opened
from quorbit.scenario import Scenario
from quorbit.scenario.files.code_files import CodeFiles, own_sources
from quorbit.scenario.name_lookup import DRAWN, LABORATORY
from quorbit.scenario.unused.keys import excuse_among, without_nodes
from quorbit.study.design.repetition import OVER, repetition, with_epochs
from quorbit.study.design.shared_clock import with_shared_clock
from quorbit.study.runs.row import Job, Row, at_time_scale, read_row
from quorbit.study.runs.run_key import digest_of, run_key, user_code
from quorbit.world.build import start_of

Execute = Callable[[Sequence[Sequence[Job]], Path], Iterator[None]]
"""A function that runs groups of jobs, and appends their rows to a file as they finish.

It yields once its workers have started, and then periodically, so that the caller can show progress.
"""


@dataclass(frozen=True)
class Sweep:
    """The scenarios of a study's variants, from which the runs of each repetition are generated."""

    variants: dict[str, Scenario]
    """The scenario of each variant, by name."""
    over: tuple[str, ...]
    """The random inputs, such as the start time, that each repetition draws anew."""
    finish: Mapping[str, Callable[[Scenario], Scenario]] | None = None
    """A function per variant that adjusts the scenario after the draw, for changes that depend on satellite
    positions."""
    own: Mapping[int, Mapping[str, Scenario]] | None = None
    """Each repetition's scenarios in place of `variants`, if they differ before the draw, as loads near a knee do."""
    on_nodes: bool = False
    """True if the runs are made on node processes. All variants then name the same clock."""

    @classmethod
    def of(
        cls,
        variants: dict[str, Scenario],
        over: Sequence[str] = (),
        finish: Mapping[str, Callable[[Scenario], Scenario]] | None = None,
        *,
        on_nodes: bool = False,
    ) -> Sweep:
        """Create a sweep that runs each scenario in `variants` repeatedly, with new random inputs each time.

        `over` names the inputs to randomise, such as "start" or "leader". If it is empty, the default inputs are used.
        Windows (`at_s`) belong to one flight, so their default is only the seed. Inputs that affect none of the
        scenarios are dropped. With `on_nodes`, raises ValueError if the variants ask for different clocks.
        """
        variants = with_shared_clock(variants) if on_nodes else variants
        over = over or (("chance",) if are_windows(variants.values()) else tuple(OVER))
        varied = [what for what in over if any(_is_variable(what, one) for one in variants.values())]
        if "start" in varied or "season" in varied:
            variants = {name: with_epochs(one, start_of(one)) for name, one in variants.items()}
        return cls(variants, tuple(varied), finish, on_nodes=on_nodes)

    @property
    def in_real_time(self) -> bool:
        return self.on_nodes and any(each.mqtt.clock != "stepped" for each in self.variants.values())

    def jobs(self, number: int) -> list[Job]:
        return [
            Job(self._key(each), name, number, each, code=user_code(each), on_nodes=self.on_nodes)
            for name, each in excuse_among(self.scenarios(number)).items()
        ]

    def _key(self, scenario: Scenario) -> str:
        """The scenario has the clock and the time scale, but not the bus."""
        return digest_of([run_key(scenario), "mqtt"]) if self.on_nodes else run_key(scenario)

    def scenarios(self, number: int) -> dict[str, Scenario]:
        """Return each variant's scenario as one repetition draws it."""
        found = {}
        seed = next(iter(self.variants.values())).seed
        for name, scenario in (self.variants if self.own is None else self.own[number]).items():
            drawn = repetition(scenario, number, start_of(scenario), self.over, seed)
            if self.finish is not None:
                drawn = self.finish[name](drawn)
            found[name] = drawn if self.on_nodes else without_nodes(drawn)
        return found


def are_windows(scenarios: Iterable[Scenario]) -> bool:
    return any(each.at_s is not None for each in scenarios)


def _is_variable(what: str, scenario: Scenario) -> bool:
    """Return True if the random input `what`, such as "leader", can affect this scenario."""
    if what == "leader":
        return load_protocol(scenario.consensus.protocol).facts.has_leaders
    if what == "places":
        return any(block.select in ("spread", *DRAWN) and block.on != LABORATORY for block in scenario.committee)
    return what not in ("start", "season") or bool(scenario.shell)


class Rows:
    """A cache of a study's finished runs, read from its `runs.jsonl` file.

    Runs of the user's own code are reused only with `resume`, and only those of the newest series. Otherwise, the study
    begins a new series, which is the newest once it has a row. So runs from before and after an edit never mix.

    Runs that shared the user's modules are reused only by a study that `shares_modules` too.
    Raises `NewerFormatError` if a later release wrote the file, and ValueError if the file does not hold run results.
    """

    # Results are indexed by cache key, and truncated lines are skipped. Earlier runs that failed for an external
    # reason, such as a killed process, are ignored so that they are retried.
    def __init__(self, file: Path, *, resume: bool = False, shares_modules: bool = False) -> None:
        self.file = file
        self._shares_modules = shares_modules
        self._rows: dict[str, Row] = {}
        self._read_bytes = 0
        self._newest_series = 0
        self.series = 0
        """The `Job.series` of this study's runs of the user's code."""
        self.read_new_rows()
        self.series = max(self._newest_series, 1) if resume else self._newest_series + 1
        self._rows = {key: row for key, row in self._rows.items() if shares_modules or not row.shares_modules}
        self._rows = {key: row for key, row in self._rows.items() if not row.outside and not self._is_outdated(row)}
        self._reusable = set(self._rows)

    def _is_outdated(self, row: Row) -> bool:
        return 0 < row.series < self.series

    @property
    def would_resume_earlier(self) -> bool:
        """True if `resume` would continue an earlier series, because this study's has no row yet."""
        return 0 < self._newest_series < self.series

    def resumed(self) -> Rows:
        """Return the runs that a study with `resume` would find now."""
        return Rows(self.file, resume=True, shares_modules=self._shares_modules)

    def describe_reuse(self, jobs: Sequence[Job]) -> str:
        """Say how many runs of `jobs` were stored before this study began; "" if none was."""
        reused = sum(job.key in self._reusable for job in jobs)
        return f"reused {reused:,} of {len(jobs):,} runs from {self.file}" if reused else ""

    def read_new_rows(self) -> None:
        """Read the complete lines that were appended since the last call."""
        if not self.file.exists():
            return
        with self.file.open("rb") as stream:
            stream.seek(self._read_bytes)
            written = stream.read()
        if not self._read_bytes and written.lstrip(b"\0\r\n")[:1] not in (b"", b"{"):  # it is no truncated row either
            raise ValueError(f"{self.file}: contains lines that are not runs of a study")
        lines = written[: written.rfind(b"\n") + 1]
        self._read_bytes += len(lines)
        for line in lines.splitlines():
            row = read_row(line, self.file)
            if row is None or self._is_outdated(row):
                continue
            self._newest_series = max(self._newest_series, row.series)
            # If two concurrent studies ran the same job, an external failure must not replace the other's result.
            if not (row.outside and row.key in self._rows):
                self._rows[row.key] = row

    def __contains__(self, key: object) -> bool:
        return key in self._rows

    def of(self, jobs: Sequence[Job]) -> list[Row]:
        """Return the stored results of `jobs`, skipping the jobs that have not finished."""
        # If several variants have identical runs, each gets a copy of the one result, labelled with its own name.
        return [
            replace(self._rows[job.key], variant=job.variant, repetition=job.repetition)
            for job in jobs
            if job.key in self._rows
        ]


def run_missing_jobs(groups: Sequence[Sequence[Job]], rows: Rows, execute: Execute) -> Generator[int]:
    """Run all jobs that have no stored result yet, and yield the number of jobs that are done.

    It is yielded at once, and then whenever `execute` yields.
    """

    def missing() -> list[list[Job]]:
        return [[job for job in group if job.key not in rows] for group in groups]

    groups = [[replace(job, series=rows.series) if job.has_own_code else job for job in group] for group in groups]
    total = sum(map(len, groups))
    yield total - sum(map(len, missing()))
    distinct = [list({job.key: job for job in group}.values()) for group in missing() if group]
    if any(job.in_real_time for group in distinct for job in group):
        steps = _run_in_turn([*group for group in groups], rows, execute)
    else:
        steps = execute([*_by_window(group) for group in distinct], rows.file)
    for _ in steps:
        rows.read_new_rows()
        yield total - sum(map(len, missing()))
    for job in (*group for group in groups):
        for row in rows.of([job]):
            _note_files(job.scenario, row)


def _note_files(scenario: Scenario, row: Row) -> None:
    """Record the files of a worker's run in this process, which stores the scenario."""
    scenario._opened = row.opened or None  # rows of earlier formats have no such record
    if row.opened:
        note_opened(own_sources(scenario), row.opened)
    if row.written is not None:
        CodeFiles.of(scenario).note_output(row.written)


def _run_in_turn(jobs: Sequence[Job], rows: Rows, execute: Execute) -> Iterator[None]:
    """Run the missing jobs one at a time, because runs in real time would make each other late.

    Each begins at the time scale of its variant's last valid run. Only the model's clock ever changes that scale.
    """
    scales: dict[str, float] = {}
    for job in jobs:
        if job.key not in rows:
            scenario = at_time_scale(job.scenario, scales[job.variant]) if job.variant in scales else job.scenario
            yield from execute([[replace(job, scenario=scenario)]], rows.file)
            rows.read_new_rows()
        for row in rows.of([job]):
            if row.time_scale is not None and not row.is_late:
                scales[job.variant] = row.time_scale


def _by_window(jobs: Sequence[Job]) -> Iterable[list[Job]]:
    """Split a repetition into its windows, which share no network and can therefore run side by side."""
    found: dict[float | None, list[Job]] = {}
    for job in jobs:
        found.setdefault(job.scenario.at_s, []).append(job)
    return found.values()
