"""SeaweedFS as the S3 server: a real store, which also lists more objects than moto can."""

from __future__ import annotations

import hashlib
import json
import subprocess
import time
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path
from urllib.parse import urlsplit

import psycopg
from botocore.exceptions import BotoCoreError, ClientError

from tests.support.clients.toolchains import conda_program
from tests.support.cluster.cluster import free_port
from tests.support.cluster.s3_server import BUCKET, KEY_ID, SECRET, S3Server
from tests.support.profiles.pprof_model import number
from tests.support.waiting import HANG_SECONDS, wait_for
from tests.support.writing.remote_write import field

#: A key with the secret SECRET that may only list.
LISTING_KEY_ID = "listing-key"
_TABLE = """
    CREATE UNLOGGED TABLE IF NOT EXISTS filemeta (
        dirhash bigint, name text COLLATE "C", directory text, meta bytea, PRIMARY KEY (dirhash, name)
    )
"""
_FILE_MODE, _FOLDER_MODE = 0o660, 1 << 31 | 0o770


class SeaweedFs(S3Server):
    """A server whose objects stay in ``folder``, and in a PostgreSQL database if one is given.

    It listens on the loopback interface.
    """

    def __init__(self, folder: Path, database_url: str = "") -> None:
        super().__init__(folder / "log")
        self._folder = folder
        self._database_url = database_url

    def start(self) -> None:
        self._folder.mkdir(parents=True, exist_ok=True)
        if self._database_url:
            self._configure_database()
        identities = [
            {"name": key_id, "credentials": [{"accessKey": key_id, "secretKey": SECRET}], "actions": actions}
            for key_id, actions in ((KEY_ID, ["Admin"]), (LISTING_KEY_ID, ["List"]))
        ]
        (self._folder / "s3.json").write_text(json.dumps({"identities": identities}))
        ports = {"master": free_port(), "volume": free_port(), "filer": free_port(), "s3": self._port}
        command = [str(conda_program("weed", "seaweedfs=4.18")), "server", f"-dir={self._folder}"]
        command += ["-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-s3", "-s3.config=s3.json"]
        command += ["-master.telemetry=false", "-s3.port.iceberg=0", "-volume.preStopSeconds=0"]
        command += ["-master.volumeSizeLimitMB=1024", "-volume.max=100"]
        for name, port in ports.items():
            command += [f"-{name}.port={port}", f"-{name}.port.grpc={free_port()}"]
        with self._log.open("wb") as log:
            self._process = subprocess.Popen(command, cwd=self._folder, stdout=log, stderr=log)
        wait_for(self._responds, "SeaweedFS responds")
        self.gate.open()
        wait_for(self._has_bucket, "SeaweedFS has the bucket")

    def stop(self) -> None:
        """Stop the server. With a database, it stops in order, so that a later start finds its objects."""
        if self._process is not None and self._database_url:
            self._process.terminate()
            with suppress(subprocess.TimeoutExpired):
                self._process.wait(HANG_SECONDS)
        super().stop()

    def _configure_database(self) -> None:
        with psycopg.connect(self._database_url) as connection:
            connection.execute(_TABLE)
        database = urlsplit(self._database_url)
        (self._folder / "filer.toml").write_text(
            f'[postgres]\nenabled = true\nhostname = "{database.hostname}"\nport = {database.port}\n'
            f'username = "{database.username}"\ndatabase = "postgres"\nsslmode = "disable"\nconnection_max_idle = 10\n'
        )

    def _has_bucket(self) -> bool:
        with suppress(BotoCoreError, ClientError):
            if BUCKET in (bucket["Name"] for bucket in self.client.list_buckets()["Buckets"]):
                return True
            self.client.create_bucket(Bucket=BUCKET)
        return False


def bulk_load(database_url: str, prefix: str, objects: Iterable[tuple[str, bytes]]) -> None:
    """Insert small objects into the filer's table, which takes a twentieth of the CPU time of uploading them."""
    rows, folders = [], set()
    for key, content in objects:
        path = f"/buckets/{BUCKET}/{prefix}/{key}"
        rows.append(_row(path, _FILE_MODE, content))
        while (path := path.rpartition("/")[0]) != f"/buckets/{BUCKET}" and path not in folders:
            folders.add(path)
    with psycopg.connect(database_url) as connection, connection.cursor() as cursor:
        with cursor.copy("COPY filemeta FROM STDIN (FORMAT BINARY)") as copy:
            copy.set_types(["bigint", "text", "text", "bytea"])
            for row in rows:
                copy.write_row(row)
        columns = list(map(list, zip(*(_row(path, _FOLDER_MODE, b"") for path in folders), strict=True)))
        arrays = "%s::bigint[], %s::text[], %s::text[], %s::bytea[]"
        cursor.execute(f"INSERT INTO filemeta SELECT * FROM unnest({arrays}) ON CONFLICT DO NOTHING", columns)


def _row(path: str, mode: int, content: bytes) -> tuple[int, str, str, bytes]:
    """Return the filer's row for a path. Its ``Entry`` message has the attributes (field 4) and the content (9)."""
    directory, _, name = path.rpartition("/")
    attributes = number(1, len(content)) + number(2, int(time.time())) + number(3, mode)
    entry = field(4, attributes + field(14, hashlib.md5(content).digest())) + field(9, content)
    return int.from_bytes(hashlib.md5(directory.encode()).digest()[:8], signed=True), name, directory, entry
