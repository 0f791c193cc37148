from __future__ import annotations

import ctypes
import inspect
import json
import signal
import threading
from collections.abc import Callable
from contextvars import ContextVar
from functools import partial
from typing import Any

import gevent
import pytest

from phlareweb.agent.errors import is_own_error
from phlareweb.agent.wrapping import wrapper


def every_kind(first: int, /, second: int = 2, *rest: int, flag: bool = False, **more: int) -> object:
    return first, second, rest, flag, more


@pytest.mark.parametrize("original", [every_kind, partial(every_kind)])
def test_a_hook_gets_its_arguments_however_they_are_passed(original: Callable[..., Any]) -> None:
    seen = []
    wrapped = wrapper(original, before=lambda first, second, *, flag, other: seen.append((first, second, flag, other)))

    assert wrapped(1, 5, 6, flag=True, other=7) == (1, 5, (6,), True, {"other": 7})
    assert wrapped(1, second=5, flag=False, first=8) == (1, 5, (), False, {"first": 8})
    assert seen == [(1, 5, True, 7), (1, 5, False, None)]


def test_a_wrapper_has_the_signature_of_its_original_and_can_replace_arguments() -> None:
    wrapped = wrapper(every_kind, before=lambda: (8, 9), replaces=(1, 3))

    assert inspect.getfullargspec(wrapped) == inspect.getfullargspec(every_kind)
    assert wrapped(1, 2, 3, 4) == (1, 8, (3, 9), False, {})


def test_a_variable_is_assigned_only_while_the_original_runs_and_only_with_its_argument() -> None:
    variable = ContextVar("variable", default="outer")

    def read(*, name: str | None = None, divisor: int = 1) -> tuple[str, float]:
        return variable.get(), 1 / divisor

    wrapped = wrapper(read, only_with="name", assigns=(variable, lambda *, name: name))

    assert [wrapped(name="inner"), wrapped()] == [("inner", 1), ("outer", 1)]
    with pytest.raises(ZeroDivisionError):
        wrapped(name="inner", divisor=0)
    assert variable.get() == "outer"


def caught(action: Callable[[], object]) -> BaseException:
    try:
        action()
    except BaseException as error:
        return error
    raise AssertionError("nothing was raised")


@pytest.mark.parametrize("action", [lambda: {}["key"], lambda: None.name, lambda: json.loads("{"), lambda: int("x")])
def test_an_error_that_the_code_has_caused_is_its_own(action: Callable[[], object]) -> None:
    assert is_own_error(caught(action))


def plain_handler(_number: int, _frame: object) -> None:
    raise ValueError("too late")


def tidy_handler(number: int, frame: object) -> None:
    del number, frame
    raise KeyError("too late")


@pytest.mark.parametrize("handler", [plain_handler, tidy_handler, lambda *_: 1 / 0, signal.default_int_handler])
def test_an_exception_of_a_signal_handler_is_the_programs(handler: Callable[..., object]) -> None:
    previous = signal.signal(signal.SIGUSR1, handler)
    try:
        assert not is_own_error(caught(lambda: signal.raise_signal(signal.SIGUSR1)))
    finally:
        signal.signal(signal.SIGUSR1, previous)


class DescribedError(Exception):
    def __init__(self) -> None:
        super().__init__("too late")


@pytest.mark.parametrize("kind", [ValueError, TimeoutError, DescribedError])
def test_an_asynchronous_exception_is_the_programs(kind: type) -> None:
    thread = ctypes.c_ulong(threading.get_ident())

    assert not is_own_error(caught(lambda: ctypes.pythonapi.PyThreadState_SetAsyncExc(thread, ctypes.py_object(kind))))


def test_an_exception_that_gevent_throws_is_the_programs() -> None:
    try:
        with gevent.Timeout(0.001, ValueError("too late")):
            assert not is_own_error(caught(lambda: gevent.sleep(60)))
    finally:
        gevent.get_hub().destroy()
