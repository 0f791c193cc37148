"""What a process is doing at one instant, and how ``phlare dump`` gets that from its uploader.

The uploader listens on one abstract socket per process. A connection is the request, and the response is one dump as
JSON. ``/proc/net/unix`` lists the addresses, so the command finds programs without a file, and connects only to those
that it shows.
"""

from __future__ import annotations

import json
import os
import re
from collections import defaultdict
from collections.abc import Sequence
from enum import StrEnum
from itertools import count
from typing import NamedTuple

from phlareweb.agent.delivery.profiles import LabelPairs, Stack

#: The number changes with the format of the response.
_ADDRESS_PREFIX = "phlare-dump-1-"


class EntryKind(StrEnum):
    """What has a stack."""

    THREAD = "thread"
    TASK = "task"
    GREENLET = "greenlet"
    CALL = "call"  #: a request or job whose thread is unknown


class EntryState(StrEnum):
    """Whether an entry makes progress."""

    RUNNING = "running"
    WAITING_FOR_GIL = "waiting_for_gil"
    WAITING = "waiting"
    READY = "ready"  #: a task that waits only for its turn on the event loop
    UNKNOWN = "unknown"


class LockKind(StrEnum):
    """The kinds of locks whose holders can be known."""

    THREADING = "lock"
    ASYNCIO = "asyncio lock"
    SEMAPHORE = "asyncio semaphore"


class DumpEntry(NamedTuple):
    """A thread, or a suspended task. Entries refer to each other and to locks by their indexes in the dump."""

    kind: EntryKind
    name: str
    stack: Stack
    state: EntryState
    duration_ns: int = 0  #: it has been in this state at least so long
    thread_id: int = 0
    call: LabelPairs = ()  #: the labels of its request or job
    call_id: int = 0
    call_age_ns: int = 0
    system_call: str = ""  #: the text of ``/proc/<pid>/task/<tid>/syscall``
    holds_gil: bool = False
    runs_loop: bool = False
    callback_ns: int | None = None  #: its event loop has been in one callback at least so long
    lock: int | None = None  #: the one that it waits for
    awaits_tasks: bool = False
    awaited_task: int | None = None  #: if it awaits exactly one
    blocking_thread: int | None = None  #: of a task that holds a lock: the thread of its loop, if that is in a callback


class LockHolder(NamedTuple):
    """The entry that took a lock, and has not released it."""

    entry: int | None  #: None if its thread has ended, or was lost in a fork
    stack: Stack  #: the innermost frames that took the lock; of an asyncio lock, the present line of that frame
    held_ns: int = 0  #: 0 if unknown
    has_block: bool = True  #: a ``with`` statement took the lock, so no other thread is meant to release it
    is_from_parent: bool = False  #: the lock was taken before the process was forked
    block_index: int = 0  #: of an asyncio lock, among the ``block_count`` open ``async with`` blocks of its frame
    block_count: int = 0


class DumpedLock(NamedTuple):
    """A lock that an entry waits for."""

    kind: LockKind
    holders: Sequence[LockHolder]  #: empty if unknown; a semaphore may have more than these


class ProcessDump(NamedTuple):
    """All threads and tasks of one process."""

    pid: int
    service: str
    taken_ns: int  #: monotonic
    entries: Sequence[DumpEntry]  #: the threads come first
    locks: Sequence[DumpedLock] = ()
    notes: Sequence[str] = ()  #: what is missing and why, as sentences
    packages: Sequence[str] = ()  #: see ``AgentConfig.packages``
    has_threads: bool = True  #: False if the profiler could not read them


def encode_dump(dump: ProcessDump) -> bytes:
    """Return a dump as JSON, with each stack only once."""
    stacks: defaultdict[Stack, int] = defaultdict(count().__next__)
    entries = [(kind, name, stacks[stack], *rest) for kind, name, stack, *rest in dump.entries]
    return json.dumps({**dump._asdict(), "entries": entries, "stacks": list(stacks)}).encode()


def decode_dump(data: bytes) -> ProcessDump:
    """The inverse of :func:`encode_dump`. Raises ValueError."""
    try:
        fields = json.loads(data)
        stacks = [tuple(map(tuple, stack)) for stack in fields.pop("stacks")]
        kinds, states = {kind.value: kind for kind in EntryKind}, {state.value: state for state in EntryState}
        fields["entries"] = [
            DumpEntry(kinds[kind], name, stacks[stack], states[state], ns, thread, tuple(map(tuple, call)), *rest)
            for kind, name, stack, state, ns, thread, call, *rest in fields["entries"]
        ]
        fields["locks"] = [
            DumpedLock(LockKind(kind), [LockHolder(at, tuple(map(tuple, stack)), *rest) for at, stack, *rest in held])
            for kind, held in fields["locks"]
        ]
        return ProcessDump(**fields)
    except (LookupError, TypeError, AttributeError) as error:
        raise ValueError("the dump is damaged") from error


def dump_address(pid: int) -> str:
    """Return the address at which the uploader of a process in this PID namespace listens."""
    return f"\0{_prefix()}{pid}"


def profiled_pids() -> set[int]:
    """Return the processes of all users that have an address, in this PID namespace and network namespace."""
    try:
        with open("/proc/net/unix", "rb") as file:
            return set(map(int, re.findall(rb" @%b(\d{1,9})$" % _prefix().encode(), file.read(), re.MULTILINE)))
    except OSError:
        return set()


def _prefix() -> str:
    try:
        return f"{_ADDRESS_PREFIX}{os.stat('/proc/self/ns/pid').st_ino:x}-"
    except OSError:
        return _ADDRESS_PREFIX
