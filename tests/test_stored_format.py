"""The numbers of stored formats: earlier ones are brought up step by step, later ones are refused with the way out."""

from pathlib import Path

import pytest

from quorbit.result.model import FILES
from quorbit.stored_format import NewerFormatError, StoredFormat

PLACE = Path("menus/menu.json")
MENU = StoredFormat(
    "menu",
    3,
    {1: lambda found: {**found, "drinks": []}, 2: lambda found: {**found, "drinks": [*found["drinks"], "water"]}},
    unnamed=lambda found: 2 if "drinks" in found else 1,
)


@pytest.mark.parametrize(
    ("found", "drinks"),
    [
        ({}, ["water"]),
        ({"drinks": ["tea"]}, ["tea", "water"]),
        ({"schema": "quorbit/menu/1"}, ["water"]),
        ({"schema": "quorbit/menu/2", "drinks": []}, ["water"]),
        ({"schema": "quorbit/menu/3", "drinks": ["tea"]}, ["tea"]),
    ],
)
def test_every_earlier_number_becomes_todays(found, drinks):
    assert MENU.current(found, PLACE) == {"schema": "quorbit/menu/3", "drinks": drinks}


def test_a_later_number_says_what_to_do():
    with pytest.raises(NewerFormatError, match=r"menu\.json: written by Quorbit 9\.1, .*: update Quorbit"):
        MENU.current({"schema": "quorbit/menu/4", "quorbit": "9.1"}, PLACE)


def test_another_kind_of_file_is_named():
    with pytest.raises(ValueError, match="is not a Quorbit menu; its schema is 'quorbit/result/3'"):
        MENU.current({"schema": "quorbit/result/3"}, PLACE)


def test_results_that_lack_it_tell_by_their_words_which_checks_applied():
    written = [
        {"name": "agreement", "ok": True, "detail": "12 commits"},
        {"name": "zero-load bound", "ok": True, "detail": "not applicable: no block became final"},
    ]
    found = FILES.format.migrations[3]({"safety": {"ok": True, "checks": written}})
    assert found["safety"] == {"ok": True, "checks": [written[0] | {"applies": True}, written[1] | {"applies": False}]}
