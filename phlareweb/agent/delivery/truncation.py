"""Bounds tables of stacks. A stack that does not fit loses its callers, then its callees, and its own line last.

Which installed packages are the user's code is decided when a profile is shown. A short stack therefore also retains
the innermost frames of the packages that its line calls.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Hashable, Mapping
from enum import IntEnum
from functools import lru_cache
from itertools import takewhile
from operator import add
from typing import TypeVar

from phlareweb.agent.delivery.packages import installed_package
from phlareweb.agent.delivery.profiles import Frame, Stack
from phlareweb.agent.schemas import TRUNCATED
from phlareweb.common.profiles.call_sites import is_dispatcher, is_own_file

_Key = TypeVar("_Key", bound=Hashable)


class StackDetail(IntEnum):
    """What a short stack retains beside the innermost line of the user's code, from most to least."""

    LEAF = 0  #: the leaf, and the innermost frame of each package
    PACKAGE = 1  #: the innermost frame of the outermost package
    LINE = 2  #: nothing; or that frame, if the stack has no such line
    NONE = 3  #: not even the line


def shortened(stack: Stack, detail: StackDetail) -> Stack:
    """Return some frames of a stack, with ``TRUNCATED`` as their caller unless they are all."""
    if detail is StackDetail.NONE:
        return (TRUNCATED,)
    callees = list(takewhile(lambda frame: not _ends_callees(frame), stack))
    line = [frame for frame in stack[len(callees) : len(callees) + 1] if is_own_file(frame[1])]
    by_package: dict[str, Frame] = {}
    for frame in callees:
        if package := installed_package(frame[1]):
            by_package.setdefault(package, frame)
    if detail is StackDetail.LEAF:
        # A statement, a destination or a marker has no line number, and is called from the leaf of the code.
        markers = sum(1 for _ in takewhile(lambda frame: not frame[2], callees))
        frames = [*dict.fromkeys((*callees[: markers + 1], *by_package.values())), *line]
    else:
        frames = [*list(by_package.values())[-1:], *line][-1 if detail is StackDetail.LINE else 0 :]
    short = tuple(frame for frame in frames if frame != TRUNCATED)
    return stack if short == stack else (*short, TRUNCATED)


def fitting(stack: Stack, table: Collection[Stack], limit: int) -> Stack:
    """Return as much of a stack as a table has room for. Each level of detail adds at most ``limit`` stacks."""
    for detail in StackDetail:
        if len(table) < (detail + 1) * limit or stack in table:
            break
        stack = shortened(stack, detail)
    return stack


def reduced(
    samples: Mapping[_Key, list[int]], limit: int, shorten: Callable[[_Key, StackDetail], _Key]
) -> dict[_Key, list[int]]:
    """Merge samples until ``limit`` remain, without changing the totals. ``shorten`` returns a key with less detail.

    The largest stay whole, unless their room is needed for the lines of the others. Only beyond ``limit`` different
    lines do the smallest get keys of ``StackDetail.NONE``, which do not count towards the limit.
    """
    ranked = _ranked(samples)
    for whole, detail in (
        (limit // 2, StackDetail.LEAF),
        (limit // 2, StackDetail.PACKAGE),
        (0, StackDetail.PACKAGE),
        (0, StackDetail.LINE),
    ):
        rest = _merged([(shorten(key, detail), values) for key, values in ranked[whole:]])
        if whole + len(rest) <= limit:
            return _merged([*ranked[:whole], *rest.items()])
    ranked = _ranked(rest)
    return _merged([*ranked[:limit], *((shorten(key, StackDetail.NONE), values) for key, values in ranked[limit:])])


@lru_cache(maxsize=16_384)
def _ends_callees(frame: Frame) -> bool:
    function, file, _ = frame
    return is_own_file(file) or is_dispatcher(file, function)


def _ranked(samples: Mapping[_Key, list[int]]) -> list[tuple[_Key, list[int]]]:
    return sorted(samples.items(), key=lambda item: max(item[1]), reverse=True)


def _merged(samples: list[tuple[_Key, list[int]]]) -> dict[_Key, list[int]]:
    merged: dict[_Key, list[int]] = {}
    for key, values in samples:
        known = merged.setdefault(key, copy := values.copy())  # one lookup, because hashing a stack is slow
        if known is not copy:
            known[:] = map(add, known, values)
    return merged
