"""A migration survives a kill at any point, and a release stops if the database needs a later one."""

import signal
import sqlite3
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest

from tests.support.cluster import launcher, postgresql
from tests.support.cluster.cluster import free_port
from tests.support.cluster.launcher import ROOT, clean_environment
from tests.support.cluster.prepared import prepare

pytestmark = pytest.mark.integration

MIGRATIONS = sorted(path.stem for path in (ROOT / "ingest" / "migrations").glob("0*.py"))
#: The last migration of 0.8.0, the oldest release from which the upgrade is tested.
START = "0030"
#: Prints the columns, indexes and constraints of all tables, and the migrations and formats.
DESCRIBE = """
import django
from django.db import connection
django.setup()
with connection.cursor() as cursor:
    for table in connection.introspection.table_names():
        print(table, sorted(column.name for column in connection.introspection.get_table_description(cursor, table)))
        print(sorted(map(str, connection.introspection.get_constraints(cursor, table).values())))
    for table in ("django_migrations", "ingest_storageformatrecord"):
        cursor.execute(f"SELECT name FROM {table} ORDER BY name")
        print(cursor.fetchall())
"""


def environment_of(data_dir: Path) -> dict[str, str]:
    return {**clean_environment(), "DJANGO_SETTINGS_MODULE": "phlareweb.settings", "PHLARE_DATA_DIR": str(data_dir)}


@pytest.fixture(params=["sqlite", "postgresql"])
def environment(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[dict[str, str]]:
    """Return the settings of an empty database."""
    if request.param == "sqlite":
        yield environment_of(tmp_path)
        return
    if reason := postgresql.skip_reason():
        pytest.skip(reason)
    with postgresql.running() as databases:
        yield environment_of(tmp_path) | {"PHLARE_DATABASE_URL": databases.direct}


def output_of(environment: dict[str, str], *arguments: str) -> str:
    ended = launcher.run(arguments, environment)
    assert ended.returncode == 0, ended.stderr[-3000:]
    return ended.stdout


def migrate(environment: dict[str, str], *arguments: str) -> None:
    output_of(environment, "manage.py", "migrate", "--skip-checks", *arguments)


def execute(data_dir: Path, sql: str) -> None:
    with closing(sqlite3.connect(data_dir / "phlareweb.sqlite3")) as database, database:
        database.execute(sql)


@pytest.mark.release
def test_the_upgrade_survives_a_kill_after_each_statement(environment: dict[str, str], tmp_path: Path) -> None:
    migrate(environment)
    expected = output_of(environment, "-c", DESCRIBE)
    migrate(environment, "ingest", START)
    journal = tmp_path / "journal"
    command = ["-m", "tests.support.cluster.killed_migrate", str(journal), "--finish-upgrade"]

    while (ended := launcher.run(command, environment)).returncode == -signal.SIGKILL:
        pass

    assert ended.returncode == 0, f"{journal.read_text()}\n{ended.stderr[-3000:]}"
    assert journal.read_text().count('INSERT INTO "django_migrations"') == len(MIGRATIONS) - int(START)
    assert output_of(environment, "-c", DESCRIBE) == expected


@pytest.mark.release
def test_a_migration_that_an_earlier_release_did_not_record_is_completed(tmp_path: Path) -> None:
    environment = environment_of(tmp_path)
    prepare(tmp_path, environment)
    expected = output_of(environment, "-c", DESCRIBE)
    migrate(environment, "ingest", "0031")
    execute(tmp_path, "DELETE FROM django_migrations WHERE name LIKE '0031%'")

    migrate(environment, "--finish-upgrade")

    assert output_of(environment, "-c", DESCRIBE) == expected


def test_commands_and_processes_stop_if_the_database_needs_a_later_release(tmp_path: Path) -> None:
    environment = environment_of(tmp_path)
    prepare(tmp_path, environment)
    execute(tmp_path, "INSERT INTO ingest_storageformatrecord VALUES ('of_the_future', 0, '10.0.0')")
    for role, *arguments in (
        ("", "manage.py", "up", "--port", str(free_port())),
        ("", "manage.py", "migrate"),
        ("", "manage.py", "compaction"),
        ("web", "-c", "import phlareweb.wsgi"),
        ("worker", "-c", "import phlareweb.celery"),
    ):
        ended = launcher.run(arguments, environment | {"PHLARE_ROLE": role})
        assert ended.returncode == 1, arguments
        last_line = ended.stderr.splitlines()[-1]  # commands first note that no server has used this database
        assert last_line.startswith("The database needs phlareweb 10.0.0 or later"), ended.stderr
