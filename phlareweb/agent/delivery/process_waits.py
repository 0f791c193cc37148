"""Continues a run's waits for ``multiprocessing`` in the stacks of the worker processes.

No wake-up can be followed from one process to another. A wait for workers is therefore divided among the jobs that the
workers were running at the same time. What remains, such as the start of a worker, stays on the line that waits.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from enum import Enum
from functools import lru_cache
from itertools import takewhile
from typing import NamedTuple

from phlareweb.agent.decoding.estimator import divide
from phlareweb.agent.delivery.profiles import Stack
from phlareweb.agent.delivery.timeline import OPEN_SLOTS
from phlareweb.agent.schemas import WORKER_PROCESS
from phlareweb.agent.stacks import cut

#: The function in which a child of ``multiprocessing`` begins. A fork has its parent's frames below that one.
CHILD_START = "BaseProcess._bootstrap"
_MAX_PAIRS = 10_000
_POOL_FILES = ("/multiprocessing/pool.py", "/concurrent/futures/_base.py", "/concurrent/futures/process.py")
_PROCESS_FILES = ("/multiprocessing/process.py", "/multiprocessing/queues.py", "/multiprocessing/connection.py")
#: A worker that is in one of these waits for its next job, or for another process.
_IDLE_FILES = (*_PROCESS_FILES[1:], "/multiprocessing/synchronize.py", "/multiprocessing/managers.py")
_STANDARD_FOLDERS = ("/multiprocessing/", "/concurrent/futures/")
_BLOCKING_FILES = ("/threading.py", "/selectors.py")


class _Workers(Enum):
    """A wait for a pool is not divided among other children, such as one that sends heartbeats, nor the reverse."""

    POOL = 1
    PROCESSES = 2


class _Role(NamedTuple):
    workers: _Workers
    stack: Stack  #: of a job, only the frames inside the worker's loop


class ProcessWaits:
    """Matches the waits of a run's first process with the jobs of its other processes."""

    def __init__(self) -> None:
        self._waits: defaultdict[int, Counter[_Role]] = defaultdict(Counter)  #: by slot
        self._jobs: defaultdict[int, Counter[_Role]] = defaultdict(Counter)
        #: For each waiting stack, its time by the job's stack. The empty stack has the time in which no job ran.
        self._matched: defaultdict[Stack, Counter[Stack]] = defaultdict(Counter)
        self._pairs = 0

    def add(self, slot: int, stack: Stack, wall_ns: int, is_first_process: bool) -> None:
        """Add a main thread's time in one slot."""
        if role := _as_waiter(stack) if is_first_process else _as_job(stack):
            (self._waits if is_first_process else self._jobs)[slot][role] += wall_ns
        if len(self._waits) + len(self._jobs) > 4 * OPEN_SLOTS:
            self._match(until=max((*self._waits, *self._jobs)) - OPEN_SLOTS)

    def divided(self, path: Counter[Stack]) -> Counter[Stack]:
        """Return a run's path with its waits for workers continued in their jobs."""
        self._match(until=max(self._waits, default=0) + 1)
        divided: Counter[Stack] = Counter()
        for stack, wall_ns in path.items():
            jobs = +self._matched.get(stack, Counter()) or {(): 1}
            for job, part_ns in zip(jobs, divide(wall_ns, list(jobs.values())), strict=True):
                divided[cut((*job, WORKER_PROCESS, *stack)) if job else stack] += part_ns
        return +divided

    def _match(self, until: int) -> None:
        for slot in [slot for slot in {*self._waits, *self._jobs} if slot < until]:
            running = self._jobs.pop(slot, Counter())
            for wait, wait_ns in self._waits.pop(slot, {}).items():
                jobs = {job.stack: job_ns for job, job_ns in running.items() if job.workers is wait.workers and job_ns}
                explained_ns = min(wait_ns, sum(jobs.values()))
                matched = self._matched[wait.stack]
                matched[()] += wait_ns - explained_ns
                for job, part_ns in zip(jobs, divide(explained_ns, list(jobs.values())) if jobs else (), strict=True):
                    self._pairs += job not in matched
                    matched[job if job in matched or self._pairs <= _MAX_PAIRS else ()] += part_ns


def _is_standard(file: str) -> bool:
    return file.endswith(_BLOCKING_FILES) or any(folder in file for folder in _STANDARD_FOLDERS)


@lru_cache(maxsize=1024)
def _as_waiter(stack: Stack) -> _Role | None:
    """A wait for a thread pool's future looks the same, but the run's path leads through that job instead."""
    innermost = list(takewhile(_is_standard, (file for _, file, _ in stack)))
    if any(file.endswith(_POOL_FILES) for file in innermost):
        return _Role(_Workers.POOL, stack)
    return _Role(_Workers.PROCESSES, stack) if any(file.endswith(_PROCESS_FILES) for file in innermost) else None


@lru_cache(maxsize=1024)
def _as_job(stack: Stack) -> _Role | None:
    names = [name for name, _, _ in stack]
    if CHILD_START not in names:
        return None
    own = stack[: names.index(CHILD_START)]
    if any(file.endswith(_IDLE_FILES) for _, file, _ in own) or all(_is_standard(file) for _, file, _ in own):
        return None
    is_in_pool = any(file.endswith(_POOL_FILES) for _, file, _ in own[-2:])
    return _Role(_Workers.POOL if is_in_pool else _Workers.PROCESSES, own)
