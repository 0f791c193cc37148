"""Converts trace events to stacks, for py-spy's ``chrometrace``, viztracer, PyTorch and Hermes.

A span is a complete event (``X``) or a begin/end pair (``B``, ``E``). At any time, a thread's stack consists of its
open spans, with the longest outermost. For nested spans that is the call stack. This rule also preserves the totals of
spans that overlap without nesting. For example, PyTorch's ``record_function`` span begins inside ``__enter__`` and ends
inside ``__exit__``.

Older versions of Hermes write ``samples`` instead. Each sample references a frame, and each frame links to its caller.
A sample lasts until the next sample of its thread.

The format is described at https://docs.google.com/document/d/1CvAClvFfyA5R-PhYUmn5OOQtYMH4h6I0nSsKchNAySU.
"""

import heapq
import re
from bisect import bisect_left
from collections import Counter, defaultdict
from collections.abc import Iterable, Mapping, Sequence
from itertools import pairwise
from typing import NamedTuple

import msgspec

from ingest.profiles.formats.errors import malformed
from ingest.profiles.formats.frame_layouts import of_py_spy
from ingest.profiles.formats.stack_tree import StackTree
from ingest.profiles.formats.tracks import Track
from phlareweb.common.time_units import NS_PER_US

#: Larger times in microseconds overflow int64 nanoseconds.
_MAX_US = 9e15
_MAX_NS = 1 << 63
#: Spans that overlap by up to this much were nested or consecutive before their times were rounded.
_ROUNDING_NS = 1000
#: Overlapping spans cause frames to move to another caller. If there are more than this many moves per span, the events
#: are rejected because they do not describe function calls.
_MAX_MOVES_PER_SPAN = 100
#: PyTorch's span around the whole recording.
_BOOKKEEPING = "Trace"
_ASYNC_BEGINS = ("b", "S")
_UNNAMED = "(unnamed)"
_JS_LOCATION = re.compile(r"(.*)\((.+):([0-9]{1,9}):[0-9]+\)")

#: Process and thread.
Thread = tuple[int | str, int | str]
_Time = int | float | str


class _SourceLocation(msgspec.Struct):
    """The source location in an event's arguments. py-spy writes ``filename``, and Hermes writes ``url``."""

    filename: str | None = None
    url: str | None = None
    line: int | str | None = None


class SpanEvent(msgspec.Struct):
    """The fields of a trace event that are needed to build spans."""

    ph: str = ""
    name: str = ""
    cat: str = ""
    pid: int | str = 0
    tid: int | str = 0
    ts: _Time = 0
    dur: _Time | None = None
    tdur: _Time | None = None
    args: msgspec.Raw = msgspec.Raw(b"{}")


class StackFrame(msgspec.Struct):
    """An entry of ``stackFrames``, with the key of its caller."""

    name: str = ""
    parent: int | str | None = None


class StackSample(msgspec.Struct):
    """An entry of ``samples``; ``sf`` is the key of its leaf frame."""

    pid: int | str = 0
    tid: int | str = 0
    ts: _Time = 0
    sf: int | str = 0


class _Span(NamedTuple):
    start_ns: int
    end_ns: int
    frame: int


def spans_of(events: Iterable[SpanEvent], tree: StackTree, skipped: Counter[str]) -> dict[Thread, list[_Span]]:
    """Return each thread's spans, sorted by start with outer spans first. Unused events are counted in `skipped`.

    A span without an end lasts until the last event of its thread.
    """
    of_thread: dict[Thread, list[SpanEvent]] = defaultdict(list)
    for event in events:
        if event.ph in _ASYNC_BEGINS:
            skipped["async_spans"] += 1
        elif event.ph == "X" and event.cat == _BOOKKEEPING:
            skipped["profiler_spans"] += 1
        elif event.ph in ("B", "E", "X"):
            of_thread[event.pid, event.tid].append(event)
        elif not event.ph and event.name:
            skipped["events_without_phase"] += 1
    found = {thread: _pair_events(those, tree, skipped) for thread, those in of_thread.items()}
    return {thread: spans for thread, spans in found.items() if spans}


def add_spans(tree: StackTree, root: int, spans: Sequence[_Span], track: Track | None = None) -> None:
    """Add the self time of a thread's spans below ``root``."""
    stack = _SpanStack(tree, root, track, _MAX_MOVES_PER_SPAN * len(spans))
    for span in spans:
        stack.open(span)
    stack.advance(max((span.end_ns for span in spans), default=0))


class _SpanStack:
    """The stack of spans that are open in a thread at the current point in time."""

    def __init__(self, tree: StackTree, root: int, track: Track | None, max_moves: int) -> None:
        self._tree, self._track, self._moves_left = tree, track, max_moves
        self._now_ns = -_MAX_NS
        self._opened = 0
        #: Negated duration, serial number, end and frame of each span. Sorted, so the outermost is first.
        self._open: list[tuple[int, int, int, int]] = []
        self._nodes = [root]  #: the root, then the node of each open span
        self._ends: list[tuple[int, int, tuple[int, int, int, int]]] = []  #: a heap; inner spans end first

    def open(self, span: _Span) -> None:
        """Advance the current time to the start of a span, and push the span onto the stack."""
        self.advance(span.start_ns)
        end_ns = span.end_ns
        while self._ends and (other_end_ns := self._ends[0][0]) < end_ns:
            overlap_ns, overhang_ns = other_end_ns - self._now_ns, end_ns - other_end_ns
            if min(overlap_ns, overhang_ns) > _ROUNDING_NS:
                break
            if overhang_ns <= overlap_ns:
                end_ns = other_end_ns
            else:
                self.advance(other_end_ns)
        self._opened += 1
        entry = (self._now_ns - end_ns, self._opened, end_ns, span.frame)
        at = bisect_left(self._open, entry)
        self._open.insert(at, entry)
        heapq.heappush(self._ends, (end_ns, -self._opened, entry))
        self._rebuild(at)

    def advance(self, until_ns: int) -> None:
        """Advance the time to `until_ns`, closing the spans that end. The elapsed time goes to the
        innermost open span.
        """
        while self._ends and self._ends[0][0] <= until_ns:
            end_ns, _, entry = heapq.heappop(self._ends)
            self._charge(end_ns)
            at = bisect_left(self._open, entry)
            del self._open[at]
            self._rebuild(at)
        self._charge(until_ns)

    def _charge(self, until_ns: int) -> None:
        if until_ns > self._now_ns:
            if self._open:
                _add(self._tree, self._nodes[-1], self._now_ns, until_ns, self._track)
            self._now_ns = until_ns

    def _rebuild(self, first: int) -> None:
        """Recompute the tree nodes of the open spans, starting at stack position `first`."""
        self._moves_left -= len(self._open) - first
        if self._moves_left < 0:
            raise malformed("too many spans of a thread overlap without nesting, so the spans cannot be read as calls")
        del self._nodes[first + 1 :]
        for *_, frame in self._open[first:]:
            self._nodes.append(self._tree.child(self._nodes[-1], frame))


def add_samples_of_frames(
    tree: StackTree,
    root_of: Mapping[Thread, int],
    samples: Iterable[StackSample],
    frames: Mapping[str, StackFrame],
    track_of: Mapping[Thread, Track | None],
) -> None:
    """Add the time of samples to ``tree``. Each sample refers to its leaf frame, and each frame links to its parent."""
    nodes: dict[tuple[int, str], int] = {}

    def node(root: int, key: str) -> int:
        path: dict[str, None] = {}
        while key and (root, key) not in nodes:
            if key not in frames or key in path:
                raise malformed(f"the frame {key[:50]!r} is missing, or is its own ancestor")
            path[key] = None
            parent = frames[key].parent
            key = "" if parent is None else str(parent)
        found = nodes[root, key] if key else root
        for ancestor in reversed(path):
            found = nodes[root, ancestor] = tree.child(found, _js_frame(tree, frames[ancestor].name))
        return found

    of_thread: dict[Thread, list[StackSample]] = defaultdict(list)
    for sample in samples:
        of_thread[sample.pid, sample.tid].append(sample)
    for thread, those in of_thread.items():
        in_order = sorted((_ns(event.ts), at) for at, event in enumerate(those))
        for (start_ns, at), (end_ns, _) in pairwise(in_order):
            _add(tree, node(root_of[thread], str(those[at].sf)), start_ns, end_ns, track_of[thread])


def _add(tree: StackTree, node: int, start_ns: int, end_ns: int, track: Track | None) -> None:
    tree.add(node, end_ns - start_ns)
    if track is not None:
        track.add(node, start_ns, end_ns)


def _pair_events(events: list[SpanEvent], tree: StackTree, skipped: Counter[str]) -> list[_Span]:
    """Convert one thread's events to spans, pairing each begin event with its end event."""
    timestamps_ns = [_ns(event.ts) for event in events]
    in_order = sorted(range(len(events)), key=timestamps_ns.__getitem__)
    found: list[_Span] = []
    open_: list[tuple[int, int, str]] = []  # index into ``found``, start, name
    last_ns = 0
    for at in in_order:
        event, start_ns = events[at], timestamps_ns[at]
        last_ns = max(last_ns, start_ns)
        if event.ph == "X":
            duration = event.dur if event.dur is not None else event.tdur
            end_ns = _ns(_number(event.ts) + _number(duration or 0))
            if duration is None or end_ns < start_ns:
                skipped["spans_without_duration"] += 1
            last_ns = max(last_ns, end_ns)
            found.append(_Span(start_ns, end_ns, _frame(event, tree)))
        elif event.ph == "B":
            open_.append((len(found), start_ns, event.name))
            found.append(_Span(start_ns, start_ns, _frame(event, tree)))
        elif not _close(open_, found, event.name, start_ns):
            skipped["ends_without_begin"] += 1
    for index, _, _ in open_:
        found[index] = found[index]._replace(end_ns=last_ns)
        skipped["missing_ends"] += 1
    return [found[at] for at in sorted(range(len(found)), key=lambda at: (found[at].start_ns, -found[at].end_ns, at))]


def _close(open_: list[tuple[int, int, str]], found: list[_Span], name: str, end_ns: int) -> bool:
    """End the innermost open span named `name`, or the innermost open span if `name` is empty.

    Returns whether such a span was found.
    """
    for back in range(len(open_) - 1, -1, -1):
        index, _, opened = open_[back]
        if not name or name == opened:
            found[index] = found[index]._replace(end_ns=end_ns)
            del open_[back]
            return True
    return False


def _frame(event: SpanEvent, tree: StackTree) -> int:
    """Return the frame of an event.

    If the event's arguments have no source location, the location is parsed from the event name, as needed for
    viztracer and py-spy.
    """
    try:
        location = msgspec.json.decode(event.args, type=_SourceLocation)
    except msgspec.MsgspecError:
        location = _SourceLocation()
    file = location.filename or location.url or ""
    if not file:
        return tree.frame(*of_py_spy(event.name or _UNNAMED))
    line = str(location.line or "")
    return tree.frame(event.name or _UNNAMED, file, int(line) if line.isascii() and line.isdigit() else 0)


def _js_frame(tree: StackTree, name: str) -> int:
    found = _JS_LOCATION.fullmatch(name)
    return tree.frame(found[1] or _UNNAMED, found[2], int(found[3])) if found else tree.frame(name or _UNNAMED)


def _number(time: _Time) -> int | float:
    try:
        number = time if not isinstance(time, str) else float(time) if "." in time else int(time)
    except ValueError:
        raise malformed(f"the time {str(time)[:50]!r} is not a number") from None
    if not abs(number) < _MAX_US:
        raise malformed("a time is out of range: in nanoseconds it needs more than 64 bits")
    return number


def _ns(time: _Time) -> int:
    return round(_number(time) * NS_PER_US)
