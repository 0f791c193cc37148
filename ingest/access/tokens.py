"""The format, hashing and verification of API tokens.

A token is ``phl_<8 letters and digits>_<43 characters>``. The first part identifies the token in lists and logs. The
second part is 256 random bits, which cannot be guessed, so the stored digest is a plain SHA-256 of the whole token. A
slow password hash would add a quarter of a second to a push that takes milliseconds.

Tokens are random, stored as SHA-256 hashes and cached for three seconds. Signed tokens would still need a table for
revocation.
"""

import base64
import hashlib
import re
from collections.abc import Mapping
from dataclasses import dataclass

from ingest.access.types import Scope

TOKEN_START = "phl_"
_NAME_BYTES = 5
_SECRET_BYTES = 32
#: Random bytes needed for one token.
RANDOM_BYTES = _NAME_BYTES + _SECRET_BYTES
#: Longer strings are rejected without hashing. Real tokens have 56 characters.
MAX_TOKEN_CHARS = 128


_PREFIX = re.compile(r"phl_[a-z2-7]{8}", re.ASCII)


@dataclass(frozen=True, slots=True)
class NewToken:
    """A newly generated token. The token's secret text is shown once and never stored."""

    text: str
    prefix: str  #: ``phl_`` and the public identifier; safe to display
    digest: str  #: SHA-256 of the text, 64 hexadecimal digits


@dataclass(frozen=True, slots=True)
class KnownToken:
    """An unrevoked token as cached in memory."""

    id: int
    prefix: str
    tenant: str
    scopes: frozenset[Scope]  #: without the suspended ones
    expires_at_ms: int | None = None  #: Unix time; None = never
    owner_id: int | None = None
    suspended: frozenset[Scope] = frozenset()

    def is_expired(self, now_ms: int) -> bool:
        return self.expires_at_ms is not None and now_ms >= self.expires_at_ms


def new_token(random_bytes: bytes) -> NewToken:
    """Build a token from exactly :data:`RANDOM_BYTES` random bytes. Raises ValueError for any other length."""
    if len(random_bytes) != RANDOM_BYTES:
        raise ValueError(f"a token takes {RANDOM_BYTES} random bytes, not {len(random_bytes)}")
    name = base64.b32encode(random_bytes[:_NAME_BYTES]).decode("ascii").lower()
    secret = base64.urlsafe_b64encode(random_bytes[_NAME_BYTES:]).decode("ascii").rstrip("=")
    text = f"{TOKEN_START}{name}_{secret}"
    return NewToken(text, TOKEN_START + name, digest_of(text))


def is_prefix(text: str) -> bool:
    """Return whether `text` has the form of a token's prefix."""
    return _PREFIX.fullmatch(text) is not None


def looks_like_token(text: str) -> bool:
    """Return whether a password has the form of a token."""
    return text.startswith(TOKEN_START)


def digest_of(text: str) -> str:
    """Return the digest under which a token is stored."""
    return hashlib.sha256(text.encode("utf-8", "surrogateescape")).hexdigest()


def find_token(tokens: Mapping[str, KnownToken], text: str, now_ms: int) -> KnownToken | None:
    """Return the token that matches `text`, or None if it is unknown or expired.

    ``tokens`` is keyed by digest. The lookup uses a hash of the input, so its timing reveals nothing about any token.
    """
    if len(text) > MAX_TOKEN_CHARS:
        return None
    found = tokens.get(digest_of(text))
    return None if found is None or found.is_expired(now_ms) else found
