"""Shows the frames of a template engine as lines of the template.

An integration describes a template's objects when the template is compiled. Rendering is not instrumented, so it costs
nothing extra and tracebacks are unchanged.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Callable
from functools import partial
from types import CodeType, FrameType
from typing import Any
from weakref import ref

from phlareweb.agent.delivery.profiles import Frame
from phlareweb.agent.errors import suppress_own
from phlareweb.agent.redaction import policy, public_code

#: Pairs of a line of generated code and the template's line from there on, in ascending order.
LineMap = tuple[tuple[int, int], ...]
#: A template's name and path, and a node's line or the line map of generated code.
TemplatePart = tuple[str, str, int | LineMap]

#: The code objects that render the node in their first argument, by address.
renderers: dict[int, CodeType] = {}
#: By the address of a node or a code object. The weak reference removes the entry.
parts: dict[int, tuple[TemplatePart, Any]] = {}
#: Each is called with every new node or code object and its part, and with every new renderer and None.
observers: list[Callable[[object, TemplatePart | None], None]] = []


def register_renderer(code: CodeType) -> None:
    """Show each frame of ``code`` as the frame of its first argument, if that is a registered node."""
    renderers[id(code)] = code
    for observer in observers:
        observer(code, None)


def register_node(node: object, frame: Frame) -> None:
    """Set the template's name, path and line for a node. A node that allows no weak reference is ignored."""
    with suppress_own(TypeError):
        _register(node, *frame)


def register_code(code: CodeType, name: str, path: str, lines: LineMap) -> None:
    """Show the frames of generated code, including its nested functions, as lines of a template."""
    _register(code, name, path, tuple(sorted(lines)))
    for constant in code.co_consts:
        if type(constant) is CodeType:
            register_code(constant, name, path, lines)


def register_moved_code(code: CodeType, path: str, added_lines: int) -> None:
    """Show the frames of code, including its nested functions, in another file and ``added_lines`` further down."""
    lines = sorted({line for _, _, line in code.co_lines() if line})
    _register(code, code.co_qualname, path, tuple((line, line + added_lines) for line in lines))
    for constant in code.co_consts:
        if type(constant) is CodeType:
            register_moved_code(constant, path, added_lines)


def node_address(frame: FrameType) -> int:
    """Return the address of the node that a frame renders, or 0."""
    code = frame.f_code
    return id(frame.f_locals.get(code.co_varnames[0])) if id(code) in renderers else 0


def template_frame(frame: FrameType, line: int) -> Frame | None:
    """Return the template's frame for a Python frame at ``line``, or None if it belongs to no template."""
    entry = parts.get(node_address(frame) or id(frame.f_code)) if parts else None
    return frame_in(entry[0], line) if entry else None


def frame_in(part: TemplatePart, python_line: int) -> Frame:
    """Return the frame of a node, or of a line of generated code."""
    name, path, lines = part
    if isinstance(lines, int):
        return name, path, lines
    index = bisect_right(lines, python_line, key=lambda pair: pair[0])
    return name, path, lines[index - 1][1] if index else 1


def _register(owner: object, name: str, path: str, lines: int | LineMap) -> None:
    # marshal rejects subclasses, such as Django's SafeString.
    part = (*public_code(str.__str__(name), str.__str__(path), policy.has_free_text), lines)
    parts[id(owner)] = part, ref(owner, partial(parts.pop, id(owner)))
    for observer in observers:
        observer(owner, part)
