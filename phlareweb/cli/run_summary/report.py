"""Collects a program's profiles, and makes a saved run of them."""

from __future__ import annotations

import os
from collections import defaultdict
from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import Final

from phlareweb.agent.delivery.cell_texts import CellTexts
from phlareweb.agent.delivery.profiles import ProcessProfile
from phlareweb.agent.delivery.reporter import EndedProcess
from phlareweb.agent.delivery.source_files import SourceFile, SourceRequest
from phlareweb.cli.run_summary.call_tree import is_spread_out, main_callers
from phlareweb.cli.run_summary.conditions import RunConditions
from phlareweb.cli.run_summary.expressions import ExpressionTimes, LineKey
from phlareweb.cli.run_summary.handler_totals import handler_totals
from phlareweb.cli.run_summary.layout import caller_detail, library_detail
from phlareweb.cli.run_summary.library_lines import hot_library_lines, large_library_lines
from phlareweb.cli.run_summary.line_paths import PathTimes, line_paths
from phlareweb.cli.run_summary.program_costs import ProgramCosts
from phlareweb.cli.run_summary.saved_run import SavedRun, SavedSource
from phlareweb.cli.run_summary.slow_tests import SlowTests
from phlareweb.cli.run_summary.stack_times import StackTime
from phlareweb.cli.run_summary.tables import Summary, SummarySize, Table, program_times, summarize
from phlareweb.common.line_costs.costs import FULL_RATE_SAMPLE_NS, CostKind
from phlareweb.common.profiles.call_sites import CallSite

_TERMINAL_SIZE: Final = SummarySize(handlers=5, rows=8, rows_of_several=3)
_BELOW_TREE_SIZE: Final = _TERMINAL_SIZE._replace(rows=5)
_PAGE_SIZE: Final = SummarySize(handlers=20, rows=20, rows_of_several=10)
#: A row names its callers if two of them have this share of the run each.
_MIN_CALLER_SHARE: Final = 0.05
_MAX_CALLERS: Final = 3


class RunReport:
    """The profiles of all processes of a program, with the source text on this machine."""

    def __init__(self, start_ns: int, command_package: str = "") -> None:
        """``start_ns`` is the Unix time at which the program started. A file that has changed since has no text."""
        self._start_ns, self._program = start_ns, ProgramCosts(command_package)
        self._source = SourceRequest(start_ns, 0, 0)
        self._tests, self._expressions = SlowTests(), ExpressionTimes()
        self._root: EndedProcess | None = None
        self._peak_resident_bytes = 0
        self.cells = CellTexts()

    def add(self, profiles: Sequence[ProcessProfile], source: SourceRequest) -> None:
        """Add the profiles of a process."""
        self._program.add(profiles, source.packages)
        self._expressions.add(profiles)
        self._tests.add(profiles, self._program.own_code)
        self._source = source._replace(loaded_after_ns=self._start_ns)

    def add_end(self, process: EndedProcess) -> None:
        """Add what is known of a process at its end."""
        self._peak_resident_bytes = max(self._peak_resident_bytes, process.peak_bytes)
        if process.is_root and self._root is None:
            self._root = process

    def source_file(self, path: str) -> SourceFile | None:
        """Return a file or cell of the program, or None if it is not known or has changed since the start."""
        return self.cells.read_source(self._source, path)

    def function_at(self, site: CallSite) -> dict[int, str]:
        """Return the text of a line by its number, or nothing if it is not known."""
        file = self.source_file(site.file)
        return {} if file is None else {site.line: file.line(site.line)}

    def saved_run(self, service: str, history_key: str, now_ns: int) -> SavedRun:
        """Return all that has been collected until the Unix time ``now_ns``."""
        program = self._program
        handlers, stacks = program_times(program)
        calls = [program.calls[handler] for handler in handlers]
        paths = line_paths(stacks, program.own_code)
        inside_libraries = {
            caller: [library_detail(site, cpu_ns, self._text_at(site.file, site.line)) for site, cpu_ns in lines]
            for caller, lines in hot_library_lines(stacks, program.own_code).items()
        }

        def is_whole(table: Table) -> bool:
            """A table of the only route has the mean of its calls, and the stacks have their sum."""
            return [table.handler] == handlers and calls[0].durations.calls == 1

        def summary(size: SummarySize) -> Summary:
            tables, notes = summarize(program, self, size)
            tables += self._tests.tables(self, size.handlers)
            detailed = [
                _with_details(one, paths.duration, inside_libraries) if is_whole(one) else one for one in tables
            ]
            return Summary(detailed, notes)

        long_summary = summary(_PAGE_SIZE)
        has_tree = any(map(is_whole, long_summary.tables[:1])) and is_spread_out(paths.duration)
        is_run = program.has_run
        peak_memory = [(stack, size) for (stack, _), (size,) in program.peak.samples.items()]
        memory = line_paths((StackTime(stack, size, 0, 0) for stack, size in peak_memory), program.own_code)
        return SavedRun(
            service=service,
            title=handlers[0].title if is_run and len(handlers) == 1 else service,
            history_key=history_key,
            start_ns=self._start_ns,
            duration_ns=sum(one.duration_ns for one in calls) if is_run else now_ns - self._start_ns,
            has_failed=is_run and any(one.failures for one in calls),
            cpu_sample_ns=program.cpu_sample_ns or round(FULL_RATE_SAMPLE_NS[CostKind.CPU]),
            wait_sample_ns=round(FULL_RATE_SAMPLE_NS[CostKind.WAIT]),
            own_code=program.own_code,
            stacks=stacks,
            peak_memory=peak_memory,
            sources=self._sources([*paths, memory.duration]),
            has_tree=has_tree,
            summary=summary(_BELOW_TREE_SIZE if has_tree else _TERMINAL_SIZE),
            long_summary=long_summary,
            conditions=None if self._root is None else RunConditions.of(self._root),
            labels={} if self._root is None else dict(self._root.labels),
            handlers=handler_totals(program),
            peak_resident_bytes=self._peak_resident_bytes,
            saved_ns=now_ns,
            library_texts=self._library_texts(large_library_lines(stacks, program.own_code)),
            expressions=self._expressions.split_lines(self.source_file),
        )

    def _text_at(self, path: str, line: int) -> str:
        file = self.source_file(path)
        return "" if file is None else file.line(line).strip()

    def _library_texts(self, lines: Sequence[LineKey]) -> dict[LineKey, str]:
        files = {path: self.source_file(path) for path in {path for path, _ in lines}}
        return {(path, line): file.line(line) for path, line in lines if (file := files[path]) is not None}

    def _sources(self, paths: Sequence[PathTimes]) -> dict[str, SavedSource]:
        numbers: defaultdict[str, list[int]] = defaultdict(list)
        for line in sorted({line for column in paths for path in column for line in path}):
            numbers[line.file].append(line.line)
        files = {path: self.source_file(path) for path in numbers}
        return {
            path: SavedSource({line: file.line(line) for line in numbers[path]}, file.checksums(), _modified_ns(path))
            for path, file in files.items()
            if file is not None
        }


def _with_details(table: Table, paths: PathTimes, inside_libraries: Mapping[CallSite, Sequence[str]]) -> Table:
    """Add the hottest lines of a library to its caller's row, and the main callers to the row of each shared helper.

    ``paths`` must have the same time as the table.
    """
    min_ns = _MIN_CALLER_SHARE * sum(paths.values())

    def details(line: CallSite) -> Sequence[str]:
        callers = main_callers(paths, line, min_ns)[:_MAX_CALLERS]
        return [*inside_libraries.get(line, ()), *(caller_detail(*caller) for caller in callers)]

    rows = zip(table.rows, table.sites, strict=True)
    return table._replace(rows=[row._replace(details=[*row.details, *details(site)]) for row, site in rows])


def _modified_ns(path: str) -> int:
    with suppress(OSError, ValueError):  # a notebook's cell is in no file
        return os.stat(path).st_mtime_ns
    return 0
