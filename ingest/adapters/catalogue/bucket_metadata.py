"""Copies deletion records and tenants' retention settings to the bucket, so that they survive the loss of the database.

Without the deletion records, deleted profiles would reappear. Without the settings, a restored or new database would
delete blocks using the wrong retention period. All functions raise BucketError and django.db.DatabaseError.
"""

from __future__ import annotations

import hashlib
from collections.abc import Collection, Mapping
from dataclasses import dataclass
from typing import Final

import msgspec
import structlog

from ingest.adapters.catalogue.deletion_watermarks import (
    insert_deletion,
)
from ingest.adapters.catalogue.identity_records import record_change
from ingest.models import ProfileDeletion, Tenant
from ingest.operations.identity import DELETIONS_FOLDER, RETENTION_SETTINGS_KEY
from ingest.storage.files.bucket import Bucket
from ingest.storage.files.errors import ObjectNotFoundError
from ingest.storage.files.fs import escape_component

log = structlog.get_logger(__name__)


class _Deletion(msgspec.Struct, frozen=True):
    tenant: str
    selector: str
    start_ns: int
    end_ns: int
    created_ms: int
    created_by: str


class RetentionSettings(msgspec.Struct, frozen=True):
    """A tenant's own retention settings. None means the server's default."""

    period_ns: int | None = None
    rules: str | None = None


@dataclass(frozen=True, slots=True)
class RetentionDifference:
    """A tenant whose retention settings differ between the database and the bucket."""

    tenant: str
    recorded: RetentionSettings
    current: RetentionSettings


_DEFAULTS: Final = RetentionSettings()
# Created at import time, because building a decoder is not thread-safe.
_DELETION_DECODER: Final = msgspec.json.Decoder(_Deletion)
_RETENTION_DECODER: Final = msgspec.json.Decoder(dict[str, RetentionSettings])


def write_deletions(bucket: Bucket) -> None:
    """Copy deletion records to the bucket, unless the bucket already has them."""
    objects = _deletion_objects()
    if objects:
        for key in objects.keys() - set(bucket.list(f"{DELETIONS_FOLDER}/")):
            bucket.put(key, objects[key])


def has_unfinished_deletions() -> bool:
    """Return whether a deletion is still being applied, which takes hours. Its copy may not be in the bucket yet."""
    return bool(ProfileDeletion.objects.filter(removed_ms=0).exists())


def recover_deletions(bucket: Bucket, keys: Collection[str] | None = None, rereads_known: bool = True) -> int:
    """Copy to the database the deletion records that exist only in the bucket, and return their number.

    ``keys`` are the records to consider, by default all. With ``rereads_known``, damaged records in the bucket are
    rewritten from the database.
    """
    keys = list(bucket.list(f"{DELETIONS_FOLDER}/")) if keys is None else keys
    if not keys:
        return 0
    # read after listing the bucket, because a row is committed before its object is written
    known = _deletion_objects()
    added = 0
    for key in keys:
        if key in known and not rereads_known:
            continue
        content = bucket.get(key)
        if key in known:
            if content != known[key]:
                bucket.put(key, known[key])
        elif key.endswith(f"/{_digest(content)}.json"):
            insert_deletion(ProfileDeletion(**msgspec.structs.asdict(_DELETION_DECODER.decode(content))))
            added += 1
        else:
            log.error("deletion_unreadable", key=key, advice="create the deletion again, then remove this object")
    return added


def write_retention_settings(bucket: Bucket) -> None:
    """Write the retention settings of all tenants to the bucket, unless the bucket's copy is up to date."""
    current, recorded = current_retention(), _recorded_retention(bucket)
    if current != (recorded or {}):
        record_change(bucket)  # so that an older copy of the database does not bring the previous settings back
    if current != recorded:
        bucket.put(RETENTION_SETTINGS_KEY, msgspec.json.encode(current))


def retention_differences(bucket: Bucket) -> list[RetentionDifference]:
    """Return the tenants whose retention settings differ from the copy in the bucket.

    The result is empty if the bucket has no copy.
    """
    recorded, current = _recorded_retention(bucket), current_retention()
    if recorded is None:
        return []
    pairs = [(name, recorded.get(name, _DEFAULTS), current.get(name, _DEFAULTS)) for name in {*recorded, *current}]
    return [RetentionDifference(*pair) for pair in sorted(pairs) if pair[1] != pair[2]]


def deletion_key(row: ProfileDeletion) -> str:
    """Return the key of a deletion's object, which ends with a digest of the object."""
    return f"{DELETIONS_FOLDER}/{escape_component(row.tenant)}/{_digest(_encode_deletion(row))}.json"


def _deletion_objects() -> dict[str, bytes]:
    """Serialize the database's deletion records as bucket objects, by key."""
    rows = ProfileDeletion.objects.only(*_Deletion.__struct_fields__)
    return {deletion_key(row): _encode_deletion(row) for row in rows}


def _encode_deletion(row: ProfileDeletion) -> bytes:
    return msgspec.json.encode(_Deletion(*(getattr(row, name) for name in _Deletion.__struct_fields__)))


def _digest(content: bytes) -> str:
    return hashlib.sha256(content).hexdigest()[:32]


def current_retention() -> dict[str, RetentionSettings]:
    found = {}
    for tenant in Tenant.objects.exclude(compactor_blocks_retention_period=None, compactor_retention_rules=None):
        limits = tenant.own_limits()
        period_ns, rules = limits.get("compactor_blocks_retention_period_ns"), limits.get("compactor_retention_rules")
        found[tenant.name] = RetentionSettings(
            None if period_ns is None else int(period_ns), None if rules is None else str(rules)
        )
    return found


def _recorded_retention(bucket: Bucket) -> Mapping[str, RetentionSettings] | None:
    try:
        return _RETENTION_DECODER.decode(bucket.get(RETENTION_SETTINGS_KEY))
    except (ObjectNotFoundError, msgspec.DecodeError, UnicodeDecodeError):
        return None
