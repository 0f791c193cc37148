"""Value types and limits for the page settings and ad hoc uploads of a tenant. Storage is implemented elsewhere."""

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
