"""Reconstructs the critical path of a call from the links between its wall samples, see ``native/paths.c``."""

from __future__ import annotations

from collections import Counter, deque
from collections.abc import Iterable, Iterator
from typing import NamedTuple

from phlareweb.agent.decoding.events import NO_SAMPLE, TASK, PathStep
from phlareweb.agent.delivery.profiles import LabelPairs, Stack
from phlareweb.agent.schemas import TRUNCATED

#: A path with more stacks loses the smaller half of them, but not their time.
_MAX_STACKS = 10_000
#: A trail refers to a sample of the last cycle or two, because every strand is sampled in every cycle.
_RETAINED_CYCLES = 3
#: Threads are sampled more often than tasks, and a task that a thread has woken refers to that thread's sample.
_THREAD_CYCLES_PER_TASK_CYCLE = 20


class PathKey(NamedTuple):
    """What samples on a path are summed by."""

    stack: Stack
    labels: LabelPairs = ()
    state: Stack = ()  #: its stack in ``schemas.THREAD_STATES``
    group: int = 0  #: samples that the path's owner scales together


#: The wall time, the number of samples, and the wall time within this one call, which a budget makes smaller.
PathSamples = dict[PathKey, list[int]]


class _BlockedWait(NamedTuple):
    """The latest samples of a task, taken while its event loop was blocked. Only one of the two versions will count."""

    of_task: PathSamples  #: if its wait outlasts the block
    of_blocker: PathSamples  #: if it is woken as soon as the loop is free
    #: The last sample has found the loop free. One does not decide, because the loop may have yet to wake the task.
    has_ended: bool


class _Node:
    """A sample, or after a compaction a chain of them, and the sample before it on its path."""

    __slots__ = ("blocked", "has_known_start", "previous", "samples")

    def __init__(self, previous: _Node | None, samples: PathSamples, has_known_start: bool) -> None:
        self.previous, self.samples, self.has_known_start = previous, samples, has_known_start
        self.blocked: _BlockedWait | None = None  #: not in ``samples``; each successor takes it over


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
        blocked = None if previous is None else previous.blocked
        if blocked is not None and (blocked.has_ended or not step.continues_wait):
            node.samples, blocked = dict(blocked.of_task if step.continues_wait else blocked.of_blocker), None
        if blocked is None and blocker_key is None:
            add_path_sample(node.samples, key, values)
        else:
            of_task, of_blocker = (dict(blocked.of_task), dict(blocked.of_blocker)) if blocked else ({}, {})
            add_path_sample(of_task, key, values)
            add_path_sample(of_blocker, blocker_key or key, values)
            node.blocked = _BlockedWait(of_task, of_blocker, has_ended=blocker_key is None)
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
        samples: PathSamples = dict(last.blocked.of_blocker) if last and last.blocked else {}
        for node in _chain(last):
            for key, values in node.samples.items():
                add_path_sample(samples, key, values)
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
            for key, values in smaller.items():
                add_path_sample(larger, key, values)
            node.samples, node.previous = larger, previous.previous
        if len(node.samples) > _MAX_STACKS:
            node.samples = _truncated(node.samples)


def _truncated(samples: PathSamples) -> PathSamples:
    ranked = sorted(samples.items(), key=lambda item: item[1], reverse=True)
    result = dict(ranked[: _MAX_STACKS // 2])
    for key, values in ranked[_MAX_STACKS // 2 :]:
        add_path_sample(result, key._replace(stack=(TRUNCATED,), state=key.state[:1]), values)
    return result
