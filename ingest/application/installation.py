"""Reconciles the database and the bucket: pairs them, recovers the database, and resolves mismatches.

Unless documented otherwise, the functions raise BucketError and django.db.DatabaseError.
"""

from collections.abc import Callable, Collection, Iterable, MutableMapping, Sequence
from dataclasses import replace

import structlog
from django.conf import settings
from django.contrib.sessions.models import Session

from ingest.access.types import AccessAction
from ingest.adapters.catalogue import bucket_metadata, revocations
from ingest.adapters.catalogue.catalogue_rebuild import (
    RebuildResult,
    discard_interrupted_compactions,
    rebuild_catalogue,
    update_blocks,
)
from ingest.adapters.catalogue.change_journal import changes_after
from ingest.adapters.catalogue.identity_records import (
    advance_sequence,
    begin_recovery,
    finish_recovery,
    mark_unrecorded_change,
    new_id,
    read_pairing,
    record_deferred_changes,
    update_database_identity,
    upload_bucket,
)
from ingest.adapters.catalogue.orm_catalogue import OrmCatalogue
from ingest.adapters.catalogue.rollup_rebuild import rebuild_rollups, rollup_folder_of, update_rollups
from ingest.adapters.catalogue.storages_bucket import blocks_bucket
from ingest.adapters.db.orm_audit import record_access
from ingest.models import RosterRecord
from ingest.operations.identity import Mismatch, MismatchError, Pairing
from ingest.operations.types import Actor
from ingest.storage.block.meta import META_FILE
from ingest.storage.files.bucket import Bucket
from ingest.storage.files.errors import BucketError
from ingest.storage.rollups.schema import FUNCTIONS_1H

log = structlog.get_logger(__name__)

#: Name prefixes of the variables that may differ between the processes of one installation.
_PER_PROCESS = tuple(
    f"PHLARE_{name}"
    for name in (
        "ROLE", "INSTANCE_ID", "ZONE", "DATA_DIR", "BIND", "GRPC_", "METRICS_PORT", "METRICS_BIND", "LOG_", "AGENT_",
        "STATIC_SHARING_ENABLED", "URL", "TOKEN", "TENANT",
    )
)  # fmt: skip
#: The retention settings and grants that the bucket had at a pairing. Changing its copies also changes the pairing.
CopiedSettings = MutableMapping[Pairing, object]


def shared_variables() -> list[str]:
    """Return the names of this process's environment variables that configure the whole installation."""
    return shared_names(setting.name for setting in settings.PHLARE_ENVIRONMENT.in_force() if setting.is_set)


def shared_names(variables: Iterable[str]) -> list[str]:
    """Return the names in ``variables`` that configure the whole installation, as opposed to a single process.

    ``NAME_FILE`` is returned as ``NAME``.
    """
    names = {name.removesuffix("_FILE") for name in variables if name in settings.PHLARE_ENVIRONMENT.declared}
    return sorted(name for name in names if not name.startswith(_PER_PROCESS))


def require_own_bucket(bucket: Bucket) -> None:
    """Raise MismatchError unless the configured bucket is the bucket that the catalogue describes."""
    mismatch = read_pairing(bucket).mismatch
    if mismatch is not None and mismatch.is_about_bucket:
        raise MismatchError(mismatch)


def require_consistency() -> Pairing:
    """Synchronize the database and the bucket and return their pairing. Raises MismatchError during a mismatch."""
    pairing = synchronize_if_writable()
    if pairing.mismatch is not None:
        raise MismatchError(pairing.mismatch)
    return pairing


def synchronize_if_writable(copied: CopiedSettings | None = None) -> Pairing:
    """Like :func:`synchronize`, but ignore failed writes as long as the database and the bucket are consistent.

    Retention must still run if the bucket is full, in order to free space. A backup must still run with read-only
    access.
    """
    try:
        return synchronize(copied)
    except BucketError as error:
        pairing = read_pairing(blocks_bucket())
        if not pairing.is_consistent:
            raise
        log.warning("bucket_metadata_not_written", error=str(error))
        return pairing


def synchronize(copied: CopiedSettings | None = None) -> Pairing:
    """Make all repairs that need no operator, and return the resulting identities of the database and the bucket.

    The repairs are: updating an outdated database, ending a mismatch whose cause is gone, pairing a new database with
    its bucket, and copying new deletions, revocations and retention settings to the bucket.

    ``copied`` is a cache with which a periodic caller avoids reading the copies while nothing has changed.
    """
    bucket = upload_bucket()
    pairing = recover_if_behind()
    if pairing.mismatch is Mismatch.STALE_RETENTION and not bucket_metadata.retention_differences(bucket):
        update_database_identity(has_stale_retention=False)
        pairing = read_pairing(bucket)
    if pairing.is_consistent and not pairing.database.bucket_id:
        advance_sequence(bucket)
        pairing = read_pairing(bucket)
    current = None if copied is None else _copied_settings()
    is_copied = copied is not None and copied.get(pairing) == current
    if pairing.is_consistent and not is_copied:
        bucket_metadata.write_retention_settings(bucket)
    if pairing.is_own_bucket and bucket_metadata.has_unfinished_deletions():
        bucket_metadata.write_deletions(bucket)
    if not is_copied:
        revocations.write_revocations(bucket, pairing)
        if copied is not None:
            copied[pairing] = current
    return pairing


def _copied_settings() -> object:
    return bucket_metadata.current_retention(), bucket_metadata.current_rollup_periods(), revocations.current_grants()


def recover_if_behind() -> Pairing:
    """If the database is new or an outdated copy, bring it up to date from the bucket. Return the resulting pairing."""
    bucket = blocks_bucket()
    pairing = read_pairing(bucket)
    if pairing.bucket is None or not pairing.is_behind:
        return pairing
    if not begin_recovery(pairing.database):
        return read_pairing(bucket)
    # Queries fail meanwhile.
    lost = changes_after(bucket, pairing.database.outdated_sequence, pairing.bucket.sequence)
    rebuilt = _recover_changes(bucket, lost.folders)
    log.warning("database_recovered", blocks=rebuilt.blocks, removed=len(rebuilt.removed), left_out=rebuilt.left_out)
    is_stale = bool(bucket_metadata.retention_differences(bucket))
    finish_recovery(lost.last_sequence, has_stale_retention=is_stale)
    record_deferred_changes(upload_bucket(), read_pairing(bucket))
    return read_pairing(bucket)


def recover_database() -> RebuildResult:
    """Apply the recorded revocations to a new or restored database, and rebuild its catalogue.

    Its compaction jobs are discarded. One that is still running cannot commit afterwards.
    """
    revocations.recover_revocations(blocks_bucket())
    discard_interrupted_compactions(blocks_bucket())
    return rebuild_from_bucket(blocks_bucket())


def _recover_changes(bucket: Bucket, folders: Collection[str] | None) -> RebuildResult:
    """Like :func:`recover_database`, for an older copy that lacks the changes of these folders, or of any if None."""
    revocations.recover_revocations(bucket)
    interrupted = discard_interrupted_compactions(bucket)
    if folders is not None:
        changed = {*folders, *interrupted}
        rollups = set(map(rollup_folder_of, changed))
        bucket_metadata.recover_deletions(bucket, rereads_known=False)
        if (updated := update_blocks(bucket, OrmCatalogue(), changed - rollups)) is not None:
            return replace(updated, left_out=(*updated.left_out, *update_rollups(bucket, sorted(rollups))))
    return rebuild_from_bucket(bucket, rereads_listed=False)


def rebuild_from_bucket(
    bucket: Bucket, progress: Callable[[Sequence[str]], Iterable[str]] = iter, rereads_listed: bool = True
) -> RebuildResult:
    """Make the deletions and the catalogues of blocks and roll-ups match the bucket. Lists the bucket once."""
    # First, so that queries never see deleted profiles.
    bucket_metadata.recover_deletions(bucket, rereads_known=rereads_listed)
    listing = [key for key in bucket.list("") if key.endswith((META_FILE, FUNCTIONS_1H))]
    rebuilt = rebuild_catalogue(bucket, OrmCatalogue(), progress, rereads_listed, listing)
    left_out = rebuild_rollups(bucket, listing)
    mark_unrecorded_change()
    return replace(rebuilt, left_out=(*rebuilt.left_out, *left_out))


def accept(actor: Actor) -> RebuildResult:
    """End a mismatch by accepting the current state of this database and the configured bucket, and pairing them."""
    before = read_pairing(blocks_bucket())
    rebuilt = recover_database()
    if before.bucket is not None and before.bucket.database_id != before.database.database_id:
        update_database_identity(is_replacement=True)
    # A bucket that lost its identity and its blocks gets a new id, so that its backups cannot overwrite the old
    # bucket's backups. ``removed`` alone does not show such a loss: it omits metrics blocks, and is empty if a failed
    # attempt has already rebuilt the catalogue.
    _pair(new_id() if before.bucket is None and (rebuilt.removed or not rebuilt.blocks) else "")
    record_access(actor, AccessAction.CHANGE_SETTING, "", f"accepted the mismatch {before.mismatch}")
    return rebuilt


def finish_restore(only_database: bool) -> Pairing:
    """Make a restored and migrated database match the bucket, pair the two, and return the pairing."""
    RosterRecord.objects.all().delete()  # its ingesters uploaded their data for the backup, and may not exist any more
    Session.objects.all().delete()  # their users may have signed out since
    rebuilt = recover_database()
    for note in rebuilt.left_out:
        log.warning("block_not_listed", block=note)
    return _pair(has_stale_retention=only_database and bool(bucket_metadata.retention_differences(blocks_bucket())))


def _pair(bucket_id: str = "", has_stale_retention: bool = False) -> Pairing:
    """Pair the bucket with this database. The catalogue must already match the bucket's contents.

    Pass ``bucket_id`` to give the bucket a new id.
    """
    bucket = blocks_bucket()
    before = read_pairing(bucket)
    if before.bucket is not None:
        bucket_id = bucket_id or before.bucket.bucket_id
        update_database_identity(sequence=max(before.bucket.sequence, before.database.sequence))
    update_database_identity(has_stale_retention=has_stale_retention)
    advance_sequence(bucket, bucket_id)
    return synchronize()
