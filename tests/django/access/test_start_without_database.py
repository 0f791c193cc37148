"""While the database is unavailable, a process gets tokens and tenant settings from Redis, and never an older state."""

from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager
from typing import Any

import pytest
import redis
from structlog.testing import capture_logs

from ingest.access.tokens import KnownToken
from ingest.access.types import Scope
from ingest.adapters.redis.keys import copy_key
from ingest.adapters.redis.redis_copy import CLOCK_STEP_MS, TTL_SECONDS, RecordsSnapshot, RedisCopy
from ingest.adapters.tenants.tenant_records import TenantRecords
from ingest.adapters.tenants.tenant_settings import TenantSettings
from ingest.adapters.tenants.token_records import TokenRevision
from ingest.adapters.tenants.token_table import Tokens, TokenTable
from ingest.application import access
from ingest.operations.types import Actor
from ingest.profiles.limits import DEFAULT_LIMITS
from tests.support.ring.real_redis import Server, server
from tests.support.singletons import override
from tests.support.site import token_store
from tests.support.site.settings_store import Database as SettingsDatabase
from tests.support.site.token_store import ONE, TWO

__all__ = ["server"]


class Database(token_store.Database):
    """Tokens, and a clock that advances on each read."""

    def token_revision(self) -> TokenRevision:
        found = super().token_revision()
        self.now_ms += 1
        return TokenRevision(found.tokens, found.last, found.changes, self.now_ms)


@pytest.fixture
def client(server: Server) -> Iterator[redis.Redis]:
    with server.client(30) as made:
        yield made


@pytest.fixture
def database() -> Database:
    made = Database()
    made.put(1, ONE.digest)
    made.put(2, TWO.digest)
    return made


def started(database: Database, client: redis.Redis) -> TokenTable:
    """Return the tokens of a process after its first poll."""
    copy: RedisCopy[Tokens] = RedisCopy(client, "tokens", dict[str, KnownToken])
    table = TokenTable(database, lambda: database.now_ms, copy)
    table.refresh()
    return table


def started_without_database(client: redis.Redis) -> TokenTable:
    return started(Database(is_down=True), client)


def works(table: TokenTable) -> tuple[bool, bool]:
    return table.find(ONE.text) is not None, table.find(TWO.text) is not None


def test_a_process_gets_the_tokens_that_another_process_has_loaded(database: Database, client: redis.Redis) -> None:
    assert not started_without_database(client).is_known
    first = started(database, client)
    assert started_without_database(client).find(ONE.text) == first.find(ONE.text) is not None
    assert 0 < client.ttl(copy_key("tokens")) <= TTL_SECONDS


def test_the_database_overrides_the_redis_copy_after_an_outage(database: Database, client: redis.Redis) -> None:
    started(database, client)
    database.is_down = True
    table = started(database, client)
    del database.tokens[ONE.digest]
    database.is_down = False
    table.refresh()
    assert works(table) == (False, True)


def test_a_process_without_the_database_sees_a_revocation_and_does_not_undo_it(
    database: Database, client: redis.Redis
) -> None:
    cut_off = started(database, client)
    del database.tokens[ONE.digest]
    started(database, client)
    database.is_down = True
    cut_off.refresh()
    assert works(cut_off) == works(started_without_database(client)) == (False, True)


def test_a_slow_process_does_not_overwrite_a_newer_copy(client: redis.Redis) -> None:
    copy = RedisCopy(client, "words", str)
    copy.offer(RecordsSnapshot("later", 2000), is_fresh=True)
    copy.offer(RecordsSnapshot("earlier", 1999), is_fresh=True)
    assert copy.later_than(0) == RecordsSnapshot("later", 2000)


def test_a_copy_from_before_a_clock_reset_is_replaced_only_from_the_database(client: redis.Redis) -> None:
    copy = RedisCopy(client, "words", str)
    copy.offer(RecordsSnapshot("ahead", 2001 + CLOCK_STEP_MS), is_fresh=True)
    copy.offer(RecordsSnapshot("remembered", 2000), is_fresh=False)
    assert copy.later_than(0) == RecordsSnapshot("ahead", 2001 + CLOCK_STEP_MS)
    copy.offer(RecordsSnapshot("read", 2000), is_fresh=True)
    assert copy.later_than(0) == RecordsSnapshot("read", 2000)


def test_a_copy_that_redis_lost_is_restored_without_the_database(database: Database, client: redis.Redis) -> None:
    table = started(database, client)
    database.is_down = True
    client.flushall()
    table.refresh()
    assert works(started_without_database(client)) == (True, True)


def test_a_copy_signed_with_another_key_is_not_used(database: Database, client: redis.Redis, settings: Any) -> None:
    started(database, client)
    settings.SECRET_KEY = "that of another installation"
    with capture_logs() as lines:
        table = started_without_database(client)
        table.refresh()
    assert not table.is_known
    assert [line["event"] for line in lines].count("copy_refused") == 1


@pytest.mark.slow
def test_token_changes_are_applied_without_redis(database: Database, server: Server, client: redis.Redis) -> None:
    server.kill()
    assert works(started(database, client)) == (True, True)


@pytest.mark.django_db
def test_revoking_or_narrowing_a_token_refreshes_the_copy(
    client: redis.Redis, django_capture_on_commit_callbacks: Callable[..., AbstractContextManager[object]]
) -> None:
    actor = Actor("operator", "manage.py")
    token = access.unsaved_token("ours", "agents", [Scope.PUSH, Scope.QUERY], None)
    text = access.create_token(token, actor)
    with override(redis_of_copies=client):
        with django_capture_on_commit_callbacks(execute=True):
            token.can_query = False
            access.change_token(token, actor)
        narrowed = started_without_database(client).find(text)
        assert narrowed is not None
        assert narrowed.scopes == {Scope.PUSH}
        with django_capture_on_commit_callbacks(execute=True):
            access.revoke_token(token, actor)
    table = started_without_database(client)
    assert table.is_known
    assert table.find(text) is None


def test_without_the_database_limits_and_shard_sizes_come_from_redis_and_reads_use_the_whole_ring(
    client: redis.Redis,
) -> None:
    database = SettingsDatabase(limits={"ours": {"max_label_names_per_series": 7, "of_a_later_version": 1}})
    database.set_size("ours", 3)
    database.pass_time(60)
    database.set_size("ours", 6)  # readers may not have seen the change yet
    RedisCopy(client, "settings", TenantRecords).offer(RecordsSnapshot(database.load(), database.now_ms), is_fresh=True)
    database.is_down = True
    copy = RedisCopy(client, "settings", TenantRecords)
    late = TenantSettings(DEFAULT_LIMITS, database, True, lambda: database.seconds, copy)
    assert not late.refresh()
    assert late.limits("ours").max_label_names_per_series == 7
    assert (late.write_size("ours"), late.write_size("others"), late.read_size("ours", 0)) == (3, 0, 0)

    database.is_down, database.limits = False, {}
    database.pass_time(60)
    assert late.refresh()
    assert (late.write_size("ours"), late.read_size("ours", 0)) == (6, 6)
    found = copy.later_than(0)
    assert found is not None
    assert found.records.limits == {}
