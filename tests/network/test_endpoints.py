"""Names that are made when asked for are those that a tuple would have, and pairs that ask for terminals get them."""

import random

import numpy as np
import pytest

from quorbit.network.space.endpoint_names import Endpoints, WalkerNames
from quorbit.network.space.terminals import grant_terminals


def test_names_and_places_are_those_of_a_tuple() -> None:
    names = Endpoints(WalkerNames("a", 3, 101), ("sat/x/25544", "gs/quito"), WalkerNames("b", 101, 2), ("gs/quito",))
    every = tuple(names)
    assert len(every) == len(names) == 303 + 2 + 202 + 1
    assert [names[place] for place in range(len(names))] == list(every)
    assert names[300:310] == every[300:310]
    assert (names[-1], names[302], names[-2]) == ("gs/quito", "sat/a/02/100", "sat/b/100/01")
    assert [names.find(name) for name in every[:-1]] == list(range(len(every) - 1))
    assert names.index("gs/quito") == 304
    with pytest.raises(IndexError):
        names[508]


@pytest.mark.parametrize(
    "name", ["sat/a/03/00", "sat/a/0/00", "sat/a/00/101", "sat/a/00/0", "sat/a/000/00", "sat/c/00/00", "sat/a", "a", ""]
)
def test_names_that_nobody_has(name: str) -> None:
    names = Endpoints(WalkerNames("a", 3, 101))
    assert name not in names
    with pytest.raises(ValueError, match="is not an endpoint here"):
        names.index(name)


def test_terminals_go_to_those_who_ask_first() -> None:
    """As if everybody were asked in turn, though only those are who ask somebody short of terminals."""
    dice = random.Random(3)
    for _ in range(50):
        pairs = np.array([dice.sample(range(12), 2) for _ in range(dice.randrange(40))]).reshape(-1, 2)
        room = np.array([dice.randrange(8) for _ in range(12)])
        left, expected = room.tolist(), []
        for one, other in pairs.tolist():
            expected.append(left[one] > 0 and left[other] > 0)
            if expected[-1]:
                left[one] -= 1
                left[other] -= 1
        assert grant_terminals(pairs.astype(np.int64), room).tolist() == expected
