"""Lays out the profiler's stacks as a flame graph for ``flame_page.html``."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterable, Sequence
from functools import cache
from typing import Final, NamedTuple

from ingest.profiles.exports.colours import colour
from ingest.profiles.stacks.call_sites import IMPORTER_FILES, CallSite, is_own_file
from ingest.text.service_lines import file_name
from phlareweb.agent.delivery.profiles import Frame, Stack

#: The children of a frame that have less than this share of the graph are summed, which bounds the file's size.
_MIN_SHARE: Final = 0.0002
_ROOT, _OTHER = "total", "other"


class _Node(NamedTuple):
    name: str
    start: int
    total: int
    stacks: list[tuple[Sequence[str], int]]  #: all that pass through it, root first


def flame_graph(
    label: str, unit: str, stacks: Iterable[tuple[Stack, int]], packages: tuple[str, ...]
) -> dict[str, object]:
    """Return one of the page's graphs. Its levels are those of ``FlameGraph``."""
    colours = {_ROOT: colour(_ROOT), _OTHER: colour(_OTHER)}

    @cache
    def name_of(frame: Frame) -> str:
        """The application's frames are lines, as in the table, and have the colour of their file."""
        site = CallSite(*frame)
        is_line = is_own_file(site.file, packages)
        name = f"{site.function} ({file_name(site.file)}:{site.line})" if is_line else site.qualified_name
        colours[name] = colour(site.file if is_line else site.module or name)
        return name

    named: list[tuple[Sequence[str], int]] = [
        (_without_importer(stack, name_of), value) for stack, value in stacks if value > 0
    ]
    total = sum(value for _, value in named)
    indexes: dict[str, int] = {}
    levels: list[list[int]] = []
    nodes = [_Node(_ROOT, 0, total, named)]
    while nodes:
        level, below, end = [], [], 0
        for node in nodes:
            children = _children(node, len(levels), _MIN_SHARE * total)
            own = node.total - sum(child.total for child in children)
            level += [node.start - end, node.total, own, indexes.setdefault(node.name, len(indexes))]
            end = node.start + node.total
            below += children
        levels.append(level)
        nodes = below
    names = list(indexes)
    return {
        "label": label,
        "unit": unit,
        "names": names,
        "colours": [colours[name] for name in names],
        "levels": levels,
    }


def _without_importer(stack: Stack, name_of: Callable[[Frame], str]) -> list[str]:
    """Return a stack's names, root first. Each import would add five frames of the import machinery."""
    callers = [frame for frame in stack[1:] if not frame[1].startswith(IMPORTER_FILES)]
    return [name_of(frame) for frame in reversed((*stack[:1], *callers))]


def _children(node: _Node, depth: int, min_total: float) -> list[_Node]:
    """Return the children by name. They follow the node's own value."""
    by_name: defaultdict[str, list[tuple[Sequence[str], int]]] = defaultdict(list)
    for stack in node.stacks:
        if depth < len(stack[0]):
            by_name[stack[0][depth]].append(stack)
    totals = {name: sum(value for _, value in stacks) for name, stacks in sorted(by_name.items())}
    children, start = [], node.start + node.total - sum(totals.values())
    for name, total in totals.items():
        if total >= min_total:
            children.append(_Node(name, start, total, by_name[name]))
            start += total
    if rest := node.start + node.total - start:
        children.append(_Node(_OTHER, start, rest, []))
    return children
