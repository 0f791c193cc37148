"""An HTTP proxy that does not connect to forbidden networks. Alertmanager has no such option of its own.

Checking the URLs in a configuration would miss redirects, templates, and names that resolve differently later.
"""

import base64
import secrets
import socket
import threading
import time
from contextlib import ExitStack, suppress
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any, Final
from urllib.parse import urlsplit

from ingest.adapters.alerting.bounded_connection import ForbiddenAddressError, bounded_socket
from ingest.text.networks import NetworkBlocklist

#: The lifetime of a connection. Alertmanager opens another, and repeats a notification that was cut off.
_CONNECTION_SECONDS: Final = 300.0
_STOP_POLL_SECONDS: Final = 0.2
_CHUNK_BYTES: Final = 1 << 16
_HOP_HEADERS: Final = ("connection", "proxy-connection", "proxy-authorization")


class EgressProxy(ThreadingHTTPServer):
    """Listens on a loopback port in the background until it is closed, and serves the clients that know ``url``."""

    def __init__(self, blocklist: NetworkBlocklist) -> None:
        super().__init__(("127.0.0.1", 0), _Handler)
        credentials = f"alertmanager:{secrets.token_hex(16)}"
        self.blocklist = blocklist
        self.authorization = b"Basic " + base64.b64encode(credentials.encode())
        self.url = f"http://{credentials}@127.0.0.1:{self.server_address[1]}"
        threading.Thread(
            target=self.serve_forever, args=(_STOP_POLL_SECONDS,), name="egress-proxy", daemon=True
        ).start()

    def __exit__(self, *_: object) -> None:
        self.shutdown()
        self.server_close()


class _Handler(BaseHTTPRequestHandler):
    """Relays one tunnel or one plain request."""

    server: EgressProxy
    timeout = _CONNECTION_SECONDS
    rbufsize = 0  # the body must stay in the socket, from which it is relayed
    error_message_format = "%(message)s"
    error_content_type = "text/plain"

    def relay(self) -> None:
        sent = self.headers.get("Proxy-Authorization", "").encode("latin-1")
        if not secrets.compare_digest(sent, self.server.authorization):
            self.send_error(HTTPStatus.PROXY_AUTHENTICATION_REQUIRED)
            return
        with ExitStack() as cleanup:
            try:
                target = urlsplit(f"//{self.path}" if self.command == "CONNECT" else self.path)
                deadline = time.monotonic() + _CONNECTION_SECONDS
                host, port = target.hostname or "", target.port or 80
                upstream = cleanup.enter_context(bounded_socket(host, port, deadline, self.server.blocklist, cleanup))
            except ForbiddenAddressError:
                self.send_error(HTTPStatus.FORBIDDEN, "The address is in PHLARE_RECEIVER_FORBIDDEN_NETWORKS")
                return
            except OSError, ValueError:
                self.send_error(HTTPStatus.BAD_GATEWAY, "The receiver cannot be reached")
                return
            with suppress(OSError):
                self._begin(upstream, target._replace(scheme="", netloc="").geturl() or "/")
            sending = threading.Thread(target=_copy, args=(self.connection, upstream), daemon=True)
            sending.start()
            _copy(upstream, self.connection)
            sending.join()

    do_CONNECT = do_GET = do_POST = do_PUT = relay

    def _begin(self, upstream: socket.socket, path: str) -> None:
        if self.command == "CONNECT":
            self.wfile.write(b"HTTP/1.1 200 OK\r\n\r\n")
            return
        headers = [f"{name}: {value}" for name, value in self.headers.items() if name.lower() not in _HOP_HEADERS]
        # A second request on this connection could be meant for another host.
        lines = [f"{self.command} {path} HTTP/1.1", *headers, "Connection: close", "", ""]
        upstream.sendall("\r\n".join(lines).encode("latin-1"))

    def log_message(self, format: str, *args: Any) -> None:
        """Log nothing: URLs contain secrets, and Alertmanager reports failed notifications."""


def _copy(source: socket.socket, target: socket.socket) -> None:
    """Relay bytes until either side closes, then close the other direction too."""
    with suppress(OSError):
        while chunk := source.recv(_CHUNK_BYTES):
            target.sendall(chunk)
    with suppress(OSError):
        target.shutdown(socket.SHUT_RDWR)
