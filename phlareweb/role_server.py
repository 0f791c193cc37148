"""``/metrics``, ``/ready`` and ``/healthz`` of a process that has no web server: an ingester, a worker or beat."""

from __future__ import annotations

import hmac
import socket
import socketserver
import threading
import time
from collections.abc import Callable, Collection
from dataclasses import dataclass
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler

from prometheus_client import REGISTRY
from prometheus_client.exposition import choose_encoder

from ingest.adapters.write_path.gauges import SetGaugesCollector

#: After so long a client that sends nothing gives its thread back.
_SILENCE_SECONDS = 10


@dataclass(frozen=True, slots=True)
class Checks:
    """Each returns a problem in a sentence, or nothing."""

    why_not_ready: Callable[[], str]
    why_restart: Callable[[], str] = str


class Pulse:
    """Checks of a process by its main loop, which calls :meth:`beat` as long as it works."""

    def __init__(
        self,
        patience_seconds: float,
        redis_responds: Callable[[], bool],
        clock_seconds: Callable[[], float] = time.monotonic,
    ) -> None:
        self._patience_seconds = patience_seconds
        self._redis_answers = redis_responds
        self._clock_seconds = clock_seconds
        self._last_seconds: float | None = None

    def beat(self) -> None:
        """Note that the loop works."""
        self._last_seconds = self._clock_seconds()

    def why_not_ready(self) -> str:
        """Return why the process does no work now."""
        if not self._redis_answers():
            return "Redis is unavailable."
        return "It is starting." if self._last_seconds is None else self._stall()

    def why_restart(self) -> str:
        """Return why only a restart helps. The loop also stands while Redis is away, which no restart mends."""
        stall = self._stall()
        return stall if stall and self._redis_answers() else ""

    def _stall(self) -> str:
        silent_seconds = 0.0 if self._last_seconds is None else self._clock_seconds() - self._last_seconds
        return (
            f"The main loop has been stalled for {silent_seconds:.0f} s."
            if silent_seconds > self._patience_seconds
            else ""
        )


class RoleServer(socketserver.ThreadingTCPServer):
    """Listens from its creation on, which raises OSError."""

    allow_reuse_address = daemon_threads = True

    def __init__(self, bind: str, port: int, checks: Checks, tokens: Collection[str] | None) -> None:
        """``/metrics`` needs one of ``tokens``; None: everybody may read it."""
        self.address_family = socket.AF_INET6 if ":" in bind else socket.AF_INET
        self.checks = checks
        self._tokens = tokens
        super().__init__((bind, port), _Handler)

    def start(self) -> None:
        """Answer on a thread that ends with the process. It wakes for requests only."""
        threading.Thread(target=self.serve_forever, args=(None,), name="role-server", daemon=True).start()

    def admits(self, authorization: str) -> bool:
        """Return whether a request with this header may read the metrics."""
        if self._tokens is None:
            return True
        kind, _, sent = authorization.partition(" ")
        matches = (hmac.compare_digest(sent.strip().encode(), token.encode()) for token in self._tokens if token)
        return kind.lower() == "bearer" and any(matches)


class _Handler(BaseHTTPRequestHandler):
    server: RoleServer
    timeout = _SILENCE_SECONDS

    def do_GET(self) -> None:
        match self.path.partition("?")[0]:
            case "/ready":
                self._tell(self.server.checks.why_not_ready(), "ready")
            case "/healthz":
                self._tell(self.server.checks.why_restart(), "ok")
            case "/metrics" if self.server.admits(self.headers.get("Authorization", "")):
                encode, content_type = choose_encoder(self.headers.get("Accept", ""))
                self._answer(HTTPStatus.OK, encode(SetGaugesCollector(REGISTRY)), content_type)
            case "/metrics":
                self._answer(HTTPStatus.UNAUTHORIZED, b"Send PHLARE_METRICS_TOKEN as a bearer token.\n")
            case _:
                self._answer(HTTPStatus.NOT_FOUND, b"This process has /metrics, /ready and /healthz.\n")

    def log_message(self, format: str, *args: object) -> None:
        """Log nothing: probes come every few seconds."""

    def _tell(self, problem: str, otherwise: str) -> None:
        status = HTTPStatus.SERVICE_UNAVAILABLE if problem else HTTPStatus.OK
        self._answer(status, f"{problem or otherwise}\n".encode())

    def _answer(self, status: HTTPStatus, body: bytes, content_type: str = "text/plain; charset=utf-8") -> None:
        self.send_response(status)
        self.send_header("Content-Type", content_type)
        self.send_header("Content-Length", str(len(body)))
        if status is HTTPStatus.UNAUTHORIZED:
            self.send_header("WWW-Authenticate", "Bearer")
        self.end_headers()
        self.wfile.write(body)
