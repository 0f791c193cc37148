"""Reads a bucket object like a file, using range requests. Meant for readers that need only a small part of
the object.
"""

import io
import os
from typing import Any, Final

from ingest.storage.files.bucket import Bucket

#: Objects up to this size are fetched whole.
SMALL_BYTES: Final = 1 << 20


def open_object(bucket: Bucket, key: str, size_bytes: int) -> io.IOBase:
    """Open an object as a file. Small objects are downloaded immediately. Raises BucketError."""
    return io.BytesIO(bucket.get(key)) if size_bytes <= SMALL_BYTES else ObjectFile(bucket, key, size_bytes)


class ObjectFile(io.RawIOBase):
    """An unbuffered, read-only file. Each read is a range request to the bucket, and may raise BucketError."""

    def __init__(self, bucket: Bucket, key: str, size_bytes: int) -> None:
        self._bucket = bucket
        self._key = key
        self._size_bytes = size_bytes
        self._at = 0

    def readable(self) -> bool:
        return True

    def seekable(self) -> bool:
        return True

    def tell(self) -> int:
        return self._at

    def seek(self, offset: int, whence: int = os.SEEK_SET) -> int:
        self._at = offset + {os.SEEK_SET: 0, os.SEEK_CUR: self._at, os.SEEK_END: self._size_bytes}[whence]
        return self._at

    def readinto(self, buffer: Any) -> int:
        """Read into ``buffer`` and return the number of bytes read, which is 0 at the end of the object."""
        wanted = min(len(buffer), self._size_bytes - self._at)
        if wanted <= 0:
            return 0
        content = self._bucket.read(self._key, self._at, wanted)
        buffer[: len(content)] = content
        self._at += len(content)
        return len(content)
