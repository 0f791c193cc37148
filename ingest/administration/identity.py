"""The identities of the database and the bucket, and what a mismatch between them means.

Retention and compaction delete objects by what the database says, and a backup replaces its copies by what both say.
That is safe only while the database is the one that last wrote to the bucket. Each side therefore stores the ids of
both, and a sequence number. The database's number is always raised first, so a bucket with a higher number proves that
the database is an older copy.
"""

from __future__ import annotations

from dataclasses import dataclass
from enum import StrEnum
from typing import Final

#: Folder in the bucket for everything that belongs to no tenant. Tenants' folders have no dots.
METADATA_FOLDER: Final = "installation.meta"
IDENTITY_KEY: Final = f"{METADATA_FOLDER}/identity.json"
RETENTION_SETTINGS_KEY: Final = f"{METADATA_FOLDER}/retention.json"
DELETIONS_FOLDER: Final = f"{METADATA_FOLDER}/deletions"
#: File in the data directory while a restore is incomplete. Neither the server nor a backup runs then.
RESTORE_MARK: Final = "restoring"


@dataclass(frozen=True, slots=True)
class BucketIdentity:
    """The identity object in the bucket."""

    bucket_id: str
    database_id: str  #: of the database that may change the bucket
    sequence: int


@dataclass(frozen=True, slots=True)
class DatabaseIdentity:
    """The identity row in the database. The defaults describe a database that has none yet."""

    database_id: str = ""
    bucket_id: str = ""  #: empty until the database is paired with a bucket
    sequence: int = 0
    is_replacement: bool = False  #: whether it was created after the bucket already had data
    has_stale_retention: bool = False  #: whether it is an older copy that lacks changes of retention settings


class Incident(StrEnum):
    """A mismatch that only an operator can resolve. Retention, compaction and backups wait until then."""

    DATABASE_REPLACED = "database-replaced"
    STALE_RETENTION = "stale-retention"
    BUCKET_MISSING = "bucket-missing"
    WRONG_BUCKET = "wrong-bucket"

    @property
    def is_about_bucket(self) -> bool:
        """Whether the configured bucket may not be this installation's, so that nothing may be concluded from it."""
        return self in (Incident.BUCKET_MISSING, Incident.WRONG_BUCKET)

    @property
    def message(self) -> str:
        """What happened, in whole sentences."""
        return _MESSAGES[self][0]

    @property
    def advice(self) -> str:
        """What the operator should do, in whole sentences."""
        return _MESSAGES[self][1]


_MESSAGES: Final = {
    Incident.DATABASE_REPLACED: (
        "The database is not the one that the bucket belongs to, so tenants' settings, users, tokens and rules may be "
        "missing. Retention, compaction and backups are paused.",
        "Stop the server and run `manage.py restore --database-only BACKUP`, or continue with this database: "
        "`manage.py installation accept`.",
    ),
    Incident.STALE_RETENTION: (
        "The database is an older copy that lacks changes of tenants' retention settings. Retention, compaction and "
        "backups are paused.",
        "Apply the settings that `manage.py installation status` lists, or keep the database's with "
        "`manage.py installation accept --force`.",
    ),
    Incident.BUCKET_MISSING: (
        f"The bucket is missing, or is not this installation's: it has no readable {IDENTITY_KEY}.",
        "Mount its volume, or correct PHLARE_BUCKET_DIR or PHLARE_S3_*. If it is lost, restore a backup, or continue "
        "with what it contains: `manage.py installation accept`.",
    ),
    Incident.WRONG_BUCKET: (
        "The bucket belongs to another installation than the database.",
        "Correct PHLARE_DATABASE_URL, PHLARE_BUCKET_DIR or PHLARE_S3_*.",
    ),
}


class IncidentError(Exception):
    """An operation was refused because of an incident."""

    def __init__(self, incident: Incident) -> None:
        super().__init__(f"{incident.message} {incident.advice}")


@dataclass(frozen=True, slots=True)
class Pairing:
    """Both identities. The bucket's must be read first: the database's sequence number may only be the newer one."""

    database: DatabaseIdentity = DatabaseIdentity()
    bucket: BucketIdentity | None = None
    lacks_blocks: bool = False  #: for a bucket without an identity: it is damaged or lacks the catalogue's blocks

    @property
    def incident(self) -> Incident | None:
        """The mismatch, or None if both belong together or can be paired without asking."""
        database, bucket = self.database, self.bucket
        if bucket is None:
            if database.bucket_id or self.lacks_blocks:
                return Incident.BUCKET_MISSING
            return Incident.DATABASE_REPLACED if database.is_replacement else None
        if database.bucket_id not in ("", bucket.bucket_id):
            return Incident.WRONG_BUCKET
        if database.database_id != bucket.database_id:
            return Incident.DATABASE_REPLACED
        return Incident.STALE_RETENTION if database.has_stale_retention else None

    @property
    def is_own_bucket(self) -> bool:
        """Whether the bucket is the one whose blocks the catalogue should list."""
        return self.incident is None or not self.incident.is_about_bucket

    @property
    def is_behind(self) -> bool:
        """Whether the catalogue and the deletions have yet to be recovered from the bucket."""
        if self.bucket is None or self.incident is Incident.WRONG_BUCKET:
            return False
        return self.bucket.sequence > self.database.sequence

    @property
    def is_consistent(self) -> bool:
        """Whether objects may be deleted by what the database says."""
        return self.incident is None and not self.is_behind
