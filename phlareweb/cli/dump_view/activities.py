"""Words what a thread or task is doing, from its state, its system call and the standard library's frames."""

from __future__ import annotations

from itertools import takewhile
from typing import Final

from phlareweb.agent.delivery.dumps import DumpEntry, EntryKind, EntryState
from phlareweb.agent.delivery.profiles import Stack
from phlareweb.cli.dump_view.system_calls import KernelWait, SystemCall
from phlareweb.common.profiles.call_sites import is_own_file

FUTURE_WAIT: Final = "waiting for a future"
CHILD_WAIT: Final = "waiting for a child process"
TASK_WAIT: Final = "waiting for other tasks"
THREAD_WAIT: Final = "waiting for another thread to end"
EXIT_WAIT: Final = "waiting for the other threads to end, before Python exits"
_LOCK_WAIT: Final = "waiting for a lock"
#: By the end of a file's path, and a function's name with or without its class.
_BY_FRAME: Final = {
    "/threading.py": {
        "wait": "waiting for a condition or an event",
        "Condition.wait": "waiting for a condition",
        "Event.wait": "waiting for an event",
        "Barrier.wait": "waiting at a barrier",
        "acquire": "waiting for a semaphore, whose holders are unknown",
        "join": THREAD_WAIT,
        "_shutdown": EXIT_WAIT,
    },
    "/queue.py": {
        "get": "waiting for an item of an empty queue",
        "put": "waiting for space in a full queue",
        "join": "waiting until a queue's items are done",
    },
    "/concurrent/futures/_base.py": dict.fromkeys(("result", "exception", "wait", "as_completed"), FUTURE_WAIT),
    "/concurrent/futures/thread.py": {"shutdown": "waiting for a pool's threads to end"},
    "/subprocess.py": dict.fromkeys(("wait", "communicate"), CHILD_WAIT),
    "/multiprocessing/process.py": {"join": CHILD_WAIT},
    "/multiprocessing/pool.py": dict.fromkeys(("get", "wait", "next"), "waiting for the result of a process pool"),
    "/multiprocessing/synchronize.py": {"__enter__": "waiting for a lock between processes, whose holder is unknown"},
    "/asyncio/tasks.py": {"sleep": "sleeping", "_wait": TASK_WAIT},
    "/asyncio/taskgroups.py": {"__aexit__": TASK_WAIT},
    "/asyncio/locks.py": {
        "Event.wait": "waiting for an event",
        "Condition.wait": "waiting for a condition",
        "Barrier.wait": "waiting at a barrier",
        "acquire": _LOCK_WAIT,
    },
    "/asyncio/queues.py": {
        "get": "waiting for an item of an empty queue",
        "put": "waiting for space in a full queue",
        "join": "waiting until a queue's items are done",
    },
    "/asyncio/streams.py": {
        "_wait_for_data": "reading from a stream",
        "drain": "writing to a stream whose buffer is full",
    },
    "/asyncio/subprocess.py": dict.fromkeys(("wait", "communicate"), CHILD_WAIT),
    "/gevent/hub.py": {"sleep": "sleeping"},
}
_BY_SYSTEM_CALL: Final = {
    KernelWait.READ: "reading",
    KernelWait.WRITE: "writing",
    KernelWait.RECEIVE: "reading from a socket",
    KernelWait.SEND: "writing to a socket whose buffer is full",
    KernelWait.POLL: "waiting for a socket or a pipe",
    KernelWait.ACCEPT: "waiting for a connection",
    KernelWait.CONNECT: "connecting",
    KernelWait.SLEEP: "sleeping",
    KernelWait.CHILD: CHILD_WAIT,
    KernelWait.FILE_LOCK: "waiting for a file lock",
    KernelWait.OPEN: "opening a file",
    KernelWait.SIGNAL: "waiting for a signal",
    KernelWait.FUTEX: "waiting for another thread",
}
_BY_STATE: Final = {
    EntryState.RUNNING: "running",
    EntryState.WAITING_FOR_GIL: "waiting for the GIL",
    EntryState.READY: "ready to run",
    EntryState.UNKNOWN: "last seen",
}


def describe_activity(entry: DumpEntry, call: SystemCall | None) -> str:
    """Return a phrase such as ``sleeping``, for an entry that waits for no known lock."""
    if entry.state is not EntryState.WAITING:
        return _BY_STATE[entry.state] + ", with the GIL" * (entry.holds_gil and entry.state is EntryState.RUNNING)
    if entry.runs_loop and entry.callback_ns is None:
        return "in its event loop, waiting for I/O or a timer"
    if phrase := _library_wait(entry.stack):
        return phrase
    if entry.kind is not EntryKind.THREAD:
        return TASK_WAIT if entry.awaits_tasks else "waiting"
    return ("waiting" if call is None else _BY_SYSTEM_CALL[call.kind]) + ", with the GIL" * entry.holds_gil


def _library_wait(stack: Stack) -> str:
    """The outermost of the innermost known frames says most: a queue waits for a condition, which waits for a lock."""
    found = ""
    for function, file, _ in takewhile(lambda frame: not is_own_file(frame[1]), stack):
        phrases = next((phrases for suffix, phrases in _BY_FRAME.items() if file.endswith(suffix)), None)
        if phrases is None and not file.endswith(("/selectors.py", "/popen_fork.py")):
            break
        if phrases is not None:
            found = phrases.get(function) or phrases.get(function.rpartition(".")[2]) or found
    return found
