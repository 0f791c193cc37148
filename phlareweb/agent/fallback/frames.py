"""Reads the stacks of other threads.

A reference to a frame keeps its local variables alive. If the frame's function returned meanwhile, they would be
finalized late and in the wrong thread. So frames are taken, read and dropped by one chain of built-in functions, during
which the interpreter cannot switch threads.
"""

from __future__ import annotations

import sys
from collections import deque
from collections.abc import Callable, Iterable
from functools import partial
from opcode import opmap
from operator import call
from types import CodeType, FrameType
from typing import NamedTuple

from phlareweb.agent import template_frames
from phlareweb.agent.delivery.profiles import Frame, Stack
from phlareweb.agent.extension import IS_FREE_THREADED
from phlareweb.agent.schemas import UNKNOWN_LINE
from phlareweb.agent.stacks import code_frame, cut

_MAX_CACHED_FRAMES = 20_000
#: These instructions never block, so a thread that is paused at one of them was interrupted at work.
_NEVER_BLOCKING = frozenset(code for name, code in opmap.items() if name == "RESUME" or "JUMP_BACKWARD" in name)
#: No thread is ever paused at one of these. Without a GIL, a function can return before its frame is read.
_RETURNS = frozenset(code for name, code in opmap.items() if name in ("RETURN_VALUE", "RETURN_CONST"))
# Descriptors need no attribute lookup, which could wait for a lock that a stopped thread holds.
_caller, _code, _offset = (vars(FrameType)[name].__get__ for name in ("f_back", "f_code", "f_lasti"))

Step = Callable[[], object]


class Position(NamedTuple):
    """Where a thread is."""

    stack: Stack
    can_block: bool  #: whether its current instruction can


class StackReader:
    """Reads stacks for the sampler thread."""

    def __init__(self) -> None:
        self._current_frames = sys._current_frames
        self._world = _world_switches() if IS_FREE_THREADED else (bool, bool)
        #: By the code's address and the instruction's offset. The reference keeps the address from being reused.
        self._frames: dict[tuple[int, int], tuple[Frame, bool, CodeType]] = {}

    def read(self, idents: Iterable[int]) -> dict[int, Position]:
        """Return the position of each of these threads that is running Python code."""
        columns: dict[int, tuple[list[CodeType], list[int]]] = {ident: ([], []) for ident in idents}
        if not columns or self._world is None:
            return {}
        innermost: dict[int, FrameType] = {}
        stop_world, start_world = self._world
        steps: list[Step] = [partial(next, map(innermost.update, map(call, [self._current_frames]))), stop_world]
        cleanup: list[Step] = [start_world, innermost.clear]
        for ident, (codes, offsets) in columns.items():
            frames: list[FrameType] = []
            steps += (
                partial(frames.extend, filter(None, map(innermost.get, [ident]))),
                partial(frames.extend, filter(None, map(_caller, frames))),  # iterates over what it appends
                partial(codes.extend, map(_code, frames)),
                partial(offsets.extend, map(_offset, frames)),
            )
            cleanup.append(frames.clear)
        try:
            deque(map(call, steps + cleanup), 0)
        finally:
            if innermost:  # an audit hook has raised
                start_world()
        return {ident: self._position(codes, offsets) for ident, (codes, offsets) in columns.items() if codes}

    def _position(self, codes: list[CodeType], offsets: list[int]) -> Position:
        if len(self._frames) > _MAX_CACHED_FRAMES:
            self._frames.clear()
        cached = self._frames.get
        entries = [cached((id(code), at)) or self._describe(code, at) for code, at in zip(codes, offsets, strict=True)]
        return Position(cut([entry[0] for entry in entries]), entries[0][1])

    def _describe(self, code: CodeType, offset: int) -> tuple[Frame, bool, CodeType]:
        line = next((line for _, end, line in code.co_lines() if offset < end), None) or code.co_firstlineno
        if code.co_code[offset] in _RETURNS:
            line = UNKNOWN_LINE
        template = template_frames.parts.get(id(code))
        frame = template_frames.frame_in(template[0], line) if template else code_frame(code, line)
        entry = self._frames[id(code), offset] = frame, code.co_code[offset] not in _NEVER_BLOCKING, code
        return entry


def _world_switches() -> tuple[Step, Step] | None:
    """Return functions that stop and restart all other threads, or None if this free-threaded Python exports none.

    Without the GIL, reading the frames of a running thread can crash the interpreter.
    """
    import ctypes

    api = ctypes.PyDLL(None)
    if not hasattr(api, "_PyEval_StopTheWorld"):
        return None
    api.PyInterpreterState_Get.restype = ctypes.c_void_p
    interpreter = ctypes.c_void_p(api.PyInterpreterState_Get())
    return partial(api._PyEval_StopTheWorld, interpreter), partial(api._PyEval_StartTheWorld, interpreter)
