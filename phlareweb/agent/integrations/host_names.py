"""Counts requests by the name that they were addressed to, so that the server can link destinations to services.

A ``Host`` header may name a customer, and any client can write it. Only a 32-bit checksum leaves the process.
"""

from __future__ import annotations

from binascii import crc32

from phlareweb.agent.calls import now_ns
from phlareweb.agent.profiler import ProcessProfiler
from phlareweb.agent.queries import INCOMING

#: Per process.
MAX_HOST_NAMES = 100
OTHER_HOSTS = "[other hosts]"
_MAX_HEADER_LENGTH = 260
#: The first requests of each second are all counted. Of the others, one stands for ``_STRIDE``, which is prime so that
#: it does not fall into step with clients that take turns.
_EXACT_PER_SECOND, _STRIDE = 50, 31


def host_digest(header: str | bytes) -> str:
    """Return the checksum of a ``Host`` header. The server computes the same one for a destination."""
    name = header if isinstance(header, bytes) else header.encode("latin-1", "replace")
    return f"{crc32(name.lower().removesuffix(b':80').removesuffix(b':443')):08x}"


class HostCounter:
    """Counts the requests of a process. It takes no lock: a race between threads only shifts the sampling."""

    def __init__(self) -> None:
        self._digests: dict[str | bytes, str] = {}
        self._second = self._counted = self._to_skip = 0
        self._weight = 1

    def count(self, profiler: ProcessProfiler, header: object) -> None:
        """Count a request, given its ``Host`` header or its list of ASGI headers.

        Call this before the request's call begins, so that the count does not get a series per route.
        """
        if self._to_skip > 0:
            self._to_skip -= 1
            return
        time_ns = now_ns()
        profiler.count_query(time_ns, (INCOMING, self._digest(header), self._weight, 0))
        if (second := time_ns // 10**9) != self._second:
            self._second, self._counted = second, 0
        self._counted += 1
        self._weight = 1 if self._counted < _EXACT_PER_SECOND else _STRIDE
        self._to_skip = self._weight - 1

    def _digest(self, header: object) -> str:
        if type(header) is list:
            pairs, header = header, None
            for pair in pairs:
                if type(pair) in (tuple, list) and len(pair) == 2 and type(pair[0]) is bytes and pair[0] == b"host":
                    header = pair[1]
                    break
        if not (type(header) is str or type(header) is bytes) or len(header) > _MAX_HEADER_LENGTH:
            return OTHER_HOSTS
        if header not in self._digests and len(self._digests) < MAX_HOST_NAMES:
            self._digests[header] = host_digest(header)
        return self._digests.get(header, OTHER_HOSTS)


count_host = HostCounter().count
