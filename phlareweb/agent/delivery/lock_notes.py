"""Describes the holder of the lock that a running call waits for, from its process's routine dump."""

from __future__ import annotations

from collections.abc import Mapping

from phlareweb.agent.delivery.dumps import LockHolder, ProcessDump
from phlareweb.agent.delivery.profiles import Stack
from phlareweb.agent.delivery.running_calls import RunningCall, rounded_seconds
from phlareweb.agent.labels import without_numbers
from phlareweb.common.profiles.call_notes import CallNote, note_frame
from phlareweb.common.profiles.call_sites import CallSite, is_own_file
from phlareweb.common.text.route_patterns import call_title

#: A shorter wait is ordinary, and its lock has probably changed hands since the dump.
_MIN_WAIT_NS = 10**9


def with_lock_notes(
    calls: Mapping[int, RunningCall], dump: ProcessDump, packages: tuple[str, ...]
) -> dict[int, RunningCall]:
    """Add the holder to each call that is still at the stack at which ``dump`` saw it wait."""
    noted = dict(calls)
    for entry in dump.entries:
        call = calls.get(entry.call_id)
        if call is None or entry.lock is None or entry.duration_ns < _MIN_WAIT_NS or call.stack != entry.stack:
            continue
        for holder in dump.locks[entry.lock].holders:
            # A library's thread may take a lock twice on purpose, to sleep until another thread releases it.
            is_other = holder.entry is not None and dump.entries[holder.entry] is not entry
            if is_other or holder.has_block or holder.is_from_parent:
                noted[entry.call_id] = call._replace(notes=_notes(holder, dump, packages))
    return noted


def _notes(holder: LockHolder, dump: ProcessDump, packages: tuple[str, ...]) -> Stack:
    name, stack = "a thread from before a fork" if holder.is_from_parent else "a thread that has ended", Stack()
    if holder.entry is not None:
        entry = dump.entries[holder.entry]
        name, stack = call_title(entry.call) or f"thread {without_numbers(entry.name)}", entry.stack
    values = {
        CallNote.LOCK_HOLDER: name,
        CallNote.LOCK_SECONDS: str(rounded_seconds(holder.held_ns)),
        CallNote.LOCK_TAKEN_IN: _place(holder.stack, packages),
        CallNote.LOCK_HOLDER_IN: _place(stack, packages),
    }
    return tuple(note_frame(note, value) for note, value in values.items() if value)


def _place(stack: Stack, packages: tuple[str, ...]) -> str:
    sites = [CallSite(*frame) for frame in stack if frame[1]]
    site = next((site for site in sites if is_own_file(site.file, packages)), sites[0] if sites else None)
    return "" if site is None else f"{site.function} ({site.position})"
