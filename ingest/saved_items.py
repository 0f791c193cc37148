"""Value types and limits for the page settings and ad hoc uploads of a tenant. Storage is implemented elsewhere."""

from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass
from enum import Enum

#: Maximum page settings per tenant, and maximum characters of a name and a value. Pages typically store a few settings
#: of some hundred characters.
MAX_SETTINGS = 500
MAX_SETTING_NAME_CHARS = 255
MAX_SETTING_VALUE_CHARS = 65_536

#: Maximum uploads per tenant, their total stored size, the maximum name length, and their retention period.
MAX_UPLOADS = 100
MAX_UPLOADS_BYTES = 64 << 20
MAX_UPLOAD_NAME_CHARS = 200
UPLOAD_RETENTION_MS = 30 * 24 * 3_600_000


@dataclass(frozen=True, slots=True)
class Setting:
    """A setting that a web page stores for a tenant."""

    name: str
    value: str
    modified_at_ms: int


class SaveResult(Enum):
    """The result of saving a setting."""

    DONE = "done"
    OLDER = "older"  #: the stored value is newer
    FULL = "full"  #: the tenant has reached ``MAX_SETTINGS``


@dataclass(frozen=True, slots=True)
class AdHocUpload:
    """The metadata of a profile that was uploaded for viewing."""

    key: str  #: ULID and name, joined by a dash
    name: str
    uploaded_at_ms: int


@dataclass(frozen=True, slots=True)
class Uploader:
    """The sender of an ad hoc file."""

    name: str  #: empty for a sender without credentials, who cannot be told from others
    is_admin: bool  #: may delete any data of the tenant


@dataclass(frozen=True, slots=True)
class StoredUpload:
    """What decides whether an ad hoc file is evicted."""

    id: int
    uploader: str
    size_bytes: int


def uploads_to_evict(stored: Sequence[StoredUpload], uploader: Uploader, size_bytes: int) -> list[int] | None:
    """Return the ids of the files that make room for a new one, or None if ``uploader`` may not delete enough.

    ``stored`` is oldest first. The right to push lets nobody remove another's data, so only an admin's upload evicts
    the files of others. It takes them from the uploader with the largest share, so that a flood evicts itself.
    """
    remaining, evicted = list(stored), []
    while len(remaining) >= MAX_UPLOADS or size_bytes + sum(file.size_bytes for file in remaining) > MAX_UPLOADS_BYTES:
        shares: Counter[str] = Counter()
        for file in remaining:
            if uploader.is_admin or (uploader.name and file.uploader == uploader.name):
                shares[file.uploader] += 1 if len(remaining) >= MAX_UPLOADS else file.size_bytes
        if not shares:
            return None
        [(largest, _)] = shares.most_common(1)
        remaining.remove(oldest := next(file for file in remaining if file.uploader == largest))
        evicted.append(oldest.id)
    return evicted
