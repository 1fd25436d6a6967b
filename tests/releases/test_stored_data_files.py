"""The data files of what 1.10.0 and earlier stored are read as they were, and a refused one hides no result."""

import re
import shutil
import subprocess
import sys
from codecs import BOM_UTF32_BE

import pytest

from quorbit import Result, ScenarioError, load_scenario, make_scenario, simulate
from quorbit.emulate.emulation_result import EmulationResult
from quorbit.report.page.emulation_page import emulation_page
from quorbit.report.page.run_page import report_page
from quorbit.scenario.files.bundle_files import Portable
from quorbit.scenario.load import stored_scenario
from quorbit.scenario.merge.kept_input import INPUT_COMMENT
from tests.releases.folders import copy_upgraded, find

MATRIX = "RTT (µs),Zürich,Malmö\r\nZürich,0,20000\r\nMalmö,20000,0\r\n"
GUESSED = {
    "Windows-1252": lambda text: text.encode("cp1252"),
    "UTF-16 LE without a mark": lambda text: text.encode("utf-16-le"),
    "UTF-16 BE without a mark": lambda text: text.encode("utf-16-be"),
    "UTF-32 LE": lambda text: text.encode("utf-32"),
    "UTF-32 BE": lambda text: BOM_UTF32_BE + text.encode("utf-32-be"),
}


@pytest.fixture(autouse=True)
def _own_cache(tmp_path_factory, monkeypatch):
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path_factory.mktemp("cache")))


def in_first_format(portable):
    text = re.sub(r"(?m)^schema = .*\n", "", portable.text.partition(INPUT_COMMENT)[0])
    return portable._replace(text=text.replace("[mqtt]\n", "[mqtt]\ntime_scale = 1.0\n"))


def with_matrix(folder, content):
    """Bundle a scenario whose matrix has the bytes `content`, and whose `round_trips` has its default."""
    (folder / "delays.csv").write_text(MATRIX, encoding="utf-8")
    network = {"model": "matrix", "file": "delays.csv"}
    scenario = make_scenario({"committee": [{"on": "laboratory", "count": 2}], "network": network}, folder=folder)
    return Portable.of(scenario)._replace(files={"delays.csv": content})


def delays_of(scenario):
    matrix = scenario.network.matrix_reader(scenario.network.file)
    return matrix.labels, matrix.delay_ns[0, 1]


@pytest.mark.parametrize("encoding", GUESSED)
def test_a_guessed_encoding_is_converted_in_a_copy(tmp_path, encoding):
    content = GUESSED[encoding](MATRIX)
    file = in_first_format(with_matrix(tmp_path, content)).write(tmp_path / "run")
    for scenario in (stored_scenario(file), load_scenario(file), load_scenario(file, seed=7)):
        assert delays_of(scenario) == (("Zürich", "Malmö"), 10_000_000)
    assert load_scenario(file) == load_scenario(file)
    assert Portable.of(load_scenario(file)).files == {"delays.csv": MATRIX.encode()}
    assert {each.name: each.read_bytes() for each in file.parent.iterdir() if each != file} == {"delays.csv": content}


@pytest.mark.validate
def test_a_converted_file_has_the_same_path_in_another_process(tmp_path):
    file = in_first_format(with_matrix(tmp_path, MATRIX.encode("cp1252"))).write(tmp_path / "run")
    script = "import sys, quorbit; print(*quorbit.load_scenario(sys.argv[1]).files(), end='')"
    assert [subprocess.check_output([sys.executable, "-c", script, file], text=True)] == list(
        map(str, load_scenario(file).files())
    )


def test_a_file_is_converted_also_without_a_cache(tmp_path, monkeypatch):
    file = in_first_format(with_matrix(tmp_path, MATRIX.encode("cp1252"))).write(tmp_path / "run")
    monkeypatch.setenv("XDG_CACHE_HOME", str(file))
    assert delays_of(load_scenario(file)) == (("Zürich", "Malmö"), 10_000_000)


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_a_file_that_needs_no_conversion_is_read_in_place(tmp_path, encoding):
    file = in_first_format(with_matrix(tmp_path, MATRIX.encode(encoding))).write(tmp_path / "run")
    assert load_scenario(file).files() == [file.with_name("delays.csv")]


def test_only_the_stored_files_of_an_old_format_are_converted(tmp_path):
    portable = with_matrix(tmp_path, MATRIX.encode("cp1252"))
    new, old = portable.write(tmp_path / "new"), in_first_format(portable).write(tmp_path / "old")
    elsewhere = old.with_name("edited.toml")
    elsewhere.write_text(old.read_text().replace('"delays.csv"', '"../new/delays.csv"'))
    for file, keys in ((new, {}), (old, {"network.file": str(new.with_name("delays.csv"))}), (elsewhere, {})):
        with pytest.raises(ScenarioError, match="line 1 is not UTF-8"):
            load_scenario(file, set=keys)


def test_a_stored_matrix_that_states_no_kind_keeps_its_one_way_delays(tmp_path):
    file = in_first_format(with_matrix(tmp_path, b",a,b\na,0,20\nb,20,0\n")).write(tmp_path / "run")
    for scenario in (stored_scenario(file), load_scenario(file), load_scenario(file, seed=7)):
        assert delays_of(scenario) == (("a", "b"), 20_000_000)


@pytest.mark.validate
def test_each_key_that_names_a_file_is_converted(tmp_path):
    converted = 0
    for version in (file.parent for file in find("outcomes.json")):
        copy_upgraded(version, tmp_path / version.name)
    for number, original in enumerate(sorted(tmp_path.glob("*/scenarios/*.toml"))):
        scenario = load_scenario(original)
        texts = {file.name: file.read_text(encoding="utf-8-sig") for file in scenario.files()}
        if texts:
            files = {name: text.encode("utf-32") for name, text in texts.items()}
            file = in_first_format(Portable.of(scenario))._replace(files=files).write(tmp_path / f"run{number}")
            found = {each.name: each.read_text(encoding="utf-8") for each in stored_scenario(file).files()}
            assert found == texts, original
            converted += len(texts)
    assert converted > 10


@pytest.mark.validate
@pytest.mark.parametrize("name", ["run_with_clients", "study"])
def test_an_old_run_and_a_first_run_of_a_study_repeat_from_converted_files(unpacked, tmp_path, name):
    folder = shutil.copytree(unpacked(f"1.6.0/stored/{name}"), tmp_path / name)
    file, (trace,) = min(folder.rglob("*.toml")), folder.rglob("*.csv")
    digest = simulate(load_scenario(file)).digest
    trace.write_bytes(f"# Zürich\n{trace.read_text()}".encode("cp1252"))
    assert simulate(stored_scenario(file)).digest == simulate(load_scenario(file)).digest == digest


def with_terrestrial(stored, folder, content):
    shutil.copytree(stored, folder)
    file = folder / "scenario.toml"
    file.write_text(re.sub(r"(?m)^terrestrial = .*", 'terrestrial = "rtt.csv"', file.read_text()))
    if content is not None:
        (folder / "rtt.csv").write_bytes(content)
    return folder


UNREADABLE = [(b"RTT (cs),a,b\na,0,2\nb,2,0\n", "whose unit is not understood"), (None, "No such file")]


@pytest.mark.validate
@pytest.mark.parametrize(("content", "why"), UNREADABLE)
def test_the_page_of_a_run_says_which_table_cannot_be_read(unpacked, tmp_path, content, why):
    folder = with_terrestrial(unpacked("0.1.0/stored/run"), tmp_path / "run", content)
    assert re.search(f"This page is not complete: .*rtt.csv:1: .*{why}", report_page(Result.read(folder), folder))


@pytest.mark.validate
@pytest.mark.parametrize(("content", "why"), [*UNREADABLE, (MATRIX.encode("cp1252"), None)])
def test_the_page_of_an_emulation_has_its_globe_or_says_why_not(unpacked, tmp_path, content, why):
    folder = with_terrestrial(unpacked("1.10.0/stored/emulation"), tmp_path / "emulation", content)
    page = emulation_page(EmulationResult.read(folder), folder)
    assert ("<iframe" in page) == (why is None)
    assert why is None or why in page


@pytest.mark.validate
def test_the_network_of_a_run_is_rebuilt_without_its_trace(unpacked, tmp_path):
    folder = shutil.copytree(unpacked("0.1.0/stored/run"), tmp_path / "run")
    (folder / "submitted.csv").write_text("date\n26-03-04 10:07:00\n")
    result = Result.read(folder)
    assert result.sky.constellation is not None
    assert "<iframe" in report_page(result, folder)
