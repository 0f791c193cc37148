"""Trace events that say when functions began and ended, as py-spy's ``chrometrace``, viztracer and Hermes write them.

Each thread has spans inside each other: complete events (``X``) with a duration, or pairs of begin and end (``B``,
``E``). What a span does not pass on to those inside it is the time of its own function. Older versions of Hermes have
``samples`` instead, each with a frame that leads to its callers, and lasting until the next of its thread.

Described at https://docs.google.com/document/d/1CvAClvFfyA5R-PhYUmn5OOQtYMH4h6I0nSsKchNAySU.
"""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from itertools import pairwise
from typing import NamedTuple

import msgspec

from ingest.profiles.formats.frame_layouts import of_py_spy
from ingest.profiles.formats.refused import malformed
from ingest.profiles.formats.stack_tree import StackTree
from ingest.profiles.formats.tracks import Track

_MICROSECOND_NS = 1000
#: Beyond this no time in microseconds is an int64 of nanoseconds.
_MAX_US = 9e15
_UNNAMED = "(unnamed)"
_JS_PLACE = re.compile(r"(.*)\((.+):([0-9]{1,9}):[0-9]+\)")

#: Process and thread.
Thread = tuple[int | str, int | str]
_Time = int | float | str


class _Place(msgspec.Struct):
    """Place of a function, as far as the writer knows it: py-spy ``filename``, Hermes ``url``."""

    filename: str | None = None
    url: str | None = None
    line: int | str | None = None


class SpanEvent(msgspec.Struct):
    """An event of any kind, as far as spans need it."""

    ph: str = ""
    name: str = ""
    pid: int | str = 0
    tid: int | str = 0
    ts: _Time = 0
    dur: _Time | None = None
    tdur: _Time | None = None
    args: msgspec.Raw = msgspec.Raw(b"{}")


class StackFrame(msgspec.Struct):
    """A frame of samples, with the key of its caller."""

    name: str = ""
    parent: int | str | None = None


class StackSample(msgspec.Struct):
    """A sample of a thread."""

    pid: int | str = 0
    tid: int | str = 0
    ts: _Time = 0
    sf: int | str = 0


class _Span(NamedTuple):
    start_ns: int
    end_ns: int
    frame: int


def spans_of(events: Iterable[SpanEvent], tree: StackTree) -> dict[Thread, list[_Span]]:
    """Return the spans of each thread, in the order in which they begin, the outer ones first.

    A span that nothing ends lasts as long as its thread has events; an end without a begin is none.
    """
    of_thread: dict[Thread, list[SpanEvent]] = defaultdict(list)
    for event in events:
        if event.ph in ("B", "E", "X"):
            of_thread[event.pid, event.tid].append(event)
    found = {thread: _matched(those, tree) for thread, those in of_thread.items()}
    return {thread: spans for thread, spans in found.items() if spans}


def add_spans(tree: StackTree, root: int, spans: Sequence[_Span], track: Track | None = None) -> None:
    """Add the own time of the spans of a thread below ``root``."""
    open_: list[tuple[int, int]] = []  # end and node
    now_ns = 0
    for span in spans:
        now_ns = _advance(tree, open_, now_ns, span.start_ns, track)
        # One that ends after its caller, by rounding or because it was cut, ends with it.
        end_ns = min(span.end_ns, open_[-1][0]) if open_ else span.end_ns
        open_.append((end_ns, tree.child(open_[-1][1] if open_ else root, span.frame)))
    if spans:
        _advance(tree, open_, now_ns, max(span.end_ns for span in spans), track)


def add_samples_of_frames(
    tree: StackTree,
    root_of: Mapping[Thread, int],
    samples: Iterable[StackSample],
    frames: Mapping[str, StackFrame],
    track_of: Mapping[Thread, Track | None],
) -> None:
    """Add the time of samples whose stacks are frames that name their callers."""
    nodes: dict[tuple[int, str], int] = {}

    def node(root: int, key: str) -> int:
        path: dict[str, None] = {}
        while key and (root, key) not in nodes:
            if key not in frames or key in path:
                raise malformed(f"the frame {key[:50]!r} is missing, or calls itself")
            path[key] = None
            parent = frames[key].parent
            key = "" if parent is None else str(parent)
        found = nodes[root, key] if key else root
        for one in reversed(path):
            found = nodes[root, one] = tree.child(found, _js_frame(tree, frames[one].name))
        return found

    of_thread: dict[Thread, list[StackSample]] = defaultdict(list)
    for sample in samples:
        of_thread[sample.pid, sample.tid].append(sample)
    for thread, those in of_thread.items():
        in_order = sorted((_ns(one.ts), at) for at, one in enumerate(those))
        for (start_ns, at), (end_ns, _) in pairwise(in_order):
            _add(tree, node(root_of[thread], str(those[at].sf)), start_ns, end_ns, track_of[thread])


def _add(tree: StackTree, node: int, start_ns: int, end_ns: int, track: Track | None) -> None:
    tree.add(node, end_ns - start_ns)
    if track is not None:
        track.add(node, start_ns, end_ns)


def _advance(tree: StackTree, open_: list[tuple[int, int]], now_ns: int, until_ns: int, track: Track | None) -> int:
    """Add the time up to a moment to the functions that run, and close those that end by then."""
    while open_ and open_[-1][0] <= until_ns:
        end_ns, node = open_.pop()
        _add(tree, node, now_ns, max(end_ns, now_ns), track)
        now_ns = max(now_ns, end_ns)
    if open_:
        _add(tree, open_[-1][1], now_ns, until_ns, track)
    return until_ns


def _matched(events: list[SpanEvent], tree: StackTree) -> list[_Span]:
    """Return the spans of the events of one thread."""
    moments = [_ns(event.ts) for event in events]
    in_order = sorted(range(len(events)), key=moments.__getitem__)
    found: list[_Span] = []
    open_: list[tuple[int, int, str]] = []  # place among the found, start, name
    last_ns = 0
    for at in in_order:
        event, start_ns = events[at], moments[at]
        last_ns = max(last_ns, start_ns)
        if event.ph == "X":
            duration = event.dur if event.dur is not None else event.tdur
            end_ns = _ns(_number(event.ts) + _number(duration or 0))
            last_ns = max(last_ns, end_ns)
            found.append(_Span(start_ns, end_ns, _frame(event, tree)))
        elif event.ph == "B":
            open_.append((len(found), start_ns, event.name))
            found.append(_Span(start_ns, start_ns, _frame(event, tree)))
        else:
            _close(open_, found, event.name, start_ns)
    for place, _, _ in open_:
        found[place] = found[place]._replace(end_ns=last_ns)
    return [found[at] for at in sorted(range(len(found)), key=lambda at: (found[at].start_ns, -found[at].end_ns, at))]


def _close(open_: list[tuple[int, int, str]], found: list[_Span], name: str, end_ns: int) -> None:
    """End the innermost span of this name, or the innermost at all when the end has no name."""
    for back in range(len(open_) - 1, -1, -1):
        place, _, opened = open_[back]
        if not name or name == opened:
            found[place] = found[place]._replace(end_ns=end_ns)
            del open_[back]
            return


def _frame(event: SpanEvent, tree: StackTree) -> int:
    """Return the frame of an event. Where its place is not beside it, viztracer and py-spy have it in the name."""
    try:
        place = msgspec.json.decode(event.args, type=_Place)
    except msgspec.MsgspecError:
        place = _Place()
    file = place.filename or place.url or ""
    if not file:
        return tree.frame(*of_py_spy(event.name or _UNNAMED))
    line = str(place.line or "")
    return tree.frame(event.name or _UNNAMED, file, int(line) if line.isascii() and line.isdigit() else 0)


def _js_frame(tree: StackTree, name: str) -> int:
    found = _JS_PLACE.fullmatch(name)
    return tree.frame(found[1] or _UNNAMED, found[2], int(found[3])) if found else tree.frame(name or _UNNAMED)


def _number(time: _Time) -> int | float:
    try:
        number = time if not isinstance(time, str) else float(time) if "." in time else int(time)
    except ValueError:
        raise malformed(f"the time {str(time)[:50]!r} is no number") from None
    if not abs(number) < _MAX_US:
        raise malformed("a time is out of range: it makes more than 64 bits of nanoseconds")
    return number


def _ns(time: _Time) -> int:
    return round(_number(time) * _MICROSECOND_NS)
