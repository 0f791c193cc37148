"""Attributes each stack to its innermost line of application code, because developers can change that line."""

from __future__ import annotations

import re
from collections import Counter
from typing import Final, NamedTuple

import numpy as np

from ingest.profiles.stacks.columns import I64, StackProfile

#: Files of the standard library, of installed packages and of the profiler.
_LIBRARY_FILE: Final = re.compile(r"^<|(?:^|/)(?:(?:site|dist)-packages|python\d[\d.]*t?|Lib|phlareweb/agent)/")
#: The callers of these files started the event loop, and have nothing to do with what it runs.
_EVENT_LOOP_FILE: Final = re.compile(r"(?:^|/)asyncio/(?:base_events|events|runners)\.py$")


class CallSite(NamedTuple):
    """A line of a function."""

    function: str
    file: str  #: as recorded in the profile; empty if unknown
    line: int  #: 0 = unknown

    @property
    def position(self) -> str:
        """The file's base name and the line, as in ``cart.py:88``. Empty if the file is unknown."""
        name = self.file.replace("\\", "/").rpartition("/")[2]
        return f"{name}:{self.line}" if name and self.line else name


def call_sites(profile: StackProfile) -> Counter[CallSite]:
    """Return the total value of each call site. A stack without application code is attributed to its leaf.

    ``profile`` must still have its locations; it must not be merged by function name.
    """
    symbols = profile.symbols
    strings = symbols.strings()
    files = [strings[at].replace("\\", "/") for at in symbols.function_filename.tolist()]
    is_own = np.array([bool(file) and not _LIBRARY_FILE.search(file) for file in files], np.bool_)
    is_loop = np.array([bool(_EVENT_LOOP_FILE.search(file)) for file in files], np.bool_)
    # A location's first line is its innermost one.
    offsets = symbols.location_line_offsets
    nodes = np.flatnonzero(np.diff(offsets)[symbols.node_location[1:]]) + 1
    line_of_node = np.full(symbols.node_count, -1)
    line_of_node[nodes] = offsets[symbols.node_location[nodes]]
    functions = symbols.line_function[line_of_node[nodes]]
    target = symbols.node_parent.astype(np.int64)
    target[nodes[is_own[functions]]] = nodes[is_own[functions]]
    target[nodes[is_loop[functions]]] = target[0] = 0
    site = _roots(target)
    lines = np.where(site > 0, line_of_node[site], line_of_node)
    values = np.zeros(len(symbols.line_function), np.int64)
    np.add.at(values, lines[lines >= 0], profile.node_self[lines >= 0])
    found: Counter[CallSite] = Counter()
    for line in np.flatnonzero(values).tolist():
        function = symbols.line_function[line]
        name, file = strings[symbols.function_name[function]], strings[symbols.function_filename[function]]
        found[CallSite(name, file, max(int(symbols.line_number[line]), 0))] += int(values[line])
    return found


def _roots(target: I64) -> I64:
    """Return, for each node, the node at the end of its chain of ``target`` pointers.

    That final node points to itself.
    """
    while not np.array_equal(further := target[target], target):
        target = further
    return target
