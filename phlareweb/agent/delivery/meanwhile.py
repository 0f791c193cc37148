"""Finds what the rest of a program did during the waits of a run whose cause could not be followed.

The waiting line keeps its time, because running at the same time does not prove a cause. A line's figure is the part
of the wait in which at least one other thread, task or process was on it, so the figures do not add up.

What ran during an unfollowed wait is listed below it, and gets none of its time. Dividing the wait among other threads
would blame a heartbeat for a slow subprocess. Subprocesses are found in ``/proc``, which needs no hook in the program.
"""

from __future__ import annotations

import re
from collections import Counter, defaultdict
from collections.abc import Mapping
from functools import lru_cache
from itertools import takewhile

from phlareweb.agent.delivery.packages import installed_package
from phlareweb.agent.delivery.process_waits import CHILD_START
from phlareweb.agent.delivery.profiles import Stack
from phlareweb.agent.delivery.timeline import OPEN_SLOTS, SLOT_NS, Activity, SlotLabels, Strand
from phlareweb.agent.schemas import CHILD_TASK, MEANWHILE_FILE, WORKER_THREAD
from phlareweb.agent.stacks import cut

#: The lines of one slot that count, and those that are reported for one wait.
_MAX_LINES = 8
_MAX_PAIRS = 10_000
#: A wait that keeps less of its time on the run's path was followed to its cause.
_MIN_UNFOLLOWED_SHARE = 0.5
#: Python's own files and the profiler's. cloudpickle gives ``<dynamic-code>`` to the functions of a script.
_RUNTIME_FILE = re.compile(r"^$|^<(?!dynamic-code>)|/python\d[\d.]*t?/|/phlareweb/agent/")


class _Slot:
    def __init__(self) -> None:
        #: Of the first process, by stack and by whether that is of the main thread or of its main task.
        self.waits: Counter[tuple[Stack, bool]] = Counter()
        self.in_process: Counter[str] = Counter()  #: by line, the time of its other threads and its tasks
        self.in_children: Counter[str] = Counter()
        self.lines: dict[Stack, str] = {}  #: of the stacks in ``in_process``


class Meanwhile:
    """Matches the waits of a run's first process with the lines that its other strands were on.

    The wait of a child task or of a pool's job is matched only with other processes. Its siblings are no likely cause.
    """

    def __init__(self) -> None:
        self._slots: defaultdict[int, _Slot] = defaultdict(_Slot)
        self._waited: Counter[Stack] = Counter()  #: the time of each stack in ``_lines``
        self._lines: defaultdict[Stack, Counter[str]] = defaultdict(Counter)  #: by waiting stack
        self._pairs = 0

    def add(
        self, labels: SlotLabels, stack: Stack, wall_ns: int, is_first_process: bool, packages: tuple[str, ...]
    ) -> None:
        """Add a sample of the timeline. ``packages`` are the installed packages that count as application code."""
        slot, is_main_thread = self._slot(labels.slot), is_first_process and labels.strand is Strand.MAIN_THREAD
        if is_first_process and labels.activity is not Activity.RUNS:
            slot.waits[stack, is_main_thread or (labels.strand is Strand.TASK and CHILD_TASK not in stack)] += wall_ns
        is_idle = labels.activity is Activity.WAITS_FOR_LOCK
        if not (is_main_thread or is_idle) and (line := _line_name(stack, labels.activity is Activity.RUNS, packages)):
            (slot.in_process if is_first_process else slot.in_children)[line] += wall_ns
            if is_first_process:
                slot.lines[stack] = line

    def add_subprocess(self, slot: int, executable: str, wall_ns: int) -> None:
        """Add time in which a process ran that is not profiled."""
        self._slot(slot).in_children[f"subprocess {executable}"] += wall_ns

    def stacks(self, path: Mapping[Stack, int]) -> Counter[Stack]:
        """Return the waits on a run's path, each with the lines that ran meanwhile as its leaves."""
        self._match(until=max(self._slots, default=0) + 1)
        found: Counter[Stack] = Counter()
        for wait, lines in self._lines.items():
            if (path_ns := path.get(wait, 0)) >= _MIN_UNFOLLOWED_SHARE * self._waited[wait]:
                for line, wall_ns in lines.most_common(_MAX_LINES):
                    found[cut(((line, MEANWHILE_FILE, 0), *wait))] += min(wall_ns, path_ns)
        return +found

    def _slot(self, number: int) -> _Slot:
        if len(self._slots) > 2 * OPEN_SLOTS:
            self._match(until=max(self._slots) - OPEN_SLOTS)
        return self._slots[number]

    def _match(self, until: int) -> None:
        for number in [number for number in self._slots if number < until]:
            slot = self._slots.pop(number)
            of_others = slot.in_children.most_common(_MAX_LINES)
            of_main = (slot.in_children + slot.in_process).most_common(_MAX_LINES)
            for (wait, is_main), total_ns in slot.waits.items():
                wait_ns = min(total_ns, SLOT_NS)  # many tasks may have the same stack
                for line, line_ns in of_main if is_main else of_others:
                    if not is_main or line != slot.lines.get(wait):  # a main task is one of the tasks
                        self._add_pair(wait, line, min(wait_ns, line_ns))
                if wait in self._lines:
                    self._waited[wait] += wait_ns

    def _add_pair(self, wait: Stack, line: str, wall_ns: int) -> None:
        is_new = line not in self._lines.get(wait, ())
        if not is_new or self._pairs < _MAX_PAIRS:
            self._pairs += is_new
            self._lines[wait][line] += wall_ns


@lru_cache(maxsize=1024)
def _line_name(stack: Stack, is_running: bool, packages: tuple[str, ...]) -> str:
    """Return the innermost line of application code, or else the library that is working.

    A library's own thread that waits has no name: most are idle. Nor do the frames count that a worker has from the
    code that started it.
    """
    frames = list(takewhile(lambda frame: frame != WORKER_THREAD and frame[0] != CHILD_START, stack))
    for function, file, line in frames:
        package = installed_package(file)
        if package in packages if package else not _RUNTIME_FILE.search(file):
            enclosing = function.partition(".<locals>.<")[0]  # of a comprehension or a lambda
            return f"{enclosing} ({file.rpartition('/')[2]}:{line})"
    library = next(filter(None, (installed_package(file) for _, file, _ in frames)), "")
    return f"library {library}" if library and is_running else ""
