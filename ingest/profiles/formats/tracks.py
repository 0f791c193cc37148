"""Per-thread timelines of stacks, which converters optionally record for flame charts."""

from collections.abc import Iterable, Sequence
from itertools import pairwise
from statistics import median_low
from typing import Final

from ingest.profiles.formats.errors import too_large
from ingest.profiles.formats.stack_tree import StackTree

#: Maximum number of intervals (stack changes) per file; each takes about 150 bytes.
MAX_INTERVALS: Final = 1_000_000


class Tracks:
    """The timelines of all threads of a file."""

    def __init__(self) -> None:
        self.threads: list[Track] = []
        self.has_pauses = True  #: the file has sample timestamps, not only their order
        self._intervals = 0

    def track(self, name: str, tree: StackTree, root: int) -> Track:
        """Add a track whose stacks are the nodes of ``tree`` below ``root``."""
        self.threads.append(Track(self, name, tree, root))
        return self.threads[-1]

    def count_interval(self) -> None:
        """Count one more interval. Raises ConversionError above the limit."""
        self._intervals += 1
        if self._intervals > MAX_INTERVALS:
            raise too_large(f"stacks change more than {MAX_INTERVALS} times in the file; make a shorter recording")


class Track:
    """The timeline of one thread: sorted, non-overlapping intervals, each with one stack."""

    def __init__(self, tracks: Tracks, name: str, tree: StackTree, root: int) -> None:
        self._tracks = tracks
        self.name, self.tree, self.root = name, tree, root
        self.intervals: list[tuple[int, int, int]] = []  #: node, start and end in nanoseconds

    def add(self, node: int, start_ns: int, end_ns: int) -> None:
        """Append an interval, clipping any part that overlaps earlier intervals."""
        if self.intervals:
            last_node, last_start_ns, last_end_ns = self.intervals[-1]
            start_ns = max(start_ns, last_end_ns)
            if node == last_node and start_ns == last_end_ns < end_ns:
                self.intervals[-1] = (node, last_start_ns, end_ns)
                return
        if start_ns < end_ns and node != self.root:
            self._tracks.count_interval()
            self.intervals.append((node, start_ns, end_ns))

    def add_samples(self, samples: Iterable[tuple[int, int, int]], interval_ns: int) -> None:
        """Add samples given as (time, node, duration).

        Timers are imprecise, so each sample is extended until the next sample starts. A gap of more than
        ``interval_ns`` counts as a pause.
        """
        in_order = sorted(samples)
        for at, (time_ns, node, length_ns) in enumerate(in_order, 1):
            end_ns = time_ns + length_ns
            if at < len(in_order) and in_order[at][0] <= end_ns + interval_ns:
                end_ns = in_order[at][0]
            self.add(node, time_ns, end_ns)


def add_timed_samples(threads: Sequence[tuple[Track, Sequence[tuple[int, int]]]]) -> None:
    """Add samples whose sampling interval is unknown. Samples are (time, node) pairs and must all be of the same kind.

    The median gap between the samples is used as the interval.
    """
    times = (sorted({time_ns for time_ns, _ in samples}) for _, samples in threads)
    gaps = [after - before for of_thread in times for before, after in pairwise(of_thread)]
    if not gaps:
        return
    interval_ns = median_low(gaps)
    for track, samples in threads:
        track.add_samples(((time_ns, node, interval_ns) for time_ns, node in samples), interval_ns)
