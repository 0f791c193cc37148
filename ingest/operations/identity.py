"""The identities of the database and the bucket, and what a mismatch between them means.

Retention and compaction use the database to decide which objects to delete from the bucket. A backup uses both the
database and the bucket to decide which of its files to replace. These operations are safe only if this database was the
last database to write to the bucket.

The database and the bucket therefore each store the database id, the bucket id and a sequence number. The database's
number is always incremented first, so a higher number in the bucket proves that the database is an older copy.
The number advances after every upload, compaction and deletion, so a failover that loses one of them is noticed too.
It does not advance while nothing changes.
"""

from dataclasses import dataclass
from enum import StrEnum
from typing import Final

#: The bucket folder for objects that belong to no tenant. The names of tenant folders contain no dots, so they cannot
#: clash with it.
METADATA_FOLDER: Final = "installation.meta"
IDENTITY_KEY: Final = f"{METADATA_FOLDER}/identity.json"
RETENTION_SETTINGS_KEY: Final = f"{METADATA_FOLDER}/retention.json"
#: Not part of the previous object, which the workers of an earlier release would rewrite without it.
ROLLUP_PERIODS_KEY: Final = f"{METADATA_FOLDER}/rollup_retention.json"
#: The ULIDs of the blocks that have expired but are not deleted yet, for readers that have no catalogue.
EXPIRED_BLOCKS_KEY: Final = f"{METADATA_FOLDER}/expired.json"
GRANTS_KEY: Final = f"{METADATA_FOLDER}/grants.json"
DELETIONS_FOLDER: Final = f"{METADATA_FOLDER}/deletions"
JOURNAL_FOLDER: Final = f"{METADATA_FOLDER}/journal"
#: A marker file in the data directory during an incomplete restore. It blocks the server and backups.
RESTORE_MARK: Final = "restoring"
#: A database that is being recovered has a negative sequence number, which is lower than that of any bucket. Numbers
#: below this one encode the outdated number, so that an interrupted recovery can be repeated.
RECOVERING: Final = -1


@dataclass(frozen=True, slots=True)
class BucketIdentity:
    """The identity object in the bucket."""

    bucket_id: str
    database_id: str  #: the database that may change the bucket
    sequence: int


@dataclass(frozen=True, slots=True)
class DatabaseIdentity:
    """The identity row in the database. The default values describe a database that has no identity yet."""

    database_id: str = ""
    bucket_id: str = ""  #: empty until the database is paired with a bucket
    sequence: int = 0
    is_replacement: bool = False  #: whether it was created after the bucket already had data
    has_stale_retention: bool = False  #: whether it is an older copy that lacks changes of retention settings

    @property
    def outdated_sequence(self) -> int | None:
        """The sequence number before any unfinished recovery. None if that is unknown."""
        if self.sequence == RECOVERING:
            return None
        return self.sequence if self.sequence >= 0 else RECOVERING - 1 - self.sequence

    @property
    def recovering_sequence(self) -> int:
        """The sequence number that this database has while it is being recovered."""
        return self.sequence if self.sequence < 0 else RECOVERING - 1 - self.sequence


class Mismatch(StrEnum):
    """A mismatch between the database and the bucket that only an operator can resolve.

    Retention, compaction and backups are paused until the mismatch is resolved.
    """

    DATABASE_REPLACED = "database-replaced"
    STALE_RETENTION = "stale-retention"
    BUCKET_MISSING = "bucket-missing"
    WRONG_BUCKET = "wrong-bucket"

    @property
    def is_about_bucket(self) -> bool:
        """Whether this mismatch suggests that the wrong bucket is configured. If so, the bucket's contents cannot be
        trusted.
        """
        return self in (Mismatch.BUCKET_MISSING, Mismatch.WRONG_BUCKET)

    @property
    def message(self) -> str:
        """A description of the mismatch for the operator."""
        return _MESSAGES[self][0]

    @property
    def advice(self) -> str:
        """What the operator should do."""
        return _MESSAGES[self][1]


_MESSAGES: Final = {
    Mismatch.DATABASE_REPLACED: (
        "The database does not belong to this bucket, so tenants' settings, users, tokens and rules may be "
        "missing. Retention, compaction and backups are paused.",
        'Stop the server and run "phlareweb restore --database-only BACKUP", or continue with this database: '
        '"phlareweb installation accept".',
    ),
    Mismatch.STALE_RETENTION: (
        "The database is an older copy that lacks changes of tenants' retention settings. Retention, compaction and "
        "backups are paused.",
        'Apply the settings that "phlareweb installation status" lists, or keep the database\'s current '
        'settings with "phlareweb installation accept --force".',
    ),
    Mismatch.BUCKET_MISSING: (
        f"The bucket is missing or does not belong to this installation: it has no readable {IDENTITY_KEY}.",
        "Mount the bucket's volume, or correct PHLARE_BUCKET_DIR or PHLARE_S3_*. If the bucket is lost, "
        "restore a backup. To continue with the bucket's current contents, run \"phlareweb installation "
        'accept".',
    ),
    Mismatch.WRONG_BUCKET: (
        "The bucket belongs to a different installation than the database.",
        "Correct PHLARE_DATABASE_URL, PHLARE_BUCKET_DIR or PHLARE_S3_*.",
    ),
}


class MismatchError(Exception):
    """An operation was rejected because of a mismatch."""

    def __init__(self, mismatch: Mismatch) -> None:
        super().__init__(f"{mismatch.message} {mismatch.advice}")


@dataclass(frozen=True, slots=True)
class Pairing:
    """The identities of the database and the bucket.

    The bucket's identity must be read before the database's identity. In the opposite order, a concurrent update could
    make the database appear outdated.
    """

    database: DatabaseIdentity = DatabaseIdentity()
    bucket: BucketIdentity | None = None
    #: only for a bucket without an identity: the identity is damaged or the catalogue's blocks are missing
    lacks_blocks: bool = False

    @property
    def mismatch(self) -> Mismatch | None:
        """The mismatch between the database and the bucket. None if they match or can be paired automatically."""
        database, bucket = self.database, self.bucket
        if bucket is None:
            if database.bucket_id or self.lacks_blocks:
                return Mismatch.BUCKET_MISSING
            return Mismatch.DATABASE_REPLACED if database.is_replacement else None
        if database.bucket_id not in ("", bucket.bucket_id):
            return Mismatch.WRONG_BUCKET
        if database.database_id != bucket.database_id:
            return Mismatch.DATABASE_REPLACED
        return Mismatch.STALE_RETENTION if database.has_stale_retention else None

    @property
    def is_own_bucket(self) -> bool:
        """Whether the configured bucket belongs to this installation."""
        return self.mismatch is None or not self.mismatch.is_about_bucket

    @property
    def is_behind(self) -> bool:
        """Whether the database is out of date. If so, its catalogue and deletions must be recovered from the bucket."""
        if self.bucket is None or self.mismatch is Mismatch.WRONG_BUCKET:
            return False
        return self.bucket.sequence > self.database.sequence

    @property
    def may_advance(self) -> bool:
        """Whether this is the bucket's current database. An older copy that advanced would hide that it is behind."""
        return self.bucket is not None and not self.is_behind and self.mismatch in (None, Mismatch.STALE_RETENTION)

    @property
    def is_consistent(self) -> bool:
        """Whether the database matches the bucket.

        If so, it is safe to delete the objects that the database marks as obsolete.
        """
        return self.mismatch is None and not self.is_behind
