"""The types that describe the debug information of binaries, and the interface for storing it."""

import re
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from typing import Final, Protocol

from ingest.storage.files.fs import escape_component
from phlareweb.common.profiles.debug_state import DebugState

#: A GNU build ID. It is usually a 20-byte SHA-1, but linkers accept other lengths.
_BUILD_ID: Final = re.compile(r"(?:[0-9a-f]{2}){2,32}")

#: An upload that has not finished after this long is considered abandoned.
STALE_MS: Final = 7 * 60_000
#: How long to wait before querying a debuginfod server again for a binary that it did not have.
MISSING_MS: Final = 86_400_000
#: How long to wait before retrying a binary after a debuginfod server failed.
RETRY_MS: Final = 5 * 60_000


@dataclass(frozen=True, slots=True)
class DebugFile:
    """The debug information record for one of a tenant's binaries."""

    build_id: str
    name: str  #: file name given by the uploader; may be empty
    state: DebugState
    has_names: bool = False  #: symbols are in the bucket; stays True while a newer file is uploaded
    problem: str = ""  #: why it is unusable, or why it could not be fetched
    size_bytes: int = 0
    changed_at_ms: int = 0


class DebugFiles(Protocol):
    """Stores the debug file records. All methods raise UnavailableError if the database is unavailable."""

    def get(self, tenant: str, build_id: str) -> DebugFile | None: ...

    def all(self, tenant: str) -> Sequence[DebugFile]:
        """Return the tenant's files, most recently changed first."""

    def put(self, tenant: str, file: DebugFile) -> None:
        """Store a record, replacing any record with the same build ID."""

    def remove(self, tenant: str, build_id: str) -> None: ...

    def want(self, tenant: str, names: Mapping[str, str], now_ms: int) -> None:
        """Add binaries as WANTED, leaving existing records unchanged. ``names`` maps build IDs to file names."""

    def claim(self, now_ms: int, most: int) -> Sequence[tuple[str, str]]:
        """Claim (tenant, build ID) pairs to fetch from a debuginfod server, and mark them as UPLOADING.

        If the server did not have a binary, that binary can be claimed again after :data:`MISSING_MS`.
        """

    def symbol_owners(self, tenants: Collection[str], build_ids: Collection[str]) -> Mapping[str, tuple[str, int]]:
        """Return, for each build ID that has symbols, the owning tenant and the time of the last change."""

    def has_names(self, tenants: Collection[str]) -> bool:
        """Return whether there are symbols for any binary."""


def is_build_id(text: str) -> bool:
    """Return whether a string is a lower-case GNU build ID."""
    return _BUILD_ID.fullmatch(text) is not None


def object_key(tenant: str, build_id: str, what: str) -> str:
    """Return the bucket key of an object for one binary.

    ``what`` is ``file`` for the uploaded file, or ``symbols`` for the symbols extracted from that file.
    """
    return f"{escape_component(tenant)}/debuginfo/{build_id}/{what}"
