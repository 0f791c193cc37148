"""Collects the profiles of a kernel while it runs a ``%%phlare`` cell. Runs in the uploader."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from typing import Protocol

from phlareweb.agent.delivery.accumulator import add_samples
from phlareweb.agent.delivery.cell_texts import CellTexts
from phlareweb.agent.delivery.profiles import ProcessProfile, Samples
from phlareweb.agent.delivery.source_files import SourceRequest
from phlareweb.common.text.terminal import printable_lines


class Report(Protocol):
    """The tables of ``phlare run``, whose rules are those of the server."""

    cells: CellTexts

    def add(self, profiles: Sequence[ProcessProfile], source: SourceRequest) -> None: ...

    def lines(self) -> list[str]: ...


#: Takes the Unix time at which the program started.
ReportFactory = Callable[[int], Report]


class CellTable:
    """The report of one cell."""

    def __init__(self, report: Report, cells: Sequence[tuple[str, str, str]]) -> None:
        """``cells`` is ``ProcessMessage.cells``."""
        self._report = report
        #: Code that was compiled before the profiler was loaded still has IPython's file name.
        self._paths = {file: path for file, path, _ in cells}
        for _, path, text in cells:
            report.cells.add(path, text)

    def add_cell(self, path: str, text: str) -> None:
        """Add the text of a cell that runs inside this one."""
        self._report.cells.add(path, text)

    def add(self, profiles: Iterable[ProcessProfile], source: SourceRequest) -> None:
        """Add profiles of the kernel or of one of its forks."""
        self._report.add([profile._replace(samples=self._with_paths(profile.samples)) for profile in profiles], source)

    def text(self) -> str:
        """Return the tables."""
        return printable_lines(self._report.lines())

    def _with_paths(self, samples: Samples) -> Samples:
        moved: Samples = {}
        for (stack, labels), values in samples.items():
            frames = tuple((function, self._paths.get(file, file), line) for function, file, line in stack)
            add_samples(moved, {(frames, labels): values})
        return moved
