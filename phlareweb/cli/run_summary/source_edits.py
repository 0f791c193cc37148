"""Finds the lines that were edited between two runs, and pairs the lines that have moved."""

from __future__ import annotations

import os
from collections import Counter, defaultdict
from difflib import SequenceMatcher
from enum import IntEnum
from typing import Final

from phlareweb.agent.delivery.source_files import CHECKSUM_BYTES
from phlareweb.cli.run_summary.line_paths import LinePaths, inclusive_times
from phlareweb.cli.run_summary.saved_run import SavedRun, SavedSource
from phlareweb.common.line_costs.costs import CostKind, StackCost
from phlareweb.common.line_costs.rows import NAMED_ROWS, LineCosts, paired_lines
from phlareweb.common.profiles.call_sites import CallSite
from phlareweb.common.text.service_lines import file_name

#: An edit may explain a line that is at most this far away, as when a check of a cache above it was removed.
_NEAR_LINES: Final = 8


class Edit(IntEnum):
    """How much the source text says that a line is the cause of a change."""

    NONE = 0
    IN_FILE = 1
    NEARBY = 2
    ON_LINE = 3


class SourceEdits:
    """The differences between the files of a run and those of another run."""

    def __init__(self, run: SavedRun, other: SavedRun) -> None:
        self._run, self._other = run, other
        is_same_checkout = not run.sources.keys().isdisjoint(other.sources)
        self._folder, self._other_folder = ("" if is_same_checkout else _common_folder(side) for side in (run, other))
        self._ranges: dict[str, list[range]] = {}

    def at(self, line: CallSite) -> Edit:
        """Return how close a line of the first run is to an edit."""
        if (source := self._run.sources.get(line.file)) is None:
            return Edit.NONE
        if (other := self._counterpart(line.file)) is None:  # the other run has no sample in the file
            return Edit.IN_FILE if self._other.start_ns < source.modified_ns <= self._run.start_ns else Edit.NONE
        if line.file not in self._ranges:
            self._ranges[line.file] = _edited_lines(source.checksums, other.checksums)
        ranges = self._ranges[line.file]
        if any(line.line in edited for edited in ranges):
            return Edit.ON_LINE
        if any(edited.start - _NEAR_LINES <= line.line < edited.stop + _NEAR_LINES for edited in ranges):
            return Edit.NEARBY
        return Edit.IN_FILE if ranges else Edit.NONE

    def _counterpart(self, path: str) -> SavedSource | None:
        """Return the same file of the other run. Its checkout may be in another folder."""
        return self._other.sources.get(self._other_folder + path.removeprefix(self._folder))


def moved_lines(
    run: SavedRun, paths: LinePaths, baseline: SavedRun, baseline_paths: LinePaths
) -> dict[CallSite, CallSite]:
    """Return, for each line of the baseline that ``run`` also has, that line of ``run``."""
    rows = paired_lines(_line_costs(run, paths), _line_costs(baseline, baseline_paths))
    return {row.before.site: row.now.site for row in rows if row.now.costs and row.before.costs}


def place_of(site: CallSite) -> str:
    """Word a line, a function without a line number, or a remainder."""
    if site in NAMED_ROWS:
        return NAMED_ROWS[site][0]
    return f"{site.function} ({file_name(site.file)}:{site.line})" if site.line else site.qualified_name


def text_of(run: SavedRun, line: CallSite) -> str:
    """Return the source text of a sampled line, or an empty string."""
    source = run.sources.get(line.file)
    text = "" if source is None else source.texts.get(line.line, "")
    return (text or run.library_texts.get((line.file, line.line), "")).strip()


class _SampledTexts:
    """The ``SourceTexts`` of a saved run."""

    def __init__(self) -> None:
        self.functions: defaultdict[tuple[str, str], dict[int, str]] = defaultdict(dict)

    def function_at(self, site: CallSite) -> dict[int, str]:
        return self.functions[site.function, site.file]


def _line_costs(run: SavedRun, paths: LinePaths) -> list[LineCosts]:
    """Return all lines with their inclusive times, largest first."""
    totals, texts = inclusive_times(Counter(paths.cpu) + Counter(paths.duration)), _SampledTexts()
    for line in totals:
        texts.functions[line.function, line.file][line.line] = text_of(run, line)
    ranked = sorted(totals.items(), key=lambda item: (-item[1], item[0]))
    return [LineCosts(line, [StackCost(line, line, CostKind.OTHER, time_ns)], texts) for line, time_ns in ranked]


def _common_folder(run: SavedRun) -> str:
    folders = [os.path.dirname(path) for path in run.sources if os.path.isabs(path)]
    return os.path.commonpath(folders) if folders else ""


def _edited_lines(checksums: bytes, other: bytes) -> list[range]:
    """Return the numbers of the lines that the other version lacks. An empty range marks a deletion."""
    if checksums == other:
        return []
    lines, other_lines = (
        [content[at : at + CHECKSUM_BYTES] for at in range(0, len(content), CHECKSUM_BYTES)]
        for content in (checksums, other)
    )
    opcodes = SequenceMatcher(None, lines, other_lines).get_opcodes()
    return [range(start + 1, stop + 1) for tag, start, stop, _, _ in opcodes if tag != "equal"]
