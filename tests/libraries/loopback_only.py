"""A pytest plugin that skips a test before it resolves, or connects to, anything but this machine."""

import sys

import pytest

_LOOPBACK = (None, "", "localhost", "localhost.", "127.0.0.1", "::1", "0.0.0.0", "::")


def _audit(event, arguments):
    if event in ("socket.getaddrinfo", "socket.gethostbyname"):
        host = arguments[0]
    elif event in ("socket.connect", "socket.sendto") and isinstance(arguments[1], tuple):
        host = arguments[1][0]
    else:
        return
    if (host.decode() if isinstance(host, bytes) else host) not in _LOOPBACK:
        pytest.skip("leaves the loopback interface")


sys.addaudithook(_audit)
