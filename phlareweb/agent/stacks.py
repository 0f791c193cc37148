"""Converts Python's frame objects to stacks."""

from __future__ import annotations

from collections.abc import Sequence
from types import CodeType, FrameType

from phlareweb.agent.delivery.profiles import Frame, Stack
from phlareweb.agent.redaction import policy, public_code
from phlareweb.agent.schemas import MAX_FRAMES, ROOT_FRAMES, TRUNCATED
from phlareweb.agent.template_frames import template_frame


def frame_of(frame: FrameType, line: int | None = None) -> Frame:
    """Return the function, file and line of a frame. ``line`` replaces the frame's current line."""
    code = frame.f_code
    line = line or frame.f_lineno or code.co_firstlineno
    return template_frame(frame, line) or code_frame(code, line)


def code_frame(code: CodeType, line: int) -> Frame:
    """Return the frame of a line of Python code."""
    return *public_code(code.co_qualname, code.co_filename, policy.has_free_text), line


def stack_of(frame: FrameType | None, has_templates: bool = True) -> Stack:
    """Return the stack from ``frame`` outwards. Unless ``has_templates``, generated code stays as it is."""
    frames: list[Frame] = []
    while frame is not None:
        frames.append(frame_of(frame) if has_templates else code_frame(frame.f_code, frame.f_lineno))
        frame = frame.f_back
    return cut(frames)


def job_frames(stack: Stack) -> Stack:
    """Return the frames of a thread that runs a job for other code, without those that only wait for that code.

    Below ``async_to_sync``, asgiref runs such jobs on the waiting thread, on top of the server and its middleware.
    """
    for depth in range(1, len(stack)):
        if stack[depth][0] == "CurrentThreadExecutor.run_until_future" and stack[depth - 1][0] == "_WorkItem.run":
            return stack[: depth + 1]
    return stack


def cut(frames: Sequence[Frame]) -> Stack:
    """Return at most ``MAX_FRAMES`` frames. A marker replaces the middle of a deeper stack."""
    if len(frames) <= MAX_FRAMES:
        return tuple(frames)
    return (*frames[: MAX_FRAMES - ROOT_FRAMES - 1], TRUNCATED, *frames[-ROOT_FRAMES:])
