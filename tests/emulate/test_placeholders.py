"""What programs are told: numbers, addresses, places and folders, of one member or of several, and the start."""

from pathlib import Path

import pytest

from quorbit.emulate.placeholders import Place, expand_placeholders

PLACES = [Place(number, place, Path(f"/run/files/{number}")) for number, place in enumerate(("gs/a", "gs/b", "gs/c"))]


@pytest.mark.parametrize(
    ("text", "at_second"),
    [
        ("{number} {address} {place} {folder}", "1 10.0.0.2 gs/b /run/files/1"),
        ("{all}", "10.0.0.1,10.0.0.2,10.0.0.3"),
        ("--peers={peers}", "--peers=10.0.0.1,10.0.0.3"),
        (
            "{all:n{number}=http://{address}:80} {number}",
            "n0=http://10.0.0.1:80,n1=http://10.0.0.2:80,n2=http://10.0.0.3:80 1",
        ),
        ('{"json": {number}} ${HOME} {}', '{"json": 1} ${HOME} {}'),
        ("--boot={address:0}:{number:2} {peers:{address:1}-{number}}", "--boot=10.0.0.1:2 10.0.0.2-0,10.0.0.2-2"),
        ("{start} {start+75} {start-5} {all:{start}}", "1000 1075 995 1000,1000,1000"),
        ("${start} ${address} ${all}", "${start} ${address} ${all}"),
    ],
)
def test_placeholders(text: str, at_second: str) -> None:
    assert expand_placeholders(text, PLACES[1], PLACES, start_s=1000) == at_second


def test_members_beyond_the_first_255_have_addresses_too() -> None:
    assert str(Place(999, "lab/999", Path()).address) == "10.0.3.232"
