"""Dumps a Python process without the profiler, with the reader of ``phlare attach`` and with Python's own."""

from __future__ import annotations

import os
import sys
import time
from contextlib import closing, suppress

from phlareweb.agent.delivery.dumps import DumpEntry, EntryKind, EntryState, ProcessDump
from phlareweb.agent.delivery.procfs import read_file
from phlareweb.agent.delivery.profiles import Stack
from phlareweb.agent.delivery.program_name import program_name
from phlareweb.attach import processes
from phlareweb.attach.permission import circumstances, may_inspect, what_it_needs
from phlareweb.attach.stack_reader import StackReader, SymbolCache, UnsupportedPythonError, open_stack_reader
from phlareweb.cli.dump_view.errors import DumpError

#: The threads are not paused, so one that runs may change its stack while it is read.
_ATTEMPTS = 20
_LESS_DETAIL = (
    "The process is not profiled, so durations, requests and the holders of locks are unknown. "
    "For those, start it with phlare run."
)
_NO_TASKS = "Suspended tasks are shown only if this command and the process have the same Python, 3.14 or later."

_symbols = SymbolCache()


def read_program(pid: int) -> list[ProcessDump]:
    """Return the dumps of a process and of those of its descendants that can be read. Raises DumpError."""
    dumps = [read_process(pid)]
    for descendant in processes.family_of(pid)[1:]:
        with suppress(DumpError):
            dumps.append(None if descendant == os.getpid() else read_process(descendant))
    if not any(dumps):
        raise DumpError(f"Neither process {pid} nor any of its children is a Python process.")
    return [dump._replace(notes=[_LESS_DETAIL, *dump.notes]) for dump in dumps if dump is not None]


def read_process(pid: int) -> ProcessDump | None:
    """Return the threads and tasks of a process, or None if it has not loaded Python. Raises DumpError."""
    try:
        if not may_inspect(pid):
            command = [os.path.abspath(sys.argv[0]), "dump", str(pid)]
            raise DumpError(what_it_needs(pid, circumstances(processes.owner_of(pid)), command))
        if (reader := open_stack_reader(pid, _symbols)) is None:
            return None
        with closing(reader):
            threads = [_thread(pid, reader, *item) for item in sorted(reader.thread_states().items())]
    except UnsupportedPythonError as error:
        raise DumpError(
            f"The threads of process {pid} cannot be read from outside: that needs a release of Python 3.11 to 3.15 "
            f"with the GIL. Try: py-spy dump --pid {pid}"
        ) from error
    except OSError as error:
        raise DumpError(f"Cannot read process {pid}, which may have just ended: {error}.") from error
    threads = [thread for thread in threads if thread.stack]
    has_loop = any(file.endswith("/asyncio/runners.py") for thread in threads for _, file, _ in thread.stack)
    has_loop = has_loop or any(thread.runs_loop for thread in threads)
    tasks = _suspended_tasks(pid) if has_loop else []
    service = program_name(processes.command_of(pid), processes.folder_of(pid))
    notes = [_NO_TASKS] if tasks is None else []
    return ProcessDump(pid, service, time.monotonic_ns(), [*threads, *(tasks or ())], notes=notes)


def _thread(pid: int, reader: StackReader, own_id: int, state: int) -> DumpEntry:
    """``own_id`` is the thread's id in the PID namespace of its process."""
    stack: Stack = ()
    for _ in range(_ATTEMPTS):
        with suppress(OSError):
            stack = tuple(map(tuple, reversed(reader.resolve(reader.raw_frames(state)))))  # type: ignore[arg-type]
            break
    letter = read_file(pid, f"task/{own_id}/stat").rpartition(b")")[2].split()[:1]
    activity = EntryState.UNKNOWN if not letter else EntryState.RUNNING if letter == [b"R"] else EntryState.WAITING
    loop_frames = [name for name, file, _ in stack if file.endswith(("/asyncio/base_events.py", "/asyncio/events.py"))]
    return DumpEntry(
        EntryKind.THREAD,
        "MainThread" if own_id == pid else str(own_id),
        stack,
        activity,
        thread_id=own_id,
        system_call=read_file(pid, f"task/{own_id}/syscall").decode(),
        runs_loop="_run_once" in loop_frames,
        callback_ns=0 if "_run" in loop_frames else None,
    )


def _suspended_tasks(pid: int) -> list[DumpEntry] | None:
    """Return None unless Python's reader supports the process. Its interface is private, and may change."""
    try:
        from _remote_debugging import RemoteUnwinder  # type: ignore[import-not-found,unused-ignore]

        return [
            DumpEntry(
                EntryKind.TASK,
                "",  # a name may contain the value of a variable
                tuple(_frame(frame) for coroutine in task.coroutine_stack for frame in coroutine.call_stack),
                EntryState.WAITING,
            )
            for thread in RemoteUnwinder(pid).get_all_awaited_by()
            for task in thread.awaited_by
        ]
    except Exception:
        return None


def _frame(frame: object) -> tuple[str, str, int]:
    """Python 3.15 has a location in place of the line."""
    file, location, function, *_ = frame  # type: ignore[misc]
    return function, file, getattr(location, "lineno", location) or 0  # type: ignore[has-type]
