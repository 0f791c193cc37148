"""The labels that work has at the moment, and the short names by which the profiler notes them with each sample."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from contextlib import AbstractContextManager
from contextvars import ContextVar
from dataclasses import dataclass
from functools import partial
from itertools import count

Labels = Mapping[str, str]


@dataclass(frozen=True, slots=True)
class LabelSet:
    """Labels with the names that the sampler can note. Those without names are not noted."""

    labels: Labels
    text: str = ""  #: for tasks and greenlets; people meet it as the name of an asyncio task
    number: int = 0  #: for threads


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
        return self._known.setdefault(text, LabelSet(dict(labels), text, next(self._numbers)))

    def all(self) -> list[LabelSet]:
        """Return those that have names."""
        return list(self._known.values())
