"""Deep nesting and huge numbers, in any file or on the command line, end in a sentence and exit code 2."""

import pytest

from quorbit.cli import main
from quorbit.scenario.files import data_files

LABORATORY = '[[committee]]\non = "laboratory"\ncount = 2\n'
MATRIX = LABORATORY + '[network]\nmodel = "matrix"\nfile = "data"\n'
REGIONS = LABORATORY + 'region = "A"\n[network]\nmodel = "internet"\nregions_file = "data"\n'
STATIONS = 'ground_stations = "data"\n[[committee]]\non = "terrestrial"\n'
ELEMENTS = '[[committee]]\non = "s1"\n[[shell]]\npattern = "elements"\nfile = "data"\n'
STUDY = '[study]\nscenario = "smoke"\n'
OMM = (
    '{"EPOCH": "2020-01-01T00:00:00", "MEAN_MOTION": 15, "ECCENTRICITY": 0, "INCLINATION": 50, "RA_OF_ASC_NODE": 0,'
    ' "ARG_OF_PERICENTER": 0, "MEAN_ANOMALY": 0}'
)
DEEP, LONG = "nested more than 64 levels deep", "a number of more than 308 digits"


def nested(depth):
    return "[" * depth + "]" * depth


CASES = {
    "element sets": ("run", ELEMENTS, nested(50_000), DEEP),
    "element sets in XML": ("run", ELEMENTS, "<a>" * 5000 + "</a>" * 5000, "holds no element set"),
    "mean motion": ("run", ELEMENTS, OMM.replace("15", "9" * 400), LONG),
    "epoch": ("run", ELEMENTS, OMM.replace("2020-01-01T00:00:00", "0001-01-01T00:00:00+01:00"), "where EPOCH should"),
    "stations": ("run", STATIONS, nested(50_000), DEEP),
    "a property": ("run", STATIONS, f'[{{"name": {nested(500)}}}]', DEEP),
    "latitude": ("run", STATIONS, f"name,lat,lon\na,{'9' * 5000},0\n", "between -90 and 90"),
    "a cell": ("run", STATIONS, f"name,lat,lon\n{'a' * 200_000},0,0\n", "cannot be read as CSV"),
    "delay": ("run", MATRIX, ",a,b\na,0,1e300\nb,1,0\n", "less than 1e+12"),
    "delay in JSON": ("run", MATRIX, '{"a": {"b": 1e999}, "b": {"a": 1}}', "must be a number of ms"),
    "bit rate": ("run", REGIONS, "region,up_mbps,down_mbps,A\nA,1e-320,1,12\n", "at least 1e-06"),
    "latency": ("run", REGIONS, "region,up_mbps,down_mbps,A\nA,1,1,1e300\n", "less than 1e+12"),
    "arrays": ("run", f"title = {nested(200)}", "", DEEP),
    "dotted key": ("run", "a." * 50_000 + "a = 1", "", DEEP),
    "table header": ("run", f"[{'a.' * 2000}a]", "", DEEP),
    "inline key": ("run", f"title = {{{'a.' * 2000}a = 1}}", "", DEEP),
    "hexadecimal": ("run", f"seed = 0x{'f' * 5000}", "", LONG),
    "study": ("sweep", f"{STUDY}set = {nested(5000)}", "", DEEP),
    "number in a study": ("sweep", f"{STUDY}repetitions = {'9' * 5000}", "", LONG),
}


@pytest.mark.parametrize("case", CASES)
def test_files(tmp_path, capsys, case):
    command, scenario, data, why = CASES[case]
    (tmp_path / "s.toml").write_text(scenario)
    (tmp_path / "data").write_text(data)
    assert main([command, str(tmp_path / "s.toml"), "--out", str(tmp_path / "out")]) == 2
    assert why in " ".join(capsys.readouterr().err.split())


def test_a_table_with_more_labels_than_a_matrix_can_have(tmp_path, monkeypatch):
    monkeypatch.setattr(data_files, "MAX_LABELS", 3)
    (tmp_path / "data").write_text("from,to,rtt\na,b,1\nc,d,1\n")
    with pytest.raises(data_files.TableError, match="has 4 different names; at most 3"):
        data_files.read_delays(tmp_path / "data")


SETTINGS = {
    "arrays": (f"title={nested(200)}", DEEP),
    "more arrays": (f"title={nested(5000)}", DEEP),
    "key": ("a." * 2000 + "a=1", "a key of more than 64 parts"),
    "hexadecimal": (f"duration_s=[0x{'f' * 5000}]", LONG),
    "decimal": (f"duration_s={'9' * 400}", "must be a number"),
}


@pytest.mark.parametrize("case", SETTINGS)
def test_settings(capsys, case):
    setting, why = SETTINGS[case]
    assert main(["bound", "smoke", "--set", setting]) == 2
    assert why in " ".join(capsys.readouterr().err.split())


@pytest.mark.parametrize("values", ["1..inf", "nan..2", "1..1e999999999", "0..1:1e-999999"])
def test_ranges(tmp_path, capsys, values):
    assert main(["sweep", "smoke", "--vary", f"duration_s={values}", "--out", str(tmp_path / "out")]) == 2
    assert "finite numbers" in " ".join(capsys.readouterr().err.split())
