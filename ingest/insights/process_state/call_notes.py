"""Reads the notes in the stack of a running call: its pid, and the holder of the lock that it waits for."""

from collections.abc import Sequence
from dataclasses import dataclass

from phlareweb.common.profiles.call_notes import CallNote, parse_note
from phlareweb.common.profiles.call_sites import CallSite
from phlareweb.common.text.process_state_lines import lock_sentence

_MAX_DIGITS = 10


@dataclass(frozen=True, slots=True)
class LockHolding:
    """Who holds a lock. Places are worded as in ``pay (views.py:12)``, and are empty if unknown."""

    holder: str  #: a route, a task or a thread
    held_seconds: int  #: rounded down to two significant digits
    taken_in: str
    now_in: str

    @property
    def sentence(self) -> str:
        """All of that, for a reader who has just been told of the waiting call."""
        return lock_sentence(self.holder, self.held_seconds, self.taken_in, self.now_in)


@dataclass(frozen=True, slots=True)
class CallNotes:
    """Both are None if the sender did not know them."""

    pid: int | None = None
    lock: LockHolding | None = None


def split_notes(frames: Sequence[CallSite]) -> tuple[list[CallSite], CallNotes]:
    """Return a stack without its notes, and those. Any sender may use this profile type, so bad values are ignored."""
    parsed = [None if frame.file else parse_note(frame.function) for frame in frames]
    notes = dict(filter(None, parsed))
    holder, seconds = notes.get(CallNote.LOCK_HOLDER), _number(notes.get(CallNote.LOCK_SECONDS, ""))
    places = notes.get(CallNote.LOCK_TAKEN_IN, ""), notes.get(CallNote.LOCK_HOLDER_IN, "")
    lock = LockHolding(holder, seconds, *places) if holder and seconds is not None else None
    code = [frame for frame, note in zip(frames, parsed, strict=True) if note is None]
    return code, CallNotes(_number(notes.get(CallNote.PID, "")), lock)


def _number(text: str) -> int | None:
    return int(text) if text.isascii() and text.isdecimal() and len(text) <= _MAX_DIGITS else None
