"""Files are read alike, whatever they were saved as."""

from unicodedata import normalize

import pytest

from quorbit.network.tables.text_files import EncodingError, read_text

WRITTEN = "name,latitude_deg\nMálaga,36.72\n"


@pytest.mark.parametrize(
    "data",
    [
        WRITTEN.encode(),
        WRITTEN.encode("utf-8-sig"),
        WRITTEN.encode("utf-16"),
        b"\xfe\xff" + WRITTEN.encode("utf-16-be"),
        WRITTEN.encode() + b"\0\0\0",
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
    assert found.warnings == ()


@pytest.mark.parametrize(
    ("data", "line"),
    [
        (WRITTEN.replace("\n", "\r\n").encode("windows-1252"), 2),
        (b"\xef\xbb\xbf" + "é\ré\r".encode() + "Київ".encode("windows-1251"), 3),
        ("RTT (μs),a\n".encode("shift-jis"), 1),
        (b"name\nM\xc3", 2),
        (WRITTEN.encode("utf-16") + b"a", 3),
        *(("name\nOslo\n".encode(encoding), 1) for encoding in ("utf-16-le", "utf-16-be", "utf-32")),
        (b"some\ntext\0 and then \1 more", 2),
    ],
)
def test_no_encoding_is_guessed(tmp_path, data, line):
    file = tmp_path / "places.csv"
    file.write_bytes(data)
    with pytest.raises(EncodingError, match='"CSV UTF-8"') as raised:
        read_text(file)
    assert raised.value.line == line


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
    ],
)
def test_what_is_no_text_is_named(tmp_path, data, why):
    file = tmp_path / "places.csv"
    file.write_bytes(data)
    with pytest.raises(ValueError, match=why):
        read_text(file)
