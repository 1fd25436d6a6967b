"""An earlier release reads all that today's code stores, or refuses it as a later release's.

If this fails, raise the number of that `StoredFormat`, as `README.md` says.
"""

import json
import shutil
import subprocess
import tomllib
from copy import replace

import pytest
from pyarrow import parquet

from benchmarks.trees import WORKING
from quorbit import load_scenario
from quorbit.emulate.emulation_result import EmulationResult
from tests.releases.folders import COMMITS, RELEASES, list_versions

VERSIONS = list_versions()
EARLIER = VERSIONS[VERSIONS.index("1.1.0") : -1]
ETHEREUM = "ethereum --set committee.producers.count=4 duration_s=250 consensus.parameters.slots_per_epoch=4"
SWEEP = "--vary consensus.delta_ms=4000,5000 --repeat 1 --workers 1"
CRASH = '{kind="crash",target="replica/1",window_s=[1]}'
COMMANDS = {
    "run_of_preset": f"run {ETHEREUM}",
    "run_on_satellites": "run smoke --cross-check",
    "run_with_fault": f"run smoke --cross-check --set duration_s=2 fault=[{CRASH}]",
    "run_in_blocks": "run smoke --set duration_blocks=2 duration_s=9 consensus.first_leader=0",
    "study_of_windows": f"sweep smoke {SWEEP} --over leader --set duration_blocks=2 at_s=100",
    "study_of_preset": f"sweep {ETHEREUM} {SWEEP}",
    "study_of_uplinks": f"sweep {ETHEREUM} {SWEEP} --metric network.uplink_utilisation",
    "study_on_satellites": f"sweep smoke {SWEEP}",
}
"""Commands that together store every optional part of a format."""

pytestmark = pytest.mark.validate


@pytest.fixture(scope="module")
def stored(tmp_path_factory, unpacked):
    """A folder of what today's code stores."""
    folder = tmp_path_factory.mktemp("stored")
    for name, command in COMMANDS.items():
        WORKING.python("-m", "quorbit", *command.split(), "--out", name, folder=folder)
    # A release reads a study's cached runs separately from its findings.
    for file in sorted(folder.glob("*/runs.jsonl")):
        rows = folder / f"rows_of_{file.parent.name}"
        rows.mkdir()
        shutil.copy(file, rows)
    # A new emulation would need network namespaces.
    emulation = EmulationResult.read(unpacked("0.2.0/stored/emulation"))
    replace(emulation, scenario=load_scenario("cosmos_hub")).write(folder / "emulation")
    return folder


def content_of(file):
    match file.suffix:
        case ".json":
            return json.loads(file.read_bytes())
        case ".jsonl":
            return [json.loads(line) for line in file.read_bytes().split(b"\n") if line]
        case ".toml":
            return tomllib.loads(file.read_text(encoding="utf-8"))
        case ".parquet":
            return dict.fromkeys(parquet.read_schema(file).names, "a column")
    return None


def lost_keys(written, read, path):
    """Yield the paths of the values in `written` that `read` lacks or has changed."""
    if isinstance(written, dict) and isinstance(read, dict):
        for key in written.keys() - {"schema", "quorbit"}:
            yield from lost_keys(written[key], read.get(key), f"{path}.{key}")
    elif isinstance(written, list) and isinstance(read, list) and len(written) == len(read):
        for one, other in zip(written, read, strict=True):
            yield from lost_keys(one, other, path)
    elif written != read:
        yield path


def losses(folder, copy):
    """Return what a folder's copy lacks. The hidden list of files is no part of the result."""
    files = [folder / "study.json"] if (folder / "study.json").exists() else folder.glob("[!.]*")
    lost = set()
    for file in files:
        again = copy / file.name
        lost.update(lost_keys(content_of(file), content_of(again) if again.exists() else None, file.name))
    return sorted(lost)


def misread(tree, stored, copies):
    """Return the folders in `stored` that `tree` neither reads whole nor refuses as later, with the reasons."""
    printed, _ = tree.python(str(RELEASES / "open_stored.py"), str(stored), str(copies))
    outcomes = json.loads(printed.splitlines()[-1])
    found = {
        name: losses(stored / name, copies / name) if outcome == "read" else [outcome]
        for name, outcome in outcomes.items()
        if outcome != "later"
    }
    return {name: wrong for name, wrong in found.items() if wrong}


@pytest.fixture(
    scope="module",
    params=[None, *(pytest.param(COMMITS[version], marks=pytest.mark.full) for version in EARLIER)],
    ids=["last", *EARLIER],
)
def earlier(request, release):
    return release(request.param)


def test_an_earlier_release_reads_everything_or_says_that_it_is_too_old(earlier, stored, tmp_path):
    assert misread(earlier, stored, tmp_path) == {}


def test_an_earlier_release_overwrites_no_study_that_it_cannot_read(earlier, stored, tmp_path):
    shutil.copytree(stored / "study_of_preset", tmp_path / "study")
    before = (tmp_path / "study/study.json").read_bytes()
    try:
        earlier.python("-m", "quorbit", "sweep", "smoke", *SWEEP.split(), "--out", "study", folder=tmp_path)
    except subprocess.CalledProcessError as error:
        refusal, kept = error.stderr, tmp_path / "study"
    else:  # it keeps a copy of another study that it can read
        refusal, kept = "", next(tmp_path.glob("study/earlier-*"))
    assert not refusal or "update Quorbit" in " ".join(refusal.split())
    assert (kept / "study.json").read_bytes() == before


def test_additions_under_the_same_number_are_found(stored, tmp_path):
    """Today's code stands for the earlier release here, and the edits for the next one."""
    later = shutil.copytree(stored, tmp_path / "later")
    edits = {
        "run_of_preset/scenario.toml": ("[real_chain]", "[new_table]\nkey = 1\n[real_chain]\nnew_key = 1"),
        "run_on_satellites/result.json": ('"engine": {', '"engine": {"new_key": 1,'),
        "emulation/scenario.toml": ("[real_chain]", "[real_chain]\nnew_key = 1"),
        "study_of_preset/study.json": ("running.finality_ms.p50", "running.new_metric"),
        "rows_of_study_of_preset/runs.jsonl": ('"ok":', '"new_key":1,"ok":'),
    }
    for name, (old, new) in edits.items():
        (later / name).write_text((later / name).read_text(encoding="utf-8").replace(old, new), encoding="utf-8")
    found = misread(WORKING, later, tmp_path / "copies")
    assert found.pop("study_of_preset")
    assert found == {
        "run_of_preset": ["scenario.toml.input", "scenario.toml.new_table", "scenario.toml.real_chain.new_key"],
        "run_on_satellites": ["result.json.engine.new_key"],
        "emulation": ["scenario.toml.input", "scenario.toml.real_chain.new_key"],
        "rows_of_study_of_preset": ["runs.jsonl.new_key"],
    }
