"""Named random streams derived from one root seed. Adding a stream does not change the values of any other."""

import random
from hashlib import blake2b

import numpy as np


def seed_bytes(seed: int, name: str) -> bytes:
    """Derive a 32-byte seed that depends only on the root seed and the stream's name."""
    return blake2b(name.encode(), key=str(seed).encode()[:64], digest_size=32).digest()


def python_random(seed: int, name: str) -> random.Random:
    """Return a `random.Random` that is seeded from `seed` and `name`. Each name gives its own sequence."""
    # Replicas need this type, because `consensus/` does not import numpy.
    return random.Random(int.from_bytes(seed_bytes(seed, name), "big"))


def numpy_random(seed: int, name: str) -> np.random.Generator:
    """Return a PCG64 generator seeded from `seed` and `name`. Each name gives its own sequence."""
    return np.random.Generator(np.random.PCG64(int.from_bytes(seed_bytes(seed, name), "big")))


def sample_indices(seed: int, name: str, count: int, total: int) -> list[int]:
    """Sample `count` distinct indices from `range(total)`, in ascending order.

    With the same seed and name, a larger sample contains every smaller one.
    """
    chosen: list[int] = np.sort(numpy_random(seed, name).permutation(total)[:count]).tolist()
    return chosen
