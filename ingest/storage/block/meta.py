"""``meta.json``: what a block is, written last. A block directory without it does not exist.

The layout is documented in ``ingest/storage/docs/block.md``.
"""

from __future__ import annotations

import json
from typing import Annotated, Any, Final

import msgspec
import xxhash

from ingest.storage.block.errors import BlockDamagedError
from ingest.storage.files.fs import escape_component

META_FILE: Final = "meta.json"
#: Its name in a block that an operator has set aside.
QUARANTINE_FILE: Final = "meta.json.aside"
#: Version 2 adds ``out_of_order``. A block in order is still written as version 1, which older readers know.
META_VERSION: Final = 1
OUT_OF_ORDER_VERSION: Final = 2
#: Version 3 adds ``retention_rule``, which only compacted blocks have.
RULE_VERSION: Final = 3
#: Version 4 is a block of series samples, which has a file of its own and none of the others.
SAMPLES_VERSION: Final = 4
#: Version 5 is one of these with ``retention_rule``.
RULED_SAMPLES_VERSION: Final = 5
#: Version 6 is one of these, with that rule or not, that has a second file: of native histograms.
HISTOGRAMS_VERSION: Final = 6
_OF_SAMPLES: Final = (SAMPLES_VERSION, RULED_SAMPLES_VERSION, HISTOGRAMS_VERSION)
_VERSIONS: Final = (META_VERSION, OUT_OF_ORDER_VERSION, RULE_VERSION, *_OF_SAMPLES)
#: Owner of the blocks that compaction writes. They hold what all replicas had, each profile once.
COMPACTED: Final = "(compacted)"
#: Version of the columns of each file, so that one file can change without the others.
FORMATS: Final[dict[str, int]] = {
    "profiles.parquet": 1,
    "series.parquet": 1,
    "stacks.parquet": 1,
    "locations.parquet": 1,
    "functions.parquet": 1,
    "mappings.parquet": 1,
}
#: Those of a block whose samples have trace ids. A block without is written as before, which older readers know.
TRACES_FORMATS: Final[dict[str, int]] = {**FORMATS, "profiles.parquet": 2}
#: Series of metrics are ordered by metric, job and labels; in format 1 by metric and labels.
SAMPLES_FORMATS: Final[dict[str, int]] = {"samples.parquet": 2}
_SAMPLES_FORMATS_1: Final[dict[str, int]] = {"samples.parquet": 1}
HISTOGRAMS_FORMATS: Final[dict[str, int]] = {**SAMPLES_FORMATS, "histograms.parquet": 1}


_Count = Annotated[int, msgspec.Meta(ge=0)]


class BlockFile(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """One data file of a block."""

    path: str  #: relative to the block's directory
    size_bytes: _Count
    rows: _Count
    footer_xxh64: str  #: xxhash64, 16 hex digits, of the Parquet footer with its length and magic


class BlockStats(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """Amounts of data in a block."""

    series: _Count
    rows: _Count  #: one per profile and sample type
    profiles: _Count  #: distinct profile ids
    samples: _Count  #: values other than 0


class BlockMeta(msgspec.Struct, frozen=True, forbid_unknown_fields=True, omit_defaults=True):
    """Everything about a block that can be known without opening its data files."""

    version: int
    ulid: str
    tenant: str
    owner: str  #: id of the instance that wrote the block, or COMPACTED
    created_at_ns: int  #: when the head was created, the earliest one after compaction
    min_time_ns: int  #: 0 in a block without rows
    max_time_ns: int  #: inclusive; -1 in a block without rows
    level: _Count  #: 1 = written from a head; 2 and 3 = compacted, an hour and a day at most
    sources: tuple[str, ...]  #: ULIDs of the level-1 blocks whose rows are here; of itself at level 1
    stats: BlockStats
    files: tuple[BlockFile, ...]
    formats: dict[str, int]
    out_of_order: bool = False  #: of late profiles: it may overlap in time with other blocks of its owner
    retention_rule: str = ""  #: selector of the rule that all its series have in common, see profiles/retention_rules

    def file(self, path: str) -> BlockFile:
        """Return the entry of one file; raises KeyError when the block has none."""
        for entry in self.files:
            if entry.path == path:
                return entry
        raise KeyError(path)

    @property
    def has_traces(self) -> bool:
        """Return whether samples have trace ids."""
        return self.formats == TRACES_FORMATS

    @property
    def is_of_samples(self) -> bool:
        """Return whether the block holds metrics, and no profiles."""
        return self.version in _OF_SAMPLES

    @property
    def is_by_job(self) -> bool:
        """Return whether series of metrics are ordered by job."""
        return self.formats in (SAMPLES_FORMATS, HISTOGRAMS_FORMATS)

    @property
    def folder(self) -> str:
        """Folder in the bucket in which the block has its own."""
        return metrics_folder(self.tenant) if self.is_of_samples else escape_component(self.tenant)

    @property
    def size_bytes(self) -> int:
        """Bytes of all data files."""
        return sum(entry.size_bytes for entry in self.files)

    def to_json(self) -> bytes:
        """Return the content of ``meta.json``: readable JSON with a checksum over all other fields."""
        body = msgspec.to_builtins(self)
        body["xxh64"] = _checksum(body)
        return json.dumps(body, indent=2, sort_keys=True).encode() + b"\n"

    @classmethod
    def from_json(cls, data: bytes, block: str) -> BlockMeta:
        """Read ``meta.json`` of the block named ``block``; raises BlockDamagedError saying which field is wrong."""
        body = _parse(data, block)
        version = body.get("version")
        if version not in _VERSIONS:
            raise BlockDamagedError(block, META_FILE, f"version {version!r}, this program reads {_VERSIONS}")
        checksum = body.pop("xxh64", None)
        if checksum != _checksum(body):
            raise BlockDamagedError(block, META_FILE, "checksum differs")
        try:
            meta = msgspec.convert(body, cls)
        except msgspec.ValidationError as error:
            raise BlockDamagedError(block, META_FILE, str(error)) from error
        _check(meta, block)
        return meta


# msgspec prepares a type at its first use, and crashes the process if another thread uses the type meanwhile. Creating
# a decoder prepares it now, under the import lock.
msgspec.json.Decoder(BlockMeta)


def metrics_folder(tenant: str) -> str:
    """Return the folder of a tenant's blocks of series samples in the bucket."""
    return f"{escape_component(tenant)}/metrics"


def _parse(data: bytes, block: str) -> dict[str, Any]:
    try:
        body = json.loads(data)
    except (ValueError, RecursionError) as error:
        raise BlockDamagedError(block, META_FILE, f"not JSON: {error}") from error
    if not isinstance(body, dict):
        raise BlockDamagedError(block, META_FILE, "not a JSON object")
    return body


def _check(meta: BlockMeta, block: str) -> None:
    if meta.ulid != block:
        raise BlockDamagedError(block, META_FILE, f"is of block {meta.ulid!r}")
    if meta.out_of_order != (meta.version == OUT_OF_ORDER_VERSION):
        raise BlockDamagedError(block, META_FILE, f"version {meta.version} with out_of_order {meta.out_of_order}")
    is_ruled = meta.version in (RULE_VERSION, RULED_SAMPLES_VERSION)
    if bool(meta.retention_rule) != is_ruled and meta.version != HISTOGRAMS_VERSION:
        raise BlockDamagedError(block, META_FILE, f"version {meta.version} with retention_rule {meta.retention_rule!r}")
    known = [SAMPLES_FORMATS, _SAMPLES_FORMATS_1] if meta.is_of_samples else [TRACES_FORMATS, FORMATS]
    if meta.version == HISTOGRAMS_VERSION:
        known = [HISTOGRAMS_FORMATS]
    if meta.formats not in known:
        raise BlockDamagedError(block, META_FILE, f"formats {meta.formats}, this program reads {known[0]} and before")
    if sorted(entry.path for entry in meta.files) != sorted(meta.formats):
        found = [entry.path for entry in meta.files]
        raise BlockDamagedError(block, META_FILE, f"files {found}, wanted {list(meta.formats)}")


def _checksum(body: dict[str, Any]) -> str:
    canonical = json.dumps(body, sort_keys=True, separators=(",", ":")).encode()
    return xxhash.xxh64_hexdigest(canonical)
