"""Two mishaps in a row, then a backup and a restore, by the commands that an operator or cron would run.

Every case ends with all profiles, settings and deletions. If the backup is rejected, the message must name the cause,
and the test applies the suggested remedy. The tests run each mishap as the first and as the second;
``PHLARE_CHAOS_LONG=1`` runs all pairs.
"""

import itertools
import os
import shutil
import sqlite3
import tempfile
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from subprocess import CompletedProcess
from typing import Any

import psycopg
import pytest

from ingest.adapters.catalogue.s3_blocks import S3Blocks
from ingest.storage.files.bucket import Bucket, LocalBucket
from phlareweb.server.host import server_settings
from tests.support.archive.stored import MINUTE_NS, MORNING_NS, SERVICES, damage, merge, open_in_use, profile, upload
from tests.support.cluster import postgresql
from tests.support.cluster.fault_runs import IS_LONG
from tests.support.cluster.launcher import clean_environment, launch, manage
from tests.support.cluster.s3_server import S3Server
from tests.support.waiting import wait_for

pytestmark = pytest.mark.integration

#: Profiles 0 to 5 are in the backup's first generation; 60 to 65 are compacted with 66 to 71 after it.
PROFILES = [*range(6), *range(60, 72)]
REPLACED = "The database does not belong to this bucket"


@dataclass
class Site:
    """A stopped installation whose server runs with ``variables``."""

    root: Path
    variables: dict[str, str]
    bucket: Bucket
    shell: dict[str, str] = field(init=False)  #: the variables of the operator's shell

    def __post_init__(self) -> None:
        self.data_dir, self.backup = self.root / "data", self.root / "backup"
        self.sqlite = self.data_dir / "phlareweb.sqlite3"
        self.variables |= {"PHLARE_ACCESS_ENABLED": "1"}
        self.shell = dict(self.variables)
        (self.data_dir / "run").mkdir(parents=True, exist_ok=True)
        (self.data_dir / "run" / "up.lock").touch()
        server_settings.record(self.data_dir, self.variables)

    @property
    def environment(self) -> dict[str, str]:
        return {**clean_environment(), **self.shell, "PHLARE_DATA_DIR": str(self.data_dir)}

    def attempt(self, *arguments: object) -> CompletedProcess[str]:
        done = manage([str(argument) for argument in arguments], self.environment)
        assert "Traceback" not in done.stderr, done.stderr
        return done

    def run(self, *arguments: object) -> str:
        done = self.attempt(*arguments)
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout

    def sql(self, statement: str) -> list[Any]:
        url = self.variables.get("PHLARE_DATABASE_URL")
        connection = (
            psycopg.connect(url, autocommit=True) if url else sqlite3.connect(self.sqlite, isolation_level=None)
        )
        with closing(connection):
            cursor = connection.execute(statement)
            return cursor.fetchall() if cursor.description else []

    def store(self, blocks: list[Path]) -> None:
        for file in (file for block in blocks for file in block.iterdir()):
            self.bucket.put(f"team-a/{file.parent.name}/{file.name}", file)

    def fill(self) -> None:
        """Create settings and blocks, back them up, then compact some blocks and delete profiles."""
        made = self.root / "made" / "team-a"
        self.run("migrate", "--skip-checks")
        self.run("tenant", "set", "team-a", "retention-period", "3650d")
        self.run("tokens", "create", "team-a", "--name=agent", "--scope=push")
        early = upload(made, map(profile, PROFILES[6:12]), 2, replicas=1)
        self.store(merge(made, upload(made, map(profile, PROFILES[:6]), 1, replicas=1), 100) + early)
        self.run("catalogue", "rebuild")
        self.run("backup", self.backup)
        for key in list(self.bucket.list(f"team-a/{early[0].name}/")):
            self.bucket.delete(key)
        self.store(merge(made, early + upload(made, map(profile, PROFILES[12:]), 3, replicas=1), 200))
        self.run("catalogue", "rebuild")
        self.run("deletions", "create", "team-a", '{service_name="mail"}', "--from=2020-01-01T00:00Z")

    @property
    def first_block(self) -> str:
        return f"team-a/01K{100:023d}"

    def assert_has_everything(self, bucket: Path | str) -> None:
        assert "There is no mismatch" in self.run("installation", "status")
        assert self.sql("SELECT name FROM ingest_tenant WHERE compactor_blocks_retention_period IS NOT NULL") == [
            ("team-a",)
        ]
        assert self.sql("SELECT name FROM ingest_apitoken") == [("agent",)]
        assert self.sql("SELECT selector FROM ingest_profiledeletion") == [('{service_name="mail"}',)]
        assert self.sql("SELECT sum(profiles) FROM ingest_blockrecord WHERE state = 'kept'") == [(len(PROFILES),)]
        undeleted = [number for number in PROFILES if SERVICES[number % 3] != "mail"]
        with open_in_use(bucket, profile_type="cpu") as archive:
            times = archive.sql("SELECT DISTINCT epoch_ns(time) FROM samples ORDER BY 1").fetchall()
        assert [(time_ns - MORNING_NS) // MINUTE_NS for (time_ns,) in times] == undeleted


def remove_database(site: Site) -> None:
    if "PHLARE_DATABASE_URL" in site.variables:
        site.sql("DROP SCHEMA public CASCADE; CREATE SCHEMA public")
    for file in site.data_dir.glob("phlareweb.sqlite3*"):
        file.unlink()


def database_lost(site: Site) -> None:
    remove_database(site)
    assert REPLACED in site.attempt("migrate", "--skip-checks").stderr  # as `up` does


def database_damaged(site: Site) -> None:
    site.sqlite.write_bytes(site.sqlite.read_bytes()[:50_000])


def database_older(site: Site) -> None:
    remove_database(site)
    shutil.copy(site.backup / "generations" / "1" / site.sqlite.name, site.sqlite)


def block_damaged_in_bucket(site: Site) -> None:
    copy = Path(shutil.copy(site.root / "made" / site.first_block / "profiles.parquet", site.root))
    damage(copy)
    site.bucket.put(f"{site.first_block}/profiles.parquet", copy)


def block_damaged_in_backup(site: Site) -> None:
    damage(site.backup / "bucket" / site.first_block / "profiles.parquet")


def backup_killed(site: Site) -> None:
    """Kill a backup while it reads a copy that is temporarily a pipe. A rejected backup just exits."""
    copy = site.backup / "bucket" / site.first_block / "meta.json"
    original = copy.rename(site.root / "original")
    os.mkfifo(copy)
    with tempfile.TemporaryFile() as output:
        backup = launch(["manage.py", "backup", str(site.backup)], site.environment, output)
        draft = site.backup / ".scratch" / "generation" / "settings.env"
        wait_for(lambda: draft.exists() or backup.poll() is not None, "the backup copies objects")
        backup.kill()
        assert backup.wait() != 0
    original.replace(copy)


def wrong_shell(site: Site) -> None:
    """Cron has none of the server's variables."""
    site.shell = {}


Mishap = Callable[[Site], None]
MISHAPS: list[Mishap] = [
    database_lost,
    wrong_shell,
    database_older,
    backup_killed,
    database_damaged,
    block_damaged_in_backup,
    block_damaged_in_bucket,
]
PAIRS = list(itertools.permutations(MISHAPS, 2) if IS_LONG else itertools.pairwise([*MISHAPS, MISHAPS[0]]))


def back_up_after(site: Site, mishaps: tuple[Mishap, ...], good_block: Path) -> None:
    """Cause the mishaps and make a backup, following the advice of each error message."""
    for mishap in mishaps:
        mishap(site)
    causes = {database_lost: REPLACED, database_damaged: "database is unavailable or damaged", database_older: ""}
    cause = next((causes[mishap] for mishap in reversed(mishaps) if mishap in causes), "")
    if cause:
        before = (site.backup / "backup.json").read_bytes()
        rejection = site.attempt("backup", site.backup).stderr
        assert cause in rejection
        assert "restore --database-only" in rejection
        assert (site.backup / "backup.json").read_bytes() == before
        site.run("restore", "--database-only", site.backup)
    if {block_damaged_in_bucket, block_damaged_in_backup} <= set(mishaps):
        assert f"damaged or missing: {site.first_block}" in site.attempt("backup", site.backup).stderr
        site.store([good_block])
    assert "The backup is complete" in site.run("backup", site.backup)
    assert "PHLARE_ACCESS_ENABLED=1" in (site.backup / "settings.env").read_text()


def local_site(root: Path) -> Site:
    return Site(root, {"PHLARE_BUCKET_DIR": str(root / "elsewhere")}, LocalBucket(root / "elsewhere"))


@pytest.fixture(scope="module")
def template(tmp_path_factory: pytest.TempPathFactory) -> Path:
    root = tmp_path_factory.mktemp("template")
    local_site(root).fill()
    return root


@pytest.fixture
def site(template: Path, tmp_path: Path) -> Site:
    shutil.copytree(template, tmp_path / "site")
    return local_site(tmp_path / "site")


@pytest.mark.parametrize(("first", "second"), PAIRS)
@pytest.mark.release
def test_backup_and_restore_lose_nothing_after_two_faults(
    site: Site, tmp_path: Path, first: Mishap, second: Mishap
) -> None:
    back_up_after(site, (first, second), site.root / "made" / site.first_block)
    restored = local_site(tmp_path / "restored")
    assert "0 findings" in restored.run("restore", site.backup)
    restored.assert_has_everything(restored.root / "elsewhere")


@contextmanager
def running_s3(log: Path) -> Iterator[S3Server]:
    server = S3Server(log)
    server.start()
    try:
        yield server
    finally:
        server.stop()


@pytest.mark.slow
@pytest.mark.skipif(postgresql.skip_reason() is not None, reason=postgresql.skip_reason() or "")
@pytest.mark.release
def test_backup_and_restore_lose_nothing_after_several_faults_with_postgresql_and_s3(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    with postgresql.running() as databases, running_s3(tmp_path / "s3.log") as s3:

        def remote_site(name: str) -> Site:
            with psycopg.connect(databases.direct, autocommit=True) as connection:
                connection.execute(f"CREATE DATABASE {name}".encode())
            variables = {**s3.environment(name), "PHLARE_DATABASE_URL": f"{databases.direct.rpartition('/')[0]}/{name}"}
            return Site(tmp_path / name, variables, S3Blocks(**s3.options(name)).as_bucket())

        site, restored = remote_site("site"), remote_site("restored")
        site.fill()
        mishaps = (database_lost, wrong_shell, block_damaged_in_backup)
        back_up_after(site, mishaps, site.root / "made" / site.first_block)
        assert "0 findings" in restored.run("restore", site.backup)
        for name, value in s3.environment().items():
            monkeypatch.setenv(name, value)
        restored.assert_has_everything("s3://profiles/restored")


def test_a_new_database_is_accepted_only_with_the_recorded_retention(site: Site) -> None:
    database_lost(site)
    assert site.sql("SELECT selector FROM ingest_profiledeletion") == [('{service_name="mail"}',)]
    assert "phlareweb tenant set team-a retention-period 3650d" in site.attempt("installation", "accept").stderr
    site.run("tenant", "set", "team-a", "retention-period", "3650d")
    site.run("installation", "accept")
    assert "generation 2" in site.run("backup", site.backup)
    site.run("restore", "--database-only", "--generation=1", site.backup)
    site.assert_has_everything(site.root / "elsewhere")


def test_an_older_database_waits_for_later_retention_settings_and_keeps_finished_compactions(site: Site) -> None:
    site.sql("UPDATE ingest_blockrecord SET state = 'pending', is_superseded = 1")
    shutil.copy(site.sqlite, site.root / "older")
    site.sql("UPDATE ingest_blockrecord SET state = 'kept', is_superseded = 0")
    site.run("tenant", "set", "team-a", "retention-period", "3660d")
    site.run("backup", site.backup)
    shutil.copy(site.root / "older", site.sqlite)

    assert "lacks changes of tenants' retention settings" in site.attempt("backup", site.backup).stderr
    site.run("tenant", "set", "team-a", "retention-period", "3660d")
    site.run("backup", site.backup)
    site.assert_has_everything(site.root / "elsewhere")


@pytest.mark.parametrize("command", [("backup", "{backup}"), ("verify",), ("catalogue", "rebuild")])
def test_commands_fail_on_a_missing_bucket_and_delete_no_catalogue_rows(site: Site, command: tuple[str, ...]) -> None:
    shutil.rmtree(site.root / "elsewhere")
    failed = site.attempt(*(word.format(backup=site.backup) for word in command))
    assert failed.returncode
    assert "The bucket is missing" in failed.stderr
    assert site.sql("SELECT count(*) FROM ingest_blockrecord") == [(2,)]


def test_without_recorded_settings_a_backup_needs_the_variables_of_a_worker(site: Site) -> None:
    (site.data_dir / server_settings.FILE_NAME).unlink()
    del site.shell["PHLARE_ACCESS_ENABLED"]
    assert "PHLARE_ACCESS_ENABLED, which this shell does not set" in site.attempt("backup", site.backup).stderr
