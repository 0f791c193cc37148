"""Converts the CSV and gprof2dot JSON exports of ``memray transform``.

The CSV has one line per kind of allocation that was live at the peak (or, with ``--leaks``, at the end)::

    allocator,num_allocations,size,tid,thread_name,stack_trace

Stacks are leaf first, with ``function;file;line`` frames separated by ``|``. The JSON has a table of functions, and
events with a call chain (leaf first) and a byte count. memray's native capture files are not supported, because reading
them requires memray.
"""

import csv
import io
from collections.abc import Iterable
from functools import cache, partial

import msgspec

from ingest.profiles.formats.converted import ConvertedProfile
from ingest.profiles.formats.errors import malformed
from ingest.profiles.formats.hints import ImportHints
from ingest.profiles.formats.json_file import decode_json
from ingest.profiles.formats.stack_tree import StackTree
from ingest.profiles.labels.labels import LABEL_NAME
from ingest.profiles.limits import Limits
from ingest.profiles.stacks.columns import SampleType

CSV_HEADER = ("allocator", "num_allocations", "size", "tid", "thread_name", "stack_trace")

_OBJECTS, _SPACE = SampleType("inuse_objects", "count"), SampleType("inuse_space", "bytes")
_MAX_DIGITS = 19
#: How many leading lines are searched for the header. Spreadsheets write titles and ``sep=;`` before it.
TITLE_LINES = 20
#: The separator that a spreadsheet writes depends on its locale.
_SEPARATORS = (",", ";", "\t")


class _Function(msgspec.Struct):
    name: str = ""
    module: str = ""


class _Event(msgspec.Struct):
    callchain: list[int]
    cost: list[int]


class _Gprof2dot(msgspec.Struct):
    functions: list[_Function]
    events: list[_Event]


def is_memray_header(line: bytes) -> bool:
    """Return whether a line is the header of a memray CSV file. Column order, case, quoting and the
    separator may vary.
    """
    return bool(_separator(line.decode("utf-8", "replace")))


def convert_memray_csv(data: bytes, hints: ImportHints, limits: Limits) -> list[ConvertedProfile]:
    """Convert a CSV export to a profile of live allocations and bytes."""
    text = data.decode()
    lines = text.split("\n", TITLE_LINES)
    number, separator = next(((at, found) for at, line in enumerate(lines) if (found := _separator(line))), (0, ""))
    if not separator:
        raise malformed(f"none of the first {TITLE_LINES} lines is a header with memray's column names")
    tree = StackTree((_OBJECTS, _SPACE), limits)
    frame_of = cache(partial(_frame, tree))
    table = "\n" * number + "\n".join(lines[number:])  # preserves line numbers for error messages
    rows = csv.reader(io.StringIO(table, newline=""), delimiter=separator, skipinitialspace=True)
    try:
        names = _columns(next(row for row in rows if row))
        column_indexes = [names.index(name) for name in CSV_HEADER]
        for row in rows:
            if not any(row):
                continue
            if len(row) != len(names):
                raise malformed(f"line {rows.line_num} has {len(row)} columns, not {len(names)}")
            _, objects, size, _, thread, stack = (row[index].strip() for index in column_indexes)
            if not thread:
                raise malformed(
                    f"line {rows.line_num} has no thread, so it is not an allocation; remove any summary "
                    "rows from the file"
                )
            node = tree.stack(map(frame_of, reversed(stack.split("|"))) if stack else ())
            tree.add(node, _number(objects, rows.line_num), _number(size, rows.line_num))
    except csv.Error as error:
        raise malformed(f"line {rows.line_num} cannot be read: {error}") from None
    return _build_profiles(tree, hints)


def _separator(header: str) -> str:
    """Return the separator of a header that has all of memray's columns, else ""."""
    return next(
        (separator for separator in _SEPARATORS if set(CSV_HEADER) <= set(_columns(header.split(separator)))), ""
    )


def _columns(row: Iterable[str]) -> list[str]:
    return [name.strip(' "\r').lower() for name in row]


def convert_memray_json(data: bytes, hints: ImportHints, limits: Limits) -> list[ConvertedProfile]:
    """Convert a gprof2dot export to a profile of live bytes."""
    file = decode_json(data, _Gprof2dot)
    tree = StackTree((_SPACE,), limits)
    frames = {index: tree.frame(function.name, function.module) for index, function in enumerate(file.functions)}
    for event in file.events:
        try:
            node = tree.stack(map(frames.__getitem__, reversed(event.callchain)))
        except KeyError as error:
            raise malformed(f"function {error} is outside the {len(frames)} functions of the file") from None
        if len(event.cost) != 1:
            raise malformed("each event in the file must have exactly one cost value")
        tree.add(node, event.cost[0])
    return _build_profiles(tree, hints)


def _build_profiles(tree: StackTree, hints: ImportHints) -> list[ConvertedProfile]:
    return [ConvertedProfile(((LABEL_NAME, "memory"),), tree.pprof(time_ns=hints.timestamp_ns()))]


def _frame(tree: StackTree, text: str) -> int:
    name, _, location = text.partition(";")
    filename, _, line = location.rpartition(";")
    readable = line.isascii() and line.isdigit() and len(line) <= _MAX_DIGITS
    return tree.frame(name, filename or location, int(line) if readable else 0)


def _number(text: str, line: int) -> int:
    if not (text.isascii() and text.isdigit() and len(text) <= _MAX_DIGITS):
        raise malformed(f"line {line} has {text[:50]!r} where a number is expected")
    return int(text)
