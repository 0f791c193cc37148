"""The states of a binary's debug information, which the server reports to ``phlare debuginfo``."""

from __future__ import annotations

from enum import StrEnum
from typing import Final

#: The response header that gives the state of the last upload when a client offers a file. Reading it needs only the
#: push permission.
STATE_HEADER: Final = "Phlare-Debuginfo-State"


class DebugState(StrEnum):
    """State of a binary's debug information."""

    WANTED = "wanted"  #: its frames were shown as addresses, and nothing has been uploaded
    MISSING = "missing"  #: like WANTED, and the debuginfod server does not have it either
    UPLOADING = "uploading"
    UPLOADED = "uploaded"  #: waiting for a worker to extract the symbols
    READY = "ready"
    UNUSABLE = "unusable"  #: unreadable, or contains no symbols
