"""Sends samples, including staleness markers, to a real Prometheus."""

from __future__ import annotations

import struct
from urllib.request import Request, urlopen

from tests.support.waiting import HANG_SECONDS

STALE = struct.unpack("<d", struct.pack("<Q", 0x7FF0_0000_0000_0002))[0]


def post(url: str, body: bytes = b"") -> bytes:
    with urlopen(
        Request(url, body, {"Content-Type": "application/x-protobuf"} if body else {}), timeout=HANG_SECONDS
    ) as response:
        return response.read()
