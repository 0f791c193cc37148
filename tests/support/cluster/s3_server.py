"""An S3 server behind a TCP proxy (the gate). While the gate is shut, connections are refused as in an outage, and
stored objects are preserved.
"""

from __future__ import annotations

import contextlib
import os
import re
import socket
import subprocess
import sys
import threading
import time
import urllib.error
import urllib.request
from functools import cached_property
from pathlib import Path

import boto3

from tests.support.cluster.cluster import free_port
from tests.support.waiting import wait_for

BUCKET = "profiles"
KEY_ID, SECRET = "test-key", "test-secret"
#: Keys per page of a listing. Amazon S3 returns 1000.
PAGE_KEYS = 30
_COPY_BYTES = 1 << 16
_REQUEST_LINE = re.compile(rb"([A-Z]+) (/\S*) HTTP/1.1\r\n")


class Gate:
    """A TCP proxy that forwards connections while it is open, and records their requests."""

    def __init__(self, target_port: int) -> None:
        self.port = free_port()
        self._target_port = target_port
        self._listener: socket.socket | None = None
        self._lock = threading.Lock()
        self._connections: set[socket.socket] = set()
        self.is_flowing = threading.Event()  #: while it is cleared, connections hang
        self.is_flowing.set()
        self.latency_seconds = 0.0  #: added to each request
        self.requests: list[tuple[str, str]] = []  #: the method, or LIST, and the path of each request
        self.accepted_connections = 0

    def open(self) -> None:
        """Accept connections."""
        listener = socket.create_server(("127.0.0.1", self.port))
        self._listener = listener
        threading.Thread(target=self._accept, args=(listener,), daemon=True).start()

    def shut(self) -> None:
        """Refuse connections and cut those that are open."""
        if self._listener is None:
            return
        _cut(self._listener)
        self._listener = None
        with self._lock:
            for connection in self._connections:
                _cut(connection)
            self._connections.clear()

    def _accept(self, listener: socket.socket) -> None:
        while True:
            try:
                client, _ = listener.accept()
            except OSError:
                return
            server = socket.create_connection(("127.0.0.1", self._target_port))
            for connection in (client, server):
                connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            self.accepted_connections += 1
            with self._lock:
                self._connections |= {client, server}
            for source, sink in ((client, server), (server, client)):
                threading.Thread(target=self._copy, args=(source, sink), daemon=True).start()

    def _copy(self, source: socket.socket, sink: socket.socket) -> None:
        with contextlib.suppress(OSError):
            while data := source.recv(_COPY_BYTES):
                self.is_flowing.wait()
                if request := _REQUEST_LINE.match(data):
                    method, path = request[1].decode(), request[2].decode()
                    self.requests.append(("LIST" if "prefix=" in path else method, path))
                    time.sleep(self.latency_seconds)
                sink.sendall(data)
        with self._lock:
            self._connections -= {source, sink}
        _cut(source)
        _cut(sink)


class S3Server:
    """A server with one empty bucket."""

    def __init__(self, log: Path) -> None:
        self._log = log
        self._port = free_port()
        self._process: subprocess.Popen[bytes] | None = None
        self.gate = Gate(self._port)

    @property
    def endpoint(self) -> str:
        """The URL of the gate."""
        return f"http://127.0.0.1:{self.gate.port}"

    def start(self) -> None:
        """Start the server, wait until it responds, create the bucket and open the gate."""
        with self._log.open("wb") as log:
            command = [sys.executable, "-m", "moto.server", "-H", "127.0.0.1", "-p", str(self._port)]
            environment = {**os.environ, "MOTO_S3_DEFAULT_MAX_KEYS": str(PAGE_KEYS)}
            self._process = subprocess.Popen(command, env=environment, stdout=log, stderr=log, stdin=subprocess.DEVNULL)
        wait_for(self._responds, "the S3 server responds")
        self.gate.open()
        self.client.create_bucket(Bucket=BUCKET)

    def stop(self) -> None:
        """Stop the server and discard its contents."""
        self.gate.shut()
        if self._process is not None:
            self._process.kill()
            self._process.wait()

    def options(self, prefix: str = "") -> dict[str, str]:
        """Return the django-storages options for this server."""
        return {
            "bucket_name": BUCKET,
            "endpoint_url": self.endpoint,
            "region_name": "us-east-1",
            "access_key": KEY_ID,
            "secret_key": SECRET,
            "addressing_style": "path",
            "location": prefix,
        }

    def environment(self, prefix: str = "") -> dict[str, str]:
        """Return the environment variables that make a cluster use this server."""
        return {
            "PHLARE_S3_BUCKET": BUCKET,
            "PHLARE_S3_PREFIX": prefix,
            "PHLARE_S3_ENDPOINT_URL": self.endpoint,
            "PHLARE_S3_REGION": "us-east-1",
            "PHLARE_S3_ACCESS_KEY_ID": KEY_ID,
            "PHLARE_S3_SECRET_ACCESS_KEY": SECRET,
            "PHLARE_S3_ADDRESSING_STYLE": "path",
        }

    @cached_property
    def client(self) -> boto3.client:
        """A plain boto3 client, independent of the code under test."""
        return boto3.client(
            "s3",
            endpoint_url=self.endpoint,
            region_name="us-east-1",
            aws_access_key_id=KEY_ID,
            aws_secret_access_key=SECRET,
        )

    def stored(self) -> list[str]:
        """Return the keys of all objects, ascending."""
        pages = self.client.get_paginator("list_objects_v2").paginate(Bucket=BUCKET)
        return sorted(entry["Key"] for page in pages for entry in page.get("Contents", ()))

    def _responds(self) -> bool:
        try:
            urllib.request.urlopen(f"http://127.0.0.1:{self._port}/", timeout=5).close()
        except urllib.error.HTTPError:
            return True
        except OSError:
            return False
        return True


def _cut(connection: socket.socket) -> None:
    with contextlib.suppress(OSError):
        connection.shutdown(socket.SHUT_RDWR)
    connection.close()
