"""Debug information of binaries, and the port to its storage."""

from __future__ import annotations

import re
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from enum import StrEnum
from typing import Final, Protocol

from ingest.storage.files.fs import escape_component

#: A GNU build id: 20 bytes of SHA-1 as a rule, but linkers take any.
_BUILD_ID: Final = re.compile(r"(?:[0-9a-f]{2}){2,32}")

#: Header of the answer to an offer: what became of the last file. Who may push learns it there without other rights.
STATE_HEADER: Final = "Phlare-Debuginfo-State"
#: An upload that did not end by then never will.
STALE_MS: Final = 7 * 60_000
#: A debuginfod server is not asked again for what it did not have.
MISSING_MS: Final = 86_400_000
#: Pause before a debuginfod server that failed is asked again for the same binary.
RETRY_MS: Final = 5 * 60_000


class DebugState(StrEnum):
    """State of a binary's debug information."""

    WANTED = "wanted"  #: frames of it were drawn as addresses; nobody has brought its debug information
    MISSING = "missing"  #: the same, and the debuginfod server has none either
    UPLOADING = "uploading"
    UPLOADED = "uploaded"  #: a worker is about to read it
    READY = "ready"
    UNUSABLE = "unusable"  #: it cannot be read, or holds no names


@dataclass(frozen=True, slots=True)
class DebugFile:
    """One binary of a tenant."""

    build_id: str
    name: str  #: as whoever brought it calls it; may be empty
    state: DebugState
    has_names: bool = False  #: symbols are in the bucket; also while a newer file is on its way
    problem: str = ""  #: why it is unusable, or why it could not be fetched
    size_bytes: int = 0
    changed_at_ms: int = 0


class DebugFiles(Protocol):
    """Storage of the list of debug files. Every method raises :class:`ingest.querier.types.UnavailableError` without a
    database.
    """

    def get(self, tenant: str, build_id: str) -> DebugFile | None: ...

    def all(self, tenant: str) -> Sequence[DebugFile]:
        """Return the files of a tenant, those that changed last first."""

    def put(self, tenant: str, file: DebugFile) -> None:
        """Store a file, and replace the row with the same build id."""

    def remove(self, tenant: str, build_id: str) -> None: ...

    def want(self, tenant: str, names: Mapping[str, str], now_ms: int) -> None:
        """Store unknown binaries as wanted, file names by build id; rows of known ones stay."""

    def claim(self, now_ms: int, most: int) -> Sequence[tuple[str, str]]:
        """Return tenants and build ids to be asked a debuginfod server for, which count as being uploaded now.

        What it did not have is asked for again after :data:`MISSING_MS`.
        """

    def named(self, tenants: Collection[str], build_ids: Collection[str]) -> Mapping[str, tuple[str, int]]:
        """Return whose symbols there are for which of these build ids, and when they changed."""

    def has_names(self, tenants: Collection[str]) -> bool:
        """Return whether there are symbols for any binary."""


def is_build_id(text: str) -> bool:
    """Return whether a text is a GNU build id in lower case."""
    return _BUILD_ID.fullmatch(text) is not None


def object_key(tenant: str, build_id: str, what: str) -> str:
    """Return the key in the bucket of the ``file`` as it was uploaded, or of the ``symbols`` that were made of it."""
    return f"{escape_component(tenant)}/debuginfo/{build_id}/{what}"
