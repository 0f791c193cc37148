"""Three web processes and their cluster share 40 connections to a PgBouncer in transaction mode. The database tests
pass there as they do on SQLite.
"""

import subprocess
import sys
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from http.cookiejar import CookieJar
from pathlib import Path
from urllib.parse import urlencode
from urllib.request import HTTPCookieProcessor, build_opener
from xml.etree import ElementTree

import psycopg
import pytest

from tests.support.cluster.cluster import ROOT, Cluster, clean_environment
from tests.support.cluster.marked_profiles import counted_marks, marked_profile, push
from tests.support.cluster.postgresql import MAX_CONNECTIONS, Databases, running, skip_reason
from tests.support.cluster.sender import Sender
from tests.support.waiting import HANG_SECONDS, wait_for

pytestmark = [pytest.mark.integration, pytest.mark.slow]

#: Sign-in, tenants, catalogue and retention.
CORE = (
    "access/test_sign_in.py",
    "tenants/test_records.py",
    "catalogue/test_catalogue.py",
    "catalogue/test_rebuild.py",
    "retention/test_retention.py",
)
#: More concurrent requests than connections.
VISITORS, VISITS = 60, 600
PASSWORD = "only for tests"

#: Forks while the parent has an idle connection, and prints whether parent and child share a server process.
FORK = """
import os, django
django.setup()
from django.db import connection
def server_process():
    with connection.cursor() as cursor:
        cursor.execute("SELECT pg_backend_pid()")
        return cursor.fetchone()[0]
ours = server_process()
connection.close()
assert server_process() == ours, "what was given back is used again"
connection.close()
if child := os.fork():
    status = os.waitpid(child, 0)[1]
    assert server_process() == ours, "the child left it alone"
    print("apart" if status == 0 else "shared")
else:
    os._exit(server_process() == ours)
"""


@pytest.fixture(scope="module")
def databases() -> Iterator[Databases]:
    if reason := skip_reason():
        pytest.skip(reason)
    with running() as found:
        yield found


def run(arguments: list[str], url: str, folder: Path) -> str:
    environment = {
        **clean_environment(),
        "DJANGO_SETTINGS_MODULE": "phlareweb.settings",
        "PHLARE_DATABASE_URL": url,
        "PHLARE_DATA_DIR": str(folder),
    }
    command = [sys.executable, *arguments]
    ended = subprocess.run(command, cwd=ROOT, env=environment, capture_output=True, text=True, timeout=500)
    assert ended.returncode == 0, (ended.stdout + ended.stderr)[-6000:]
    return ended.stdout


@pytest.mark.release
def test_the_database_tests_pass_behind_pgbouncer(databases: Databases, tmp_path: Path) -> None:
    # A test database could not be dropped, because PgBouncer holds connections to it.
    tests = [f"tests/django/{name}" for name in CORE]
    options = ["-q", "--ds=tests.settings", "--reuse-db", "-p", "no:xdist", "-p", "no:cacheprovider"]
    report = tmp_path / "report.xml"
    run(["-m", "pytest", *options, f"--junit-xml={report}", *tests], databases.pooled, tmp_path)
    (suite,) = ElementTree.parse(report).getroot()
    assert suite.get("skipped") == "0"


def test_a_forked_process_has_its_own_connections(databases: Databases, tmp_path: Path) -> None:
    assert run(["-c", FORK], databases.direct, tmp_path) == "apart\n"


#: Dumps a table with awkward values, changes it, restores it, and prints whether it is as before.
DUMP_AND_RESTORE = """
import pathlib, sys, django
django.setup()
from ingest.adapters.catalogue import postgresql_programs
from ingest.adapters.db.database import rows_of
django.db.connection.cursor().execute(
    "CREATE TABLE notes AS SELECT n, nullif(repeat('é' || chr(9), n), '') AS text FROM generate_series(0, 999) n"
)
before = rows_of("SELECT * FROM notes")
for _ in range(2):
    postgresql_programs.dump(pathlib.Path(sys.argv[1]))
rows_of("DELETE FROM notes RETURNING 1")
postgresql_programs.restore(pathlib.Path(sys.argv[1]), ["notes"])
print(len(before), rows_of("SELECT * FROM notes") == before)
"""


@pytest.mark.release
def test_a_dump_and_a_restore_leave_no_settings_on_pooled_connections(databases: Databases, tmp_path: Path) -> None:
    with psycopg.connect(databases.direct, autocommit=True) as direct:
        direct.execute("CREATE DATABASE dumped")
    url = databases.pooled.removesuffix("phlare") + "dumped"
    settings = "SELECT current_setting('search_path'), current_setting('row_security')"

    def settings_of_connections() -> set[object]:
        with ExitStack() as stack:  # each open transaction holds another of the pooler's connections
            clients = [stack.enter_context(psycopg.connect(url, prepare_threshold=None)) for _ in range(4)]
            return {client.execute(settings).fetchone() for client in clients}

    seen = defaults = settings_of_connections()
    with ThreadPoolExecutor(1) as executor:
        printed = executor.submit(run, ["-c", DUMP_AND_RESTORE, str(tmp_path / "dump")], url, tmp_path)
        while not printed.done():
            seen = seen | settings_of_connections()
    assert seen | settings_of_connections() == defaults
    assert printed.result() == "1000 True\n"


def signed_in(cluster: Cluster) -> Sender:
    """Sign in as a browser does."""
    cookies = CookieJar()
    browser = build_opener(HTTPCookieProcessor(cookies))
    page = f"http://127.0.0.1:{cluster.port}/accounts/login/"
    browser.open(page, timeout=HANG_SECONDS).close()
    form = {
        "username": "member",
        "password": PASSWORD,
        "next": "/",
        "csrfmiddlewaretoken": next(one.value for one in cookies if one.name == "csrftoken"),
    }
    browser.open(page, urlencode(form).encode(), timeout=HANG_SECONDS).close()
    return Sender(cluster, {"Cookie": "; ".join(f"{one.name}={one.value}" for one in cookies)})


@pytest.fixture
def cluster(databases: Databases, tmp_path: Path) -> Iterator[Cluster]:
    made = Cluster(
        tmp_path / "data",
        arguments=("--ingesters=1", "--zones=1", "--replication-factor=1", "--web-workers=3"),
        environment={
            "PHLARE_DATABASE_URL": databases.pooled,
            "PHLARE_ACCESS_ENABLED": "1",
            "PHLARE_HEAD_MAX_AGE_SECONDS": "1",
            "PHLARE_UPLOAD_INTERVAL_SECONDS": "0.5",
            "PHLARE_LOCAL_RETENTION_SECONDS": "0",
            "DJANGO_SUPERUSER_PASSWORD": PASSWORD,
        },
    )
    made.start()
    try:
        yield made
    finally:
        made.kill_everything()


@pytest.mark.release
def test_three_web_processes_need_no_more_than_forty_connections(cluster: Cluster, databases: Databases) -> None:
    cluster.manage("createsuperuser", "--noinput", "--username=member", "--email=member@phlare.example")
    token = cluster.manage("tokens", "create", "anonymous", "--name=test", "--scope=push", "--scope=query").strip()
    agent = Sender(cluster, {"Authorization": f"Bearer {token}"})
    wait_for(lambda: push(agent, marked_profile("mark-1"), {"service_name": "shop"}) == 200, "the token works")
    # Each request reads session, user and roles.
    member = signed_in(cluster)
    with ThreadPoolExecutor(VISITORS) as visitors:
        responses = visitors.map(lambda _: member.request("GET", "/api/v1/whoami")[0], range(VISITS))
        assert set(responses) == {200}
    assert 0 < databases.clients() <= MAX_CONNECTIONS
    # With the head flushed and the local copy gone, the profile can be found only through the catalogue.
    blocks = "SELECT count(*) FROM ingest_blockrecord"
    wait_for(lambda: databases.value(blocks) > 0, "the block is in the catalogue")
    now_ms = time.time_ns() // 1_000_000
    assert counted_marks(agent, "shop", now_ms - 600_000, now_ms + 600_000) == ({"mark-1": 1}, True)
