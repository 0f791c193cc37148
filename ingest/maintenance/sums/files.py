"""Moves sum blocks between the bucket and the scratch folder of an update. Functions raise StorageError and OSError."""

from functools import cache
from pathlib import Path

from ingest.storage.block.meta import BlockMeta
from ingest.storage.block.reader import Block, parse_meta
from ingest.storage.block.shipper import block_key
from ingest.storage.files.bucket import Bucket
from ingest.storage.sums.reader import SumBlock


def open_remote[Kind: Block](bucket: Bucket, prefix: str, ulid: str, kind: type[Kind], scratch: Path) -> Kind:
    """Open a block of the bucket. Each file is downloaded when it is first read."""
    folder = scratch / ulid
    folder.mkdir(exist_ok=True)
    fetch = cache(lambda name: bucket.download(block_key(prefix, ulid, name), folder / name))
    fetch(kind.meta_file)
    return kind(folder, parse_meta(folder, kind.meta_file), fetch=fetch)


def upload_sums(bucket: Bucket, prefix: str, meta: BlockMeta, scratch: Path) -> None:
    """Upload a block of ``scratch`` as a sum block."""
    for file in meta.files:
        bucket.put(block_key(prefix, meta.ulid, file.path), scratch / meta.ulid / file.path)
    bucket.put(block_key(prefix, meta.ulid, SumBlock.meta_file), meta.to_json())
