"""Tells from a wall sample of a call or run what its thread or task was waiting for."""

from __future__ import annotations

from phlareweb.agent.decoding.events import TASK, SamplerEvent
from phlareweb.agent.delivery.profiles import Stack
from phlareweb.agent.delivery.timeline import Activity

RUNNABLE, _GIL, _LOCK, _SLEEP, OTHER = "[runnable]", "[GIL]", "[lock]", "[sleep]", "[other]"
#: By the values of ``enum thread_activity`` in native/interpreter.h.
_OF_THREAD = (OTHER, RUNNABLE, _GIL, _LOCK, OTHER, _SLEEP)
_ACTIVITIES = {RUNNABLE: Activity.RUNS, _GIL: Activity.RUNS, _LOCK: Activity.WAITS_FOR_LOCK}
#: The kernel knows nothing of a suspended task or greenlet, but it can be suspended in these only for one reason.
_SLEEP_FILES = ("/asyncio/tasks.py", "/gevent/hub.py")
_LOCK_FILES = ("/asyncio/locks.py", "/asyncio/queues.py", "/gevent/thread.py", "/threading.py")

#: These say only that something has yet to happen. httpx waits for its socket in an event.
_UNSPECIFIC_WAITS = ("Event.wait", "Condition.wait")


def state_stack(event: SamplerEvent) -> Stack:
    """Return the stack of a sample in ``schemas.THREAD_STATES``: its state, called from its innermost frame."""
    name, file, _ = event.stack[0] if event.stack else ("", "", 0)
    if event.kind != TASK:
        state = _OF_THREAD[event.detail >> 1]
    elif name == "sleep" and file.endswith(_SLEEP_FILES):
        state = _SLEEP
    else:
        state = _LOCK if file.endswith(_LOCK_FILES) and name not in _UNSPECIFIC_WAITS else OTHER
    return (state, "", 0), *event.stack[:1]


def activity_of(event: SamplerEvent) -> Activity:
    """Return the state of a sample as a run's timeline has it."""
    return _ACTIVITIES.get(state_stack(event)[0][0], Activity.WAITS)
