"""Verifies copied objects, using both the checksums inside their file formats and the checksums recorded in
a backup.
"""

import hashlib
from collections.abc import Mapping
from pathlib import Path

import xxhash

from ingest.storage.block.errors import BlockDamagedError
from ingest.storage.block.files import footer_checksum
from ingest.storage.block.meta import META_FILE
from ingest.storage.block.reader import read_meta
from ingest.storage.files.check_parquet import verify_parquet


def checksum(path: Path) -> str:
    """Return the XXH3-128 of a file. Raises OSError."""
    with path.open("rb") as file:
        return hashlib.file_digest(file, xxhash.xxh3_128).hexdigest()


def matches(path: Path, expected: str) -> bool:
    """Return whether a file can be read and has the expected checksum."""
    try:
        return checksum(path) == expected
    except OSError:
        return False


def verify_block(directory: Path) -> Mapping[str, str]:
    """Verify a block's ``meta.json``, Parquet footers and Parquet pages, and return the checksums of its files.

    Raises BlockDamagedError.
    """
    meta = read_meta(directory)
    for entry in meta.files:
        try:
            if footer_checksum(directory / entry.path) != entry.footer_xxh64:
                raise ValueError(f"the footer does not match {META_FILE}")
            verify_parquet(directory / entry.path)
        except (ValueError, OSError) as error:
            raise BlockDamagedError(meta.ulid, entry.path, str(error)) from error
    return {name: checksum(directory / name) for name in (*(entry.path for entry in meta.files), META_FILE)}
