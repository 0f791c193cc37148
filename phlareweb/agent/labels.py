"""The labels of the running request, task or ``with`` block.

The labels are stored in one context variable, so they automatically follow asyncio tasks, greenlets and ``to_thread``
calls. When the C extension takes a sample, it records the memory address of the variable's value.
"""

from __future__ import annotations

import re
from contextvars import ContextVar

from phlareweb.agent.delivery.profiles import LabelPairs

#: Label values may come from users' data. Beyond this many sets, work keeps the labels of its enclosing block.
MAX_LABEL_SETS = 1000
#: Routes and tasks have a higher limit, so that other labels cannot crowd them out.
MAX_CALL_LABEL_SETS = 2 * MAX_LABEL_SETS

_NUMBER = re.compile(r"[0-9]+")


def without_numbers(name: str) -> str:
    """Return the name of a thread or task as a label value: ``Thread-12`` becomes ``Thread-_``."""
    return _NUMBER.sub("_", name)


def with_defaults(pairs: LabelPairs, defaults: LabelPairs) -> LabelPairs:
    """Return the labels in ``pairs``, plus each label in ``defaults`` that ``pairs`` does not set."""
    return tuple(dict(defaults + pairs).items()) if pairs else defaults


class ActiveLabels:
    """An immutable set of labels. Each set is created once and never freed, so its memory address serves as its id."""

    __slots__ = ("_by_address", "_children", "is_task_name", "pairs")

    def __init__(self, pairs: LabelPairs = (), parent: ActiveLabels | None = None, is_task_name: bool = False) -> None:
        self.pairs = pairs
        #: Whether this is only the name of an asyncio task or greenlet, which any other labels replace.
        self.is_task_name = is_task_name
        self._children: dict[LabelPairs | str, ActiveLabels] = {}
        self._by_address: dict[int, ActiveLabels] = parent._by_address if parent else {}
        self._by_address[id(self)] = self

    def extended(self, pairs: LabelPairs, limit: int = MAX_LABEL_SETS) -> ActiveLabels:
        """Return a label set that has these labels, with ``pairs`` added or replaced.

        ``limit`` is the maximum number of label sets. Once the limit is reached, no new set is created and the current
        set is returned unchanged.
        """
        if (known := self._children.get(pairs)) is not None:
            return known
        merged = tuple(dict(pairs if self.is_task_name else self.pairs + pairs).items())
        return self._add_child(pairs, merged, False, limit)

    def for_task(self, name: str) -> ActiveLabels:
        """Return the labels for a new task. A task that inherits no labels is labelled with its name."""
        if self.pairs and not self.is_task_name:
            return self
        name = without_numbers(name)
        return self._children.get(name) or self._add_child(name, (("task", name),), True, MAX_LABEL_SETS)

    def at_address(self, address: int) -> ActiveLabels:
        """Return the label set whose ``id()`` is ``address``. If the address is unknown, return this set."""
        return self._by_address.get(address, self)

    def _add_child(self, key: LabelPairs | str, pairs: LabelPairs, is_task_name: bool, limit: int) -> ActiveLabels:
        if (pairs, is_task_name) == (self.pairs, self.is_task_name):  # recursion must not use up the limit
            return self._children.setdefault(key, self)
        if len(self._by_address) > limit:
            return self
        return self._children.setdefault(key, ActiveLabels(pairs, self, is_task_name))


NO_LABELS = ActiveLabels()

current: ContextVar[ActiveLabels] = ContextVar("phlare_labels", default=NO_LABELS)
