"""Symbolizes the stacks of the event log."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from functools import lru_cache
from typing import Any, NamedTuple

from phlareweb.agent.decoding.line_tables import columns_at, line_at
from phlareweb.agent.delivery.profiles import Frame, Stack
from phlareweb.agent.redaction import public_code
from phlareweb.agent.schemas import CHILD_TASK, TRUNCATED, UNKNOWN_LINE, WORKER_THREAD
from phlareweb.agent.stack_links import TASK_STARTER
from phlareweb.agent.stacks import cut, job_frames
from phlareweb.agent.template_frames import frame_in

#: The code of a coroutine, of a generator that acts as one, or of an asynchronous generator.
_CO_AWAITABLE = 0x80 | 0x100 | 0x200
_PROFILER_FOLDER = "/phlareweb/agent/"
_MAX_CACHED_STACKS = 2048
#: A stack continues in a site if its last location has one of these as its function, and the site's id as its offset.
_SITE_MARKER, _TASK_MARKER, _THREAD_MARKER, _GREENLET_MARKER = 0xFFFFFFFF, 0xFFFFFFFE, 0xFFFFFFFD, 0xFFFFFFFC
#: In place of the offset of a frame's instruction.
_UNKNOWN_OFFSET = 0xFFFFFFFF
#: The functions that run a step of a task. uvloop's own are compiled, and have no frames.
_TASK_RUNNERS = ("Handle._run", TASK_STARTER)


class HashedStack(tuple[Frame, ...]):
    """A stack that computes its hash only once. It is a key in several dictionaries on its way to the server."""

    is_in_coroutine = False
    #: For :meth:`SymbolTable.expressions`. Equal stacks may be at different instructions of their lines.
    origin: tuple[SymbolTable, bytes] | None = None

    def __init__(self, _frames: Iterable[Frame] = ()) -> None:
        self._hash = tuple.__hash__(self)

    def __hash__(self) -> int:
        return self._hash


class CodeInfo(NamedTuple):
    """What the log has of a code object."""

    name: str
    file: str
    line_table: bytes
    first_line: int
    flags: int
    template: int  #: a definition, which may belong to an earlier object at the same address; or 0


def is_profiler_frame(frame: Frame) -> bool:
    """Return whether a frame is in the profiler's own code."""
    return _PROFILER_FOLDER in frame[1]


class SymbolTable(dict[int, Frame | None]):
    """Maps the locations that ``native/stacks.c`` describes to frames, or to None for the profiler's own frames."""

    __hash__, __eq__ = object.__hash__, object.__eq__  # type: ignore[assignment]  # a part of `HashedStack.origin`

    def __init__(self, definitions: Mapping[int, Any], sites: Mapping[int, Stack], has_free_text: bool) -> None:
        self.functions: dict[int, CodeInfo] = {}
        self._definitions, self._sites, self._has_free_text = definitions, sites, has_free_text
        self._in_coroutines: set[int] = set()
        self._in_task_runners: set[int] = set()
        self._stacks: dict[bytes, HashedStack] = {}
        self._expressions: dict[int, Stack] = {}  #: by location

    def stack(self, payload: bytes) -> HashedStack:
        """Return a stack without the profiler's wrappers. A leaf always stays, so that the profiler's cost is shown."""
        if (stack := self._stacks.get(payload)) is None:
            if len(self._stacks) >= _MAX_CACHED_STACKS:
                self._stacks.clear()
            stack = self._stacks[payload] = self._decode(payload, is_site=False)
            stack.origin = self, payload
        return stack

    def retire(self) -> None:
        """Drop the cached stacks, which refer to this table, so that it is freed without the garbage collector."""
        self._stacks.clear()

    def site(self, payload: bytes) -> HashedStack:
        """Like :meth:`stack`, for a stack that a hook has captured."""
        return self._decode(payload, is_site=True)

    def expressions(self, payload: bytes) -> Iterable[Stack]:
        """Return a stack of ``schemas.EXPRESSIONS`` for each line of a sample, without those of its linked site.

        In a recursion, the innermost frame counts. A generator expression or a lambda counts for what has called it.
        """
        by_line: dict[tuple[str, int], Stack] = {}
        for location in memoryview(payload).cast("Q").tolist():
            if (expression := self._expressions.get(location)) is None:
                expression = self._expressions[location] = self._expression(location)
            if expression:
                inner = by_line.get(line := expression[0][1:])
                if inner is None or inner[0][0].endswith(">"):
                    by_line[line] = expression
        return by_line.values()

    def _expression(self, location: int) -> Stack:
        function, offset = divmod(location, 1 << 32)
        code = self.functions.get(function)
        if code is None or code.template or offset == _UNKNOWN_OFFSET or (frame := self[location]) is None:
            return ()
        columns = columns_at(code.line_table, offset)
        return () if columns is None else (frame, ("", "", columns.start), ("", "", columns.end))

    def _decode(self, payload: bytes, is_site: bool) -> HashedStack:
        locations = memoryview(payload).cast("Q").tolist()
        is_linked = bool(locations) and locations[-1] >> 32 >= _GREENLET_MARKER
        marker, site = divmod(locations.pop(), 1 << 32) if is_linked else (0, 0)
        frames = list(map(self.__getitem__, locations))
        if frames and frames[0] is None:
            frames[0] = self._frame(locations[0])
        if (awaiting := self._sites.get(site, ())) and marker == _THREAD_MARKER:
            frames, awaiting = [*job_frames(tuple(filter(None, frames)))], (WORKER_THREAD, *awaiting)
        elif awaiting and marker == _GREENLET_MARKER:
            awaiting = (CHILD_TASK, *awaiting)
        elif awaiting and marker == _TASK_MARKER:
            depth = self._task_depth(locations, is_site)
            frames, awaiting = (frames[:depth], (CHILD_TASK, *awaiting)) if depth or not frames else (frames, ())
        stack = HashedStack(cut((*filter(None, frames), *awaiting)))
        stack.is_in_coroutine = marker == _SITE_MARKER or not self._in_coroutines.isdisjoint(locations)
        return stack

    def _task_depth(self, locations: list[int], is_site: bool) -> int:
        """Return the number of frames that belong to the running task. It is 0 for a callback in a task's context."""
        depth = 0
        for index, location in enumerate(locations):
            # The site of a new task is captured inside the starter, but while its parent is still the running task.
            if location in self._in_task_runners and (depth or not is_site):
                break
            if location in self._in_coroutines:
                depth = index + 1
        return depth

    def __missing__(self, location: int) -> Frame | None:
        frame = self._frame(location)
        return self.setdefault(location, None if is_profiler_frame(frame) else frame)

    def _frame(self, location: int) -> Frame:
        function, offset = divmod(location, 1 << 32)
        if not function:
            return frame_in(self._definitions[offset][0], 0) if offset else TRUNCATED
        code = self.functions[function]
        name, file = public_code(code.name, code.file, self._has_free_text)
        frame = _frame_at(name, file, code.line_table, code.first_line, offset)
        if code.flags & _CO_AWAITABLE:
            self._in_coroutines.add(location)
        elif code.name in _TASK_RUNNERS:
            self._in_task_runners.add(location)
        if code.template and (template := self._definitions[code.template])[1] == code.file:
            return frame_in(template[0], frame[2])
        return frame


@lru_cache(maxsize=16_384)  # workers run the same code, and each log lists its functions again after a reset
def _frame_at(name: str, file: str, line_table: bytes, first_line: int, offset: int) -> Frame:
    line = UNKNOWN_LINE if offset == _UNKNOWN_OFFSET else line_at(line_table, first_line, offset)
    return name or "[unknown]", file, line
