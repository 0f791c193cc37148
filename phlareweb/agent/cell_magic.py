"""``%%phlare``: prints the table of lines of one cell. ``%load_ext phlareweb`` adds it to IPython.

IPython passes a cell magic its body as a string, and a body that runs from there can neither use top-level ``await``
nor fail its cell. The first line therefore becomes the line magic ``%phlare``, which profiles the rest of the cell.

``%%phlare`` becomes a line magic, and the uploader builds its table. A real cell magic would lose top-level ``await``
and the cell's error status. The kernel cannot import the code of the tables, whose package ``ingest`` may be the user's
too.
"""

from __future__ import annotations

import linecache
import re
from typing import Any

from phlareweb.agent import process
from phlareweb.agent.calls import Call, running_call
from phlareweb.agent.integrations.notebooks import CELL_LABELS, cells, new_cell, running_cell
from phlareweb.agent.profiler import ProcessProfiler

#: The lines of older cells have no text in a table.
_MAX_NAMED_CELLS = 1000


def register_magic(shell: Any) -> None:
    """Add the magic to an ``InteractiveShell``. Sampling begins only in a cell that uses it."""
    if (profiler := process.installed_profiler()) is None:
        process.install_for_program()
        if (profiler := process.installed_profiler()) is None:
            return  # the cause has been reported
        profiler.is_enabled = False
    for file in list(linecache.cache):
        if file not in cells and (title := shell.compile.format_code_name(file)):
            cells[file] = new_cell(title[1], "".join(linecache.getlines(file)))
    if _as_line_magic not in shell.input_transformers_cleanup:  # `%reload_ext` comes here again
        magic = _CellProfiler(profiler)
        shell.input_transformers_cleanup.append(_as_line_magic)
        shell.register_magic_function(magic.begin, "line", "phlare")
        shell.events.register("post_run_cell", magic.end)


def _as_line_magic(lines: list[str]) -> list[str]:
    return [lines[0][1:], *lines[1:]] if lines and re.match(r"%%phlare(?!\S)", lines[0]) else lines


class _CellProfiler:
    """Runs the rest of a cell as one call, whose profiles the uploader turns into a table."""

    def __init__(self, profiler: ProcessProfiler) -> None:
        self._profiler = profiler
        self._call: Call | None = None
        self._was_running = False

    def begin(self, line: str) -> None:
        """Profile the rest of this cell, and print its time by line of code."""
        if line.partition("#")[0].strip():
            from IPython.core.error import UsageError

            raise UsageError("%%phlare takes no arguments. Write the code below it.")
        if self._call is not None:
            return
        # The kernel's own call of this cell ends only after the table is due, so this one takes its place.
        if (outer := running_call()) is not None and outer.pairs == CELL_LABELS:
            outer.rename(())
            outer.end()
        self._was_running = self._profiler.is_running
        if process.start():
            latest = list(cells.items())[-_MAX_NAMED_CELLS:]
            self._profiler.begin_table([(file, cell.path, cell.text) for file, cell in latest])
            self._call = self._profiler.begin_call(CELL_LABELS)

    def end(self, _result: object) -> None:
        """Print the table after the cell, also if it has failed or was interrupted."""
        if self._call is None or running_cell() is not None:  # a cell may run other cells
            return
        call, self._call = self._call, None
        call.end()
        print(self._profiler.end_table().rstrip() or "phlare: the uploader process has not sent this cell's table.")
        if not self._was_running:
            self._profiler.stop()
