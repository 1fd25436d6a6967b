"""Element sets as they are published and saved: the content decides the form, and each gives the same satellites."""

import csv
import io
import json
import re
from datetime import UTC, datetime
from pathlib import Path

import pytest

from quorbit.network.space.element_set import epoch_of
from quorbit.network.space.elements import FORMS, read_elements

TLE = """\
0 ISS (ZARYA)
1 25544U 98067A   08264.51782528 -.00002182  00000-0 -11606-4 0  2927
2 25544  51.6416 247.4627 0006703 130.5360 325.0288 15.72125391563537
0 VANGUARD 1
1 00005U 58002B   00179.78495062  .00000023  00000-0  28098-4 0  4753
2 00005  34.2682 348.7242 1859667 331.7664  19.3264 10.82419157413667
"""
ISS = {
    "OBJECT_NAME": "ISS (ZARYA)", "OBJECT_ID": "1998-067A", "CENTER_NAME": "EARTH", "REF_FRAME": "TEME",
    "TIME_SYSTEM": "UTC", "MEAN_ELEMENT_THEORY": "SGP4", "EPOCH": "2008-09-20T12:25:40.104192",
    "MEAN_MOTION": 15.72125391, "ECCENTRICITY": 0.0006703, "INCLINATION": 51.6416, "RA_OF_ASC_NODE": 247.4627,
    "ARG_OF_PERICENTER": 130.536, "MEAN_ANOMALY": 325.0288, "EPHEMERIS_TYPE": 0, "CLASSIFICATION_TYPE": "U",
    "NORAD_CAT_ID": 25544, "ELEMENT_SET_NO": 292, "REV_AT_EPOCH": 56353, "BSTAR": -1.1606e-05,
    "MEAN_MOTION_DOT": -2.182e-05, "MEAN_MOTION_DDOT": 0,
}  # fmt: skip
VANGUARD = ISS | {
    "OBJECT_NAME": "VANGUARD 1", "OBJECT_ID": "1958-002B", "EPOCH": "2000-06-27T18:50:19.731968",
    "MEAN_MOTION": 10.82419157, "ECCENTRICITY": 0.1859667, "INCLINATION": 34.2682, "RA_OF_ASC_NODE": 348.7242,
    "ARG_OF_PERICENTER": 331.7664, "MEAN_ANOMALY": 19.3264, "NORAD_CAT_ID": 5, "BSTAR": 2.8098e-05,
}  # fmt: skip
BOTH = (ISS, VANGUARD)
MICROSECONDS = "EPOCH_MICROSECONDS"
ORBIT = ("EPOCH", "MEAN_MOTION", "ECCENTRICITY", "INCLINATION", "RA_OF_ASC_NODE", "ARG_OF_PERICENTER", "MEAN_ANOMALY")
EXTRA = ("EPHEMERIS_TYPE", "CLASSIFICATION_TYPE", "NORAD_CAT_ID", "ELEMENT_SET_NO", "REV_AT_EPOCH", "BSTAR")


def as_json(records):
    return json.dumps(records, indent=1)


def as_csv(records, delimiter=","):
    text = io.StringIO()
    table = csv.DictWriter(text, list(ISS), delimiter=delimiter)
    table.writeheader()
    table.writerows(records)
    return text.getvalue()


def as_kvn(records):
    units = {"MEAN_MOTION": " [rev/day]", "INCLINATION": " [deg]"}
    return "".join(
        "CCSDS_OMM_VERS = 2.0\nCOMMENT mean = elements\nCREATION_DATE = 2008-265T00:00:00\n\n"
        + "".join(f"{key:18}= {value}{units.get(key, '')}\n" for key, value in record.items())
        for record in records
    )


def as_xml(records, begin="<ndm>"):
    def fields(record, keys):
        return "".join(f"<{key}>{record[key] or ''}</{key}>" for key in keys if key in record)

    messages = (
        f"<omm id='CCSDS_OMM_VERS' version='2.0'><header><COMMENT/></header><body><segment><metadata>"
        f"{fields(record, list(ISS)[:6])}</metadata><data><meanElements><COMMENT>a</COMMENT>{fields(record, ORBIT)}"
        f"</meanElements><tleParameters>{fields(record, EXTRA)}</tleParameters></data></segment></body></omm>"
        for record in records
    )
    return f"<?xml version='1.0' encoding='UTF-8'?>\n{begin}{''.join(messages)}</ndm>"


def as_a_page_of_results(records):
    return as_json({"count": len(records), "next": None, "results": records})


def as_satnogs(_):
    lines = TLE.splitlines()
    return as_json([
        {"tle0": name, "tle1": first, "tle2": second, "tle_source": "Space-Track.org", "norad_cat_id": 1, "updated": ""}
        for name, first, second in zip(lines[::3], lines[1::3], lines[2::3], strict=True)
    ])  # fmt: skip


def read(folder, text, name="gp.php"):
    (folder / name).write_text(text)
    return read_elements(folder / name)


def refusals(folder, text):
    with pytest.raises(ValueError) as caught:  # noqa: PT011 - the whole text is compared
        read(folder, text)
    return str(caught.value).replace(str(folder / "gp.php"), "FILE").splitlines()


def position_km(model):
    """Where SGP4 has it a tenth of a day after its epoch."""
    error, place_km, _ = model.sgp4(model.jdsatepoch, model.jdsatepochF + 0.1)
    assert error == 0
    return pytest.approx(place_km, abs=1e-3)


@pytest.mark.parametrize("name", ["gp.php", "elements.tle", "elements.csv", "elements.json"])
@pytest.mark.parametrize("write", [as_json, as_csv, as_kvn, as_xml, as_satnogs, as_a_page_of_results])
def test_the_content_decides_the_form(tmp_path, write, name):
    right = read(tmp_path, TLE, "right.txt")
    found = read(tmp_path, write(BOTH), name)
    assert found.names == right.names == ("25544", "5")
    assert [model.sgp4(model.jdsatepoch, model.jdsatepochF + 0.1)[1] for model in found.models] == [
        position_km(model) for model in right.models
    ]
    assert found.warnings == ()


@pytest.mark.parametrize(
    "text",
    [
        "\n\n".join(TLE.splitlines()),
        "\n".join(f"  {line} " for line in TLE.splitlines()),
        "\n".join(f'"{line}",,' for line in TLE.splitlines()),
        "\n".join(f"{line}  0.0 1440.0 # good" for line in TLE.splitlines()),
        TLE.replace("0 ISS (ZARYA)\n", "DEBRIS, 1 OF 2\n"),
        "name;line1;line2\n" + re.sub(r"\n([12] )", r';"\1', TLE),
    ],
    ids=["empty lines", "indented", "from a spreadsheet", "with remarks", "a name with numbers", "a table"],
)
def test_tle_with_something_around_its_lines(tmp_path, text):
    assert read(tmp_path, text).names == ("25544", "5")


@pytest.mark.parametrize(
    "text",
    [
        "",
        "just a name\n",
        "null",
        "CCSDS_OEM_VERS = 2.0\nOBJECT_NAME = ISS\n2008-09-20T12:25:40 1 2 3 4 5 6\n",
        "<ndm><oem><body><segment><data><X>1</X></data></segment></body></oem></ndm>",
        "[]",
        "name,latitude_deg,longitude_deg\noslo,60,10\n",
    ],
)
def test_what_is_none_is_refused_with_what_is_read(tmp_path, text):
    assert refusals(tmp_path, text) == [f"FILE: holds no element set; what is read is {FORMS}"]


def test_a_download_that_went_wrong(tmp_path):
    (refusal,) = refusals(tmp_path, "<!DOCTYPE html><html><br></html>")
    assert refusal == "FILE: is a web page; if it shows element sets, save the page as text, not as HTML"


@pytest.mark.parametrize(
    "epoch",
    [
        "2008-264T12:25:40.104192",
        "2008-09-20 12:25:40.104192",
        "2008/09/20 12:25:40.104192",
        "2008-09-20T12:25:40.104192Z",
        "2008-09-20T12:25:40.104192+00:00",
        "2008-09-20T14:25:40.104192+02:00",
        "2008-09-20T12:25:40.104192000",
        "2008-09-20T12:25:40,104192",
        " 2008-09-20T12:25:40.104192 ",
    ],
)
def test_epochs(tmp_path, epoch):
    (model,) = read(tmp_path, as_json([ISS | {"EPOCH": epoch}])).models
    assert abs((epoch_of(model) - datetime(2008, 9, 20, 12, 25, 40, 104192, tzinfo=UTC)).total_seconds()) < 1e-4


@pytest.mark.parametrize(
    "epoch", ["20/09/2008 12:25", "2008-09-20", "2008-09-20T12:25", "2008-367T12:25:40", "2008-13-01T12:25:40"]
)
def test_epochs_that_say_too_little(tmp_path, epoch):
    """A spreadsheet that shows minutes saves minutes: in half of one a satellite flies 220 km."""
    assert refusals(tmp_path, as_json([ISS | {"EPOCH": epoch}])) == [
        f"FILE:record 1: has {epoch!r} where EPOCH should be a time in UTC, such as 2022-09-14T13:35:34.200383"
    ]


@pytest.mark.parametrize("write", [as_json, as_csv, as_kvn, as_xml])
def test_optional_fields_are_optional(tmp_path, write):
    bare = {key: ISS[key] for key in (*ORBIT, "NORAD_CAT_ID", "BSTAR")}
    empty = dict.fromkeys(ISS, None if write is as_json else "") | bare
    assert read(tmp_path, write([bare])).names == ("25544",)
    assert read(tmp_path, write([empty]), "empty").names == ("25544",)


@pytest.mark.parametrize("write", [as_json, as_csv, as_xml])
def test_an_empty_record_costs_itself(tmp_path, write):
    planned = dict.fromkeys(ISS, None if write is as_json else "") | {"OBJECT_NAME": "PLANNED-1"}
    found = read(tmp_path, write([ISS, planned, VANGUARD]))
    assert found.names == ("25544", "5")
    assert [said.replace(str(tmp_path / "gp.php"), "FILE") for said in found.warnings] == [
        f"FILE:{'3' if write is as_csv else 'record 2'}: holds no orbit of PLANNED-1, and is left out"
    ]


@pytest.mark.parametrize("write", [as_json, lambda records: as_csv(records).replace("ELEMENT_SET_NO", MICROSECONDS)])
def test_epochs_in_two_fields(tmp_path, write):
    """As in Space-Track's older files: without the second one, a satellite is up to 7 km off."""
    parts = {"EPOCH": "2008-09-20 12:25:40", MICROSECONDS: "4192", "ELEMENT_SET_NO": "4192"}
    record = ISS | parts if write is as_json else ISS | {key: parts[key] for key in ("EPOCH", "ELEMENT_SET_NO")}
    (model,) = read(tmp_path, write([record])).models
    assert abs((epoch_of(model) - datetime(2008, 9, 20, 12, 25, 40, 4192, tzinfo=UTC)).total_seconds()) < 1e-4


def test_a_set_without_drag(tmp_path):
    found = read(tmp_path, as_json([ISS | {"BSTAR": None}] * 7))
    assert len(found.models) == 7
    assert len(found.warnings) == 6
    assert found.warnings[0].endswith("gp.php:record 1: has no BSTAR, and is propagated without drag")


def test_what_sgp4_takes_no_notice_of_may_be_anything(tmp_path):
    odd = {"REV_AT_EPOCH": "56,353", "ELEMENT_SET_NO": "new", "MEAN_MOTION_DOT": "#N/A", "CLASSIFICATION_TYPE": 7}
    assert read(tmp_path, as_json([ISS | odd])).names == ("25544",)


def test_numbers_as_a_program_for_tables_writes_them(tmp_path):
    whole = ("NORAD_CAT_ID", "EPHEMERIS_TYPE", "ELEMENT_SET_NO", "REV_AT_EPOCH")
    fractions = {key: f"{ISS[key]}.0" for key in whole}
    assert read(tmp_path, as_csv([ISS | fractions])).names == ("25544",)


@pytest.mark.parametrize(
    ("fields", "what"),
    [
        ({"TIME_SYSTEM": "GPS"}, "has TIME_SYSTEM = GPS, where only UTC is supported"),
        ({"REF_FRAME": "GCRF"}, "has REF_FRAME = GCRF, where only TEME is supported"),
        ({"CENTER_NAME": "MOON"}, "has CENTER_NAME = MOON, where only EARTH is supported"),
        ({"MEAN_ELEMENT_THEORY": "DSST"}, "has MEAN_ELEMENT_THEORY = DSST, where only SGP4 is supported"),
        ({"EPHEMERIS_TYPE": 4}, "has the ephemeris type 4, which is SGP4-XP: such elements cannot be used with SGP4"),
    ],
)
@pytest.mark.parametrize("write", [as_json, as_kvn, as_xml])
def test_what_would_be_flown_wrongly_is_refused(tmp_path, write, fields, what):
    assert refusals(tmp_path, write([ISS, VANGUARD | fields])) == [f"FILE:record 2: {what}"]


def test_the_theory_of_a_tle(tmp_path):
    other = TLE.replace("-11606-4 0  2927", "-11606-4 4  2921")
    assert refusals(tmp_path, other) == [
        "FILE:2: has the ephemeris type 4, which is SGP4-XP: such elements cannot be used with SGP4"
    ]


@pytest.mark.parametrize("write", [as_json, as_csv, as_kvn, as_xml, lambda _: TLE])
@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
def test_files_from_windows(tmp_path, write, encoding):
    file = tmp_path / "saved.txt"
    file.write_bytes(write(BOTH).replace("\n", "\r\n").encode(encoding))
    assert read_elements(file).names == ("25544", "5")


@pytest.mark.parametrize(
    "text",
    [
        as_csv(BOTH, ";"),
        re.sub(r"(\d)\.(\d)", r"\1,\2", as_csv(BOTH, ";")),
        as_csv(BOTH, "\t"),
        "Element sets of today\n\n" + as_csv(BOTH),
        as_csv(BOTH).replace("_", " ").replace("MEAN MOTION,", "Mean motion,"),
    ],
    ids=["semicolons", "decimal commas", "tabs", "a title", "blanks in names"],
)
def test_tables_as_spreadsheets_save_them(tmp_path, text):
    found, right = read(tmp_path, text), read(tmp_path, TLE, "right.txt")
    assert found.names == right.names
    assert [model.sgp4(model.jdsatepoch, model.jdsatepochF + 0.1)[1] for model in found.models] == [
        position_km(model) for model in right.models
    ]


def test_mistakes_in_tables_have_a_line(tmp_path):
    wrong = as_csv([ISS, VANGUARD | {"ECCENTRICITY": "#N/A"}])
    assert refusals(tmp_path, wrong) == ["FILE:3: has '#N/A' where ECCENTRICITY should be a number"]
    assert refusals(tmp_path, wrong.replace("EPOCH,", "WHEN,", 1))[0].startswith("FILE:1: needs a column EPOCH")


def test_another_encoding_is_refused_with_its_line(tmp_path):
    (tmp_path / "old.txt").write_bytes(TLE.replace("VANGUARD 1", "VÉNUS").encode("cp1252"))
    with pytest.raises(ValueError, match=r"old\.txt:4: is not UTF-8"):
        read_elements(tmp_path / "old.txt")


def test_the_example_on_the_page_about_files(tmp_path):
    page = (Path(__file__).parents[2] / "docs/reference/files.md").read_text(encoding="utf-8")
    (example,) = re.findall(r"```tle\n(.*?)```", page, re.DOTALL)
    assert read(tmp_path, example).names == ("25544",)


READ_BY_THE_FIRST_RELEASE = {
    "microseconds twice": as_json([ISS | {MICROSECONDS: "104192"}]),
    "microseconds after a zone": as_json([ISS | {"EPOCH": "2008-09-20T12:25:40Z", MICROSECONDS: "104192"}]),
    "one-digit month": as_json([ISS | {"EPOCH": "2008-9-20t12:25:40.104192"}]),
    "added fields": as_json([ISS | {"epoch": 1221913540, "inclination": 0.9}]),
    "one object with a list": as_json(ISS | {"transmitters": [{"band": "UHF"}]}),
    "other spellings": as_json([ISS | {"REF_FRAME": "TEME of date", "MEAN_ELEMENT_THEORY": "SGP4/SDP4"}]),
    "document type": as_xml([ISS], begin="<!DOCTYPE ndm><ndm>").partition("\n")[2],
    "name in brackets": TLE.replace("0 ISS", "[+] ISS"),
    "remark about fields": f"# inclination and mean motion are on line 2\n{TLE}",
    "inside a page": f"<html><pre>\n{TLE}</pre></html>",
    "padded with zeros": TLE + "\0" * 20,
}


@pytest.mark.parametrize("form", READ_BY_THE_FIRST_RELEASE)
def test_forms_that_the_first_release_read(tmp_path, form):
    found = read(tmp_path, READ_BY_THE_FIRST_RELEASE[form])
    model = found.models[0]
    assert abs((epoch_of(model) - datetime(2008, 9, 20, 12, 25, 40, 104192, tzinfo=UTC)).total_seconds()) < 1e-4
    assert (model.satnum, model.inclo, found.warnings) == (25544, pytest.approx(0.901316), ())


def test_only_columns_that_publishers_do_not_have_are_named_as_unread(tmp_path):
    (warning,) = read(tmp_path, as_csv(BOTH).replace("ELEMENT_SET_NO", "MASS")).warnings
    assert warning.endswith('this column is not read: "MASS"')


JOINABLE = {
    "tle": lambda record: "".join(TLE.splitlines(keepends=True)[:3] if record is ISS else TLE.splitlines(True)[3:]),
    "two lines": lambda record: "".join(TLE.splitlines(True)[1:3] if record is ISS else TLE.splitlines(True)[4:]),
    "csv": lambda record: f"{','.join(record)}\n{','.join(map(str, record.values()))}\n",
    "other csv": lambda record: f"{';'.join(reversed(record))}\n{';'.join(map(str, reversed(record.values())))}\n",
    "json": lambda record: json.dumps([record]),
    "indented json": lambda record: as_json([record]) + "\n",
    "xml": lambda record: (
        f'<?xml version="1.0"?>\n<ndm><omm><segment>{"".join(f"<{k}>{v}</{k}>" for k, v in record.items())}'
        "</segment></omm></ndm>"
    ),
    "kvn": lambda record: "CCSDS_OMM_VERS = 2.0\n" + "".join(f"{key} = {value}\n" for key, value in record.items()),
}


@pytest.mark.parametrize("first", JOINABLE)
def test_joined_downloads_give_all_satellites_whatever_their_formats(first, tmp_path):
    for number, second in enumerate(JOINABLE):
        file = tmp_path / f"{number}.txt"
        file.write_text(JOINABLE[first](ISS) + JOINABLE[second](VANGUARD))
        found = read_elements(file)
        assert ([model.satnum for model in found.models], found.warnings) == ([25544, 5], ()), second
        assert found.titles[1] == ("" if second == "two lines" else "VANGUARD 1"), second


@pytest.mark.parametrize("first", ["tle", "indented json", "kvn"])
def test_a_line_that_is_not_read_gets_a_warning(first, tmp_path):
    above = JOINABLE[first](ISS)
    (tmp_path / "sets.txt").write_text(above + JOINABLE["csv"](VANGUARD).splitlines()[1])
    (warning,) = read_elements(tmp_path / "sets.txt").warnings
    assert f"sets.txt:{above.count(chr(10)) + 1}: is not part of an element set, and is not read" in warning


def test_a_mistake_in_a_later_part_has_its_line_in_the_file(tmp_path):
    (tmp_path / "sets.txt").write_text(TLE + JOINABLE["csv"](ISS | {"ECCENTRICITY": 2}))
    with pytest.raises(ValueError, match=r"sets\.txt:8: .*eccentricity"):
        read_elements(tmp_path / "sets.txt")
