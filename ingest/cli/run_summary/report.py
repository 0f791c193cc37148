"""The summary of a program, as lines for a terminal and as an HTML file."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Final

from ingest.cli.run_summary.flame_graphs import flame_graph
from ingest.cli.run_summary.program_costs import ProgramCosts
from ingest.cli.run_summary.tables import SummarySize, summarize
from ingest.insights.line_costs.breakdown import NOT_SAMPLED
from ingest.profiles.exports.page_template import filled_page
from ingest.profiles.stacks.call_sites import CallSite
from ingest.time_units import NS_PER_MS
from phlareweb.agent.delivery.cell_texts import CellTexts
from phlareweb.agent.delivery.profiles import ProcessProfile, Samples, Stack
from phlareweb.agent.delivery.source_files import SourceRequest

_TERMINAL_SIZE: Final = SummarySize(handlers=5, rows=8, rows_of_several=3)
_PAGE_SIZE: Final = SummarySize(handlers=20, rows=20, rows_of_several=10)


class RunReport:
    """Collects a program's profiles, and shows them with the source text on this machine."""

    def __init__(self, start_ns: int, has_page: bool) -> None:
        """``start_ns`` is the Unix time at which the program started. A file that has changed since has no text."""
        self._start_ns, self._program = start_ns, ProgramCosts(has_wall_stacks=has_page)
        self._source = SourceRequest(start_ns, 0, 0)
        self.cells = CellTexts()

    def add(self, profiles: Iterable[ProcessProfile], source: SourceRequest) -> None:
        """Add the profiles of a process."""
        self._program.add(profiles, source.packages)
        self._source = source._replace(loaded_after_ns=self._start_ns)

    def function_at(self, site: CallSite) -> dict[int, str]:
        """Return the text of a line by its number, or nothing if it is not known."""
        file = self.cells.read_source(self._source, site.file)
        return {} if file is None else {site.line: file.line(site.line)}

    def lines(self) -> list[str]:
        """Return the tables as plain text, or nothing if there are no samples. Names are not escaped."""
        tables, notes = summarize(self._program, self, _TERMINAL_SIZE)
        lines = []
        for table in tables:
            lines += [f"phlare: {table.title}", *(line for row in table.rows for line in row.lines())]
        return lines + notes

    def page(self, title: str, cpu: ProcessProfile, now_ns: int) -> str:
        """Return the HTML file, with the tables and the flame graphs. ``cpu`` is the CPU time of all processes."""
        tables, notes = summarize(self._program, self, _PAGE_SIZE)
        graphs = [
            flame_graph(label, unit, stacks, self._source.packages)
            for label, unit, stacks in (
                ("Duration", "nanoseconds", list(self._wall_stacks())),
                ("CPU time", "nanoseconds", _first_values(cpu.samples)),
                ("Peak memory", "bytes", _first_values(self._program.peak.samples)),
            )
            if stacks or label == "CPU time"  # the page needs one graph
        ]
        shown = [
            {
                "title": title,
                "rows": [{**row._asdict(), "share": share} for row, share in zip(rows, shares, strict=True)],
            }
            for title, rows, shares in tables
        ]
        times = {"from": self._start_ns // NS_PER_MS, "until": now_ns // NS_PER_MS}
        return filled_page({"title": title, **times, "tables": shown, "notes": notes, "graphs": graphs})

    def _wall_stacks(self) -> Iterator[tuple[Stack, int]]:
        """Yield the wall time of calls, each below a frame that names its route or task.

        The part of their measured duration that no sample covers has a frame of its own, as in the tables.
        """
        for handler, groups in self._program.samples_by_call().items():
            if handler is not None:
                for group in groups:
                    for stack, wall_ns in _first_values(group.wall_stacks):
                        yield (*stack, (handler.title, "", 0)), wall_ns
        for handler, calls in self._program.calls.items():
            groups = self._program.samples_of(handler)
            sampled_ns = sum(wall_ns for group in groups for _, wall_ns in _first_values(group.wall_stacks))
            if calls.duration_ns > sampled_ns:
                yield (NOT_SAMPLED, (handler.title, "", 0)), calls.duration_ns - sampled_ns


def _first_values(samples: Samples) -> list[tuple[Stack, int]]:
    return [(stack, values[0]) for (stack, _), values in samples.items()]
