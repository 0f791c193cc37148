"""The labels of the running request, task or ``with`` block.

The labels are stored in one context variable, so they automatically follow asyncio tasks, greenlets and ``to_thread``
calls. When the C extension takes a sample, it recognizes the variable's value by its address.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from contextvars import ContextVar
from functools import lru_cache

from phlareweb.agent.delivery.channel import report_once
from phlareweb.agent.delivery.profiles import LabelPairs
from phlareweb.agent.redaction import MAX_NAME_LENGTH, PLACEHOLDER, without_secrets

#: Label values may come from users' data. Beyond this many sets, work keeps the labels of its enclosing block.
MAX_LABEL_SETS = 1000
#: The labels of calls have their own limit, so that other labels cannot crowd them out. So have names.
MAX_CALL_LABEL_SETS = 4000
MAX_TASK_NAMES = 1000
#: Replaces the names of tasks and threads beyond the limit.
OTHER_NAME = "[other]"
#: Marks a call that lasts as long as its client stays, so that its duration is not a latency.
STREAM = ("call_kind", "stream")

WORD = r"[^\W\d_]+"
_ID = re.compile(
    r"""(?<![0-9a-z]) (?: [0-9a-f]{8} (?:[-_][0-9a-f]{4}){3} [-_][0-9a-f]{12}  # a UUID
                        | 0x[0-9a-f]+ | [0-9a-f]{8,} | (?=[a-f]*[0-9]) [0-9a-f]{6,}  # an address or a hash
                        | (?=(?:[a-z]*[0-9]+[a-z]){2}) [0-9a-z]{16,}  # a ULID or a random token
                      ) (?![0-9a-z])
        | [0-9]+""",
    re.IGNORECASE | re.VERBOSE | re.ASCII,
)


@lru_cache(maxsize=256)
def without_numbers(name: str) -> str:
    """Return the name of a thread or task as a label value, without secrets, and with ``_`` for each id."""
    return _ID.sub("_", without_secrets(name)[:MAX_NAME_LENGTH])


def suspended_task_name(name: str, noted: str) -> str:
    """Return the label value for the name of a suspended task, given the one that is ``noted`` in its context.

    Not every way of naming a task has a hook that finds the name's constant part (``names.py``). Such a name is never
    sent.
    """
    name = without_numbers(name)
    return name if name in ("Task-_", "Greenlet-_") else noted or PLACEHOLDER


def with_defaults(pairs: LabelPairs, defaults: LabelPairs) -> LabelPairs:
    """Return the labels in ``pairs``, plus each label in ``defaults`` that ``pairs`` does not set."""
    return tuple(dict(defaults + pairs).items()) if pairs else defaults


class BoundedNames(dict[str, str]):
    """Maps each of the first ``limit`` names to itself, and any further name to ``other``."""

    def __init__(self, limit: int, what: str, other: str = OTHER_NAME) -> None:
        self._limit, self._what, self._other = limit, what, other

    def __missing__(self, name: str) -> str:
        if len(self) < self._limit:
            return self.setdefault(name, name)
        report_once(f"the limit of {self._limit} {self._what} is reached: new ones are shown as {self._other}")
        return self._other


class _LabelSets:
    """All label sets that descend from one root."""

    def __init__(self) -> None:
        self.of_blocks: dict[LabelPairs, ActiveLabels] = {}
        self.of_tasks: dict[str, ActiveLabels] = {}
        self.observer: Callable[[ActiveLabels], None] | None = None


class ActiveLabels:
    """An immutable set of labels. Each set is created once and never freed, so its memory address serves as its id."""

    __slots__ = ("_all", "_children", "is_task_name", "pairs")

    def __init__(self, pairs: LabelPairs = (), parent: ActiveLabels | None = None, is_task_name: bool = False) -> None:
        self.pairs = pairs
        #: Whether this is only the name of an asyncio task or greenlet, which any other labels replace.
        self.is_task_name = is_task_name
        self._children: dict[LabelPairs, ActiveLabels] = {}
        self._all: _LabelSets = parent._all if parent else _LabelSets()
        if self._all.observer is not None:
            self._all.observer(self)

    def extended(self, pairs: LabelPairs) -> ActiveLabels:
        """Return these labels with ``pairs`` added or replaced; this set if there are too many."""
        if (known := self._children.get(pairs)) is not None:
            return known
        merged, sets = tuple(dict(pairs if self.is_task_name else self.pairs + pairs).items()), self._all.of_blocks
        if merged not in sets and len(sets) >= MAX_LABEL_SETS:
            names = ", ".join(name for name, _ in pairs)
            report_once(
                f"the limit of {MAX_LABEL_SETS} label combinations is reached: new values of {names} are ignored"
            )
            return self
        return self._children.setdefault(pairs, sets.get(merged) or sets.setdefault(merged, ActiveLabels(merged, self)))

    def for_task(self, name: str) -> ActiveLabels:
        """Return the labels for a new task. A task that inherits no labels is labelled with its name."""
        if self.pairs and not self.is_task_name:
            return self
        sets = self._all.of_tasks
        if name not in sets and (name := without_numbers(name)) not in sets and len(sets) >= MAX_TASK_NAMES:
            report_once(f"the limit of {MAX_TASK_NAMES} task names is reached: new names are shown as {OTHER_NAME}")
            name = OTHER_NAME
        return sets.get(name) or sets.setdefault(name, ActiveLabels((("task", name),), self, is_task_name=True))

    def observe(self, observer: Callable[[ActiveLabels], None]) -> None:
        """Call ``observer`` with every present and future descendant of this root."""
        self._all.observer = observer
        for labels in [*self._all.of_blocks.values(), *self._all.of_tasks.values()]:
            observer(labels)


NO_LABELS = ActiveLabels()

current: ContextVar[ActiveLabels] = ContextVar("phlare_labels", default=NO_LABELS)
