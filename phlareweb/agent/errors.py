"""Tells the profiler's own errors from the program's exceptions, which can appear in the middle of any code.

A signal handler, ``PyThreadState_SetAsyncExc`` or gevent can raise any class, so only the origin of an exception
decides. Code that runs in the program's threads never catches ``Exception`` or ``OSError`` without this check.
"""

from __future__ import annotations

from opcode import opmap
from types import FrameType, FunctionType, TracebackType

_RAISE = bytes([opmap["RAISE_VARARGS"]])
_CO_VARARGS = 0x04


def is_own_error(error: BaseException) -> bool:
    """Return whether the code that has caught ``error`` also caused it. In doubt, it is the program's."""
    if not isinstance(error, Exception):
        return False
    traceback, is_raise = error.__traceback__, False
    while traceback is not None:
        if _has_interrupted(traceback.tb_frame):
            return False
        is_raise = is_at_raise(traceback)
        traceback = traceback.tb_next
    # Without a `raise` statement it comes from C code, which passes arguments, or from another thread, which cannot.
    return is_raise or _was_given_arguments(error)


def is_at_raise(traceback: TracebackType) -> bool:
    """Return whether an entry of a traceback is at a ``raise`` statement."""
    return traceback.tb_frame.f_code.co_code[traceback.tb_lasti : traceback.tb_lasti + 1] == _RAISE


def is_own_frame(frame: FrameType) -> bool:
    """Return whether a frame runs the profiler's code."""
    return str(frame.f_globals.get("__name__")).startswith("phlareweb.agent")


def _was_given_arguments(error: Exception) -> bool:
    initialize: object = type(error).__init__
    if isinstance(initialize, FunctionType):  # it may supply a message itself
        return initialize.__code__.co_argcount - len(initialize.__defaults__ or ()) > 1
    return bool(error.args)


def _has_interrupted(frame: FrameType) -> bool:
    """Recognize a switch of greenlets, and signal handlers and debuggers, which receive the interrupted frame."""
    code = frame.f_code
    if is_own_frame(frame):
        return False
    if code.co_name.endswith("switch"):
        return True
    for name in code.co_varnames[: code.co_argcount + code.co_kwonlyargcount + bool(code.co_flags & _CO_VARARGS)]:
        value = frame.f_locals.get(name, frame)  # a handler may have deleted its unused arguments
        if FrameType in map(type, value if type(value) is tuple else (value,)):
            return True
    return False


class suppress_own:
    """Like ``contextlib.suppress``, but only for the profiler's own errors."""

    def __init__(self, *classes: type[Exception]) -> None:
        self._classes = classes

    def __enter__(self) -> None:
        pass

    def __exit__(self, _class: object, error: BaseException | None, _traceback: object) -> bool:
        return isinstance(error, self._classes) and (type(error) is RecursionError or is_own_error(error))
