"""Reconstructs the critical path of a call from the links between its wall samples, see ``native/paths.c``.

A task that waits only in library code, such as the reader of a connection pool, has a stack that shows only the line
that connected. So it does not take the waits of the requests that it wakes. The exception is a task that ends by waking
a caller who has waited for nothing else since that task began. A list of such libraries would miss the next one.
"""

from __future__ import annotations

from collections import Counter, deque
from collections.abc import Iterable, Iterator
from typing import NamedTuple

from phlareweb.agent.decoding.events import NO_SAMPLE, TASK, PathStep
from phlareweb.agent.delivery.profiles import LabelPairs, Stack
from phlareweb.agent.delivery.truncation import StackDetail, reduced, shortened

#: A path with more stacks loses the callers of the smaller ones.
_MAX_STACKS = 10_000
#: A trail refers to a sample of the last cycle or two, because every strand is sampled in every cycle.
_RETAINED_CYCLES = 3
#: Threads are sampled more often than tasks, and a task that a thread has woken refers to that thread's sample.
_THREAD_CYCLES_PER_TASK_CYCLE = 20
#: A timer or socket that becomes ready during one iteration of an event loop wakes its task during the next.
_ITERATIONS_UNTIL_WAKE_UP = 2


class PathKey(NamedTuple):
    """What samples on a path are summed by."""

    stack: Stack
    labels: LabelPairs = ()
    state: Stack = ()  #: its stack in ``schemas.THREAD_STATES``
    group: int = 0  #: samples that the path's owner scales together


#: The wall time, the number of samples, and the wall time within this one call, which a budget makes smaller.
PathSamples = dict[PathKey, list[int]]


class _LoopIteration(NamedTuple):
    """A task's samples from one iteration in which its event loop was blocked. Only one of the versions will count."""

    first_sample: int  #: the number of an early sample in this iteration. A later poll starts the next one.
    of_task: PathSamples  #: if its wait outlasts the block
    of_blocker: PathSamples  #: if it is woken as soon as the loop can


class _Node:
    """A sample, or after a compaction a chain of them, and the sample before it on its path."""

    __slots__ = ("has_known_start", "previous", "samples", "undecided")

    def __init__(self, previous: _Node | None, samples: PathSamples, has_known_start: bool) -> None:
        self.previous, self.samples, self.has_known_start = previous, samples, has_known_start
        #: The latest iterations, the oldest first. They are not in ``samples``, and each successor takes them over.
        self.undecided: list[_LoopIteration] = []

    def take_over_iterations(self, iterations: list[_LoopIteration], step: PathStep) -> None:
        """Count the previous node's blocked samples as far as ``step`` shows whose they are, and retain the others."""
        undecided = iterations.copy()
        if not step.continues_wait:
            for iteration in undecided:
                _add_path_samples(self.samples, iteration.of_blocker)
            return
        if step.polled_after >= undecided[-1].first_sample:
            undecided.append(_LoopIteration(step.number, {}, {}))
        if len(undecided) > _ITERATIONS_UNTIL_WAKE_UP:
            _add_path_samples(self.samples, undecided.pop(0).of_task)
        if any(iteration.of_task for iteration in undecided):
            self.undecided = undecided

    def add_blocked_sample(self, number: int, key: PathKey, blocker_key: PathKey, values: list[int]) -> None:
        """Add both versions of a sample to a copy of the latest iteration, which other nodes may share."""
        latest = self.undecided.pop() if self.undecided else _LoopIteration(number, {}, {})
        latest = _LoopIteration(latest.first_sample, dict(latest.of_task), dict(latest.of_blocker))
        add_path_sample(latest.of_task, key, values)
        add_path_sample(latest.of_blocker, blocker_key, values)
        self.undecided.append(latest)


class CriticalPath(NamedTuple):
    """The samples on the path that leads to one sample."""

    samples: PathSamples
    has_known_start: bool  #: False if the beginning is missing, as after a lost event


class PathTree:
    """The samples of one call. Each leads back to the call's start, and one of them will turn out to be the last."""

    def __init__(self, min_retained: int = 0) -> None:
        """:meth:`compact` retains at least ``min_retained`` samples of threads, and as many of tasks."""
        self._min_retained = min_retained
        self._nodes: dict[int, _Node] = {}  #: by number, those that a later sample or the end may refer to
        self._of_threads: deque[int] = deque()
        self._of_tasks: deque[int] = deque()
        self._latest: dict[int, int] = {}  #: by thread; an idle thread adds to this sample for as long as it is idle
        self._cycle = self._cycle_size = self._max_cycle_size = 0

    def add(self, step: PathStep, key: PathKey, values: list[int], blocker_key: PathKey | None = None) -> None:
        """Add a sample, given the key of its blocker if it has one. A thread's repeated sample has the same number."""
        if (node := self._nodes.get(step.number)) is not None:
            add_path_sample(node.samples, key, values)
            return
        previous = self._nodes.get(step.previous)
        has_known_start = step.previous == NO_SAMPLE if previous is None else previous.has_known_start
        node = self._nodes[step.number] = _Node(previous, {}, has_known_start)
        if previous is not None and previous.undecided:
            node.take_over_iterations(previous.undecided, step)
        if blocker_key is None:
            add_path_sample(node.samples, key, values)
        else:
            node.add_blocked_sample(step.number, key, blocker_key, values)
        if step.sample.kind == TASK:
            self._of_tasks.append(step.number)
            self._cycle_size = self._cycle_size + 1 if step.sample.reference == self._cycle else 1
            self._cycle, self._max_cycle_size = step.sample.reference, max(self._max_cycle_size, self._cycle_size)
        else:
            self._of_threads.append(step.number)
            self._latest[step.sample.thread] = step.number

    def end_threads(self, threads: Iterable[int]) -> None:
        """Note that the latest samples of these threads will not be repeated."""
        for thread in threads:
            self._latest.pop(thread, None)

    def path_to(self, number: int) -> CriticalPath:
        """Return the path that ends with a sample."""
        last = self._nodes.get(number)
        samples: PathSamples = {}
        for iteration in last.undecided if last else ():
            _add_path_samples(samples, iteration.of_blocker)
        for node in _chain(last):
            _add_path_samples(samples, node.samples)
        return CriticalPath(samples, number == NO_SAMPLE if last is None else last.has_known_start)

    def compact(self) -> None:
        """Merge old samples, and drop those that no path leads through. That bounds the memory of a long call."""
        windows = (
            (self._of_tasks, _RETAINED_CYCLES * self._max_cycle_size),
            (self._of_threads, _RETAINED_CYCLES * _THREAD_CYCLES_PER_TASK_CYCLE * len(self._latest)),
        )
        if all(len(numbers) <= 2 * max(size, self._min_retained) for numbers, size in windows):
            return
        for numbers, size in windows:
            while len(numbers) > max(size, self._min_retained):
                numbers.popleft()
        retained = (*self._of_tasks, *self._of_threads, *self._latest.values())
        self._nodes = {number: self._nodes[number] for number in retained}
        _merge_chains(set(self._nodes.values()))


def add_path_sample(samples: PathSamples, key: PathKey, values: list[int]) -> None:
    """Add ``values`` to those of a key, without sharing the list."""
    known = samples.get(key)
    samples[key] = values.copy() if known is None else [sum(pair) for pair in zip(known, values, strict=True)]


def _add_path_samples(samples: PathSamples, added: PathSamples) -> None:
    for key, values in added.items():
        add_path_sample(samples, key, values)


def _chain(node: _Node | None) -> Iterator[_Node]:
    while node is not None:
        yield node
        node = node.previous


def _merge_chains(retained: set[_Node]) -> None:
    """Merge each node that is not retained into its successor, if it has only one."""
    successors: Counter[_Node] = Counter()
    seen: set[_Node] = set()
    for last in retained:
        for node in _chain(last):
            if node in seen:
                break
            seen.add(node)
            if node.previous is not None:
                successors[node.previous] += 1
    for node in [node for node in seen if node in retained or successors[node] > 1]:
        while (previous := node.previous) is not None and previous not in retained and successors[previous] == 1:
            smaller, larger = sorted((node.samples, previous.samples), key=len)
            _add_path_samples(larger, smaller)
            node.samples, node.previous = larger, previous.previous
        if len(node.samples) > _MAX_STACKS:
            node.samples = reduced(node.samples, _MAX_STACKS // 2, _shortened_key)


def _shortened_key(key: PathKey, detail: StackDetail) -> PathKey:
    state = key.state if detail is StackDetail.LEAF else key.state[:1]  # its second frame is the stack's leaf
    return key._replace(stack=shortened(key.stack, detail), state=state)
