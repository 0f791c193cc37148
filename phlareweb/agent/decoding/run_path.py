"""Divides the duration of a script's run among the stacks on its critical path.

The run is the call of the main thread. Its threads are sampled densely, so their samples count as they are. The fewer
samples of its tasks share the rest of the main thread's time.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterable

from phlareweb.agent.decoding.estimator import divide
from phlareweb.agent.decoding.events import HAS_BUSY_THREAD, NO_SAMPLE, TASK, PathStep, SamplerEvent
from phlareweb.agent.decoding.paths import PathKey, PathTree
from phlareweb.agent.decoding.wall_time import most_specific
from phlareweb.agent.delivery.profiles import Samples, Stack
from phlareweb.agent.schemas import NO_PYTHON_FRAME, TRUNCATED

#: Among many tasks, each is sampled only in some cycles, and its trail refers to an old sample meanwhile.
_RETAINED_SAMPLES = 4096
_MAX_GUESSED_STACKS = 1000
#: The groups of samples. A *thinned* one is from a cycle that has sampled only some of the tasks.
_OF_THREAD, _OF_TASK, _THINNED = range(3)


class RunPath:
    """The samples outside calls that the main thread may have waited for."""

    def __init__(self) -> None:
        self._tree = PathTree(_RETAINED_SAMPLES)
        self._last = NO_SAMPLE  #: the end of the path. For a killed process, that is the main thread's last sample.
        self._elapsed_ns = 0
        #: The thinned samples that are likely to be on the path. By chance, none may be certain to be on it.
        self._guessed: Counter[Stack] = Counter()

    def add(self, steps: Iterable[PathStep], end: int | None, ended_threads: Iterable[int]) -> None:
        """Add the samples of an interval. ``end`` is the last sample of the path, if the run has ended in it."""
        thinned: defaultdict[int, list[SamplerEvent]] = defaultdict(list)
        for step in steps:
            sample, group = step.sample, _OF_THREAD
            if sample.kind == TASK:
                group = _THINNED if sample.weight > 1 else _OF_TASK
            if group == _THINNED and not sample.detail & HAS_BUSY_THREAD:
                thinned[sample.reference].append(sample)
            if step.is_main_thread:
                self._last = step.number
                self._elapsed_ns += sample.value
            key = PathKey(sample.stack or (NO_PYTHON_FRAME,), group=group)
            blocker_key = None if step.blocker is None else PathKey(step.blocker.stack, group=group)
            self._tree.add(step, key, [sample.value], blocker_key)
        for chosen in map(most_specific, thinned.values()):
            for sample in chosen:
                has_room = sample.stack in self._guessed or len(self._guessed) < _MAX_GUESSED_STACKS
                self._guessed[sample.stack if has_room else (TRUNCATED,)] += (
                    sample.value // sample.weight // len(chosen)
                )
        if end is not None:
            self._last = end
        self._tree.end_threads(ended_threads)
        self._tree.compact()

    def samples(self) -> Samples:
        """Return the samples of ``schemas.RUN_PATH``."""
        groups: defaultdict[int, Counter[Stack]] = defaultdict(Counter)
        path = self._tree.path_to(self._last)
        for key, (wall_ns,) in path.samples.items():
            groups[key.group][key.stack] += wall_ns
        certain, estimated = groups[_OF_THREAD], groups[_OF_TASK]
        if thinned := +groups[_THINNED] or +self._guessed:
            certain, estimated = certain + estimated, thinned
        elif not path.has_known_start:  # the rest is not the time of these tasks
            certain, estimated = certain + estimated, Counter()
        if (estimated := +estimated) and (rest_ns := self._elapsed_ns - certain.total()) > 0:
            certain.update(dict(zip(estimated, divide(rest_ns, list(estimated.values())), strict=True)))
        return {(stack, ()): [wall_ns] for stack, wall_ns in (+certain).items()}
