"""The guide's commands take a server from SQLite and a folder to PostgreSQL and S3, and a backup also goes back."""

import json
import os
import re
import signal
import sqlite3
import subprocess
import sys
import time
from collections.abc import Iterator, Mapping
from contextlib import closing
from pathlib import Path
from urllib.parse import urlencode

import psycopg
import pytest

from tests.support.cluster import postgresql
from tests.support.cluster.cluster import Cluster
from tests.support.cluster.launcher import ROOT, clean_environment, launch
from tests.support.cluster.marked_profiles import counted_marks, marked_profile, push
from tests.support.cluster.postgresql import Databases
from tests.support.cluster.s3_server import KEY_ID, SECRET, S3Server
from tests.support.cluster.sender import Sender
from tests.support.storage.sample_rows import fill_all_tables, restore_snapshot, save_snapshot, use_up_ids
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.integration, pytest.mark.release]

GUIDE = re.findall(r"```sh\n(.*?)```", (ROOT / "docs/how-to/move-to-postgresql.md").read_text(), re.DOTALL)
RULES = "groups: [{name: daily, interval: 1h, rules: [{alert: Never, expr: vector(1) < 0}]}]"


@pytest.fixture
def databases() -> Iterator[Databases]:
    if reason := postgresql.skip_reason():
        pytest.skip(reason)
    with postgresql.running() as started:
        yield started


def run_in_shell(script: str, folder: Path, variables: Mapping[str, str]) -> str:
    path = f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}"
    environment = {**clean_environment(), "PATH": path, **variables}
    done = subprocess.run(["bash", "-ec", script], cwd=folder, env=environment, capture_output=True, text=True)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def observe(cluster: Cluster, token: str, until_ms: int) -> list[object]:
    """Return the installation's state, as clients and operators can read it."""
    client = Sender(cluster, {"Authorization": f"Bearer {token}"})
    span = urlencode({"from": until_ms - 3_600_000, "until": until_ms})
    paths = (f"/api/v1/labels/service_name/values?{span}", "/api/v1/deletions", "/prometheus/config/v1/rules")
    responses = [client.request("GET", path)[:2] for path in paths]
    assert {status for status, _ in responses} == {200}
    return [
        counted_marks(client, "shop", until_ms - 3_600_000, until_ms),
        cluster.request("GET", paths[0])[0],
        responses[0][1].count(b"shop"),
        responses[2],
        cluster.manage("tenant", "list"),
        cluster.manage("tenant", "history"),
        json.loads(cluster.manage("dumpdata", "auth.user", "ingest.membership")),
    ]


def test_the_guide_moves_a_server_although_its_first_restore_is_killed(
    databases: Databases, s3: S3Server, tmp_path: Path
) -> None:
    first_backup, last_backup, restore, start = GUIDE
    old = Cluster(tmp_path / "old", arguments=tuple(start.split()[2:]), environment={"PHLARE_ACCESS_ENABLED": "1"})
    in_old_shell = {"PHLARE_DATA_DIR": str(old.data_dir)}
    old.start()
    try:
        scopes = ("--scope=push", "--scope=query", "--scope=admin")
        token = old.manage("tokens", "create", "anonymous", "--name=all", *scopes).strip()
        old.manage("createsuperuser", "--noinput", "--username=zoë", "--email=zoe@example.org")
        old.manage("tenant", "set", "anonymous", "retention-period", "30d")
        (tmp_path / "rules.yaml").write_text(RULES)
        old.manage("rules", "load", str(tmp_path / "rules.yaml"))
        client, profile = Sender(old, {"Authorization": f"Bearer {token}"}), marked_profile("mark-early")
        wait_for(lambda: push(client, profile, {"service_name": "shop"}) == 200, "the token is accepted")
        run_in_shell(first_backup, tmp_path, in_old_shell)
        assert push(client, marked_profile("mark-late"), {"service_name": "shop"}) == 200
        until_ms = time.time_ns() // 1_000_000
        before = observe(old, token, until_ms)
        assert before[:2] == [({"mark-early": 1, "mark-late": 1}, True), 401]
        old.stop()
    finally:
        old.kill_everything()
    run_in_shell(last_backup, tmp_path, in_old_shell)
    source = {path: path.read_bytes() for path in old.data_dir.rglob("*") if path.is_file()}

    for placeholder, value in {
        "postgresql://phlare:password@db.example:5432/phlare": databases.direct,
        "https://s3.example": s3.endpoint,
        "=key-id": f"={KEY_ID}",
        "=secret": f"={SECRET}",
    }.items():
        assert placeholder in restore
        restore = restore.replace(placeholder, value)
    exported = run_in_shell(restore.partition("phlareweb restore")[0] + "env", tmp_path, {}).splitlines()
    variables = dict(line.split("=", 1) for line in exported if line.startswith("PHLARE_"))
    kill_while_converting(databases, tmp_path / "move", variables)
    run_in_shell(restore, tmp_path, {})

    new = Cluster(Path(variables["PHLARE_DATA_DIR"]), arguments=old.arguments, environment=variables)
    new.start()
    try:
        client = Sender(new, client.headers)
        wait_for(lambda: counted_marks(client, "shop", until_ms - 3_600_000, until_ms)[1], "a worker reads")
        assert observe(new, token, until_ms) == before
        new.manage("tokens", "create", "anonymous", "--name=later", *scopes)
        assert push(client, marked_profile("mark-moved"), {"service_name": "shop"}) == 200
        new.manage("flush")
    finally:
        new.kill_everything()
    assert databases.value("SELECT sum(profiles) FROM ingest_blockrecord WHERE state = 'kept'") == 3
    assert {path: path.read_bytes() for path in source} == source


def kill_while_converting(databases: Databases, backup: Path, variables: Mapping[str, str]) -> None:
    """Kill a restore after its upload, while another transaction keeps it from creating one of its last tables."""
    waiting = "SELECT count(*) FROM pg_stat_activity WHERE wait_event_type = 'Lock'"
    with psycopg.connect(databases.direct) as blocker, (backup.parent / "killed.log").open("wb") as log:
        blocker.execute("CREATE TABLE django_session ()")
        process = launch(["manage.py", "restore", str(backup)], {**clean_environment(), **variables}, log)
        wait_for(lambda: databases.value(waiting) > 0 or process.poll() is not None, "the restore waits")
        process.kill()
        assert process.wait() == -signal.SIGKILL
        blocker.rollback()


def test_every_row_and_sequence_survives_the_way_to_postgresql_and_back(databases: Databases, tmp_path: Path) -> None:
    first, last = Cluster(tmp_path / "first"), Cluster(tmp_path / "last")
    middle = Cluster(tmp_path / "middle", environment={"PHLARE_DATABASE_URL": databases.direct})
    first.manage("migrate")
    first.call(fill_all_tables)
    first.call(use_up_ids)
    for source, target, name in ((first, middle, "phlareweb.sqlite3"), (middle, last, "database.pgdump")):
        source.call(save_snapshot, str(tmp_path / name))
        target.call(restore_snapshot, str(tmp_path / name))
        assert target.manage("dumpdata", "--all") == first.manage("dumpdata", "--all")
    assert stored_rows(last) == stored_rows(first)

    with closing(sqlite3.connect(tmp_path / "phlareweb.sqlite3")) as snapshot, snapshot:
        snapshot.execute("UPDATE ingest_pagesetting SET value = ?", ["a\0b"])
    with pytest.raises(AssertionError, match=r"column value of row \d+ in ingest_pagesetting: it contains a NUL"):
        middle.call(restore_snapshot, str(tmp_path / "phlareweb.sqlite3"))


def stored_rows(cluster: Cluster) -> dict[str, list[tuple[object, ...]]]:
    """Return the rows of each table of the application and its last id, as SQLite stores them."""
    with closing(sqlite3.connect(cluster.data_dir / "phlareweb.sqlite3")) as database:
        names = {name for (name,) in database.execute("SELECT name FROM sqlite_master WHERE type = 'table'")}
        last_id = "SELECT seq FROM sqlite_sequence WHERE name = ?"
        return {
            table: [*database.execute(f"SELECT * FROM {table} ORDER BY 1"), *database.execute(last_id, [table])]
            for table in names - {"django_migrations", "sqlite_sequence"}
        }
