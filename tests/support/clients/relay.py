"""A proxy between a client and a cluster that records the requests."""

from __future__ import annotations

import threading
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import BinaryIO

from tests.support.cluster.cluster import Cluster

#: Hop-by-hop headers, and headers that the proxy sets itself.
_OF_THE_CONNECTION = frozenset({"connection", "content-length", "date", "host", "server", "transfer-encoding"})


@dataclass(frozen=True)
class RelayedRequest:
    """One request and its response status."""

    method: str
    path: str
    content_type: str
    body: bytes
    status: int


@dataclass
class Relay:
    url: str = ""
    passed: list[RelayedRequest] = field(default_factory=list)

    def of(self, path: str) -> list[RelayedRequest]:
        """Return the recorded requests for a URL path."""
        return [one for one in self.passed if one.path == path]


@contextmanager
def relaying(cluster: Cluster) -> Iterator[Relay]:
    """Relay to the cluster on a free port."""
    relay = Relay()

    class Handler(BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"

        def do_POST(self) -> None:
            is_chunked = self.headers.get("Transfer-Encoding", "").lower() == "chunked"
            length = int(self.headers.get("Content-Length", "0"))
            body = b"".join(_chunks(self.rfile)) if is_chunked else self.rfile.read(length)
            headers = {name: value for name, value in self.headers.items() if name.lower() not in _OF_THE_CONNECTION}
            status, content, response_headers = cluster.request(self.command, self.path, body, headers)
            relay.passed.append(
                RelayedRequest(self.command, self.path, self.headers.get("Content-Type", ""), body, status)
            )
            self.send_response(status)
            for name, value in response_headers.items():
                if name.lower() not in _OF_THE_CONNECTION:
                    self.send_header(name, value)
            self.send_header("Content-Length", str(len(content)))
            self.end_headers()
            self.wfile.write(content)

        do_GET = do_PUT = do_POST

        def log_message(self, *_: object) -> None:
            return

    server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
    server.daemon_threads = True
    relay.url = f"http://127.0.0.1:{server.server_port}"
    thread = threading.Thread(target=server.serve_forever, kwargs={"poll_interval": 0.01})
    thread.start()
    try:
        yield relay
    finally:
        server.shutdown()
        thread.join()
        server.server_close()


def _chunks(stream: BinaryIO) -> Iterator[bytes]:
    """Read a chunked body: each chunk follows a line with its length in hexadecimal, and the last length is 0."""
    while length := int(stream.readline().partition(b";")[0], 16):
        yield stream.read(length)
        stream.readline()
    while stream.readline().strip():
        pass
