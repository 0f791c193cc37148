"""The payloads that a WAL writer appends until it is killed."""

from __future__ import annotations

import random

SEGMENT_BYTES = 200_000


def payload_of(number: int) -> bytes:
    """Return a payload of varying length that is determined by ``number``."""
    return number.to_bytes(8, "little") + random.Random(number).randbytes(number * 7919 % 30_000)
