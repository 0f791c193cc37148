"""Metadata and bucket keys of blocks, for the tests that rebuild the catalogue."""

from __future__ import annotations

from ingest.storage.block.meta import FORMATS, BlockFile, BlockMeta, BlockStats
from ingest.storage.files.fs import escape_component


def meta(number: int, tenant: str = "Team A") -> BlockMeta:
    ulid = f"01{number:024d}"
    files = tuple(BlockFile(path, 100 + number, 1, "0" * 16) for path in FORMATS)
    stats = BlockStats(series=1, rows=2, profiles=1, samples=3)
    return BlockMeta(1, ulid, tenant, "ingester-0", 10**18, number, number + 5, 1, (ulid,), stats, files, FORMATS)


def key_of(block: BlockMeta) -> str:
    return f"{escape_component(block.tenant)}/{block.ulid}/meta.json"
