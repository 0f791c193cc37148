"""A real HTTP server that sends scripted responses and records the requests."""

from __future__ import annotations

import json
import socket
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer


@dataclass(frozen=True)
class ScriptedResponse:
    status: int
    document: object = None
    headers: tuple[tuple[str, str], ...] = ()


STORED = ScriptedResponse(200, {"push_id": "p", "stored": [{"profile_ids": ["a"]}], "rejected": [], "empty": False})


@dataclass
class Script:
    """Responses in order. The last response repeats."""

    answers: list[ScriptedResponse]
    requests: list[tuple[str, dict[str, str], bytes]] = field(default_factory=list)
    url: str = ""
    _lock: threading.Lock = field(default_factory=threading.Lock)

    def next(self, request: tuple[str, dict[str, str], bytes]) -> ScriptedResponse:
        with self._lock:
            self.requests.append(request)
            return self.answers.pop(0) if len(self.answers) > 1 else self.answers[0]


@contextmanager
def serving(*responses: ScriptedResponse) -> Iterator[Script]:
    """Serve the responses in order on a free port."""
    script, connections = Script(list(responses)), list[socket.socket]()

    class Handler(BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"

        def handle(self) -> None:
            connections.append(self.connection)
            with suppress(ConnectionResetError):  # a client may close its connection without reading a response
                super().handle()

        def do_POST(self) -> None:
            body = self.rfile.read(int(self.headers.get("Content-Length", "0")))
            response = script.next((self.path, dict(self.headers), body))
            is_empty = response.document is None and self.path.endswith("PusherService/Push")  # as a PushResponse is
            content = b"" if is_empty else json.dumps(response.document).encode()
            self.send_response(response.status)
            for name, value in (*response.headers, ("Content-Length", str(len(content)))):
                self.send_header(name, value)
            self.end_headers()
            self.wfile.write(content)

        do_GET = do_DELETE = do_POST

        def log_message(self, *_: object) -> None:
            return

    server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
    server.daemon_threads = True
    script.url = f"http://127.0.0.1:{server.server_port}"
    thread = threading.Thread(target=server.serve_forever, kwargs={"poll_interval": 0.01})
    thread.start()
    try:
        yield script
    finally:
        server.shutdown()
        thread.join()
        server.server_close()
        for connection in connections:  # a client's pool may keep one open, and with it a thread of the server
            with suppress(OSError):
                connection.shutdown(socket.SHUT_RD)
