"""Takes a damaged block out of the catalogue, and adds it again once it is repaired."""

from ingest.adapters.catalogue.catalogue_rebuild import add_unlisted
from ingest.adapters.catalogue.identity_records import record_change_or_defer
from ingest.adapters.catalogue.orm_catalogue import OrmCatalogue
from ingest.models import BlockRecord, MetricBlockRecord
from ingest.storage.block.meta import META_FILE, QUARANTINE_FILE
from ingest.storage.files.bucket import Bucket
from ingest.storage.files.errors import ObjectNotFoundError


def quarantine(bucket: Bucket, ulid: str) -> bool:
    """Exclude a block from all queries without deleting its files. Return whether the block exists.

    The block's ``meta.json`` is renamed, because every server version ignores a folder without that file. Raises
    BucketError and DatabaseError.
    """
    for records in (BlockRecord, MetricBlockRecord):
        row = records.objects.filter(ulid=ulid).first()
        if row is not None:
            _rename(bucket, f"{row.prefix}/{ulid}", META_FILE, QUARANTINE_FILE)
            row.delete()
            record_change_or_defer(bucket, [f"{row.prefix}/{ulid}"])
            return True
    key = next((key for key in bucket.list("") if key.endswith(f"/{ulid}/{META_FILE}")), None)
    if key is not None:
        _rename(bucket, key.rpartition("/")[0], META_FILE, QUARANTINE_FILE)
    return key is not None


def put_back(bucket: Bucket, ulid: str) -> bool:
    """Undo :func:`quarantine`. Return False if the block was not quarantined."""
    ending = f"/{ulid}/{QUARANTINE_FILE}"
    key = next((key for key in bucket.list("") if key.endswith(ending)), None)
    if key is None:
        return False
    _rename(bucket, key.rpartition("/")[0], QUARANTINE_FILE, META_FILE)
    add_block(bucket, key.rpartition("/")[0])
    return True


def add_block(bucket: Bucket, folder: str) -> None:
    """Add a repaired block to the catalogue, unless it has a row. Raises BucketError and DatabaseError."""
    if added := add_unlisted(bucket, OrmCatalogue(), [f"{folder}/{META_FILE}"]).added:
        record_change_or_defer(bucket, added)


def _rename(bucket: Bucket, folder: str, old: str, new: str) -> None:
    """Rename a file of a block. Does nothing if the file is missing."""
    try:
        bucket.put(f"{folder}/{new}", bucket.get(f"{folder}/{old}"))
    except ObjectNotFoundError:
        return
    bucket.delete(f"{folder}/{old}")
