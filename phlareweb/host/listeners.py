"""Asks the kernel which users listen on a TCP port. Only Linux can tell."""

from __future__ import annotations

from contextlib import suppress
from itertools import islice, takewhile
from typing import NamedTuple

_LISTENING = "0A"


class Listener(NamedTuple):
    """A listening TCP socket."""

    port: int
    uid: int
    inode: int


def tcp_listeners(process: int | str = "self") -> list[Listener]:
    """Return the listening sockets in the network namespace of a process, on any address."""
    listeners = []
    for table in ("tcp", "tcp6"):
        with suppress(OSError), open(f"/proc/{process}/net/{table}", encoding="ascii") as file:
            # The listening sockets come first. A busy host has very many others.
            for row in takewhile(lambda row: row[3] == _LISTENING, map(str.split, islice(file, 1, None))):
                listeners.append(Listener(int(row[1].rpartition(":")[2], 16), int(row[7]), int(row[9])))
    return listeners
