"""The labels that work has at the moment, and the short texts by which the profiler notes them with each sample."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from contextlib import AbstractContextManager
from contextvars import ContextVar
from functools import partial

Labels = Mapping[str, str]
NO_LABELS: Labels = {}

#: Of the running request, task or region. What runs for it, in threads too, starts with a copy.
current: ContextVar[Labels] = ContextVar("phlare_labels", default=NO_LABELS)


def entered(block: AbstractContextManager[None]) -> Callable[[], object]:
    """Enter a block with labels; returns the function that leaves it."""
    block.__enter__()
    return partial(block.__exit__, None, None, None)


class LabelTexts:
    """Texts that stand for label sets; the server gets the list with each profile."""

    #: Values from a user's data could be without end: beyond this many sets, work has no labels.
    MAX = 1000

    def __init__(self) -> None:
        self.known: dict[str, Labels] = {}

    def text(self, labels: Labels) -> str:
        """Return what stands for ``labels``, empty for none. People meet it as the name of an asyncio task."""
        text = " ".join([f"{name}={value}" for name, value in labels.items()])
        if text not in self.known:
            if not text or len(self.known) >= self.MAX:
                return ""
            self.known[text] = dict(labels)
        return text
