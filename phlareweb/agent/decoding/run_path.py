"""Divides the duration of a script's run among the stacks on its critical path.

The run is the call of the main thread. Samples count as they are, so time without a sample on the path has no stack.
Only where a cycle has sampled a part of many tasks, that cycle's time is divided among its samples.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterable

from phlareweb.agent.decoding.estimator import divide
from phlareweb.agent.decoding.events import HAS_BUSY_THREAD, NO_SAMPLE, TASK, WAITS_FOR_TASKS, PathStep, SamplerEvent
from phlareweb.agent.decoding.paths import PathKey, PathTree
from phlareweb.agent.decoding.wall_time import most_specific
from phlareweb.agent.delivery.profiles import Samples, Stack
from phlareweb.agent.delivery.truncation import fitting
from phlareweb.agent.schemas import CHILD_TASK, NO_PYTHON_FRAME
from phlareweb.agent.waits import OWN_WAIT, wait_rank

#: Among many tasks, each is sampled only in some cycles, and its trail refers to an old sample meanwhile.
_RETAINED_SAMPLES = 4096
_MAX_GUESSED_STACKS = 1000
#: Fewer thinned samples on the path say less about it than the guess does.
_MIN_THINNED_SAMPLES = 10
#: More than the longest pause of the task sampler. An older sample is from an earlier event loop.
_MAX_TASK_SAMPLE_AGE_NS = 4 * 10**9
#: The groups of samples. A *thinned* one is from a cycle that has sampled only some of the tasks.
_COMPLETE, _THINNED = range(2)


class RunPath:
    """The samples outside calls that the main thread may have waited for."""

    def __init__(self) -> None:
        self._tree = PathTree(_RETAINED_SAMPLES)
        self._last = NO_SAMPLE  #: the end of the path. For a killed process, that is the main thread's last sample.
        self._is_in_loop = False  #: whether that sample is of an event loop that waits for its tasks
        self._suspended: list[PathStep] = []  #: the tasks of the latest cycle
        self._suspended_at_ns = 0  #: the value of `_elapsed_ns` at that cycle
        self._elapsed_ns = 0
        #: The thinned samples that are likely to be on the path. By chance, none may be certain to be on it.
        #: Their sum is the time of the thinned cycles that the main task's own samples do not explain.
        self._guessed: Counter[Stack] = Counter()

    def add(self, steps: Iterable[PathStep], end: int | None, ended_threads: Iterable[int]) -> None:
        """Add the samples of an interval. ``end`` is the last sample of the path, if the run has ended in it."""
        thinned: defaultdict[int, list[SamplerEvent]] = defaultdict(list)
        explained = set()  # the cycles in which the main task waits for no other
        for step in steps:
            sample = step.sample
            group = _THINNED if sample.kind == TASK and sample.weight > 1 else _COMPLETE
            if group == _THINNED and not sample.detail & HAS_BUSY_THREAD:
                thinned[sample.reference].append(sample)
            elif sample.kind == TASK and wait_rank(sample.stack, bool(sample.detail & WAITS_FOR_TASKS)) == OWN_WAIT:
                explained.add(sample.reference)
            if step.is_main_thread:
                self._last = step.number
                self._elapsed_ns += sample.value
                self._is_in_loop = step.is_between_callbacks
            elif sample.kind == TASK:
                if self._suspended and self._suspended[0].sample.reference != sample.reference:
                    self._suspended = []
                self._suspended.append(step)
                self._suspended_at_ns = self._elapsed_ns
            key = PathKey(sample.stack or (NO_PYTHON_FRAME,), group=group)
            blocker_key = None if step.blocker is None else PathKey(step.blocker.stack, group=group)
            self._tree.add(step, key, [sample.value, 1], blocker_key)
        for chosen in (most_specific(samples) for cycle, samples in thinned.items() if cycle not in explained):
            for sample in chosen:
                stack = fitting(sample.stack, self._guessed, _MAX_GUESSED_STACKS)
                self._guessed[stack] += sample.value // sample.weight // len(chosen)
        if end is not None:
            self._last, self._is_in_loop = end, False
        self._tree.end_threads(ended_threads)
        self._tree.compact()

    def samples(self) -> Samples:
        """Return the samples of ``schemas.RUN_PATH``."""
        groups: defaultdict[int, Counter[Stack]] = defaultdict(Counter)
        counts: Counter[int] = Counter()
        for key, (wall_ns, count) in self._tree.path_to(self._path_end()).samples.items():
            groups[key.group][key.stack] += wall_ns
            counts[key.group] += count
        times = groups[_COMPLETE]
        thinned = +(groups[_THINNED] if counts[_THINNED] >= _MIN_THINNED_SAMPLES else self._guessed)
        if thinned and (thinned_ns := min(self._guessed.total(), self._elapsed_ns - times.total())) > 0:
            times.update(dict(zip(thinned, divide(thinned_ns, list(thinned.values())), strict=True)))
        return {(stack, ()): [wall_ns] for stack, wall_ns in (+times).items()}

    def _path_end(self) -> int:
        """A process that was killed in its event loop was waiting for a task, unless that loop had none."""
        has_tasks = self._suspended and self._elapsed_ns - self._suspended_at_ns < _MAX_TASK_SAMPLE_AGE_NS
        return _awaited_task(self._suspended).number if self._is_in_loop and has_tasks else self._last


def _awaited_task(suspended: list[PathStep]) -> PathStep:
    """Guess the task that the main task waits for, or that is the main task. Nothing has woken it, so no path says."""
    main = next((step for step in suspended if CHILD_TASK not in step.sample.stack), suspended[0])

    def rank(step: PathStep) -> tuple[int, bool, bool]:
        stack = step.sample.stack
        # A background task was usually started by an earlier line than the one at which the main task waits.
        is_started_there = not set(stack).isdisjoint(main.sample.stack)
        return wait_rank(stack, bool(step.sample.detail & WAITS_FOR_TASKS)), step is main, is_started_there

    return max(suspended, key=rank)
