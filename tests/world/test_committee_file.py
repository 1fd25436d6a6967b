"""Files of committees in the forms in which people and their tools write them."""

import pytest

from quorbit.network.tables.table_files import TableError
from quorbit.scenario.place_names import PlaceNames
from quorbit.world.committee_schedule import read_committees

CANDIDATES = ["sat/s1/00/00", "sat/s1/00/10", "sat/s1/10/00", "gs/New York"]
A, B, C, D = CANDIDATES


def read(tmp_path, text):
    (tmp_path / "voters.csv").write_text(text, encoding="utf-8")
    return read_committees(tmp_path / "voters.csv", CANDIDATES, PlaceNames(["New York"]), 2)


@pytest.mark.parametrize(
    "text",
    [
        f'epoch,voters\n0,"{B}, {A}"\n1,"{D}, {C}"\n',
        f"epoch,voters\n0,{B} {A}\n1,{D};{C}\n",
        f'epoch,voters\n0,"{[B, A]}"\n1,"{[D, C]}"\n',
        f"epoch,voter\n0,{B}\n0,{A}\n1,{D}\n1,{C}\n",
        f",epoch,voter\n0,1,{B}\n1,1,{A}\n2,2,{D}\n3,2,{C}\n",
        f"Plan of 12/26/2026\nvoter/seat 0,voter/seat 1,epoch\n{B},{A},0.0\n{D},{C},1.0\n",
        f"epoch 00: {B}, {A}\nepoch 01: {D}, {C}\n",
        "SAT/S1/0/10,sat/s1/0/0\ngs/new-york,sat/s1/10/0\n",
    ],
    ids=["lists", "other lists", "Python lists", "long", "pandas", "number last", "text", "other spellings"],
)
def test_each_form_gives_the_same_committees(tmp_path, text):
    assert read(tmp_path, text) == [[1, 0], [3, 2]]


@pytest.mark.parametrize(
    ("text", "message"),
    [
        (f"epoch 0,epoch 1\n{A},{B}\n{C},{D}\n", ":1: has a column for each epoch"),
        (f"0,{A},{B}\n{C},{D}\n", ":2: .*number the epoch in all rows or in none"),
        (f"0,{A},{B},checked\n", ':1: "checked" is no candidate.*no other columns'),
        (f"0,0,{A},{B}\n1,300,{C},{D}\n", ":2: is numbered 300 instead of 1"),
        (f"0,0,60,{A},{B}\n", ":1: has several numbers"),
        (f"0,{A}\n1,{B}\n1,{C}\n", ":1: has 1 different endpoints"),
        (f"s1/00/00,s1/00/10\n{C},{D}\n", ':1: "s1/00/00" is no candidate'),
        ("0,1\n2,3\n", ":1: has no rows with endpoints such as sat/s1/00/00"),
    ],
)
def test_an_ambiguous_file_is_refused_with_its_line(tmp_path, text, message):
    with pytest.raises(TableError, match=message):
        read(tmp_path, text)
