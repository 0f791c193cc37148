"""A fake of the table of tokens, for the tests of its cache."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import dataclass, field

from django.db import DatabaseError

from ingest.access.tokens import RANDOM_BYTES, KnownToken, new_token
from ingest.access.types import Scope
from ingest.adapters.tenants.token_records import TokenRevision
from ingest.adapters.tenants.token_table import TokenTable

ONE = new_token(bytes(RANDOM_BYTES))
TWO = new_token(bytes([1]) * RANDOM_BYTES)


@dataclass
class Database:
    """A fake token store with a clock in milliseconds."""

    tokens: dict[str, KnownToken] = field(default_factory=dict)
    now_ms: int = 1000
    is_down: bool = False
    changes: int = 0
    loads: int = 0
    used: list[set[int]] = field(default_factory=list)

    def put(self, number: int, digest: str, expires_at_ms: int | None = None) -> None:
        self.changes += 1
        self.tokens[digest] = KnownToken(number, "phl_x", "ours", frozenset({Scope.PUSH}), expires_at_ms)

    def token_revision(self) -> TokenRevision:
        self._check()
        return TokenRevision(len(self.tokens), 0, self.changes)

    def load_tokens(self) -> Mapping[str, KnownToken]:
        self._check()
        self.loads += 1
        return dict(self.tokens)

    def note_use(self, ids: Collection[int]) -> None:
        self._check()
        self.used.append(set(ids))

    def _check(self) -> None:
        if self.is_down:
            raise DatabaseError("the server closed the connection")

    def table(self) -> TokenTable:
        return TokenTable(self, lambda: self.now_ms)
