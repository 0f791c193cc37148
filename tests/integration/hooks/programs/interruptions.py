"""Raises exceptions in the middle of the profiler's code. Each generator yields a fault or None per attempt."""

import ctypes
import dis
import inspect
import itertools
import random
import signal
import sys
import threading

#: The visited points of the code that all hooks share, such as the recorder. Each is interrupted only once.
shared_points = set()


class TimeLimitError(Exception):
    """Like Celery's ``SoftTimeLimitExceeded``."""


def is_profiler_code(code):
    return "/phlareweb/agent/" in code.co_filename


def fault_of(action, raised, where):
    """Run ``action``. If it appends an exception to ``raised``, that very exception must leave it."""
    try:
        action()
    except BaseException as error:
        return None if raised == [error] else f"{error!r} instead of {raised} {where}"
    return f"lost {raised} {where}" if raised else None


def at_every_point(action, classes=(TimeLimitError,), visited=None):
    """Repeat ``action``, and raise once at each line, call and return in the profiler that is not in ``visited``."""
    visited, raised, where = set() if visited is None else visited, [], []
    classes = itertools.cycle(classes)
    # The fallback's signal handler is profiler code too. An exception from it, while the two trace functions are being
    # set or removed, would leave one of them installed.
    is_in_action = False

    def trace(frame, event, _argument):
        code = frame.f_code
        if raised or not is_in_action or not is_profiler_code(code):
            return None
        points = visited if code.co_filename.startswith("<") or "/integrations/" in code.co_filename else shared_points
        if (point := (id(code), frame.f_lasti, event)) not in points:
            points.add(point)
            # The interpreter handles no signals at a bare `try:`, or while it suspends or closes a generator.
            is_resumable = code.co_flags & (inspect.CO_GENERATOR | inspect.CO_COROUTINE)
            events = ("line", "c_return") if is_resumable else ("line", "c_return", "call", "return")
            if event in events and dis.opname[code.co_code[frame.f_lasti]] != "NOP":
                where[:] = code.co_qualname, frame.f_lineno, event
                raised.append(next(classes)("time is up"))
                raise raised[0]
        return trace

    def traced():
        nonlocal is_in_action
        sys.settrace(trace)
        sys.setprofile(trace)
        try:
            is_in_action = True
            action()
        finally:
            is_in_action = False
            sys.setprofile(None)
            sys.settrace(None)

    while True:
        fault, has_raised = fault_of(traced, raised, where), bool(raised)
        raised.clear()
        yield fault
        if not has_raised:
            return


def by_timer(action, count):
    """Raise from a signal handler at random times, but not inside a library, which need not survive that."""
    raised, where, uniform = [], [], random.Random(0).uniform

    def start_timer():
        signal.setitimer(signal.ITIMER_REAL, uniform(20e-6, 300e-6))

    def on_alarm(_number, frame):
        if not (is_profiler_code(frame.f_code) or frame.f_code is action.func.__code__):
            start_timer()
            return
        where[:] = frame.f_code.co_qualname, frame.f_lineno, "signal"
        raised.append(TimeLimitError())
        raise raised[0]

    def repeat():
        start_timer()
        while not raised:
            action()

    signal.signal(signal.SIGALRM, on_alarm)
    for _ in range(count):
        fault = fault_of(repeat, raised, where)
        signal.setitimer(signal.ITIMER_REAL, 0)
        raised.clear()
        yield fault


def from_thread(action, count):
    """Raise with ``PyThreadState_SetAsyncExc``, as the time limits of Dramatiq do."""
    target, may_send, sent = ctypes.c_ulong(threading.get_ident()), threading.Lock(), []

    def send():
        may_send.acquire()
        sent.append(ctypes.pythonapi.PyThreadState_SetAsyncExc(target, ctypes.py_object(TimeLimitError)))

    # Freeing a Thread runs a weakref callback, in which Python ignores exceptions. Without the GIL, a thread that was
    # just sampled can be freed during the next attempt, so all are kept until the end.
    senders = [threading.Thread(target=send) for _ in range(count)]
    may_send.acquire()
    for sender in senders:
        sent.clear()
        sender.start()
        try:
            may_send.release()
            while not sent:
                action()
            action()
            fault = "lost an exception from another thread"
        except TimeLimitError:
            fault = None
        sender.join()
        yield fault
