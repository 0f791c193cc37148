"""Records in the bucket which folders each sequence number stands for, so that a recovery need not list the bucket.

The journal is a ring of ``SLOTS`` objects, so it needs neither listing nor cleaning. It is only a shortcut. A number
may have no entry, because its slot was reused, its process died, or it is older than the journal. Anything may then
have changed. All functions raise BucketError.

Listing from a ULID's timestamp would trust clocks, and miss a block whose upload was delayed.
"""

from collections.abc import Collection
from typing import Final, NamedTuple

import msgspec

from ingest.operations.identity import JOURNAL_FOLDER
from ingest.storage.files.bucket import Bucket
from ingest.storage.files.errors import AccessDeniedError, ObjectNotFoundError

#: Reading all of them takes 20 seconds at 20 ms per request. One busy tenant needs about 40 per hour.
SLOTS: Final = 1000


class _Entry(msgspec.Struct, frozen=True):
    sequence: int
    folders: tuple[str, ...] | None


_DECODER: Final = msgspec.json.Decoder(_Entry)  # at import time: building a decoder is not thread-safe


class LostChanges(NamedTuple):
    folders: frozenset[str] | None  #: the blocks and roll-ups that were added or deleted; None if that is unknown
    last_sequence: int


def write_entry(bucket: Bucket, sequence: int, folders: Collection[str] | None) -> None:
    """Record a change. None means that any folder may have changed."""
    bucket.put(_key(sequence), msgspec.json.encode(_Entry(sequence, None if folders is None else tuple(folders))))


def changes_after(bucket: Bucket, sequence: int | None, published: int) -> LostChanges:
    """Return the changes that a database with this sequence number lacks. None is a database without a number.

    ``published`` is the number in the bucket's identity. The journal may be ahead of it, and is read to its end.
    """
    if sequence is None or published - sequence > SLOTS:
        return LostChanges(None, published)
    folders: set[str] = set()
    while (entry := _read_entry(bucket, sequence + 1)) is not None:
        sequence = entry.sequence
        if entry.folders is None:
            return LostChanges(None, max(sequence, published))
        folders.update(entry.folders)
    return LostChanges(frozenset(folders), sequence) if sequence >= published else LostChanges(None, published)


def _read_entry(bucket: Bucket, sequence: int) -> _Entry | None:
    try:
        entry = _DECODER.decode(bucket.get(_key(sequence)))
    except ObjectNotFoundError, AccessDeniedError, msgspec.DecodeError, UnicodeDecodeError:
        return None
    return entry if entry.sequence == sequence else None


def _key(sequence: int) -> str:
    return f"{JOURNAL_FOLDER}/{sequence % SLOTS}.json"
