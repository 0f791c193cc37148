"""The errors of the storage engine.

::

    StorageError
    ├── WalError
    │   ├── WalFullError         the disk is full: the ingester becomes read-only, the writer stays usable
    │   └── WalWriteError        the disk failed: unsynced records may be lost
    ├── BucketError              transient or permanent
    │   ├── ObjectNotFoundError  no object has this key
    │   ├── AccessDeniedError    the credentials lack permission (S3 may also report a missing object this way)
    │   └── InvalidKeyError      the key could escape its prefix
    ├── NewerFormatError         a later release wrote the data: the process must stop and leave it alone
    └── BlockIncompleteError     the files of a local block do not match its meta.json

Corruption in the WAL does not raise: it is reported as a value, and reading continues.
"""


class StorageError(Exception):
    """Base class of the storage engine's errors."""


class WalError(StorageError):
    """A WAL write failed. No record appended since the last sync may be acknowledged."""


class WalFullError(WalError):
    """The disk is full (ENOSPC or EDQUOT). Records that were already synced are intact; a later append may succeed."""


class WalWriteError(WalError):
    """A write or fsync failed. The segment is abandoned, and the next append starts a new one."""


class BucketError(StorageError):
    """An object store operation failed.

    ``transient`` is true if a retry may succeed. For example, a timeout is transient and denied access is not.
    """

    def __init__(self, message: str, *, transient: bool) -> None:
        super().__init__(message)
        self.transient = transient


class ObjectNotFoundError(BucketError):
    """No object has this key."""

    def __init__(self, key: str) -> None:
        super().__init__(f"no object {key!r}", transient=False)
        self.key = key


class AccessDeniedError(BucketError):
    """The credentials do not allow the operation.

    S3 also returns this for a missing object if the caller may not list the bucket.
    """

    def __init__(self, message: str) -> None:
        super().__init__(message, transient=False)


class ThrottledError(BucketError):
    """The object store asks for fewer requests. Some accept only one write per second to a key."""

    def __init__(self, message: str) -> None:
        super().__init__(message, transient=True)


class InvalidKeyError(BucketError):
    """The key is empty, absolute, or has a component that is empty or begins with a dot."""

    def __init__(self, key: str) -> None:
        super().__init__(f"invalid object key: {key!r}", transient=False)
        self.key = key


class NewerFormatError(StorageError):
    """The data is intact, but only a later release can read it."""

    def __init__(self, finding: str) -> None:
        super().__init__(
            f"{finding}. Nothing was deleted. Start the release that last ran here, or a later one. To downgrade, "
            "restore a backup from before the upgrade into an empty data directory and database."
        )


class BlockIncompleteError(StorageError):
    """A local block's meta.json is unreadable, or a file that it lists is missing or has the wrong size."""
