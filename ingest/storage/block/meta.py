"""``meta.json``, a block's metadata. It is written last, and a directory without it is not a block.

The layout is documented in ``ingest/storage/docs/block.md``.
"""

import json
from typing import Annotated, Any, Final

import msgspec
import xxhash

from ingest.storage.block.errors import BlockDamagedError
from ingest.storage.files.fs import escape_component

META_FILE: Final = "meta.json"
#: The name of ``meta.json`` in a block that an operator has quarantined.
QUARANTINE_FILE: Final = "meta.json.aside"
#: Version 2 adds ``out_of_order``. In-order blocks are written as version 1.
META_VERSION: Final = 1
OUT_OF_ORDER_VERSION: Final = 2
#: Version 3 adds ``retention_rule``, which only compacted blocks have.
RULE_VERSION: Final = 3
#: Version 4 is a metrics block. It has ``samples.parquet`` and none of the profile files.
SAMPLES_VERSION: Final = 4
#: Version 5 is a metrics block with ``retention_rule``.
RULED_SAMPLES_VERSION: Final = 5
#: Version 6 is a metrics block with a second file for native histograms. ``retention_rule`` is optional.
HISTOGRAMS_VERSION: Final = 6
#: Version 7 is a profile block with ``label_sets.parquet``. ``out_of_order`` and ``retention_rule`` are optional.
LABEL_SETS_VERSION: Final = 7
_OF_SAMPLES: Final = (SAMPLES_VERSION, RULED_SAMPLES_VERSION, HISTOGRAMS_VERSION)
_VERSIONS: Final = (META_VERSION, OUT_OF_ORDER_VERSION, RULE_VERSION, *_OF_SAMPLES, LABEL_SETS_VERSION)
#: Owner of compacted blocks, which contain the deduplicated profiles of all replicas.
COMPACTED: Final = "(compacted)"

#: Schema version of each file, so that the files can change independently.
FORMATS: Final[dict[str, int]] = {
    "profiles.parquet": 1,
    "series.parquet": 1,
    "stacks.parquet": 1,
    "locations.parquet": 1,
    "functions.parquet": 1,
    "mappings.parquet": 1,
}
#: Schema versions of a block with trace ids. Other blocks use ``FORMATS``.
TRACES_FORMATS: Final[dict[str, int]] = {**FORMATS, "profiles.parquet": 2}
#: Schema versions of a block with sample labels: without ids, with span ids, and with trace ids.
LABEL_SETS_FORMATS: Final = {**FORMATS, "profiles.parquet": 3, "series.parquet": 2, "label_sets.parquet": 1}
LABEL_SETS_SPANS_FORMATS: Final = {**LABEL_SETS_FORMATS, "spans.parquet": 1}
LABEL_SETS_TRACES_FORMATS: Final = {**LABEL_SETS_FORMATS, "spans.parquet": 2}
#: Format 2 sorts series by metric, job and labels; format 1 by metric and labels.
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
    """The number of series, rows, profiles and samples in a block."""

    series: _Count
    rows: _Count  #: one per profile and sample type
    profiles: _Count  #: distinct profile ids
    samples: _Count  #: non-zero values


class BlockMeta(msgspec.Struct, frozen=True, forbid_unknown_fields=True, omit_defaults=True):
    """The metadata of a block, available without opening its data files."""

    version: int
    ulid: str
    tenant: str
    owner: str  #: id of the instance that wrote the block, or COMPACTED
    created_at_ns: int  #: creation time of the head, or of the earliest source head in a compacted block
    min_time_ns: int  #: 0 in a block without rows
    max_time_ns: int  #: inclusive; -1 in a block without rows
    level: _Count  #: 1 = written from a head; 2 = compacted, at most an hour; 3 = compacted, at most a day
    sources: tuple[str, ...]  #: ULIDs of the level-1 source blocks; a level-1 block lists its own ULID
    stats: BlockStats
    files: tuple[BlockFile, ...]
    formats: dict[str, int]
    out_of_order: bool = False  #: has out-of-order profiles, so it may overlap other blocks of its owner
    retention_rule: str = ""  #: selector of the retention rule that all its series share; see profiles/retention_rules

    def file(self, path: str) -> BlockFile:
        """Return the entry for ``path``. Raises KeyError if the block has no such file."""
        for entry in self.files:
            if entry.path == path:
                return entry
        raise KeyError(path)

    @property
    def has_traces(self) -> bool:
        """Return whether samples have trace ids."""
        return self.formats in (TRACES_FORMATS, LABEL_SETS_TRACES_FORMATS)

    @property
    def has_label_sets(self) -> bool:
        """Whether sample labels are stored beside the samples."""
        return self.version == LABEL_SETS_VERSION

    @property
    def is_of_samples(self) -> bool:
        """Whether this is a metrics block rather than a profile block."""
        return self.version in _OF_SAMPLES

    @property
    def is_by_job(self) -> bool:
        """Whether the series of a metrics block are sorted by job."""
        return self.formats in (SAMPLES_FORMATS, HISTOGRAMS_FORMATS)

    @property
    def folder(self) -> str:
        """The bucket prefix under which the block's directory is stored."""
        return metrics_folder(self.tenant) if self.is_of_samples else escape_component(self.tenant)

    @property
    def size_bytes(self) -> int:
        """Total size of the data files."""
        return sum(entry.size_bytes for entry in self.files)

    def to_json(self) -> bytes:
        """Return the content of ``meta.json``: readable JSON with a checksum over all other fields."""
        body = msgspec.to_builtins(self)
        body["xxh64"] = _checksum(body)
        return json.dumps(body, indent=2, sort_keys=True).encode() + b"\n"

    @classmethod
    def from_json(cls, data: bytes, block: str) -> BlockMeta:
        """Parse a block's ``meta.json``. Raises BlockDamagedError with the name of the field if a field is invalid."""
        body = _parse(data, block)
        version = body.get("version")
        if version not in _VERSIONS:
            raise BlockDamagedError(
                block, META_FILE, f"version {version!r} is not supported; supported versions: {_VERSIONS}"
            )
        checksum = body.pop("xxh64", None)
        if checksum != _checksum(body):
            raise BlockDamagedError(block, META_FILE, "checksum differs")
        try:
            meta = msgspec.convert(body, cls)
        except msgspec.ValidationError as error:
            raise BlockDamagedError(block, META_FILE, str(error)) from error
        _check(meta, block)
        return meta


# msgspec initializes a type on first use, and crashes the process if another thread uses the type meanwhile. Creating a
# decoder here initializes the type under the import lock.
msgspec.json.Decoder(BlockMeta)


def metrics_folder(tenant: str) -> str:
    """Return the bucket prefix of a tenant's metrics blocks."""
    return f"{escape_component(tenant)}/metrics"


def is_of_later_release(data: bytes) -> bool:
    """Return whether a ``meta.json`` is intact, but has a version that this release does not know."""
    try:
        body = _parse(data, "")
    except BlockDamagedError:
        return False
    return body.get("version") not in _VERSIONS and body.pop("xxh64", None) == _checksum(body)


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
        raise BlockDamagedError(block, META_FILE, f"belongs to block {meta.ulid!r}")
    if meta.out_of_order != (meta.version == OUT_OF_ORDER_VERSION) and not meta.has_label_sets:
        raise BlockDamagedError(
            block,
            META_FILE,
            f"format version {meta.version} does not allow the value {meta.out_of_order} for out_of_order",
        )
    is_ruled = meta.version in (RULE_VERSION, RULED_SAMPLES_VERSION)
    if bool(meta.retention_rule) != is_ruled and meta.version not in (HISTOGRAMS_VERSION, LABEL_SETS_VERSION):
        raise BlockDamagedError(
            block,
            META_FILE,
            f"format version {meta.version} does not allow the value {meta.retention_rule!r} for retention_rule",
        )
    known = [SAMPLES_FORMATS, _SAMPLES_FORMATS_1] if meta.is_of_samples else [TRACES_FORMATS, FORMATS]
    if meta.version == HISTOGRAMS_VERSION:
        known = [HISTOGRAMS_FORMATS]
    elif meta.has_label_sets:
        known = [LABEL_SETS_TRACES_FORMATS, LABEL_SETS_SPANS_FORMATS, LABEL_SETS_FORMATS]
    if meta.formats not in known:
        raise BlockDamagedError(
            block, META_FILE, f"the formats {meta.formats} are not supported; this program reads {known[0]} and earlier"
        )
    if sorted(entry.path for entry in meta.files) != sorted(meta.formats):
        found = [entry.path for entry in meta.files]
        raise BlockDamagedError(block, META_FILE, f"files {found}, wanted {list(meta.formats)}")


def _checksum(body: dict[str, Any]) -> str:
    canonical = json.dumps(body, sort_keys=True, separators=(",", ":")).encode()
    return xxhash.xxh64_hexdigest(canonical)
