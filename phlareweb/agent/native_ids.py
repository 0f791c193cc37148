"""Gives the C extension the values that its events refer to by id. ``native/definitions.c`` stores them."""

from __future__ import annotations

from collections.abc import Hashable
from enum import IntEnum
from marshal import dumps
from types import CodeType
from typing import Any

from phlareweb.agent import _native, template_frames
from phlareweb.agent.delivery.channel import report_once
from phlareweb.agent.delivery.protocol import MARSHAL_VERSION
from phlareweb.agent.labels import ActiveLabels
from phlareweb.agent.template_frames import TemplatePart

_MAX_TEMPLATE_LINES = 100_000


class ObjectKind(IntEnum):
    """The objects that a sample recognizes by their address."""

    LABELS = 0
    TEMPLATE = 1
    LOCK = 2


def serialized(value: object) -> bytes:
    """Return nested tuples of strings and numbers in the format that the uploader reads."""
    return dumps(_plain(value), MARSHAL_VERSION)


def _plain(value: Any) -> Any:
    """Convert subclasses, such as enumerations, which marshal rejects."""
    if isinstance(value, tuple):
        return tuple(map(_plain, value))
    return str.__str__(value) if isinstance(value, str) else value


class DefinitionIds(dict[Hashable, int]):
    """Defines each value when it is first looked up. The id is 0 for an empty value, and beyond the limit."""

    def __init__(self, limit: int, notice: str) -> None:
        """``notice`` is reported when there are more than ``limit`` values; ``{}`` in it stands for the limit."""
        self._limit, self._notice = limit, notice.format(limit)

    def __missing__(self, value: Hashable) -> int:
        if value and len(self) >= self._limit:
            report_once(self._notice)
            return 0
        return self.setdefault(value, _native.define(serialized(value)) if value else 0)


def describe_labels(labels: ActiveLabels) -> None:
    """Let samples recognize a label set."""
    _native.describe(ObjectKind.LABELS, labels, _native.define(serialized((labels.pairs, labels.is_task_name))))


def describe_templates() -> None:
    """Let samples recognize the present and future parts of templates."""
    ids = DefinitionIds(_MAX_TEMPLATE_LINES, "templates have more than {} lines: further ones get no frames")

    def describe(owner: object, part: TemplatePart | None) -> None:
        if part is None:
            _native.add_renderer(owner)
        else:
            # The file tells the decoder whether other code has taken the address since.
            _native.describe(
                ObjectKind.TEMPLATE, owner, ids[part, owner.co_filename if type(owner) is CodeType else None]
            )

    template_frames.observers.append(describe)
    for code in template_frames.renderers.copy().values():
        describe(code, None)
    for part, reference in template_frames.parts.copy().values():
        if (owner := reference()) is not None:
            describe(owner, part)
