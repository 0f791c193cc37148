"""Compares the C extension's pprof encoder with the one in Python, on generated profiles and on malformed ones."""

import sys
from random import Random

from phlareweb.agent import _native
from phlareweb.agent.decoding.symbols import HashedStack
from phlareweb.agent.delivery.pprof import encode_tables

TYPES, PERIOD_TYPE = (("cpu", "nanoseconds"), ("samples", "count")), ("cpu", "")
TEXTS = ["", "cpu", "größe", "a\udcff.py", "\0", "x" * 200, *(f"name{number}" for number in range(300))]
FRAME = ("view", "views.py", 3)
MALFORMED = [
    {None: [1]},
    {((FRAME,),): [1]},
    {(None, ()): [1]},
    {((FRAME, FRAME[:2]), ()): [1]},
    {(((1, 2, 3),), ()): [1]},
    {((("view", "views.py", "3"),), ()): [1]},
    {((FRAME,), ("route",)): [1]},
    {((FRAME,), ()): [None]},
    {((FRAME,), ()): None},
]


def generated(rng):
    frames = [(*rng.choices(TEXTS, k=2), rng.choice([-1, 0, 7, 70_000])) for _ in range(rng.choice([1, 30, 3000]))]
    samples = {}
    for _ in range(rng.randrange(30)):
        stack = rng.choice([tuple, HashedStack])(rng.choices(frames, k=rng.choice([0, 1, 20, 256])))
        labels = tuple(tuple(rng.choices(TEXTS, k=2)) for _ in range(rng.randrange(4)))
        samples[stack, labels] = [rng.choice([0, -1, 127, 128, 2**63, 2**70 + 1]) for _ in TYPES]
    system_names = {frame: rng.choice(TEXTS) for frame in frames[: rng.choice([0, 10])]}
    return samples, TYPES, PERIOD_TYPE, system_names, rng.choice([None, lambda file: "1" in file]), "application"


def is_rejected(samples, is_own_file=None):
    try:
        _native.encode_tables(samples, TYPES, PERIOD_TYPE, {}, is_own_file, "")
    except TypeError:
        return True
    return False


def compare_encoders():
    references = sys.getrefcount(TEXTS[2]), sys.getrefcount(FRAME)
    for seed in range(40):
        assert _native.encode_tables(*generated(Random(seed))) == encode_tables(*generated(Random(seed))), seed
    assert all(map(is_rejected, MALFORMED))
    assert is_rejected({((FRAME,), ()): [1]}, is_own_file=abs)
    assert (sys.getrefcount(TEXTS[2]), sys.getrefcount(FRAME)) == references


if __name__ == "__main__":
    compare_encoders()
