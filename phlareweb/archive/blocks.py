"""Finds the blocks of a bucket with the wanted profiles. ``ingest/storage/docs/block.md`` has their layout."""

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
#: Versions of the meta that this program reads.
_VERSIONS: Final = (1, 2, 3)
_WITH_HISTOGRAMS: Final = 6
_OF_METRICS: Final = (4, 5, _WITH_HISTOGRAMS)
#: A meta in the folders of its tenant and its block. Deeper down, in a data directory without a bucket, lie the blocks
#: that ingesters still have for themselves.
_PATH: Final = re.compile(r"([^/]+/){0,2}meta\.json|[^/]+/metrics/[^/]+/meta\.json")
#: Metas that are read at once: each is a request to a bucket.
_AT_ONCE: Final = 16


@dataclass(frozen=True, slots=True)
class StoredBlock:
    """A block as its meta describes it. ``max_time_ns`` is inclusive."""

    ulid: str
    tenant: str
    folder: str
    level: int  #: 1 = from one ingester, with copies of what others have; above = compacted
    min_time_ns: int
    max_time_ns: int
    profiles: int
    samples: int
    size_bytes: int
    is_of_metrics: bool
    has_histograms: bool = False


@dataclass(frozen=True, slots=True)
class BucketListing:
    """Blocks in a bucket."""

    blocks: tuple[StoredBlock, ...]
    left_out: tuple[str, ...]  #: a sentence for each block that cannot be read


def find_blocks(place: BucketLocation) -> BucketListing:
    """Read the meta of every block. Raises ArchiveError when the place cannot be read."""
    fs = library("pyarrow.fs")
    try:
        entries = place.files.get_file_info(fs.FileSelector(place.folder, recursive=True))
        paths = sorted(
            entry.path for entry in entries if _PATH.fullmatch(entry.path.removeprefix(place.folder).strip("/"))
        )
        with ThreadPoolExecutor(_AT_ONCE) as readers:
            read = list(readers.map(lambda path: _read(place, path), paths))
    except OSError as error:
        raise ArchiveError(f"{place.folder} cannot be read: {error}") from error
    return BucketListing(
        tuple(one for one in read if isinstance(one, StoredBlock)), tuple(one for one in read if isinstance(one, str))
    )


def _read(place: BucketLocation, path: str) -> StoredBlock | str | None:
    """Return a block, why it cannot be read, or None for one that has just been deleted."""
    try:
        with place.files.open_input_stream(path) as stream:
            meta = json.loads(stream.read())
        if meta["version"] not in (*_VERSIONS, *_OF_METRICS):
            return f"{path} is of version {meta['version']}: install a later phlareweb to read it."
        return _block(meta, path.removesuffix(f"/{META}"))
    except FileNotFoundError:
        return None
    except (ValueError, KeyError, TypeError):
        return f"{path} is damaged: `phlareweb verify` says what to do."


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
    )


def overlapping(blocks: Iterable[StoredBlock]) -> set[str]:
    """Return the ULIDs of blocks that share time with another one of their tenant, and so may share profiles.

    Replicas do, and compacted blocks beside what they replaced. That is not left out by the ``sources`` of metas: an
    upload that has not ended has some of its blocks in the bucket, and only their sources hold the rest.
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
        latest = max(latest, block, key=lambda one: one.max_time_ns)
