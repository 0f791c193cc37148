"""A process's token cache after a change, during a database outage, and before the first load."""

import pytest
from django.db import DatabaseError
from structlog.testing import capture_logs

from tests.support.site.token_store import ONE, TWO, Database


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
