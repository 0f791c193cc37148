"""The source text of a notebook's cells, which are in no file. Runs in the uploader."""

from __future__ import annotations

from phlareweb.agent.delivery.source_files import SourceFile, SourceRequest, read_source

#: Beyond either limit, the oldest cells lose their text.
MAX_CELLS = 5000
MAX_BYTES = 8 << 20


class CellTexts:
    """Cells by the path that their frames have. A path contains a digest of the text, so kernels can share it."""

    def __init__(self) -> None:
        self._cells: dict[str, tuple[SourceFile, int]] = {}  #: each with its size
        self._bytes = 0

    def add(self, path: str, text: str) -> None:
        """Store the text of a cell."""
        if path not in self._cells:
            content = text.encode(errors="replace")
            self._cells[path] = SourceFile(content), len(content)
            self._bytes += len(content)
        while len(self._cells) > MAX_CELLS or self._bytes > MAX_BYTES:
            self._bytes -= self._cells.pop(next(iter(self._cells)))[1]

    def read_source(self, request: SourceRequest, path: str) -> SourceFile | None:
        """Return a cell, or else the result of :func:`read_source`."""
        cell = self._cells.get(path)
        return read_source(request, path) if cell is None else cell[0]
