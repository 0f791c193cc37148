"""Counts each cell that a Jupyter kernel runs as a call, and names the cell's frames as the notebook does.

The kernel compiles a cell under a file name such as ``/tmp/ipykernel_4711/1822383236.py``. That file does not exist,
and its folder differs in each kernel. The frames get ``/notebook/<digest of the text>/In[3]`` instead.

All cells of a notebook are one task. A task per cell would add a series with every edit, and no table would show the
notebook.
"""

from __future__ import annotations

import sys
from collections import deque
from types import CodeType, FrameType
from typing import Any, NamedTuple

from phlareweb.agent.integrations.call_scopes import CallScope
from phlareweb.agent.profiler import ProcessProfiler
from phlareweb.agent.schemas import NOTEBOOK_TASK, STREAM_KIND
from phlareweb.agent.template_frames import register_moved_code
from phlareweb.agent.wrapping import Scope, wrap

#: As with a stream, a cell's duration is no latency: a long cell after short ones is neither stuck nor a regression.
CELL_LABELS = (STREAM_KIND, ("task", NOTEBOOK_TASK))
#: A longer cell is mostly data. The uploader gets no text of it.
_MAX_CELL_CHARS = 100_000
#: The sampler recognizes code by its address, and each statement of a cell is compiled, run and freed on its own. The
#: next one would often get the same address, and with it the previous one's line. So the latest ones are not freed.
_RETAINED_STATEMENTS = 1000


class Cell(NamedTuple):
    """Code that IPython has compiled."""

    path: str  #: of its frames
    text: str  #: as Python code, with the lines numbered as in the notebook; empty if it is too long
    name: str  #: such as ``In[3]``
    source: str = ""  #: as it was typed
    skipped_lines: int = 0  #: those of the notebook's cell that precede this code


#: By IPython's file name.
cells: dict[str, Cell] = {}


def new_cell(name: str, text: str, source: str = "", skipped_lines: int = 0) -> Cell:
    """Return a cell with its path."""
    from hashlib import blake2b  # the kernel has loaded it; other programs need not

    text = "\n" * skipped_lines + text
    digest = blake2b(text.encode(errors="replace"), digest_size=6).hexdigest()
    return Cell(f"/notebook/{digest}/{name}", text if len(text) <= _MAX_CELL_CHARS else "", name, source, skipped_lines)


def running_cell() -> Cell | None:
    """Return the outermost cell on the stack."""
    frame: FrameType | None = sys._getframe()
    outermost = None
    while frame is not None:
        outermost, frame = cells.get(frame.f_code.co_filename, outermost), frame.f_back
    return outermost


def _hook_kernel(profiler: ProcessProfiler, module: Any) -> None:
    def count(_kernel: object, _code: object, silent: object) -> Scope | None:
        """Front ends run silent code of their own, as for a list of variables."""
        return None if silent else CallScope(profiler, CELL_LABELS)

    wrap(module.IPythonKernel, "do_execute", around=count)


def _hook_compiler(profiler: ProcessProfiler, module: Any) -> None:
    statements: deque[CodeType] = deque(maxlen=_RETAINED_STATEMENTS)

    def name_cell(file: str, _compiler: object, text: str, number: int, source: str | None) -> None:
        source, name, skipped_lines = source or text, f"In[{number}]", 0
        # A magic such as `%%capture` runs its body as a cell of its own, when the counter is already at the next one.
        if (outer := running_cell()) is not None:
            name, skipped_lines = outer.name, outer.source.rpartition(source.strip())[0].count("\n")
        cell = cells[file] = new_cell(name, text, source, skipped_lines)
        if cell.text:
            profiler.report_cell(cell.path, cell.text)

    def move_statement(code: object) -> None:
        if type(code) is CodeType and (cell := cells.get(code.co_filename)):
            statements.append(code)
            register_moved_code(code, cell.path, cell.skipped_lines)

    wrap(module.CachingCompiler, "cache", after=name_cell)
    wrap(module.CachingCompiler, "__call__", after=move_statement)


HOOKS = {"ipykernel.ipkernel": _hook_kernel, "IPython.core.compilerop": _hook_compiler}
