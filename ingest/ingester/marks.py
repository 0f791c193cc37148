"""Marks: WAL records that show where each head begins and ends, so that a replay can assign pushes to heads.

HEAD_OPEN precedes a head's first push, and HEAD_SEALED follows its last push. HEAD_WRITTEN occurs only in checkpoints,
where it replaces a HEAD_OPEN. It means that the head's earlier pushes have been deleted from the WAL, and that its
remaining pushes are already in a block.

The payload of a mark is a JSON object with ``tenant``, ``ulid`` and ``at_ns``. The payload of a PUSH record is a
concatenation of the push records (:mod:`ingest.profiles.record.record`) that belong in this WAL.
"""

import msgspec

from ingest.storage.files.fs import Buffer


class HeadMark(msgspec.Struct, frozen=True):
    """The payload of a WAL record that marks a head as opened, sealed or written."""

    tenant: str
    ulid: str
    at_ns: int


_decoder = msgspec.json.Decoder(HeadMark)


def encode_mark(mark: HeadMark) -> bytes:
    return msgspec.json.encode(mark)


def decode_mark(payload: Buffer) -> HeadMark:
    """Decode the payload of a head marker record. Raises msgspec.DecodeError if the payload is invalid."""
    return _decoder.decode(payload)
