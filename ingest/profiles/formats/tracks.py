"""The stacks of each thread in the order of time, which readers of files note beside the sums when asked to."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from itertools import pairwise
from statistics import median_low
from typing import Final

from ingest.profiles.formats.errors import too_large
from ingest.profiles.formats.stack_tree import StackTree

#: Most changes of a stack in one file; each takes about 150 bytes.
MAX_STRETCHES: Final = 1_000_000


class Tracks:
    """The threads of a file."""

    def __init__(self) -> None:
        self.threads: list[Track] = []
        self.has_pauses = True  #: the file says when samples were taken, and not only in which order
        self._stretches = 0

    def track(self, name: str, tree: StackTree, root: int) -> Track:
        """Begin a thread whose stacks are the nodes of ``tree`` below ``root``."""
        self.threads.append(Track(self, name, tree, root))
        return self.threads[-1]

    def count_stretch(self) -> None:
        """Count one more stretch; raises ConversionError above the limit."""
        self._stretches += 1
        if self._stretches > MAX_STRETCHES:
            raise too_large(f"stacks change more than {MAX_STRETCHES} times in the file; record a shorter time")


class Track:
    """One thread: stretches of time in which it has one stack. They ascend and do not overlap."""

    def __init__(self, tracks: Tracks, name: str, tree: StackTree, root: int) -> None:
        self._tracks = tracks
        self.name, self.tree, self.root = name, tree, root
        self.stretches: list[tuple[int, int, int]] = []  #: node, start and end in nanoseconds

    def add(self, node: int, start_ns: int, end_ns: int) -> None:
        """Add a stretch; what it has in common with those before is theirs."""
        if self.stretches:
            last_node, last_start_ns, last_end_ns = self.stretches[-1]
            start_ns = max(start_ns, last_end_ns)
            if node == last_node and start_ns == last_end_ns < end_ns:
                self.stretches[-1] = (node, last_start_ns, end_ns)
                return
        if start_ns < end_ns and node != self.root:
            self._tracks.count_stretch()
            self.stretches.append((node, start_ns, end_ns))

    def add_samples(self, samples: Iterable[tuple[int, int, int]], interval_ns: int) -> None:
        """Add samples: time, node, and for how long it stands. Timers are not exact, so one lasts until the next unless
        more than an interval would be left between them: then the thread paused.
        """
        in_order = sorted(samples)
        for at, (time_ns, node, length_ns) in enumerate(in_order, 1):
            end_ns = time_ns + length_ns
            if at < len(in_order) and in_order[at][0] <= end_ns + interval_ns:
                end_ns = in_order[at][0]
            self.add(node, time_ns, end_ns)


def add_moments(threads: Sequence[tuple[Track, Sequence[tuple[int, int]]]]) -> None:
    """Add samples of one kind, time and node each, of which no interval is known: it is their median distance."""
    times = (sorted({time_ns for time_ns, _ in samples}) for _, samples in threads)
    gaps = [after - one for of_thread in times for one, after in pairwise(of_thread)]
    if not gaps:
        return
    interval_ns = median_low(gaps)
    for track, samples in threads:
        track.add_samples(((time_ns, node, interval_ns) for time_ns, node in samples), interval_ns)
