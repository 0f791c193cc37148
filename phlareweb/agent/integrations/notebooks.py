"""Counts each cell that a Jupyter kernel runs as a call, and names the cell's frames as the notebook does.

The kernel compiles a cell under a file name such as ``/tmp/ipykernel_4711/1822383236.py``. That file does not exist,
and its folder differs in each kernel. The frames get ``/notebook/<digest of the text>/In[3]`` instead.
"""

from __future__ import annotations

from collections import deque
from types import CodeType
from typing import Any

from phlareweb.agent.integrations.call_scopes import CallScope
from phlareweb.agent.profiler import ProcessProfiler
from phlareweb.agent.schemas import NOTEBOOK_TASK, STREAM_KIND
from phlareweb.agent.template_frames import register_moved_code
from phlareweb.agent.wrapping import Scope, wrap

#: As with a stream, a cell's duration is no latency: a long cell after short ones is neither stuck nor a regression.
_LABELS = (STREAM_KIND, ("task", NOTEBOOK_TASK))
#: A longer cell is mostly data. The uploader gets no text of it.
_MAX_CELL_CHARS = 100_000
#: The sampler recognizes code by its address, and each statement of a cell is compiled, run and freed on its own. The
#: next one would often get the same address, and with it the previous one's line. So the latest ones are not freed.
_RETAINED_STATEMENTS = 1000


def _hook_kernel(profiler: ProcessProfiler, module: Any) -> None:
    def count(_kernel: object, _code: object, silent: object) -> Scope | None:
        """Front ends run silent code of their own, as for a list of variables."""
        return None if silent else CallScope(profiler, _LABELS)

    wrap(module.IPythonKernel, "do_execute", around=count)


def _hook_compiler(profiler: ProcessProfiler, module: Any) -> None:
    from hashlib import blake2b  # the kernel has loaded it; other programs need not

    paths: dict[str, str] = {}  #: by the kernel's file name
    statements: deque[CodeType] = deque(maxlen=_RETAINED_STATEMENTS)

    def name_cell(file: str, _compiler: object, text: str, number: int) -> None:
        digest = blake2b(text.encode(errors="replace"), digest_size=6).hexdigest()
        paths[file] = f"/notebook/{digest}/In[{number}]"
        if len(text) <= _MAX_CELL_CHARS:
            profiler.report_cell(paths[file], str.__str__(text))

    def move_statement(code: object) -> None:
        if type(code) is CodeType and code.co_filename in paths:
            statements.append(code)
            register_moved_code(code, paths[code.co_filename])

    wrap(module.XCachingCompiler, "cache", after=name_cell)
    wrap(module.XCachingCompiler, "__call__", after=move_statement)


HOOKS = {"ipykernel.ipkernel": _hook_kernel, "ipykernel.compiler": _hook_compiler}
