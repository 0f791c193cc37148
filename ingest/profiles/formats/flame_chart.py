"""Builds the flame chart of a file: each thread's calls as bars on a time axis."""

from collections.abc import Callable
from dataclasses import dataclass
from typing import Final

import numpy as np

from ingest.profiles.formats.convert import read_text
from ingest.profiles.formats.datadog.threads import LABEL_END, track_pprof
from ingest.profiles.formats.detect import FileFormat, detect
from ingest.profiles.formats.errors import ConversionError, too_large
from ingest.profiles.formats.gecko import convert_gecko
from ingest.profiles.formats.hints import ImportHints
from ingest.profiles.formats.import_file import ImportedFile, check_text, named_format
from ingest.profiles.formats.jfr.threads import track_jfr
from ingest.profiles.formats.perf_script import convert_perf_script
from ingest.profiles.formats.speedscope import convert_speedscope_file
from ingest.profiles.formats.text import utf8_file
from ingest.profiles.formats.tracks import Track, Tracks
from ingest.profiles.formats.v8.chrome_trace import convert_chrome_trace
from ingest.profiles.formats.v8.cpuprofile import convert_cpuprofile
from ingest.profiles.limits import Limits
from ingest.profiles.reasons import Rejection
from ingest.profiles.stacks.columns import I64

#: Maximum number of bars that are returned, and maximum number of candidate bars that are built. The longest bars are
#: returned.
MAX_BARS: Final = 250_000
_MAX_MADE: Final = 16 * MAX_BARS
#: Maximum number of threads that are returned. The busiest threads are chosen.
MAX_THREADS: Final = 200
#: The largest duration that JavaScript represents exactly: 104 days.
_MAX_DURATION_NS: Final = 2**53

#: Readers for the formats that can have sample timestamps.
_READERS: Final[dict[FileFormat, Callable[[bytes, ImportHints, Limits, Tracks], object]]] = {
    FileFormat.SPEEDSCOPE: convert_speedscope_file,
    FileFormat.CPUPROFILE: convert_cpuprofile,
    FileFormat.CHROME_TRACE: convert_chrome_trace,
    FileFormat.GECKO: convert_gecko,
    FileFormat.PERF_SCRIPT: convert_perf_script,
    FileFormat.JFR: lambda data, _hints, limits, tracks: track_jfr(data, limits, tracks),
    FileFormat.PPROF: lambda data, _hints, limits, tracks: track_pprof(data, limits, tracks),
}


@dataclass(frozen=True, slots=True)
class ThreadChart:
    """The calls of one thread."""

    name: str
    busy_ns: int  #: time with a stack
    #: Encoded like flame graph levels, with four numbers per bar: offset from the end of the previous bar, length, self
    #: time and name index. The first level is a single bar that spans the file, with name index 0.
    levels: list[list[int]]


@dataclass(frozen=True, slots=True)
class FlameChart:
    """The threads of a file, busiest first. Empty if the file has no timestamps."""

    names: list[str]
    threads: list[ThreadChart]
    duration_ns: int = 0  #: from the first stack to the end of the last
    has_pauses: bool = True  #: if False, the file records only sample order, and each thread starts at 0
    left_out_threads: int = 0
    left_out_ns: int = 0  #: calls of at most this length are omitted


def may_have_times(file: ImportedFile) -> bool:
    """Return whether the file may have the timestamps for a flame chart. Most pprof files do not."""
    if file.format is FileFormat.PPROF:
        return any(LABEL_END.encode() in profile.pprof for profile in file.profiles)
    return file.format in _READERS


def flame_chart_of_file(data: bytes, limits: Limits, named: str, max_bars: int) -> FlameChart | Rejection:
    """Return the flame chart of a file, or a rejection if it cannot be read.

    ``named`` is the format name, or empty to detect it. Only the ``max_bars`` longest calls are returned.
    """
    tracks = Tracks()
    try:
        plain = utf8_file(read_text(data, limits)).data
        chosen = named_format(named) if named else detect(plain)
        check_text(chosen, plain)
        if (read := _READERS.get(chosen)) is not None:
            read(plain, ImportHints(), limits, tracks)
        return _charts(tracks, max_bars)
    except ConversionError as error:
        return error.rejection


def _charts(tracks: Tracks, max_bars: int) -> FlameChart:
    busy = [
        (sum(end - start for _, start, end in thread.intervals), thread)
        for thread in tracks.threads
        if thread.intervals
    ]
    if not busy:
        return FlameChart([], [])
    origin_ns = min(thread.intervals[0][1] for _, thread in busy)
    duration_ns = max(thread.intervals[-1][2] for _, thread in busy) - origin_ns
    if duration_ns > _MAX_DURATION_NS:
        raise too_large("the times in the file are more than 104 days apart")
    shown = sorted(busy, key=lambda thread: -thread[0])[:MAX_THREADS]
    names: dict[str, int] = {}
    bars: list[I64] = []
    for _, track in shown:
        bars.append(_bars(track, origin_ns, names, _MAX_MADE - sum(map(len, bars))))
    # No call is longer than its caller, so selecting the longest calls also selects their callers.
    lengths = np.sort(np.concatenate([bars_of_thread[:, _LENGTH] for bars_of_thread in bars]))
    left_out_ns = int(lengths[-max_bars - 1]) if len(lengths) > max_bars else 0
    threads = [
        ThreadChart(
            track.name, busy_ns, [[0, duration_ns, duration_ns - busy_ns, 0], *_levels(bars_of_thread, left_out_ns)]
        )
        for (busy_ns, track), bars_of_thread in zip(shown, bars, strict=True)
    ]
    return FlameChart(["total", *names], threads, duration_ns, tracks.has_pauses, len(busy) - len(shown), left_out_ns)


_DEPTH, _START, _LENGTH, _SELF, _NAME = range(5)


def _bars(track: Track, origin_ns: int, names: dict[str, int], capacity: int) -> I64:
    """Return the flame chart bars of one thread as int64[bars, 5].

    If consecutive stacks have callers in common, each common caller gets one continuous bar.
    """
    paths: dict[int, list[int]] = {}
    made: list[int] = []
    open_: list[list[int]] = []  # name, start and self time of each open frame
    now_ns = 0

    def close(depth: int) -> None:
        while len(open_) > depth:
            name, start_ns, self_ns = open_.pop()
            made.extend((len(open_), start_ns - origin_ns, now_ns - start_ns, self_ns, name))
        if len(made) > 5 * capacity:
            raise too_large(f"the file has more than {_MAX_MADE} calls; make a shorter recording")

    for node, start_ns, end_ns in track.intervals:
        if node not in paths:
            paths[node] = [names.setdefault(name, len(names) + 1) for name in track.tree.names(node, track.root)]
        path, shared = paths[node], 0
        if start_ns == now_ns:
            while shared < min(len(path), len(open_)) and open_[shared][0] == path[shared]:
                shared += 1
        close(shared)
        open_ += ([name, start_ns, 0] for name in path[shared:])
        open_[-1][2] += end_ns - start_ns
        now_ns = end_ns
    close(0)
    return np.array(made, np.int64).reshape(-1, 5)


def _levels(bars: I64, left_out_ns: int) -> list[list[int]]:
    """Encode the bars of a flame chart level by level, omitting bars that last ``left_out_ns`` or less."""
    bars = bars[bars[:, _LENGTH] > left_out_ns]
    if not len(bars):
        return []
    bars = bars[np.argsort(bars[:, _DEPTH], kind="stable")]
    levels = np.split(bars, np.flatnonzero(np.diff(bars[:, _DEPTH])) + 1)
    for level in levels:
        level[1:, _START] -= level[:-1, _START] + level[:-1, _LENGTH]
    return [level[:, _START:].ravel().tolist() for level in levels]
