"""A process's token cache after a change, during a database outage, and before the first load."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import dataclass, field

import pytest
from django.db import DatabaseError
from structlog.testing import capture_logs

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


@pytest.fixture
def database() -> Database:
    made = Database()
    made.put(1, ONE.digest)
    return made


def test_before_the_first_poll_no_token_can_be_verified(database: Database) -> None:
    table = database.table()
    assert not table.is_known
    assert table.find(ONE.text) is None
    assert table.refresh()
    assert table.is_known
    assert table.find(ONE.text) is not None
    assert table.find(TWO.text) is None


def test_creation_and_revocation_take_effect_at_the_next_poll(database: Database) -> None:
    table = database.table()
    table.refresh()
    database.put(2, TWO.digest)
    del database.tokens[ONE.digest]
    assert table.find(TWO.text) is None
    table.refresh()
    assert table.find(TWO.text) is not None
    assert table.find(ONE.text) is None


def test_nothing_is_loaded_when_nothing_changed(database: Database) -> None:
    table = database.table()
    for _ in range(5):
        table.refresh()
    assert database.loads == 1


def test_a_token_expires_on_time_without_another_poll(database: Database) -> None:
    database.put(2, TWO.digest, expires_at_ms=2000)
    table = database.table()
    table.refresh()
    database.now_ms = 1999
    assert table.find(TWO.text) is not None
    database.now_ms = 2000
    assert table.find(TWO.text) is None


def test_during_a_database_outage_cached_tokens_stay_and_one_line_is_logged(database: Database) -> None:
    table = database.table()
    table.refresh()
    database.is_down = True
    with capture_logs() as lines:
        assert [table.refresh() for _ in range(3)] == [False, False, False]
    assert [line["event"] for line in lines] == ["tokens_kept"]
    assert table.find(ONE.text) is not None
    database.is_down = False
    with capture_logs() as lines:
        assert table.refresh()
    assert [line["event"] for line in lines] == ["tokens_read_again"]


def test_token_usage_is_written_periodically_and_not_per_request(database: Database) -> None:
    table = database.table()
    table.refresh()
    for _ in range(1000):
        table.find(ONE.text)
    assert database.used == []
    for _ in range(40):
        table.refresh()
    assert database.used == [{1}]


def test_usage_that_could_not_be_written_is_written_later(database: Database) -> None:
    table = database.table()
    table.refresh()
    table.find(ONE.text)
    database.is_down = True
    with pytest.raises(DatabaseError):
        table.note_use()
    database.is_down = False
    table.note_use()
    assert database.used == [{1}]
