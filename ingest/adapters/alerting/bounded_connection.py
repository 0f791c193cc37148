"""Connections to untrusted servers, with a total deadline and a list of forbidden networks.

The timeouts of urllib3 apply to each read, so a server that sends a byte now and then would never exceed them.
"""

import socket
import threading
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress

import urllib3
from urllib3.connection import HTTPConnection, HTTPSConnection

from ingest.text.networks import NetworkBlocklist

#: Timeout per IP address, so that an unreachable address leaves time for the host's next one.
_CONNECT_SECONDS = 5.0


class ForbiddenAddressError(Exception):
    """All IP addresses of the host are in forbidden networks."""


@contextmanager
def bounded_pool(url: str, deadline: float, blocklist: NetworkBlocklist) -> Iterator[urllib3.HTTPConnectionPool]:
    """Yield a pool for the host of ``url``, whose sockets are shut down at ``deadline`` on the monotonic clock.

    Its requests raise ForbiddenAddressError and urllib3's errors. The name lookup counts towards the deadline, but
    only the resolver's own timeout interrupts it.
    """
    with ExitStack() as cleanup:

        class BoundedConnection(HTTPConnection):
            def _new_conn(self) -> socket.socket:
                return bounded_socket(self._dns_host, self.port, deadline, blocklist, cleanup)

        class BoundedTlsConnection(BoundedConnection, HTTPSConnection):
            pass

        pool = cleanup.enter_context(urllib3.connection_from_url(url, timeout=None, retries=False))
        pool.ConnectionCls = BoundedTlsConnection if pool.scheme == "https" else BoundedConnection
        yield pool


def bounded_socket(
    host: str, port: int, deadline: float, blocklist: NetworkBlocklist, cleanup: ExitStack
) -> socket.socket:
    """Return a connection that is shut down at ``deadline``, unless ``cleanup`` has been closed by then."""
    connection = _connect(host, port, deadline, blocklist)
    # TLS takes over the socket object. A duplicate can still shut the connection down.
    duplicate = cleanup.enter_context(connection.dup())
    watchdog = threading.Timer(deadline - time.monotonic(), _shut_down, (duplicate,))
    watchdog.daemon = True
    watchdog.start()
    cleanup.callback(watchdog.join)
    cleanup.callback(watchdog.cancel)
    return connection


def _connect(host: str, port: int, deadline: float, blocklist: NetworkBlocklist) -> socket.socket:
    """Connect to the first allowed address of ``host`` that responds.

    The host is resolved only once, so its name server cannot swap the address between the check and the connection.
    """
    failure: Exception = ForbiddenAddressError()
    for family, kind, protocol, _, address in socket.getaddrinfo(host, port, type=socket.SOCK_STREAM):
        if blocklist.blocks(str(address[0])):
            continue
        if (left_seconds := deadline - time.monotonic()) <= 0:
            raise TimeoutError
        try:
            with ExitStack() as on_failure:
                connection = on_failure.enter_context(socket.socket(family, kind, protocol))
                connection.settimeout(min(_CONNECT_SECONDS, left_seconds))
                connection.connect(address)
                connection.settimeout(None)
                on_failure.pop_all()
                return connection
        except OSError as error:
            failure = error
    raise failure


def _shut_down(connection: socket.socket) -> None:
    with suppress(OSError):  # the peer has already closed it
        connection.shutdown(socket.SHUT_RDWR)
