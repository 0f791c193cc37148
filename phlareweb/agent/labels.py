"""The labels that work has at the moment, and the short names by which the profiler notes them with each sample."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from contextlib import AbstractContextManager
from contextvars import ContextVar
from dataclasses import dataclass, field
from functools import partial
from itertools import count
from types import FunctionType
from typing import Any, TypeVar, cast

Labels = Mapping[str, str]
Function = TypeVar("Function", bound=Callable[..., Any])


def named(function: Function, text: str) -> Function:
    """Return a copy of a function whose frames are called ``text``, the text of a :class:`LabelSet`.

    The server takes such a frame out of each stack, and gives the sample those labels. To tell the sampler of them
    would cost each request some calls, and a thread the interpreter's lock twice.
    """
    code = function.__code__.replace(co_name=text, co_qualname=text)
    return cast(Function, FunctionType(code, function.__globals__, text, function.__defaults__, function.__closure__))


def _call(function: Callable[..., Any], arguments: Any, keywords: Any) -> Any:
    return function(*arguments, **keywords)


@dataclass(frozen=True, slots=True)
class LabelSet:
    """Labels with the names that the sampler can note. Those without names are not noted."""

    labels: Labels
    text: str = ""  #: for frames, tasks and greenlets; people meet it as the name of an asyncio task
    number: int = 0  #: for threads
    #: Calls a function with arguments and keywords, below a frame of this name.
    call: Callable[[Callable[..., Any], Any, Any], Any] = field(default=_call, compare=False)


NO_LABELS = LabelSet({})

#: Of the running request, task or region. What runs for it, in threads too, starts with a copy.
current: ContextVar[LabelSet] = ContextVar("phlare_labels", default=NO_LABELS)


def entered(block: AbstractContextManager[None]) -> Callable[[], object]:
    """Enter a block with labels; returns the function that leaves it."""
    block.__enter__()
    return partial(block.__exit__, None, None, None)


class LabelSets:
    """The sets that a process has used; the server gets the list with each profile. Safe from any thread."""

    #: Values from a user's data could be without end: beyond this many sets, work has no labels.
    MAX = 1000

    def __init__(self) -> None:
        self._known: dict[str, LabelSet] = {}
        self._numbers = count(1)

    def of(self, labels: Labels) -> LabelSet:
        """Return the set of ``labels``."""
        text = " ".join([f"{name}={value}" for name, value in labels.items()])
        if (known := self._known.get(text)) is not None:
            return known
        if not text or len(self._known) >= self.MAX:
            return LabelSet(labels)
        return self._known.setdefault(text, LabelSet(dict(labels), text, next(self._numbers), named(_call, text)))

    def all(self) -> list[LabelSet]:
        """Return those that have names."""
        return list(self._known.values())
