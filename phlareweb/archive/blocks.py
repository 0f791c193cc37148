"""Lists the blocks in a bucket. Their layout is described in ``ingest/storage/docs/block.md``."""

from __future__ import annotations

import json
import re
from collections.abc import Iterable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from itertools import pairwise
from typing import Any, Final

from phlareweb.archive.errors import ArchiveError, library
from phlareweb.archive.location import BucketLocation

META: Final = "meta.json"
#: The supported ``meta.json`` versions of profile blocks.
_VERSIONS: Final = (1, 2, 3, 7)
_WITH_LABEL_SETS: Final = 7
_WITH_HISTOGRAMS: Final = 6
_OF_METRICS: Final = (4, 5, _WITH_HISTOGRAMS)
#: Matches the ``meta.json`` of a block under its tenant's folder. Deeper paths are excluded: in a data directory
#: without a bucket, they are the ingesters' local blocks.
_PATH: Final = re.compile(r"([^/]+/){0,2}meta\.json|[^/]+/metrics/[^/]+/meta\.json")
#: The server's own objects, see ``ingest.operations.identity``.
METADATA_FOLDER: Final = "installation.meta"
_DELETION_PATH: Final = re.compile(rf"{re.escape(METADATA_FOLDER)}/deletions/[^/]+/[0-9a-f]+\.json")
#: The number of meta files that are read concurrently. Each is one request to the bucket.
_AT_ONCE: Final = 16


@dataclass(frozen=True, slots=True)
class StoredBlock:
    """A block's metadata from ``meta.json``. ``max_time_ns`` is inclusive."""

    ulid: str
    tenant: str
    folder: str
    level: int  #: 1 = written by one ingester, not deduplicated; higher = compacted
    min_time_ns: int
    max_time_ns: int
    profiles: int
    samples: int
    size_bytes: int
    is_of_metrics: bool
    has_histograms: bool = False
    has_label_sets: bool = False
    has_span_file: bool = False


@dataclass(frozen=True, slots=True)
class BucketListing:
    """The readable blocks of a bucket, and an error message for each unreadable block."""

    blocks: tuple[StoredBlock, ...]
    left_out: tuple[str, ...]  #: one message per unreadable block
    deletion_paths: tuple[str, ...]


def find_blocks(place: BucketLocation) -> BucketListing:
    """Read the metadata of every block that has not expired. Raises ``ArchiveError`` if the bucket cannot be read."""
    fs = library("pyarrow.fs")
    try:
        entries = place.files.get_file_info(fs.FileSelector(place.folder, recursive=True))
        keys = {entry.path: entry.path.removeprefix(place.folder).strip("/") for entry in entries}
        expired = _expired_blocks(place)
        paths = sorted(path for path, key in keys.items() if _PATH.fullmatch(key))
        with ThreadPoolExecutor(_AT_ONCE) as readers:
            read = list(readers.map(lambda path: _read(place, path), paths))
    except OSError as error:
        raise ArchiveError(f"{place.folder} cannot be read: {error}") from error
    return BucketListing(
        tuple(outcome for outcome in read if isinstance(outcome, StoredBlock) and outcome.ulid not in expired),
        tuple(outcome for outcome in read if isinstance(outcome, str)),
        tuple(path for path, key in keys.items() if _DELETION_PATH.fullmatch(key)),
    )


def _expired_blocks(place: BucketLocation) -> frozenset[str]:
    """Return the ULIDs of the blocks that retention has hidden, and will delete after its delay."""
    path = f"{place.folder}/{METADATA_FOLDER}/expired.json"
    try:
        with place.files.open_input_stream(path) as stream:
            return frozenset(json.loads(stream.read()))
    except FileNotFoundError:
        return frozenset()
    except (ValueError, TypeError) as error:
        raise ArchiveError(
            f"{path} is damaged. The next run of retention rewrites it, or you can delete it."
        ) from error


def _read(place: BucketLocation, path: str) -> StoredBlock | str | None:
    """Read one ``meta.json``. Return the block, an error message, or None if the file has just been deleted."""
    try:
        with place.files.open_input_stream(path) as stream:
            meta = json.loads(stream.read())
        if meta["version"] not in (*_VERSIONS, *_OF_METRICS):
            return f"{path} has format version {meta['version']}: install a newer phlareweb to read it."
        return _block(meta, path.removesuffix(f"/{META}"))
    except FileNotFoundError:
        return None
    except (ValueError, KeyError, TypeError):
        return f"{path} is damaged. Run `phlareweb verify` to see how to repair it."


def _block(meta: Any, folder: str) -> StoredBlock:
    return StoredBlock(
        str(meta["ulid"]),
        str(meta["tenant"]),
        folder,
        int(meta["level"]),
        int(meta["min_time_ns"]),
        int(meta["max_time_ns"]),
        int(meta["stats"]["profiles"]),
        int(meta["stats"]["samples"]),
        sum(int(file["size_bytes"]) for file in meta["files"]),
        meta["version"] in _OF_METRICS,
        meta["version"] == _WITH_HISTOGRAMS,
        meta["version"] == _WITH_LABEL_SETS,
        any(file["path"] == "spans.parquet" for file in meta["files"]),
    )


def overlapping(blocks: Iterable[StoredBlock]) -> set[str]:
    """Return the ULIDs of the blocks that overlap in time with another block of the same tenant.

    Such blocks may contain duplicates: they may be replicas, or a compacted block and its source blocks. The source
    blocks cannot simply be skipped, because a running compaction may have uploaded only part of its output.
    """
    found: set[str] = set()
    by_tenant: dict[str, list[StoredBlock]] = {}
    for block in blocks:
        by_tenant.setdefault(block.tenant, []).append(block)
    for some in by_tenant.values():
        found.update(_overlapping(sorted(some, key=lambda block: block.min_time_ns)))
    return found


def _overlapping(ordered: Sequence[StoredBlock]) -> Iterator[str]:
    latest = ordered[0]
    for _, block in pairwise(ordered):
        if block.min_time_ns <= latest.max_time_ns:
            yield from (latest.ulid, block.ulid)
        latest = max(latest, block, key=lambda candidate: candidate.max_time_ns)
