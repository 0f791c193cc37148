"""Reads and writes the identity records that show whether a database and a bucket belong together.

All functions can raise django.db.DatabaseError. Functions with a bucket argument can also raise BucketError.
"""

import time
import uuid
from collections.abc import Callable, Collection, Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import fields, replace
from pathlib import Path
from typing import Final

import msgspec
import structlog
from django.contrib.auth import get_user_model
from django.core.files.storage import storages
from django.db import DatabaseError, connection, transaction
from django.db.models import F

from ingest.adapters.catalogue.change_journal import write_entry
from ingest.adapters.catalogue.storages_bucket import BLOCKS_ALIAS, blocks_bucket
from ingest.adapters.db.database import database
from ingest.maintenance.retention.plan import BlockState
from ingest.models import ApiToken, BlockRecord, InstallationRecord, MetricBlockRecord, RuleGroup, Tenant
from ingest.operations.identity import IDENTITY_KEY, RECOVERING, BucketIdentity, DatabaseIdentity, Mismatch, Pairing
from ingest.storage.files.bucket import Bucket, LocalBucket
from ingest.storage.files.errors import AccessDeniedError, BucketError, ObjectNotFoundError, ThrottledError

log = structlog.get_logger(__name__)

_ROW_ID: Final = 1
_DECODER: Final = msgspec.json.Decoder(BucketIdentity)  # at import time: building a decoder is not thread-safe
#: For a bucket without an identity: how many of the catalogue's newest blocks of each kind are looked up in the bucket.
_SAMPLED_BLOCKS: Final = 10
#: Writes of the identity per change. If the number still advances after these, other processes are writing it.
_MAX_WRITES: Final = 3
#: Google Cloud Storage and Cloudflare R2 accept one write per second to a key.
_THROTTLED_SECONDS: Final = 1.1
_THROTTLED_RETRIES: Final = 3


def read_pairing(bucket: Bucket) -> Pairing:
    """Return the identities of the database and the bucket."""
    try:
        stored = _decode(bucket.get(IDENTITY_KEY))
    except ValueError:
        return Pairing(database_identity(), None, lacks_blocks=True)
    except (ObjectNotFoundError, AccessDeniedError) as error:
        own = database_identity()
        # S3 reports a missing object as forbidden if the client may not list the bucket. A folder does not.
        if isinstance(error, AccessDeniedError) and (own.bucket_id or isinstance(bucket, LocalBucket)):
            raise
        if not own.bucket_id:
            return Pairing(own, None, _lacks_blocks(bucket))
        # Another process may have paired the database and the bucket since the first read.
        return read_pairing(bucket) if bucket.exists(IDENTITY_KEY) else Pairing(own, None)
    return Pairing(database_identity(), stored)


def bucket_identity(bucket: Bucket) -> BucketIdentity | None:
    """Return the bucket's identity without using the database, or None if the identity object is missing or damaged."""
    try:
        return _decode(bucket.get(IDENTITY_KEY))
    except ObjectNotFoundError, ValueError:
        return None


def database_identity() -> DatabaseIdentity:
    """Return the identity of the database. The identity is empty if none is stored or the database is not
    migrated yet.
    """
    try:
        row = InstallationRecord.objects.values(*(field.name for field in fields(DatabaseIdentity))).first()
    except DatabaseError:
        if is_migrated():
            raise
        return DatabaseIdentity()
    return DatabaseIdentity(**row) if row else DatabaseIdentity()


def is_migrated() -> bool:
    """Return whether the table that stores the database's identity exists."""
    return InstallationRecord._meta.db_table in connection.introspection.table_names()


def has_data() -> bool:
    """Return whether the database has blocks, tenants, tokens, rules or users."""
    tables = connection.introspection.table_names()
    models = (BlockRecord, MetricBlockRecord, Tenant, ApiToken, RuleGroup, get_user_model())
    return any(model._meta.db_table in tables and model.objects.exists() for model in models)


def new_id() -> str:
    """Return a random id for a database or a bucket."""
    return uuid.uuid4().hex


def update_database_identity(**changes: object) -> None:
    """Update columns of the database's identity row. If the row does not exist, first create it with a new id."""
    InstallationRecord.objects.only("id").get_or_create(id=_ROW_ID, defaults={"database_id": new_id()})
    if changes:
        InstallationRecord.objects.update(**changes)


def write_bucket_identity(bucket: Bucket, identity: BucketIdentity) -> None:
    """Overwrite the object in the bucket that stores the bucket's identity."""
    bucket.put(IDENTITY_KEY, msgspec.json.encode(identity))


def record_change(bucket: Bucket, folders: Collection[str] | None = ()) -> None:
    """Advance the sequence number after a commit, so that a copy of the database without that commit is outdated.

    ``folders`` are the blocks and roll-ups that the change adds or deletes, or None if they are unknown. Does nothing
    unless this is the bucket's current database. Any number of processes may call this concurrently.
    """
    if _advance(bucket, folders) is not None:
        _retry_throttled(lambda: _publish_sequence(bucket))


def record_change_or_defer(bucket: Bucket, folders: Collection[str] | None) -> None:
    """Like :func:`record_change`, but raises no BucketError. A worker completes the record within a tick."""
    with _logging_failure():
        if (pairing := _advance(bucket, folders)) is not None:
            _publish_sequence(bucket, pairing)


def mark_unrecorded_change() -> None:
    """Have a worker advance the sequence number, for a change of unknown folders."""
    InstallationRecord.objects.update(has_unrecorded_change=True)


def record_deferred_changes(bucket: Bucket, pairing: Pairing) -> None:
    """Complete the records that other processes could not write. Makes no request if there are none.

    Raises no BucketError.
    """
    if pairing.bucket is None or not pairing.may_advance:
        return
    if InstallationRecord.objects.filter(has_unrecorded_change=True).exists():
        record_change_or_defer(bucket, None)
    elif pairing.database.sequence > pairing.bucket.sequence:
        with _logging_failure():
            _publish_sequence(bucket)


def _publish_sequence(bucket: Bucket, pairing: Pairing | None = None) -> None:
    """Copy the database's sequence number to the bucket, if that is higher and this is the bucket's database."""
    pairing = pairing or read_pairing(bucket)
    if pairing.bucket is None or not pairing.may_advance:
        return
    written = pairing.bucket.sequence
    # A slow write may replace another process's higher number, so the number is read again after each write.
    for _ in range(_MAX_WRITES):
        sequence = database_identity().sequence
        if sequence <= written:
            return
        write_bucket_identity(bucket, replace(pairing.bucket, sequence=sequence))
        written = sequence


def begin_recovery(outdated: DatabaseIdentity) -> bool:
    """Mark the database as being recovered. Return False if another process has recovered it meanwhile."""
    update_database_identity()
    rows = InstallationRecord.objects.filter(sequence__lte=outdated.sequence)
    return bool(rows.update(sequence=outdated.recovering_sequence))


def finish_recovery(sequence: int, has_stale_retention: bool) -> None:
    """Give a recovered database the bucket's sequence number, unless another process has finished first.

    The uploads during the recovery took no numbers, so the journal does not have them.
    """
    InstallationRecord.objects.filter(sequence__lte=RECOVERING).update(
        sequence=sequence, has_stale_retention=has_stale_retention, has_unrecorded_change=True
    )


def advance_sequence(bucket: Bucket, bucket_id: str = "") -> None:
    """Increment the sequence number, so that existing copies of the database can be recognized as outdated.

    This also pairs the bucket with this database, so the caller must have checked that the two belong together. Pass
    ``bucket_id`` to give the bucket a new id. If the bucket has no id yet, it gets the database's id, so that
    concurrent processes all choose the same value.
    """
    update_database_identity(sequence=F("sequence") + 1)
    own = database_identity()
    identity = BucketIdentity(bucket_id or own.bucket_id or own.database_id, own.database_id, own.sequence)
    _retry_throttled(lambda: write_bucket_identity(bucket, identity))
    if own.bucket_id != identity.bucket_id:
        update_database_identity(bucket_id=identity.bucket_id)
    write_entry(bucket, own.sequence, None)  # the slot may have an entry from before a restore


def worker_variables() -> Sequence[str]:
    """Return the names of the environment variables that the last worker was started with."""
    names = InstallationRecord.objects.values_list("worker_variables", flat=True).first() if is_migrated() else None
    return names or ()


def upload_bucket() -> Bucket:
    """Return the bucket for all writes, except those that restore or accept a bucket without an identity."""
    bucket = blocks_bucket()
    return _MountedBucket(Path(storages[BLOCKS_ALIAS].location)) if isinstance(bucket, LocalBucket) else bucket


class _MountedBucket(LocalBucket):
    """A bucket in a mounted folder. Writes are rejected while the bucket's identity object is missing.

    A missing identity suggests that the volume is not mounted. A write would then recreate the folder on the underlying
    disk, and those blocks would be lost when the volume is mounted again.
    """

    def _check_writable(self) -> None:
        if not self.exists(IDENTITY_KEY):
            with database(lambda message: BucketError(message, transient=True)):
                is_paired = bool(database_identity().bucket_id)
            # a worker may have paired the database and the bucket in the meantime
            if is_paired and not self.exists(IDENTITY_KEY):
                raise BucketError(Mismatch.BUCKET_MISSING.message, transient=True)


def _advance(bucket: Bucket, folders: Collection[str] | None) -> Pairing | None:
    """Increment the database's number and write the journal. Return the previous pairing, or None if it must not."""
    try:
        pairing = read_pairing(bucket)
    except BucketError:
        mark_unrecorded_change()
        raise
    if pairing.bucket is None or not pairing.may_advance:
        return None
    # The filter matches nothing if the database has gone back in time since the pairing was read.
    current = InstallationRecord.objects.filter(sequence__gte=pairing.bucket.sequence)
    with transaction.atomic():
        if not current.update(sequence=F("sequence") + 1):
            return None
        # ``folders=None`` forces a full rebuild, which also covers the unrecorded change.
        if current.filter(has_unrecorded_change=True).update(has_unrecorded_change=False):
            folders = None
        sequence = database_identity().sequence
    with _logging_failure():  # without the entry, a recovery across this number lists the whole bucket
        write_entry(bucket, sequence, folders)
    return pairing


@contextmanager
def _logging_failure() -> Iterator[None]:
    try:
        yield
    except ThrottledError as error:
        log.debug("bucket_metadata_not_written", error=str(error))
    except BucketError as error:  # the bucket may be full, or a policy may confine ingesters to the tenants' folders
        log.warning("bucket_metadata_not_written", error=str(error))


def _retry_throttled(write: Callable[[], None]) -> None:
    for _ in range(_THROTTLED_RETRIES):
        with suppress(ThrottledError):
            return write()
        time.sleep(_THROTTLED_SECONDS)
    return write()


def _decode(content: bytes) -> BucketIdentity:
    try:
        return _DECODER.decode(content)
    except msgspec.DecodeError as error:
        raise ValueError(str(error)) from error


def _lacks_blocks(bucket: Bucket) -> bool:
    """Return whether the catalogue's newest blocks are all missing from the bucket. False if the catalogue is empty."""
    newest = [
        f"{prefix}/{ulid}/meta.json"
        for records in (BlockRecord, MetricBlockRecord)
        for prefix, ulid in records.objects.filter(state=BlockState.KEPT).values_list("prefix", "ulid")[
            :_SAMPLED_BLOCKS
        ]
    ]
    return bool(newest) and not any(map(bucket.exists, newest))
