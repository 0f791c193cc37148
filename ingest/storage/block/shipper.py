"""Uploads a finished block: first the data files, then ``meta.json``. The caller then makes the block visible.

A block counts as uploaded only when its ``meta.json`` is in the bucket, so an uploaded block always has all of its
files. A crash may leave data files without metadata, which readers ignore. These files are not deleted, so that a retry
can resume without uploading the same bytes again.
"""

import json
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final

from ingest.storage.files.bucket import Bucket, check_key
from ingest.storage.files.errors import AccessDeniedError, BlockIncompleteError, InvalidKeyError, ObjectNotFoundError

META_NAME: Final = "meta.json"
#: Before a file of at least this size is uploaded, the shipper checks whether the bucket already has it. For a smaller
#: file, the check costs as much as the upload.
SIZE_CHECK_BYTES: Final = 64 * 1024

#: Errors that may mean that an object does not exist. Without list permission, S3 reports a missing object as "access
#: denied". The shipper then uploads the object. The upload is harmless if the object exists, and fails if access really
#: is denied.
_ABSENT: Final = (ObjectNotFoundError, AccessDeniedError)

#: The parsed meta.json.
Meta = Mapping[str, Any]


@dataclass(frozen=True, slots=True)
class UploadStats:
    """The objects and bytes that one upload wrote. Objects that were already in the bucket count as skipped."""

    objects_put: int
    bytes_put: int
    objects_skipped: int


@dataclass(frozen=True, slots=True)
class _BlockFile:
    path: str
    size_bytes: int


def block_key(prefix: str, block_id: str, path: str) -> str:
    """Return the key ``<prefix>/<block id>/<path>`` of a block file. The prefix is the escaped tenant."""
    return check_key(f"{prefix}/{block_id}/{path}")


def ship_block(block_dir: Path, bucket: Bucket, prefix: str, on_visible: Callable[[Meta], None]) -> UploadStats:
    """Upload the block in ``block_dir``, and call ``on_visible`` with the block's metadata.

    The name of the directory is the block id. The upload is safe to retry after an error or crash at any point. Every
    successful run calls ``on_visible``, so the callback must be idempotent. If the bucket already has the metadata, the
    block is complete: that metadata is used and nothing is uploaded.

    Raises BlockIncompleteError (before uploading anything) or BucketError. Errors from ``on_visible`` propagate.
    """
    block_id = block_dir.name
    meta_key = block_key(prefix, block_id, META_NAME)
    visible = _meta_in_bucket(bucket, meta_key)
    if visible is not None:
        on_visible(visible)
        return UploadStats(0, 0, len(_listed_files(visible, block_id)) + 1)

    content, meta = _local_meta(block_dir)
    files = _listed_files(meta, block_id)
    for file in files:
        _check_local(block_dir / file.path, file.size_bytes)
    objects_put = bytes_put = 0
    for file in files:
        key = block_key(prefix, block_id, file.path)
        if file.size_bytes < SIZE_CHECK_BYTES or _size_in_bucket(bucket, key) != file.size_bytes:
            bytes_put += bucket.put(key, block_dir / file.path)
            objects_put += 1
    bytes_put += bucket.put(meta_key, content)
    on_visible(meta)
    return UploadStats(objects_put + 1, bytes_put, len(files) - objects_put)


def _meta_in_bucket(bucket: Bucket, key: str) -> Meta | None:
    try:
        return _parse_meta(bucket.get(key), key)
    except _ABSENT:
        return None


def _size_in_bucket(bucket: Bucket, key: str) -> int | None:
    try:
        return bucket.size(key)
    except _ABSENT:
        return None


def _local_meta(block_dir: Path) -> tuple[bytes, Meta]:
    path = block_dir / META_NAME
    try:
        content = path.read_bytes()
    except OSError as error:
        raise BlockIncompleteError(f"{path}: {error.strerror or error}") from error
    return content, _parse_meta(content, str(path))


def _parse_meta(content: bytes, where: str) -> Meta:
    try:
        meta = json.loads(content)
    except ValueError as error:
        raise BlockIncompleteError(f"{where}: not JSON") from error
    if not isinstance(meta, dict):
        raise BlockIncompleteError(f"{where}: not a JSON object")
    return meta


def _listed_files(meta: Meta, block_id: str) -> list[_BlockFile]:
    """Return the data files that the metadata lists. Raises BlockIncompleteError if the list is malformed."""
    try:
        files = [_BlockFile(check_key(row["path"]), int(row["size_bytes"])) for row in meta["files"]]
    except (KeyError, TypeError, ValueError, AttributeError, InvalidKeyError) as error:
        raise BlockIncompleteError(f"block {block_id}: meta.json does not list its files: {error!r}") from error
    return [file for file in files if file.path != META_NAME]


def _check_local(path: Path, size_bytes: int) -> None:
    try:
        found = path.stat().st_size
    except OSError as error:
        raise BlockIncompleteError(f"{path}: {error.strerror or error}") from error
    if found != size_bytes:
        raise BlockIncompleteError(f"{path} has {found} bytes, but meta.json says {size_bytes}")
