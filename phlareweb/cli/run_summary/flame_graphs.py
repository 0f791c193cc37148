"""Lays out the profiler's stacks as a flame graph for ``flame_page.html``."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterable, Mapping, Sequence
from functools import cache, partial
from operator import attrgetter
from typing import Final, NamedTuple

from phlareweb.agent.delivery.profiles import Frame, Stack
from phlareweb.cli.run_summary.own_code import OwnCode
from phlareweb.common.flame_page.colours import colour
from phlareweb.common.profiles.call_sites import IMPORTER_FILES, NO_SITE, CallSite, is_own_file
from phlareweb.common.text.service_lines import file_name

#: The children of a frame that have less than this share of the graph are summed, which bounds the file's size.
_MIN_SHARE: Final = 0.0002
_ROOT, _OTHER = "total", "other"
_VALUE, _OTHER_VALUE = attrgetter("value"), attrgetter("other_value")


class Baseline(NamedTuple):
    """The other run of a differential graph."""

    stacks: Iterable[tuple[Stack, int]]
    own_code: OwnCode
    moved: Mapping[CallSite, CallSite]  #: the graph's lines by this run's
    is_newer: bool = False


class _NamedStack(NamedTuple):
    names: Sequence[str]  #: root first
    value: int
    other_value: int  #: in the other run


class _Node(NamedTuple):
    name: str
    start: int
    total: int
    other_total: int
    stacks: list[_NamedStack]  #: all that pass through it


def flame_graph(
    label: str, unit: str, stacks: Iterable[tuple[Stack, int]], own_code: OwnCode, other: Baseline | None = None
) -> dict[str, object]:
    """Return one of the page's graphs. Its levels are those of ``FlameGraph``."""
    colours = {_ROOT: colour(_ROOT), _OTHER: colour(_OTHER)}

    def name_of(packages: tuple[str, ...], is_other: bool, frame: Frame) -> str:
        """The application's frames are lines, as in the table, and have the colour of their file."""
        site = CallSite(*frame)
        is_line = is_own_file(site.file, packages)
        if other is not None and is_other and is_line:
            site = site._replace(line=other.moved.get(site.statement, NO_SITE).line)
        name = f"{site.function} ({file_name(site.file)}:{site.line})" if is_line else site.qualified_name
        colours[name] = colour(site.file if is_line else site.module or name)
        return name

    @cache
    def namer(packages: tuple[str, ...], is_other: bool) -> Callable[[Frame], str]:
        """A cache with the frame as its only key is fast enough to be asked for every frame of every stack."""
        return cache(partial(name_of, packages, is_other))

    def names_of(stack: Stack, code: OwnCode, is_other: bool) -> list[str]:
        return list(map(namer(code.packages_of(stack), is_other), _without_importer(stack)))

    named = [_NamedStack(names_of(stack, own_code, False), value, 0) for stack, value in stacks if value > 0]
    if other is not None:
        named += [_NamedStack(names_of(stack, other.own_code, True), 0, value) for stack, value in other.stacks]
    total = sum(stack.value for stack in named)
    indexes: dict[str, int] = {}
    levels: list[list[int]] = []
    other_totals: list[list[int]] = []
    nodes = [_Node(_ROOT, 0, total, sum(stack.other_value for stack in named), named)]
    while nodes:
        level, below, end = [], [], 0
        for node in nodes:
            children = _children(node, len(levels), _MIN_SHARE * total)
            own = node.total - sum(child.total for child in children)
            level += [node.start - end, node.total, own, indexes.setdefault(node.name, len(indexes))]
            end = node.start + node.total
            below += children
        levels.append(level)
        other_totals.append([node.other_total for node in nodes])
        nodes = below
    names = list(indexes)
    graph: dict[str, object] = {
        "label": label,
        "unit": unit,
        "names": names,
        "colours": [colours[name] for name in names],
        "levels": levels,
    }
    return graph if other is None else graph | {"after" if other.is_newer else "before": other_totals}


def _without_importer(stack: Stack) -> Iterable[Frame]:
    """Return a stack's frames, root first. Each import would add five frames of the import machinery."""
    callers = [frame for frame in stack[1:] if not frame[1].startswith(IMPORTER_FILES)]
    return reversed((*stack[:1], *callers))


def _children(node: _Node, depth: int, min_total: float) -> list[_Node]:
    """Return the children by name. They follow the node's own value."""
    by_name: defaultdict[str, list[_NamedStack]] = defaultdict(list)
    for stack in node.stacks:
        if depth < len(names := stack.names):
            by_name[names[depth]].append(stack)
    totals = {name: sum(map(_VALUE, by_name[name])) for name in sorted(by_name)}
    children, start, other_rest = [], node.start + node.total - sum(totals.values()), 0
    for name, total in totals.items():
        other_total = sum(map(_OTHER_VALUE, by_name[name])) if node.other_total else 0
        if total >= min_total:
            children.append(_Node(name, start, total, other_total, by_name[name]))
            start += total
        elif total:
            other_rest += other_total
    if rest := node.start + node.total - start:
        children.append(_Node(_OTHER, start, rest, other_rest, []))
    return children
