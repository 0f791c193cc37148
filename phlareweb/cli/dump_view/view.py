"""Joins the dumps of a program's processes with its source text."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import cache, cached_property
from itertools import takewhile
from typing import NamedTuple

from phlareweb.agent.delivery.dumps import DumpedLock, DumpEntry, EntryKind, EntryState, LockHolder, ProcessDump
from phlareweb.agent.delivery.profiles import Frame, Stack
from phlareweb.agent.delivery.source_files import SourceFile
from phlareweb.cli.dump_view.activities import CHILD_WAIT, describe_activity
from phlareweb.cli.dump_view.peers import Peers
from phlareweb.cli.dump_view.system_calls import KernelWait, SystemCall, parse_system_call
from phlareweb.cli.run_summary.own_code import OwnCode
from phlareweb.common.profiles.call_sites import NO_SITE, CallSite, is_own_file
from phlareweb.common.text.route_patterns import call_title

#: The callers of these frames have only started the worker, in another thread or before a fork.
_WORKER_ROOTS = ("_bootstrap", "_launch", "spawn_worker")


class StackPlace(NamedTuple):
    """What a reader needs of a stack."""

    own_lines: tuple[CallSite, ...]  #: the innermost first
    library_call: CallSite | None  #: the function that the innermost own line has called
    leaf: CallSite

    @property
    def line(self) -> CallSite:
        """The user's innermost line, or else the innermost of all."""
        return self.own_lines[0] if self.own_lines else self.leaf


@dataclass(eq=False)
class ViewEntry:
    """A thread or task, with its process."""

    dump: ProcessDump
    entry: DumpEntry
    number: int  #: tells it from its namesakes: the id of a thread, or the index of a task
    place: StackPlace
    system_call: SystemCall | None
    activity: str
    waits_for_process: bool  #: the activity names another process, or a pipe

    @property
    def name(self) -> str:
        """A task without a name of its own is known by its coroutine."""
        entry, own_lines = self.entry, self.place.own_lines
        if entry.name or entry.kind is EntryKind.CALL or not entry.stack:
            return tidy_name(entry.name)
        return f"{local_name(own_lines[-1].function if own_lines else entry.stack[-1][0])}()"

    @property
    def lock(self) -> DumpedLock | None:
        """The lock that it waits for."""
        return None if self.entry.lock is None else self.dump.locks[self.entry.lock]

    @property
    def is_idle(self) -> bool:
        """Whether it only waits for work: outside any call, and with none of the user's code."""
        entry = self.entry
        is_at_work = entry.call or self.place.own_lines or self.lock or entry.callback_ns is not None or entry.holds_gil
        return entry.state is EntryState.WAITING and not (is_at_work or self.waits_for_process)

    @property
    def call_title(self) -> str:
        """The name of its request or job; empty if it has none."""
        return call_title(self.entry.call)


class DumpView:
    """The entries of all processes."""

    def __init__(
        self,
        dumps: Sequence[ProcessDump],
        source_file: Callable[[str], SourceFile | None],
        own_code: OwnCode,
        peers: Peers | None,
    ) -> None:
        """``peers`` is None if the processes have ended."""
        self.dumps, self._own_code, self._peers = dumps, own_code, peers
        self._source_file, self.place_of = cache(source_file), cache(self._place_of)
        self._by_pid = {dump.pid: [self._view_entry(dump, *item) for item in enumerate(dump.entries)] for dump in dumps}
        self.entries = [entry for entries in self._by_pid.values() for entry in entries]

    @cached_property
    def groups(self) -> list[list[ViewEntry]]:
        """The entries with equal stacks, activities and calls, in any process. The most telling groups come first."""
        return sorted(grouped(self.entries), key=_rank)

    def entry_at(self, dump: ProcessDump, index: int) -> ViewEntry:
        """Return an entry by its index in its dump."""
        return self._by_pid[dump.pid][index]

    def has_namesake(self, one: ViewEntry) -> bool:
        """Return whether another entry of the same process has the same name."""
        return self._name_counts[one.dump.pid, one.name] > 1

    def text_of(self, site: CallSite) -> str:
        """Return the source text of a line, or an empty string if it is not known."""
        file = self._source_file(site.file)
        return "" if file is None else file.line(site.line).strip()

    def taking_line(self, holder: LockHolder) -> CallSite:
        """Return the line that took a lock. Its number is 0 if only the function is known."""
        site = self.place_of(holder.stack).line
        if not holder.block_count:
            return site
        file = self._source_file(site.file)
        lines = [] if file is None else file.async_with_lines(site.line)
        # A task that is entering or leaving a block has only some of the managers on its line.
        is_matched = len(lines) == holder.block_count or (len(lines) > holder.block_count and lines[-1] == site.line)
        return site._replace(line=lines[holder.block_index] if is_matched else 0)

    @cached_property
    def _name_counts(self) -> Counter[tuple[int, str]]:
        return Counter((one.dump.pid, one.name) for one in self.entries)

    def _place_of(self, stack: Stack) -> StackPlace:
        frames = tuple(takewhile(lambda frame: not _is_worker_root(frame), stack))
        lines = tuple(reversed(self._own_code.lines(frames)))
        sites = [CallSite(*frame) for frame in stack if frame[1]]
        below = list(takewhile(lambda site: site.statement != lines[0], sites)) if lines else []
        return StackPlace(lines, below[-1] if below else None, sites[0] if sites else NO_SITE)

    def _view_entry(self, dump: ProcessDump, index: int, entry: DumpEntry) -> ViewEntry:
        number, place = entry.thread_id or index, self.place_of(entry.stack)
        call = parse_system_call(entry.system_call) if entry.system_call else None
        if _is_signal(dump, entry, place):
            entry = entry._replace(lock=None)
        if entry.lock is not None:
            kind = dump.locks[entry.lock].kind
            return ViewEntry(
                dump, entry, number, place, call, f"waiting for {'an' if kind[0] == 'a' else 'a'} {kind}", False
            )
        activity, of_peers = describe_activity(entry, call), ""
        is_blocked_thread = entry.kind is EntryKind.THREAD and entry.state is EntryState.WAITING
        is_writing = call is not None and call.kind is KernelWait.WRITE  # an idle worker only reads
        if self._peers is not None and is_blocked_thread and (place.own_lines or entry.call or is_writing):
            of_peers = self._peers.describe(dump.pid, call, activity == CHILD_WAIT)
        return ViewEntry(
            dump, entry, number, place, call, of_peers or activity, "process" in of_peers or "pipe" in of_peers
        )


def grouped(entries: Sequence[ViewEntry]) -> list[list[ViewEntry]]:
    """Group equal entries, each group with its longest wait first."""
    groups: defaultdict[tuple[object, ...], list[ViewEntry]] = defaultdict(list)
    for one in entries:
        stack = one.place.leaf if one.is_idle else one.entry.stack
        groups[one.entry.kind, stack, one.activity, one.entry.call].append(one)
    return [sorted(group, key=lambda one: -one.entry.duration_ns) for group in groups.values()]


def tidy_name(name: str) -> str:
    """Remove the placeholders that remain of the numbers at the end of a thread's or task's name."""
    return name.rstrip("-_") or name


def local_name(function: str) -> str:
    """Return a function's name without those of the functions around it."""
    return function.rpartition("<locals>.")[2]


def _rank(group: Sequence[ViewEntry]) -> tuple[bool, bool, bool, bool, int, int]:
    first = group[0]
    entry, is_secondary = first.entry, first.entry.awaits_tasks or "thread" in first.activity
    return (
        first.is_idle,
        not entry.call,
        entry.state is not EntryState.RUNNING,
        is_secondary,
        -entry.call_age_ns,
        -len(group),
    )


def _is_worker_root(frame: Frame) -> bool:
    return frame[0].rpartition(".")[2] in _WORKER_ROOTS and not is_own_file(frame[1])


def _is_signal(dump: ProcessDump, entry: DumpEntry, place: StackPlace) -> bool:
    """A library's thread may take a lock twice on purpose, to sleep until another thread releases it."""
    is_in_own_code = bool(place.own_lines) and place.library_call is None
    if entry.lock is None or entry.kind is not EntryKind.THREAD or is_in_own_code:
        return False
    if not (holders := dump.locks[entry.lock].holders):
        return not (place.own_lines or entry.call)
    (holder,) = holders
    has_no_other_holder = not holder.is_from_parent if holder.entry is None else dump.entries[holder.entry] is entry
    return has_no_other_holder and not holder.has_block
