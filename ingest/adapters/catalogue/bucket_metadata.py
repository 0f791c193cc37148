"""Copies deletion records and tenants' retention settings to the bucket, so that they survive the loss of the database.

Without the deletion records, deleted profiles would reappear. Without the settings, a restored or new database would
delete blocks using the wrong retention period. All functions raise BucketError and django.db.DatabaseError.
"""

import hashlib
from collections.abc import Collection
from dataclasses import dataclass
from typing import Final

import msgspec
import structlog
from django.conf import settings

from ingest.adapters.catalogue.deletion_watermarks import (
    insert_deletion,
)
from ingest.adapters.catalogue.identity_records import record_change
from ingest.maintenance.retention.plan import BlockState
from ingest.maintenance.retention.preview import PERIOD, ROLLUP_PERIOD, RULES
from ingest.models import BlockRecord, MetricBlockRecord, ProfileDeletion, RollupRecord, Tenant, limit_value
from ingest.operations.identity import DELETIONS_FOLDER, EXPIRED_BLOCKS_KEY, RETENTION_SETTINGS_KEY, ROLLUP_PERIODS_KEY
from ingest.profiles.tenant_limits.limit_table import LimitInfo
from ingest.storage.files.bucket import Bucket
from ingest.storage.files.errors import ObjectNotFoundError
from ingest.storage.files.fs import escape_component
from phlareweb.common.time_units import NS_PER_DAY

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
    """A retention setting of a tenant that differs between the database and the bucket."""

    tenant: str
    setting: LimitInfo
    recorded: int | str | None  #: the value in the bucket; None is the server's default


_DEFAULTS: Final = RetentionSettings()
# Created at import time, because building a decoder is not thread-safe.
_DELETION_DECODER: Final = msgspec.json.Decoder(_Deletion)
_RETENTION_DECODER: Final = msgspec.json.Decoder(dict[str, RetentionSettings])
_ROLLUP_PERIODS_DECODER: Final = msgspec.json.Decoder(dict[str, int])
_EXPIRED_DECODER: Final = msgspec.json.Decoder(list[str])
#: The default period for roll-ups in the releases that did not record it in the bucket.
_EARLIER_ROLLUP_PERIOD_NS: Final = 365 * NS_PER_DAY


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
    current = {RETENTION_SETTINGS_KEY: current_retention(), ROLLUP_PERIODS_KEY: current_rollup_periods()}
    recorded = {
        RETENTION_SETTINGS_KEY: _read(bucket, RETENTION_SETTINGS_KEY, _RETENTION_DECODER),
        ROLLUP_PERIODS_KEY: _read(bucket, ROLLUP_PERIODS_KEY, _ROLLUP_PERIODS_DECODER),
    }
    if any(content != (recorded[key] or {}) for key, content in current.items()):
        record_change(bucket)  # so that an older copy of the database does not bring the previous settings back
    for key, content in current.items():
        if content != recorded[key]:
            bucket.put(key, msgspec.json.encode(content))


def write_expired_blocks(bucket: Bucket) -> None:
    """List the hidden blocks in the bucket, so that SQL over the bucket omits them too."""
    marked = (records.objects.filter(state=BlockState.MARKED) for records in (BlockRecord, MetricBlockRecord))
    ulids = sorted(ulid for rows in marked for ulid in rows.values_list("ulid", flat=True))
    if ulids != _read(bucket, EXPIRED_BLOCKS_KEY, _EXPIRED_DECODER) and (ulids or bucket.exists(EXPIRED_BLOCKS_KEY)):
        bucket.put(EXPIRED_BLOCKS_KEY, msgspec.json.encode(ulids))


def retention_differences(bucket: Bucket) -> list[RetentionDifference]:
    """Return the retention settings that differ from the copy in the bucket, if it has one."""
    differences = []
    recorded, current = _read(bucket, RETENTION_SETTINGS_KEY, _RETENTION_DECODER), current_retention()
    if recorded is None:
        recorded = current
    for tenant in sorted({*recorded, *current}):
        then, now = recorded.get(tenant, _DEFAULTS), current.get(tenant, _DEFAULTS)
        if then.period_ns != now.period_ns:
            differences.append(RetentionDifference(tenant, PERIOD, then.period_ns))
        if then.rules != now.rules:
            differences.append(RetentionDifference(tenant, RULES, then.rules))
    return [*differences, *_rollup_differences(bucket)]


def _rollup_differences(bucket: Bucket) -> list[RetentionDifference]:
    recorded, current = _read(bucket, ROLLUP_PERIODS_KEY, _ROLLUP_PERIODS_DECODER), current_rollup_periods()
    if recorded is None:
        recorded = _implied_rollup_periods() | current
    return [
        RetentionDifference(tenant, ROLLUP_PERIOD, recorded.get(tenant))
        for tenant in sorted({*recorded, *current})
        if recorded.get(tenant) != current.get(tenant)
    ]


def _implied_rollup_periods() -> dict[str, int]:
    """Return the periods that keep the roll-ups of expired profiles in the bucket of an earlier release."""
    if settings.LIMITS.compactor_rollup_retention_period_ns:
        return {}
    visible = BlockRecord.objects.filter(state=BlockState.KEPT).values("ulid")
    alone = RollupRecord.objects.filter(state=BlockState.KEPT).exclude(ulid__in=visible)
    return dict.fromkeys(alone.values_list("tenant", flat=True), _EARLIER_ROLLUP_PERIOD_NS)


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


def current_rollup_periods() -> dict[str, int]:
    """Return the periods for roll-ups of the tenants that have their own, in nanoseconds."""
    own = Tenant.objects.exclude(compactor_rollup_retention_period=None).values_list("name", ROLLUP_PERIOD.column)
    return {tenant: int(limit_value(period) or 0) for tenant, period in own}


def _read[Content](bucket: Bucket, key: str, decoder: msgspec.json.Decoder[Content]) -> Content | None:
    """Return the content of an object, or None if it is missing or damaged."""
    try:
        return decoder.decode(bucket.get(key))
    except ObjectNotFoundError, msgspec.DecodeError, UnicodeDecodeError:
        return None
