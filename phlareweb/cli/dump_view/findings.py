"""Explains why a program is stuck: deadlocks, the holders of locks, blocked loops, and other long waits."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Sequence
from enum import StrEnum
from typing import Final, NamedTuple

from phlareweb.agent.delivery.dumps import EntryKind, EntryState, LockHolder, LockKind
from phlareweb.cli.dump_view.activities import FUTURE_WAIT
from phlareweb.cli.dump_view.view import DumpView, ViewEntry, grouped, tidy_name
from phlareweb.cli.dump_view.wording import doing, duration, position, where, who
from phlareweb.common.text.units import counted
from phlareweb.common.time_units import NS_PER_MS, NS_PER_SECOND

#: A shorter wait for a lock, for another process or for an event loop is ordinary.
_MIN_WAIT_NS: Final = 100 * NS_PER_MS
_MIN_SPIN_NS: Final = 500 * NS_PER_MS
_MIN_CALL_AGE_NS: Final = NS_PER_SECOND
_MAX_CYCLE_MEMBERS: Final = 10
_MAX_GROUPS: Final = 2  # of the holders of one semaphore


class FindingKind(StrEnum):
    """The kinds, in the order in which they are shown."""

    DEADLOCK = "deadlock"
    LOCK = "lock"
    BLOCKED_LOOP = "blocked_loop"
    BUSY_LINE = "busy_line"
    OTHER_PROCESS = "other_process"
    EXHAUSTED_POOL = "exhausted_pool"
    LONG_CALL = "long_call"


class DumpFinding(NamedTuple):
    """One possible reason."""

    kind: FindingKind
    pids: Sequence[int]
    lines: Sequence[str]  #: a sentence, and its details


def find_causes(view: DumpView) -> Iterator[DumpFinding]:
    """Yield the findings, the likeliest cause first."""
    finder = _Finder(view)
    yield from finder.deadlocks()
    yield from finder.contended_locks()
    yield from finder.busy_lines(only_with_gil=True)  # it may be why a loop is blocked
    yield from finder.blocked_loops()
    yield from finder.busy_lines(only_with_gil=False)
    yield from finder.waits_for_processes()
    yield from finder.exhausted_pools()
    yield from finder.long_calls()


class _Finder:
    """An entry that one finding has explained is left out of the later ones."""

    def __init__(self, view: DumpView) -> None:
        self._view = view
        self._explained: set[ViewEntry] = set()

    def deadlocks(self) -> Iterator[DumpFinding]:
        for cycle in self._cycles():
            self._explained.update(cycle)
            has_timeout = any(one.system_call and one.system_call.has_timeout for one in cycle)
            kinds = {one.entry.kind for one in cycle}
            members = counted(len(cycle), next(iter(kinds))) if len(kinds) == 1 else "threads and tasks"
            title = f"Deadlock of {members}{', until a timeout' * has_timeout}:"
            lines = []
            for previous, one in zip([cycle[-1], *cycle], cycle[:_MAX_CYCLE_MEMBERS], strict=False):
                lines += self._cycle_member(previous, one, len(cycle))
            if others := len(cycle[_MAX_CYCLE_MEMBERS:]):
                lines.append(f"  and {others} more")
            yield DumpFinding(FindingKind.DEADLOCK, [cycle[0].dump.pid], [title, *lines])

    def contended_locks(self) -> Iterator[DumpFinding]:
        by_lock: defaultdict[tuple[int, int], list[ViewEntry]] = defaultdict(list)
        for one in self._unexplained():
            if one.entry.lock is not None:
                by_lock[one.dump.pid, one.entry.lock].append(one)
        # The wait of a task has no known age, and is likely to be long only if its loop is still.
        long_waits = [
            waiters
            for waiters in by_lock.values()
            if any(one.entry.duration_ns >= _MIN_WAIT_NS or one.entry.kind is not EntryKind.THREAD for one in waiters)
        ]
        yield from map(self._lock_finding, sorted(long_waits, key=self._lock_rank))

    def blocked_loops(self) -> Iterator[DumpFinding]:
        blocked = [one for one in self._unexplained() if (one.entry.callback_ns or 0) >= _MIN_WAIT_NS]
        for group in grouped(blocked):
            time = duration(max(one.entry.callback_ns or 0 for one in group))
            title = f"The event loop of {who(self._view, group)} has been blocked by one callback for {time}:"
            yield self._finding(FindingKind.BLOCKED_LOOP, group, title, group[0].activity)

    def busy_lines(self, only_with_gil: bool) -> Iterator[DumpFinding]:
        running = [one for one in self._unexplained() if one.entry.state is EntryState.RUNNING]
        if only_with_gil:
            running = [one for one in running if one.entry.holds_gil and one.entry.callback_ns is None]
        for group in grouped(running):
            if (longest_ns := group[0].entry.duration_ns) >= _MIN_SPIN_NS:
                title = f"At one line for {duration(longest_ns)}: {who(self._view, group)}"
                yield self._finding(FindingKind.BUSY_LINE, group, title, group[0].activity)

    def waits_for_processes(self) -> Iterator[DumpFinding]:
        waiting = [one for one in self._unexplained() if one.waits_for_process]
        for group in sorted(grouped(waiting), key=lambda group: "full pipe" not in group[0].activity):
            if group[0].entry.duration_ns >= _MIN_WAIT_NS or "full pipe" in group[0].activity:
                yield self._finding(FindingKind.OTHER_PROCESS, group, f"Blocked: {who(self._view, group)}")

    def exhausted_pools(self) -> Iterator[DumpFinding]:
        pools: defaultdict[tuple[int, str], list[ViewEntry]] = defaultdict(list)
        for one in self._view.entries:
            if any(name == "_worker" and file.endswith("/futures/thread.py") for name, file, _ in one.entry.stack):
                pools[one.dump.pid, tidy_name(one.entry.name)].append(one)
        for (_, name), threads in pools.items():
            if name and all(one.activity == FUTURE_WAIT and one.entry.duration_ns >= _MIN_WAIT_NS for one in threads):
                title = f"Every thread of the pool {name} waits for a future, which may be queued behind them:"
                yield self._finding(FindingKind.EXHAUSTED_POOL, grouped(threads)[0], title)

    def long_calls(self) -> Iterator[DumpFinding]:
        explained = {(one.dump.pid, one.entry.call_id) for one in self._explained}
        old = [
            one
            for one in self._unexplained()
            if one.entry.call_age_ns >= _MIN_CALL_AGE_NS
            and not one.entry.awaits_tasks
            and one.place.own_lines
            and (one.dump.pid, one.entry.call_id) not in explained
        ]
        for group in sorted(grouped(old), key=lambda group: -max(one.entry.call_age_ns for one in group)):
            yield self._finding(FindingKind.LONG_CALL, group, f"Still at work: {who(self._view, group)}")

    def _unexplained(self) -> list[ViewEntry]:
        return [one for one in self._view.entries if one not in self._explained]

    def _finding(self, kind: FindingKind, group: Sequence[ViewEntry], title: str, activity: str = "") -> DumpFinding:
        self._explained.update(group)
        detail = f"  {activity or doing(group)}, {position(self._view, group[0])}"
        return DumpFinding(kind, sorted({one.dump.pid for one in group}), [title, detail])

    def _holder_entries(self, waiter: ViewEntry) -> list[tuple[LockHolder, ViewEntry | None]]:
        return [
            (holder, None if holder.entry is None else self._view.entry_at(waiter.dump, holder.entry))
            for holder in (waiter.lock.holders if waiter.lock else ())
        ]

    def _awaited(self, one: ViewEntry) -> ViewEntry | None:
        """Return the only entry that can let ``one`` continue, if that is known."""
        entry = one.entry
        if entry.blocking_thread is not None and (thread := self._view.entry_at(one.dump, entry.blocking_thread)).lock:
            return thread
        if entry.awaited_task is not None:
            return self._view.entry_at(one.dump, entry.awaited_task)
        if one.lock is None or one.lock.kind is LockKind.SEMAPHORE or not one.lock.holders:
            return None
        ((holder, holding),) = self._holder_entries(one)
        is_alone = sum(other.kind is EntryKind.THREAD for other in one.dump.entries) == 1 if holding is one else False
        # Any thread may release a lock that a thread has taken twice without `with`.
        return None if holding is one and not (holder.has_block or is_alone) else holding

    def _cycles(self) -> Iterator[list[ViewEntry]]:
        visited: set[ViewEntry] = set()
        for start in self._view.entries:
            path: list[ViewEntry] = []
            one: ViewEntry | None = start
            while one is not None and one not in visited:
                visited.add(one)
                path.append(one)
                one = self._awaited(one)
            if one is not None and one in path:
                yield path[path.index(one) :]

    def _cycle_member(self, previous: ViewEntry, one: ViewEntry, size: int) -> list[str]:
        view, awaited = self._view, self._awaited(one)
        name = "itself" if size == 1 or awaited is None else who(view, [awaited])
        if awaited is not None and one.entry.blocking_thread is not None and awaited.entry.kind is EntryKind.THREAD:
            wait = f"needs the event loop, which {name} blocks, to continue"
        elif one.lock is None:
            wait = f"awaits {name}"
        else:
            waited = f" for {duration(one.entry.duration_ns)}" * (one.entry.kind is EntryKind.THREAD)
            wait = f"has waited{waited} for the {one.lock.kind} of {name}"
        lines = [f"  {who(view, [one])} {wait}, at {where(view, one.place.line)}"]
        for holder, holding in self._holder_entries(previous):
            if holding is one and previous.lock is not None:
                lines.append(f"    and holds the {previous.lock.kind} that it took {self._taken(holder)}")
        return lines

    def _lock_rank(self, waiters: Sequence[ViewEntry]) -> tuple[bool, bool, int]:
        """The end of a chain of locks is its cause."""
        holders = [holding for _, holding in self._holder_entries(waiters[0])]
        is_in_chain = any(holding is not None and holding.lock is not None for holding in holders)
        return not holders, is_in_chain, -max(one.entry.duration_ns for one in waiters)

    def _lock_finding(self, waiters: Sequence[ViewEntry]) -> DumpFinding:
        view, first = self._view, waiters[0]
        groups, holders = sorted(grouped(waiters), key=len, reverse=True), self._holder_entries(first)
        title = f"{who(view, groups[0])}: {doing(groups[0])}, at {where(view, groups[0][0].place.line)}"
        lines = [title[0].upper() + title[1:]]
        if others := len(waiters) - len(groups[0]):
            lines.append(f"  and {others} more, at other lines or in other calls")
        if not holders:
            lines.append("  The holder is unknown.")
        by_entry = {holding: holder for holder, holding in holders if holding is not None}
        holding_groups = sorted(grouped(list(by_entry)), key=len, reverse=True)
        for group in holding_groups[:_MAX_GROUPS]:
            name = "the waiter itself" if list(waiters) == group else who(view, group)
            lines.append(f"  Held by {name}, taken {self._taken(by_entry[group[0]])}")
            if list(waiters) != group:
                lines.append(
                    f"  {'The holder is' if len(group) == 1 else 'They are'} {doing(group)}, {position(view, group[0])}"
                )
        if others := sum(map(len, holding_groups[_MAX_GROUPS:])):
            lines.append(f"  and by {others} more")
        for holder in [holder for holder, holding in holders if holding is None]:
            fate = "did not survive the fork of this process" if holder.is_from_parent else "has ended"
            lines.append(f"  Held by a thread that {fate}, taken {self._taken(holder)}")
        self._explained.update(waiters, (holding for holding in by_entry if holding.lock is None))
        return DumpFinding(FindingKind.LOCK, [first.dump.pid], lines)

    def _taken(self, holder: LockHolder) -> str:
        ago = f"{duration(holder.held_ns)} ago " * bool(holder.held_ns)
        site = self._view.taking_line(holder)
        return f"{ago}at {where(self._view, site) if site.file else 'an unknown line'}"
