"""A cache bounded by size in bytes."""

from hypothesis import given
from hypothesis import strategies as st

from ring.core.cache import SizeBoundedCache


def test_oldest_entry_is_evicted() -> None:
    held = SizeBoundedCache[str, int](10)
    for number, key in enumerate("abc"):
        held.put(key, number, 4)
    assert (held.get("a"), held.get("b"), held.get("c")) == (None, 1, 2)
    assert held.bytes_held == 8


def test_oversized_value_is_not_cached_and_evicts_only_its_predecessor() -> None:
    held = SizeBoundedCache[str, int](10)
    held.put("a", 1, 4)
    held.put("b", 2, 4)
    held.put("a", 3, 11)
    assert (held.get("a"), held.get("b"), held.bytes_held) == (None, 2, 4)


def test_copy_is_independent() -> None:
    held = SizeBoundedCache[str, int](10)
    held.put("a", 1, 4)
    other = held.copy()
    other.put("b", 2, 8)
    assert (held.get("a"), held.get("b"), held.bytes_held) == (1, None, 4)
    assert (other.get("a"), other.get("b"), other.bytes_held) == (None, 2, 8)


@given(st.lists(st.tuples(st.integers(0, 5), st.integers(1, 12))))
def test_the_bytes_held_are_those_of_the_values_and_never_more_than_the_bound(puts: list[tuple[int, int]]) -> None:
    held = SizeBoundedCache[int, int](20)
    for key, size in puts:
        held.put(key, size, size)
        assert held.bytes_held <= 20
        assert held.get(key) == size
        assert held.bytes_held == sum(held.get(one) or 0 for one in range(6))
