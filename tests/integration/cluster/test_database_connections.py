"""Connections to a real PostgreSQL recover from a failover without a restart of the process."""

import subprocess
import sys
import uuid
from collections.abc import Callable, Iterator
from contextlib import closing
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

import psycopg
import pytest
from django.db import DatabaseError
from django.db.utils import ConnectionHandler

from ingest.adapters.cluster import storage_checks
from ingest.adapters.db import database as database_helpers
from phlareweb.server.config import service_urls
from phlareweb.server.postgresql import base, timeouts
from tests.support.cluster.cluster import ROOT, clean_environment, free_port
from tests.support.cluster.postgresql import USER, Databases, ReplicatedDatabase, running, skip_reason
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.integration, pytest.mark.slow, pytest.mark.xdist_group("database_connections")]

#: Returns what Django gives each thread: a wrapper that takes its connections from the process's pool.
Connect = Callable[..., Any]


@pytest.fixture(scope="module")
def databases() -> Iterator[Databases]:
    if reason := skip_reason():
        pytest.skip(reason)
    with running() as found:
        yield found


@pytest.fixture
def connect(django_db_blocker: Any, monkeypatch: pytest.MonkeyPatch) -> Iterator[Connect]:
    wrappers = []

    def new_wrapper(url: str, statement_timeouts: dict[str, float] | None = None) -> Any:
        settings = service_urls.database(url, Path("unused"), "PHLARE_DATABASE_URL", max_connections=4)
        settings["STATEMENT_TIMEOUTS"] = statement_timeouts or {}
        wrappers.append(ConnectionHandler({"default": settings})["default"])
        return wrappers[-1]

    monkeypatch.setattr(base, "_pools", {})
    with django_db_blocker.unblock():
        yield new_wrapper
        for wrapper in wrappers:
            wrapper.close()
    for pool in base._pools.values():
        for _, idle_connection in pool._idle:
            idle_connection.close()


def execute(wrapper: Any, sql: str) -> Any:
    """Run a statement, and return its first value if it has one."""
    with wrapper.cursor() as cursor:
        cursor.execute(sql)
        return cursor.fetchone()[0] if cursor.description else None


def write(wrapper: Any) -> None:
    """Write as a request or a task does, which returns its connection to the pool afterwards."""
    try:
        execute(wrapper, f"CREATE TABLE t{uuid.uuid4().hex} ()")
    finally:
        wrapper.close_if_unusable_or_obsolete()


@pytest.mark.parametrize("has_tried_to_write", [True, False])
def test_a_connection_to_a_read_only_server_is_not_reused(
    databases: Databases, connect: Connect, has_tried_to_write: bool
) -> None:
    wrapper = connect(databases.direct)
    with psycopg.connect(databases.direct, autocommit=True) as operator:
        # New sessions are read-only for good, like those that have reached a standby.
        operator.execute("ALTER DATABASE phlare SET default_transaction_read_only = on")
        try:
            assert execute(wrapper, "SELECT 1") == 1
            if has_tried_to_write:
                with pytest.raises(DatabaseError, match="read-only"):
                    write(wrapper)
            wrapper.close_if_unusable_or_obsolete()
        finally:
            operator.execute("ALTER DATABASE phlare RESET default_transaction_read_only")
    write(wrapper)
    assert execute(wrapper, "SHOW transaction_read_only") == "off"


@pytest.mark.parametrize("route", ["direct", "pooled"])
def test_the_lock_of_a_silent_client_is_released_and_the_client_recovers(
    databases: Databases, connect: Connect, route: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(timeouts, "IDLE_TRANSACTION_SECONDS", 1)
    silent, other = connect(getattr(databases, route)), connect(getattr(databases, route))
    execute(silent, f"CREATE TABLE counter_{route} AS SELECT 0 AS value")
    silent.set_autocommit(False)
    execute(silent, f"UPDATE counter_{route} SET value = 100")

    assert execute(other, f"UPDATE counter_{route} SET value = value + 1 RETURNING value") == 1

    with pytest.raises(DatabaseError):
        silent.commit()
    silent.close_if_unusable_or_obsolete()
    assert execute(silent, f"SELECT value FROM counter_{route}") == 1
    assert execute(silent, "SHOW idle_in_transaction_session_timeout") == "0"


def test_the_server_probes_a_client_during_its_transaction(databases: Databases, connect: Connect) -> None:
    wrapper = connect(databases.direct)
    wrapper.set_autocommit(False)
    assert execute(wrapper, "SHOW tcp_keepalives_idle") == str(service_urls.PROBE_SECONDS)
    assert execute(wrapper, "SHOW tcp_user_timeout") == str(service_urls.SILENCE_SECONDS * 1000)


@pytest.mark.parametrize("is_in_transaction", [True, False])
def test_a_crash_of_the_primary_fails_one_transaction_and_frees_its_slot(
    connect: Connect, is_in_transaction: bool
) -> None:
    if reason := skip_reason():
        pytest.skip(reason)
    with closing(ReplicatedDatabase()) as database:
        database.replicate()
        wrapper = connect(database.url)
        execute(wrapper, "SELECT 1")
        wrapper.set_autocommit(not is_in_transaction)
        database.fail_over()
        with pytest.raises(DatabaseError):
            wrapper.commit() if is_in_transaction else wrapper.set_autocommit(False)
        wrapper.close_if_unusable_or_obsolete()
        wrappers = [wrapper, *(connect(database.url) for _ in range(3))]
        assert [execute(each, "SHOW transaction_read_only") for each in wrappers] == ["off"] * 4


DUMP = """
import django, pathlib, sys
django.setup()
from ingest.adapters.catalogue import postgresql_programs
postgresql_programs.dump(pathlib.Path(sys.argv[1]))
postgresql_programs.restore(pathlib.Path(sys.argv[1]), ["only_on_primary"])
"""


def test_of_several_hosts_the_writable_one_is_used_also_for_backups(
    databases: Databases, connect: Connect, tmp_path: Path
) -> None:
    with closing(ReplicatedDatabase()) as demoted:
        with psycopg.connect(demoted.url, autocommit=True) as operator:
            operator.execute("ALTER DATABASE postgres SET default_transaction_read_only = on")
        ports = free_port(), urlsplit(demoted.url).port, urlsplit(databases.direct).port
        url = f"postgresql://{USER}@{','.join(f'127.0.0.1:{port}' for port in ports)}/postgres"
        wrapper = connect(url)
        assert execute(wrapper, "SELECT inet_server_port()") == ports[-1]
        execute(wrapper, "CREATE TABLE only_on_primary AS SELECT 7 AS value")
        settings = {"DJANGO_SETTINGS_MODULE": "phlareweb.settings", "PHLARE_DATA_DIR": str(tmp_path)}
        environment = {**clean_environment(), **settings, "PHLARE_DATABASE_URL": url}
        subprocess.run([sys.executable, "-c", DUMP, tmp_path / "dump"], cwd=ROOT, env=environment, check=True)
        assert execute(wrapper, "SELECT value FROM only_on_primary") == 7


@pytest.mark.parametrize("route", ["direct", "pooled"])
@pytest.mark.parametrize("is_in_transaction", [True, False])
def test_a_statement_gives_up_on_a_locked_table_and_on_a_long_run(
    databases: Databases, connect: Connect, route: str, is_in_transaction: bool
) -> None:
    table = f"t{uuid.uuid4().hex}"
    execute(connect(databases.direct), f"CREATE TABLE {table} AS SELECT 7 AS value")
    with psycopg.connect(databases.direct) as migration:
        migration.execute(f"LOCK TABLE {table}")
        for sql, timeout in ((f"SELECT * FROM {table}", "lock_timeout"), ("SELECT pg_sleep(60)", "statement_timeout")):
            wrapper = connect(getattr(databases, route), {"lock_timeout": 50, "statement_timeout": 50, timeout: 1})
            wrapper.set_autocommit(not is_in_transaction)
            with pytest.raises(DatabaseError, match=timeout.replace("_", " ")):
                execute(wrapper, sql)
            wrapper.close()
    with connect(getattr(databases, route), {"lock_timeout": 50, "statement_timeout": 50}).cursor() as cursor:
        cursor.execute(f"UPDATE {table} SET value = value + %s RETURNING value", [1])
        assert (cursor.rowcount, cursor.fetchall()) == (1, [(8,)])
    assert execute(connect(getattr(databases, route)), "SHOW lock_timeout") == "0"


def test_a_command_has_no_timeouts_although_it_runs_in_the_container_of_a_server(
    databases: Databases, tmp_path: Path
) -> None:
    code = (
        "from ingest.adapters.db.database import rows_of;"
        "print(rows_of('SHOW statement_timeout'), rows_of('SHOW lock_timeout'))"
    )
    variables = {"PHLARE_ROLE": "web", "PHLARE_DATABASE_URL": databases.direct, "PHLARE_DATA_DIR": str(tmp_path)}
    command = [sys.executable, "manage.py", "shell", "--no-imports", "--command", code]
    printed = subprocess.check_output(command, cwd=ROOT, env={**clean_environment(), **variables}, text=True)
    assert printed == "[('0',)] [('0',)]\n"


def test_the_health_check_names_the_session_that_locks_a_table(
    databases: Databases, connect: Connect, monkeypatch: pytest.MonkeyPatch
) -> None:
    wrapper = connect(databases.direct)
    monkeypatch.setattr(storage_checks, "connection", wrapper)
    monkeypatch.setattr(database_helpers, "connections", {"default": wrapper})
    monkeypatch.setattr(storage_checks.tenant_records, "revision", lambda: None)
    execute(wrapper, "CREATE TABLE ingest_locked ()")

    def problem() -> str:
        try:
            storage_checks.check_database()
        except DatabaseError as error:
            return str(error)
        return ""

    with psycopg.connect(databases.direct) as migration:
        migration.execute("LOCK TABLE ingest_locked")
        wait_for(lambda: bool(problem()), "the lock is reported")
        assert f"ingest_locked is locked by the session with pid {migration.info.backend_pid}" in problem()
    assert problem() == ""
