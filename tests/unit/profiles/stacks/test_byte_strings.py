"""Each distinct byte string gets one id, regardless of its content and of the number of strings."""

import random

from ingest.profiles.stacks.byte_strings import ByteStrings, Numbering


def test_a_string_has_the_same_number_whenever_it_comes_and_no_other_has_it() -> None:
    chance = random.Random(1)
    numbering, expected = Numbering(hash_seed=5), dict[bytes, int]()
    for _ in range(50):
        strings = [chance.randbytes(chance.choice((0, 1, 2, 7, 8, 9, 300))) for _ in range(40)]
        strings += chance.sample(strings, 5)
        found = numbering.numbers(ByteStrings.of(strings)).tolist()
        assert found == [expected.setdefault(one, len(expected)) for one in strings]
    assert [numbering[number] for number in range(len(numbering))] == list(expected)
    assert numbering.memory_bytes > sum(map(len, expected))


def test_byte_strings_are_a_sequence() -> None:
    strings = [b"a", b"", b"\xff\x00b"]
    column = ByteStrings.of(strings)
    assert (list(column), column[-1], column[1:], len(column)) == (strings, strings[-1], strings[1:], 3)
    assert list(ByteStrings.of([])) == []
