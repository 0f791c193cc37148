"""Marks: the WAL records that say which head the pushes between them belong to.

HEAD_OPEN precedes a head's first push and HEAD_SEALED follows its last. HEAD_WRITTEN occurs only in checkpoints and
replaces a HEAD_OPEN: the pushes that follow are already in a block, and the earlier ones have been deleted.

The payload of a mark is a JSON object with ``tenant``, ``ulid`` and ``at_ns``. The payload of PUSH is concatenated push
records (:mod:`ingest.profiles.record.record`), filtered to those that belong in this WAL.
"""

from __future__ import annotations

import msgspec

from ingest.storage.files.fs import Buffer


class HeadMark(msgspec.Struct, frozen=True):
    """The payload of a mark."""

    tenant: str
    ulid: str
    at_ns: int


_decoder = msgspec.json.Decoder(HeadMark)


def encode_mark(mark: HeadMark) -> bytes:
    return msgspec.json.encode(mark)


def decode_mark(payload: Buffer) -> HeadMark:
    """Raises msgspec.DecodeError if the payload is not a mark."""
    return _decoder.decode(payload)
