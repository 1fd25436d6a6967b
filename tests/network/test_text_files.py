"""Files are read alike, whatever they were saved as."""

from unicodedata import normalize

import pytest

from quorbit.network.tables.text_files import read_text

WRITTEN = "name,latitude_deg\nMálaga,36.72\n"


@pytest.mark.parametrize(
    "data",
    [
        WRITTEN.encode(),
        WRITTEN.encode("utf-8-sig"),
        WRITTEN.encode("utf-16"),
        b"\xfe\xff" + WRITTEN.encode("utf-16-be"),
        WRITTEN.encode("utf-16-le"),
        WRITTEN.encode("utf-16-be"),
        WRITTEN.encode("utf-32"),
        normalize("NFD", WRITTEN).encode(),
        WRITTEN.replace("\n", "\r\n").encode(),
        WRITTEN.replace("\n", "\r").encode(),
        WRITTEN.replace("\n", "\r\r\n").encode(),
    ],
)
def test_what_editors_and_spreadsheets_save_is_the_same_text(tmp_path, data):
    file = tmp_path / "places.csv"
    file.write_bytes(data)
    found = read_text(file)
    assert found.text == WRITTEN
    assert found.warning is None


def test_a_legacy_code_page_is_read_with_a_warning_that_shows_what_came_of_it(tmp_path):
    file = tmp_path / "places.csv"
    file.write_bytes(WRITTEN.replace("\n", "\r\n").encode("windows-1252"))
    found = read_text(file)
    assert found.text == WRITTEN
    assert found.warning == f'{file}:2: is not UTF-8; read as Windows-1252: "Málaga,36.72"'


def test_blanks_of_web_pages_are_spaces_unless_a_format_has_strings_of_its_own(tmp_path):
    file = tmp_path / "places.csv"
    file.write_text("New\u00a0York,\u202f40.7\u200b\n", encoding="utf-8")
    assert read_text(file).text == "New York, 40.7\n"
    assert read_text(file, keep_blanks=True).text == "New\u00a0York,\u202f40.7\u200b\n"


@pytest.mark.parametrize(
    ("data", "why"),
    [
        (b"PK\x03\x04 and so on", "workbook"),
        (b"\x1f\x8b\x08 and so on", "unpack"),
        (b"some text\0 and then \1 more", "zero bytes"),
        (b"\xff\xfea", "UTF-16"),
    ],
)
def test_what_is_no_text_is_named(tmp_path, data, why):
    file = tmp_path / "places.csv"
    file.write_bytes(data)
    with pytest.raises(ValueError, match=why):
        read_text(file)
