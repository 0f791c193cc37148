"""A cache retains at most its size in bytes, however long the arguments are."""

import tracemalloc

import pytest

from ingest.scheduling.bounded_cache import bounded_cache

MAX_BYTES = 1 << 18


def test_a_result_is_computed_once_also_if_it_is_none() -> None:
    calls = []
    cached = bounded_cache(MAX_BYTES)(calls.append)
    assert [cached("a"), cached("a"), cached("b")] == [None] * 3
    assert calls == ["a", "b"]


@pytest.mark.parametrize(
    ("count", "text"), [(5_000, ""), (500, "x" * 2_000), (500, "😀" * 500), (3, "x" * MAX_BYTES)], ids=range(4)
)
def test_the_retained_memory_is_bounded(count: int, text: str) -> None:
    cached = bounded_cache(MAX_BYTES)(lambda pair: pair[1].upper())
    retained_bytes = 0
    tracemalloc.start()
    try:
        for number in range(count):
            assert cached(("name", f"{text}{number}")) == f"{text}{number}".upper()
            retained_bytes = max(retained_bytes, tracemalloc.get_traced_memory()[0])
    finally:
        tracemalloc.stop()
    assert retained_bytes < MAX_BYTES
