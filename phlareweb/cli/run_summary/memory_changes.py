"""Compares the peak memory of two runs."""

from __future__ import annotations

from collections import Counter
from typing import Final, NamedTuple

from phlareweb.cli.run_summary.line_paths import LinePaths, line_paths, self_times
from phlareweb.cli.run_summary.saved_run import SavedRun
from phlareweb.cli.run_summary.source_edits import moved_lines
from phlareweb.cli.run_summary.stack_times import StackTime
from phlareweb.common.profiles.call_sites import CallSite

_MAX_LINES: Final = 3
#: The smallest change, as a factor and in bytes. Sampling, allocators and caches cause less.
_MIN_FACTOR, _MIN_BYTES = 1.5, 8 << 20
#: The kernel's figure also has the pages of files and of libraries, which depend on the machine's cache.
_MIN_RESIDENT_BYTES: Final = 16 << 20


class MemoryLine(NamedTuple):
    """An innermost line whose memory at the peak has clearly changed."""

    site: CallSite
    is_in_baseline: bool  #: the newer run lacks it
    size_bytes: int
    baseline_bytes: int


class MemoryComparison(NamedTuple):
    """The peaks of the largest process of each run."""

    peak_bytes: int
    baseline_bytes: int
    has_lines: bool  #: both runs had ``--memory``. Otherwise the peaks are of resident memory.
    lines: list[MemoryLine]

    @property
    def has_changed(self) -> bool:
        """Whether the peak or a line differs by more than noise."""
        least_bytes = _MIN_BYTES if self.has_lines else _MIN_RESIDENT_BYTES
        return bool(self.lines) or _differ(self.peak_bytes, self.baseline_bytes, least_bytes)


def compare_memory(run: SavedRun, baseline: SavedRun) -> MemoryComparison | None:
    """Compare the most detailed figure that both runs have. Return None if they have none in common."""
    if run.peak_memory and baseline.peak_memory:
        peak, old_peak = (sum(size for _, size in side.peak_memory) for side in (run, baseline))
        return MemoryComparison(peak, old_peak, True, _changed_lines(run, baseline))
    if run.peak_resident_bytes and baseline.peak_resident_bytes:
        return MemoryComparison(run.peak_resident_bytes, baseline.peak_resident_bytes, False, [])
    return None


def memory_paths(run: SavedRun) -> LinePaths:
    """Return the bytes at the peak by their lines, in the column of the duration."""
    return line_paths((StackTime(stack, size, 0, 0) for stack, size in run.peak_memory), run.own_code)


def _changed_lines(run: SavedRun, baseline: SavedRun) -> list[MemoryLine]:
    paths, old_paths = memory_paths(run), memory_paths(baseline)
    moved = moved_lines(run, paths, baseline, old_paths)
    sizes, old_sizes = Counter[tuple[CallSite, bool]](), Counter[tuple[CallSite, bool]]()
    for line, size in self_times(paths.duration).items():
        sizes[line, False] += size
    for line, size in self_times(old_paths.duration).items():
        old_sizes[moved.get(line, line), line not in moved] += size
    # Memory without a line is the rest of the kernel's figure, and is judged with the total.
    lines = [MemoryLine(*key, sizes[key], old_sizes[key]) for key in sorted(sizes | old_sizes) if key[0].file]
    changed = [line for line in lines if _differ(line.size_bytes, line.baseline_bytes, _MIN_BYTES)]
    return sorted(changed, key=lambda line: -abs(line.size_bytes - line.baseline_bytes))[:_MAX_LINES]


def _differ(first: int, second: int, least_bytes: int) -> bool:
    smaller, larger = sorted((first, second))
    return larger >= max(_MIN_FACTOR * smaller, smaller + least_bytes)
