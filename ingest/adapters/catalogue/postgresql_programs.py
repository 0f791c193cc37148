"""Dumps and restores PostgreSQL with its client programs. All functions raise BackupError."""

import os
import re
import shutil
import subprocess
import tempfile
from collections.abc import Collection, Iterable, Iterator
from contextlib import contextmanager
from glob import glob
from itertools import chain
from pathlib import Path
from typing import Final

from django.db import connection
from psycopg.conninfo import make_conninfo

from ingest.adapters.catalogue.dump_relay import relay
from ingest.adapters.db.database import database, rows_of
from ingest.maintenance.backup.errors import BackupError

#: Where Debian and Red Hat install the programs of one major version.
_VERSIONED_FOLDERS: Final = ("/usr/lib/postgresql/{major}/bin", "/usr/pgsql-{major}/bin")
_SETTING: Final = re.compile(rb"SET (\w+) = ")
_SESSION_CONFIG: Final = re.compile(rb"^(SELECT pg_catalog\.set_config\(.*)false\);")
#: Marks the first object in a dump script. The session settings come before this marker.
_FIRST_OBJECT: Final = b"-- Name: "


def dump(target: Path) -> None:
    """Dump the database.

    A ``pg_dump`` of the server's own version is preferred, because any later client version can restore its dump.
    """
    folder = _client_folders("pg_dump")[0]
    with _dump_source() as dbname:
        _run(folder / "pg_dump", dbname, "--format=custom", "--no-owner", "--no-privileges", f"--file={target}")
    check_dump(target)


@contextmanager
def _dump_source() -> Iterator[str]:
    """Yield the ``--dbname`` option for ``pg_dump``, which must never talk to a connection pooler itself."""
    with database(BackupError):
        [[server_pid]] = rows_of("SELECT pg_backend_pid()")
        is_direct = server_pid == connection.connection.info.backend_pid  # a pooler announces a made-up process id
    if is_direct:
        yield _dbname()
        return
    try:
        with database(BackupError), connection.wrap_database_errors:
            connection.ensure_connection()
            with relay(connection.connection) as conninfo:
                yield f"--dbname={conninfo}"
    except OSError as error:
        raise BackupError(f"The socket for pg_dump cannot be created in the temporary folder: {error}") from error
    finally:
        connection.close()


def check_dump(source: Path) -> None:
    """Raise BackupError unless an installed PostgreSQL client can read the whole dump."""
    write_script(source, Path(os.devnull))


def restore(source: Path, tables: Collection[str]) -> None:
    """Drop ``tables`` and load a dump, in one transaction.

    A client that is newer than the server sets parameters that the server does not know, such as
    ``transaction_timeout``, which makes the restore fail. The dump is therefore converted to an SQL script first, and
    the lines that set unknown parameters are removed. The others are limited to the transaction, because a pooler gives
    the connection to another client afterwards.
    """
    with database(BackupError):
        known = {name.encode() for (name,) in rows_of("SELECT lower(name) FROM pg_settings")}
    connection.close()
    drops = [f"DROP TABLE IF EXISTS {connection.ops.quote_name(table)} CASCADE;\n".encode() for table in tables]
    with tempfile.TemporaryDirectory(prefix="phlare-restore-") as scratch:
        original, script = Path(scratch, "original.sql"), Path(scratch, "script.sql")
        folder = write_script(source, original)
        with original.open("rb") as lines, script.open("wb") as output:
            output.writelines(chain(drops, with_local_settings(lines, known)))
        options = ("--no-psqlrc", "--quiet", "--single-transaction", "--set=ON_ERROR_STOP=1")
        _run(folder / "psql", _dbname(), *options, f"--file={script}")


def with_local_settings(lines: Iterable[bytes], known: Collection[bytes]) -> Iterator[bytes]:
    """Yield the lines of an SQL script, whose header then sets only the ``known`` parameters, and only locally."""
    remaining = iter(lines)
    for line in remaining:
        setting = _SETTING.match(line)
        if setting is None:
            yield _SESSION_CONFIG.sub(rb"\1true);", line)
        elif setting[1].lower() in known:
            yield line.replace(b"SET", b"SET LOCAL", 1)
        if line.startswith(_FIRST_OBJECT):
            break
    yield from remaining


def write_script(source: Path, script: Path) -> Path:
    """Convert a dump to SQL with the first client that can read it, and return that client's folder."""
    problems = []
    for folder in _client_folders("pg_restore"):
        try:
            _run(folder / "pg_restore", "--no-owner", "--no-privileges", f"--file={script}", str(source))
        except BackupError as error:
            problems.append(str(error))
        else:
            return folder
    raise BackupError(
        f"{source} is damaged, or was written by a pg_dump that is newer than the installed PostgreSQL "
        f"client. {' '.join(problems)}"
    )


def _client_folders(program: str) -> list[Path]:
    """Return the folders that contain ``program``.

    Folders for the server's major version come first, followed by the folder found through ``PATH``. With SQLite, there
    is no server, and any version will do.
    """
    major = "*"
    if connection.vendor == "postgresql":
        with database(BackupError):
            major = str(int(rows_of("SHOW server_version_num")[0][0]) // 10_000)
    folders = [Path(folder) for pattern in _VERSIONED_FOLDERS for folder in glob(pattern.format(major=major))]
    if (in_path := shutil.which(program)) is not None:
        folders.append(Path(in_path).parent)
    found = [folder for folder in folders if (folder / program).exists()]
    if not found:
        package = f"postgresql-client-{major}".removesuffix("-*")
        raise BackupError(f"{program} is missing. Install PostgreSQL's client (Debian: {package}).")
    return found


def _dbname() -> str:
    """Return the ``--dbname`` option. It omits the password, which would be visible in the process list."""
    config = connection.settings_dict
    address = {"host": config["HOST"], "port": config["PORT"], "user": config["USER"], **config["OPTIONS"]}
    if address.get("target_session_attrs") == "read-write":
        # The programs cannot find the primary behind PgBouncer; see phlareweb.server.postgresql.base.
        with database(BackupError):
            connection.ensure_connection()
            info = connection.connection.info
            address |= {"host": info.host, "hostaddr": info.hostaddr, "port": info.port, "target_session_attrs": "any"}
    return f"--dbname={make_conninfo(dbname=config['NAME'], **{key: value for key, value in address.items() if value})}"


def _run(program: Path, *arguments: str) -> None:
    password = connection.settings_dict["PASSWORD"]
    environment = {**os.environ, "PGPASSWORD": password} if password else None
    try:
        done = subprocess.run(
            [program, *arguments],
            check=False,
            env=environment,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
        )
    except OSError as error:
        raise BackupError(f"{program} cannot be executed: {error.strerror}. Install PostgreSQL's client.") from error
    if done.returncode:
        raise BackupError(f"{program} failed: {done.stderr.strip()}")
