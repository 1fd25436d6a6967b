"""The dictionary of limited size."""

from copy import deepcopy

from quorbit.consensus.bounded_dict import BoundedDict


def test_the_key_that_was_put_first_is_evicted_first_even_if_it_was_put_again():
    kept = BoundedDict(2)
    for key, value in ("a1", "b2", "a3"):
        kept.put(key, value)
    assert (kept.keep("b", "4"), kept) == ("2", {"a": "3", "b": "2"})
    copied = deepcopy(kept)
    assert (copied.keep("c", "5"), copied) == ("5", {"b": "2", "c": "5"})
