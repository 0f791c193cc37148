"""A process's settings cache after a change, during a database outage, and before the first load."""

import pytest
from structlog.testing import capture_logs

from ingest.adapters.tenants.tenant_settings import TRUSTED_SECONDS
from ingest.profiles.limits import DEFAULT_LIMITS
from tests.support.site.settings_store import DELAY_MS, HOUR_MS, Database


@pytest.fixture
def database() -> Database:
    return Database()


def test_a_tenant_without_settings_has_the_defaults(database: Database) -> None:
    settings = database.settings()
    assert settings.limits("team-a") is DEFAULT_LIMITS
    settings.refresh()
    assert settings.limits("team-a") == DEFAULT_LIMITS
    assert settings.write_size("team-a") == 0


def test_a_limit_takes_effect_at_the_next_poll(database: Database) -> None:
    settings = database.settings()
    settings.refresh()
    database.limits["team-a"] = {"out_of_order_window_ns": 5}
    database.changes += 1
    settings.refresh()
    assert settings.limits("team-a").out_of_order_window_ns == 5
    assert settings.limits("team-b") == DEFAULT_LIMITS


def test_nothing_is_loaded_while_nothing_changes(database: Database) -> None:
    settings = database.settings()
    for _ in range(5):
        settings.refresh()
        database.pass_time(5)
    assert database.loads == 1


def test_readers_apply_a_larger_shard_size_before_writers(database: Database) -> None:
    settings = database.settings()
    database.set_size("team-a", 6)
    database.pass_time(24 * 3600)
    settings.refresh()
    assert (settings.write_size("team-a"), settings.read_size("team-a", HOUR_MS)) == (6, 6)
    database.set_size("team-a", 9)
    settings.refresh()
    assert (settings.write_size("team-a"), settings.read_size("team-a", HOUR_MS)) == (6, 9)
    database.pass_time(DELAY_MS / 1000)
    settings.refresh()
    assert (settings.write_size("team-a"), settings.read_size("team-a", HOUR_MS)) == (9, 9)


def test_readers_keep_the_larger_size_for_the_lookback_plus_the_writer_delay(
    database: Database,
) -> None:
    settings = database.settings()
    database.set_size("team-a", 9)
    database.pass_time(24 * 3600)
    database.set_size("team-a", 3)
    database.pass_time(DELAY_MS / 1000 + 3629)
    settings.refresh()
    assert (settings.write_size("team-a"), settings.read_size("team-a", HOUR_MS)) == (3, 9)
    database.pass_time(2)
    settings.refresh()
    assert settings.read_size("team-a", HOUR_MS) == 3


def test_readers_cover_a_shard_size_that_a_failover_has_lost(database: Database) -> None:
    settings = database.settings()
    database.set_size("team-a", 3)
    database.pass_time(24 * 3600)
    replica = database.changes, dict(database.sizes)
    database.set_size("team-a", 9)
    database.pass_time(60)
    settings.refresh()
    assert settings.write_size("team-a") == 9

    database.changes, database.sizes = replica
    settings.refresh()
    database.pass_time(3629)
    settings.refresh()
    assert (settings.write_size("team-a"), settings.read_size("team-a", HOUR_MS)) == (3, 0)
    database.pass_time(2)
    assert settings.read_size("team-a", HOUR_MS) == 3


def test_a_shard_of_all_ingesters_counts_as_the_largest_size(database: Database) -> None:
    settings = database.settings()
    database.set_size("team-a", 9)
    settings.refresh()
    assert settings.read_size("team-a", HOUR_MS) == 0  # before the first change the size was the default, all ingesters


def test_a_tenant_without_a_size_follows_the_changes_of_the_default(database: Database) -> None:
    settings = database.settings()
    database.set_size("", 6)
    database.set_size("team-b", 9)
    database.pass_time(24 * 3600)
    database.set_size("team-b", None)
    settings.refresh()
    assert (settings.write_size("team-a"), settings.read_size("team-a", HOUR_MS)) == (6, 6)
    assert (settings.write_size("team-b"), settings.read_size("team-b", HOUR_MS)) == (9, 9)
    database.pass_time(DELAY_MS / 1000)
    settings.refresh()
    assert (settings.write_size("team-b"), settings.read_size("team-b", HOUR_MS)) == (6, 9)


def test_during_a_database_outage_cached_values_stay_and_one_line_is_logged(database: Database) -> None:
    settings = database.settings()
    database.set_size("team-a", 6)
    database.pass_time(24 * 3600)
    settings.refresh()
    database.is_down = True
    with capture_logs() as logs:
        for _ in range(3):
            assert not settings.refresh()
    assert [entry["event"] for entry in logs] == ["tenant_settings_kept"]
    assert settings.write_size("team-a") == 6
    database.is_down = False
    with capture_logs() as logs:
        assert settings.refresh()
    assert [entry["event"] for entry in logs] == ["tenant_settings_read_again"]


def test_readers_query_all_ingesters_once_their_settings_are_stale(database: Database) -> None:
    settings = database.settings()
    database.set_size("team-a", 6)
    database.pass_time(24 * 3600)
    settings.refresh()
    database.pass_time(TRUSTED_SECONDS)
    assert settings.read_size("team-a", HOUR_MS) == 6
    database.pass_time(0.1)
    assert settings.read_size("team-a", HOUR_MS) == 0


def test_before_the_first_poll_the_write_shard_size_is_unknown_and_all_ingesters_are_read(database: Database) -> None:
    database.is_down = True
    settings = database.settings()
    settings.refresh()
    assert settings.write_size("team-a") is None
    assert settings.read_size("team-a", HOUR_MS) == 0
    assert settings.limits("team-a") is DEFAULT_LIMITS


def test_a_writer_records_the_default_shard_size_once(database: Database) -> None:
    database.is_down = True
    settings = database.settings(notes_default=True)
    settings.refresh()
    database.is_down = False
    settings.refresh()
    settings.refresh()
    assert database.noted == [DEFAULT_LIMITS.ingestion_tenant_shard_size]
