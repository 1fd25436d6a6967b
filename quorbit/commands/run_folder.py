"""Names the folders of runs, maintains `runs/latest`, and reads stored runs, emulations and studies for commands."""

import os
import sys
from collections.abc import Iterable
from contextlib import chdir, suppress
from hashlib import blake2b
from importlib import import_module
from itertools import chain
from pathlib import Path
from tempfile import mkdtemp
from typing import Final

import typer

from quorbit.commands.terminal import check_writable, report_write_errors, warn
from quorbit.escaping import command_line
lazy from quorbit.emulate.emulation_result import EMULATION_FILE, EmulationResult
lazy from quorbit.report.replay import same_run
lazy from quorbit.result.model import FILES, Result
lazy from quorbit.result.output_folder import check_output_file
lazy from quorbit.scenario import Scenario
lazy from quorbit.scenario.files.bundle_files import SCENARIO_FILE, input_files
lazy from quorbit.scenario.models import values_toml
lazy from quorbit.study.findings import Findings
lazy from quorbit.study.metrics.metric import split_metrics
lazy from quorbit.study.output.stored_study import STUDY_FILE, read_stored_study
lazy from quorbit.study.study_result import reanalyse_stored

RUNS: Final = Path("runs")
LATEST: Final = "latest"
"""The name of the link in `RUNS` to the last run."""
STUDIES: Final = Path("studies")
LATEST_RUN: Final = RUNS / LATEST


def run_folder(name: str, scenario: Scenario, bus: str) -> Path:
    """Return a run's default folder, `runs/NAME-seedN-HASH`, where eight digits of HASH identify the inputs."""
    # The hash covers the resolved scenario, the files that it refers to, the code that it names, and the bus.
    contents = [file.read_bytes() for file in input_files(scenario)]
    digest = blake2b(digest_size=4)
    for part in (bus.encode(), values_toml(scenario).encode(), *contents):
        digest.update(blake2b(part).digest())
    return RUNS / f"{name}-seed{scenario.seed}-{digest.hexdigest()}"


def check_run_folder(folder: Path, scenario: Scenario) -> None:
    """Raise BadParameter if a run of `scenario` cannot be stored in `folder`."""
    check_writable(folder, "--out")
    with report_write_errors(folder, "--out"):
        FILES.check_folder(folder, scenario)


def store_run(result: Result, folder: Path) -> None:
    """Write a finished run. If a file of the user's has come in its way since it began, write it into a subfolder.

    Raises BadParameter in that case too, so that no script reads the folder as this run's.
    """
    with report_write_errors(folder, "--out"):
        try:
            result.write(folder)
        except FileExistsError as error:
            result.write(aside := Path(mkdtemp(prefix="run-", dir=folder)))
            where = f"this run is in {folder / aside.name}"
            raise typer.BadParameter(f"{where}, because {error.strerror}", param_hint="--out") from None


def warn_if_not_repeated(file: Path, result: Result) -> None:
    """Warn if `file` is the scenario of a stored run, and has now given another `result`."""
    if file.name != SCENARIO_FILE or not result.scenario._sources.is_stored or result.engine.in_real_time:
        return
    with suppress(OSError, ValueError):  # a damaged run may be recreated in this way
        stored = Result.read(file.parent)
        if not stored.engine.in_real_time and not same_run(stored, result):
            digests = f"its digest is {result.digest[:16]}, and the stored one is {stored.digest[:16]}"
            why = "Quorbit has changed since, a stored file was edited, or the protocol is not deterministic"
            warn([f"this is not the run that was stored in {file.parent}: {digests}; {why}"])


def check_output(file: Path | None, option: str, inputs: Iterable[Path] = ()) -> None:
    """Raise BadParameter if a page, figure or export may not replace the `file` that `option` names."""
    if file is not None:
        with report_write_errors(file, option):
            check_output_file(file, inputs)


def link_latest(folder: Path) -> None:
    """Point the symbolic link `latest`, in the parent of `folder`, at `folder`.

    If links cannot be created, as for most Windows users, `latest` is a text file with the folder's name.
    """
    latest, fresh = folder.with_name(LATEST), folder.with_name(f".{LATEST}-{os.getpid()}")
    try:
        try:
            fresh.symlink_to(folder.name, target_is_directory=True)
        except OSError, NotImplementedError:
            fresh.write_text(folder.name, encoding="utf-8")
        if sys.platform == "win32" and latest.is_symlink():  # Windows cannot replace a link to a folder
            latest.unlink()
        fresh.replace(latest)
    except OSError:  # remove the link rather than leave it pointing at an older run
        fresh.unlink(missing_ok=True)
        if latest.is_symlink():
            latest.unlink()


def resolve_run_folder(folder: Path) -> Path:
    """Return the run folder for a RUN argument: the folder, a link such as `runs/latest`, or a file in it."""
    if folder.name == LATEST and folder.is_file():
        with suppress(OSError, ValueError):
            return folder.with_name(folder.read_text(encoding="utf-8").strip())
    place = folder.parent if folder.is_file() else folder
    return Path(os.path.relpath(place.resolve())) if place.is_symlink() else place


def tell_newer_study(run: Path, command: str) -> None:
    """Say on stderr which run is meant if `run` is the default, `runs/latest`, and a study is newer than that run."""
    folder = resolve_run_folder(run)
    files = filter(Path.is_file, chain(folder.glob("*.json"), STUDIES.glob(f"*/{STUDY_FILE}")))
    if run == LATEST_RUN and (newest := max(files, key=os.path.getmtime, default=run)).name == STUDY_FILE:
        taken = f"takes the last run, {folder}; " if folder.is_dir() else ""
        print(f"{taken}for the latest study: {command_line('quorbit', command, newest.parent)}", file=sys.stderr)


def read_run(folder: Path) -> Result:
    """Read the stored run that a RUN argument refers to. Raises BadParameter if there is no readable run."""
    place = resolve_run_folder(folder)
    try:
        return Result.read(place)
    except ValueError as error:
        raise typer.BadParameter(str(error), param_hint="RUN") from None
    except OSError as error:
        if (place / EMULATION_FILE).is_file():
            report = command_line("quorbit", "report", folder)
            emulation = f"{folder}: this is an emulation; see {report} and {place / 'logs'}"
            raise typer.BadParameter(emulation, param_hint="RUN") from None
        why = f"cannot be read: {error.strerror}" if (place / "result.json").exists() else "holds no run"
        hint = "; quorbit run SCENARIO makes one" if folder == LATEST_RUN else _nearby_runs()
        if (place / "scenario.toml").is_file() and not (place / "result.json").exists():
            hint = f"; {command_line('quorbit', 'run', folder / 'scenario.toml')} makes one"
        raise typer.BadParameter(f"{folder}: {why}{hint}", param_hint="RUN") from error


def import_matplotlib() -> None:
    """Import matplotlib, ignoring any `matplotlibrc` file in the working directory.

    Matplotlib evaluates expressions in that file, and the directory may be an untrusted run folder. Quorbit's figures
    do not need the file's settings.
    """
    if os.path.exists("matplotlibrc"):
        with chdir(Path(__file__).parent):
            import_module("quorbit.report.figures.canvas")


def read_emulation_in(folder: Path) -> EmulationResult | None:
    """Read the emulation in a folder, or return None if it has none. Raises BadParameter if it is unreadable."""
    if not (folder / EMULATION_FILE).is_file():
        return None
    try:
        return EmulationResult.read(folder)
    except ValueError as error:
        raise typer.BadParameter(str(error), param_hint="RUN") from None
    except OSError as error:
        raise typer.BadParameter(f"{folder}: cannot be read: {error.strerror}", param_hint="RUN") from None


def read_study_in(folder: Path) -> Findings | None:
    """Read the findings of the study in a folder, or return None if the folder has no study.

    Raises BadParameter if the study is corrupt, unfinished, or was written by a later release.
    """
    try:
        study = read_stored_study(folder)
    except ValueError as error:
        raise typer.BadParameter(str(error), param_hint="STUDY") from error
    others = (folder / name for name in ("result.json", "emulation.json"))
    if study is None and (folder / "runs.jsonl").is_file() and not any(file.is_file() for file in others):
        why = f"{folder}: has runs of a study that is unfinished; the same quorbit sweep with --resume finishes it"
        raise typer.BadParameter(why, param_hint="STUDY")
    return study


def select_in_study(folder: Path, study: Findings, metrics: str | None, x: str | None = None) -> Findings:
    """Reanalyse a stored study with the metrics from `--metric` and the x-axis from `--x`.

    Raises BadParameter if a key is unknown or the study's stored runs are missing.
    """
    try:
        return reanalyse_stored(folder, study, split_metrics(metrics or ""), x or "")
    except ValueError as error:
        raise typer.BadParameter(str(error)) from None


def _nearby_runs() -> str:
    """Return a clause for an error message that names the three newest runs, or "" if there are none."""
    found = sorted(RUNS.glob("*/result.json"), key=lambda file: file.stat().st_mtime, reverse=True)
    names = [str(file.parent) for file in found if file.parent.name != LATEST]
    return f"; there are {', '.join(names[:3])}" if names else ""
