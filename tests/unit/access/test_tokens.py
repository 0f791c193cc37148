"""A token is 256 random bits. Its stored form does not reveal the token and matches no other string."""

import hashlib
import re

import pytest
from hypothesis import given
from hypothesis import strategies as st

from ingest.access.tokens import (
    MAX_TOKEN_CHARS,
    RANDOM_BYTES,
    KnownToken,
    digest_of,
    find_token,
    looks_like_token,
    new_token,
)
from ingest.access.types import Scope

RANDOM = bytes(range(RANDOM_BYTES))
NEW = new_token(RANDOM)
READ = frozenset({Scope.QUERY})


def known(expires_at_ms: int | None = None) -> dict[str, KnownToken]:
    return {NEW.digest: KnownToken(1, NEW.prefix, "ours", READ, expires_at_ms)}


def test_token_has_a_public_name_and_a_32_byte_secret() -> None:
    match = re.fullmatch(r"(phl_[a-z2-7]{8})_([A-Za-z0-9_-]{43})", NEW.text)
    assert match is not None
    assert match[1] == NEW.prefix
    assert NEW.digest == hashlib.sha256(NEW.text.encode()).hexdigest()


@given(st.binary(min_size=RANDOM_BYTES, max_size=RANDOM_BYTES), st.integers(0, RANDOM_BYTES * 8 - 1))
def test_flipping_any_random_bit_changes_the_token(random_bytes: bytes, bit: int) -> None:
    other = bytearray(random_bytes)
    other[bit // 8] ^= 1 << bit % 8
    assert new_token(random_bytes).text != new_token(bytes(other)).text


@pytest.mark.parametrize("count", [0, RANDOM_BYTES - 1, RANDOM_BYTES + 1])
def test_too_few_random_bytes_make_no_token(count: int) -> None:
    with pytest.raises(ValueError, match="random bytes"):
        new_token(bytes(count))


def test_token_is_found_by_its_text_until_it_expires() -> None:
    assert find_token(known(), NEW.text, now_ms=10) == known()[NEW.digest]
    assert find_token(known(11), NEW.text, now_ms=10) is not None
    assert find_token(known(10), NEW.text, now_ms=10) is None


@pytest.mark.parametrize(
    "text",
    [
        pytest.param("", id="nothing"),
        pytest.param(NEW.prefix, id="its name alone"),
        pytest.param(NEW.text[:-1], id="all but its end"),
        pytest.param(NEW.text.upper(), id="other letters"),
        pytest.param(NEW.text + " ", id="a space more"),
        pytest.param(NEW.digest, id="what is kept of it"),
        pytest.param("\udcff", id="bytes that are no text"),
        pytest.param("x" * (MAX_TOKEN_CHARS + 1), id="more than is hashed"),
    ],
)
def test_different_string_does_not_match_the_token(text: str) -> None:
    assert find_token(known(), text, now_ms=10) is None


def test_a_long_text_is_not_even_hashed() -> None:
    text = "x" * (MAX_TOKEN_CHARS + 1)
    assert find_token({digest_of(text): known()[NEW.digest]}, text, now_ms=10) is None


@pytest.mark.parametrize(("password", "is_token"), [(NEW.text, True), ("phl_", True), ("secret", False), ("", False)])
def test_token_used_as_a_password_is_recognised_by_its_prefix(password: str, is_token: bool) -> None:
    assert looks_like_token(password) is is_token
