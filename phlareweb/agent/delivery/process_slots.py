"""Numbers the processes of a service on one host, for the label ``process``.

A process gets the lowest free number. The number of series is therefore bounded by the number of processes that run
at the same time, however often workers restart or fork.
"""

from __future__ import annotations

import errno
import os
import socket
import zlib
from collections.abc import Collection, Mapping
from itertools import count


class ProcessSlots:
    """The process numbers that one uploader has reserved.

    The numbers stay reserved until the uploader exits, so concurrent runs never use the same number.
    """

    def __init__(self) -> None:
        #: A reservation is a bound abstract socket address, which the kernel releases however the uploader ends.
        self._reserved: dict[str, dict[int, socket.socket]] = {}

    def acquire(self, service: str, in_use: Collection[int]) -> int:
        """Return the lowest reserved number that is not in ``in_use``.

        If all reserved numbers are in use, reserve another.
        """
        reserved = self._reserved.setdefault(service, {})
        if free := reserved.keys() - in_use:
            return min(free)
        lock, prefix = socket.socket(socket.AF_UNIX), f"\0phlare-process-{zlib.crc32(os.fsencode(service)):x}-"
        slot = next(slot for slot in count() if _try_bind(lock, f"{prefix}{slot}"))
        reserved[slot] = lock
        return slot

    def release_all(self) -> None:
        """Make the numbers available to other uploaders."""
        for reserved in self._reserved.values():
            while reserved:
                reserved.popitem()[1].close()


def _try_bind(lock: socket.socket, address: str) -> bool:
    try:
        lock.bind(address)
    except OSError as error:
        if error.errno != errno.EADDRINUSE:
            raise
        return False
    return True


def host_label(hostname: str, environment: Mapping[str, str]) -> dict[str, str]:
    """Return the label that identifies this machine. In Kubernetes the host name is the name of the pod."""
    return {"pod" if environment.get("KUBERNETES_SERVICE_HOST") else "host": hostname}
