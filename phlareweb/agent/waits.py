"""Guesses which of a call's threads or tasks the others wait for, where the call's critical path is not known.

That is the case while a call is still running, and without the C extension.
"""

from __future__ import annotations

from phlareweb.agent.delivery.profiles import Stack

#: Where a thread or task usually waits for another one.
_COORDINATION_FILES = (
    "/threading.py",
    "/queue.py",
    "/asyncio/locks.py",
    "/asyncio/queues.py",
    "/gevent/thread.py",
)
_JOINING_FUNCTIONS = (
    "TaskGroup.__aexit__",
    "TaskGroup._aexit",
    "SyncToAsync.__call__",
    "Nursery._nested_child_finished",
)
#: These wait for either tasks or plain futures.
_WAITING_FUNCTIONS = ("_wait", "wait_for")
#: The highest rank, that of a wait for a timer or a socket.
OWN_WAIT = 4


def wait_rank(stack: Stack, waits_for_tasks: bool) -> int:
    """Return a higher number the more likely a stack is the cause of its call's wait."""
    # Django and Starlette run such a task for as long as the request lasts.
    if not stack or any(name.endswith("listen_for_disconnect") for name, _, _ in stack):
        return 0
    name, file, _ = stack[0]
    if waits_for_tasks or name in _JOINING_FUNCTIONS:
        return 1
    if name in _WAITING_FUNCTIONS:
        return 2
    return 3 if file.endswith(_COORDINATION_FILES) else OWN_WAIT
