"""The outermost frames of a running call, which describe it and are no code.

They are frames without a file, because labels would split the series of a route, and a server that does not know them
still finds the call's line.
"""

from __future__ import annotations

from enum import StrEnum


class CallNote(StrEnum):
    """What such a frame says."""

    PID = "pid"
    LOCK_HOLDER = "lock holder"  #: of the lock that the call waits for
    LOCK_SECONDS = "lock held, seconds"
    LOCK_TAKEN_IN = "lock taken in"
    LOCK_HOLDER_IN = "lock holder in"


_BY_PREFIX = {f"[{note}": note for note in CallNote}


def note_frame(note: CallNote, value: object) -> tuple[str, str, int]:
    """Return a frame such as ``[pid: 12]``."""
    return f"[{note}: {value}]", "", 0


def parse_note(function: str) -> tuple[CallNote, str] | None:
    """Return the kind and the value of a frame of :func:`note_frame`, or None for any other."""
    prefix, _, rest = function.partition(": ")
    return (_BY_PREFIX[prefix], rest[:-1]) if prefix in _BY_PREFIX and rest.endswith("]") else None
