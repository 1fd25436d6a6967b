"""A cache evicts in the order of insertion."""

import pickle

from quorbit.network.cache import Cache


def test_the_oldest_entry_is_evicted_even_if_it_was_just_read():
    cache = Cache(limit=2)
    assert [cache.put("a", 1), cache.put("b", 2), cache.get_or_put("a", 9), cache.get_or_put("c", 3)] == [1, 2, 1, 3]
    assert cache == {"b": 2, "c": 3}


def test_a_cache_keeps_its_limit_and_entries_in_another_process():
    cache = Cache(limit=3)
    cache.update(a=1, b=2)
    copy = pickle.loads(pickle.dumps(cache))
    assert (copy.limit, copy) == (3, cache)
