"""Lays a dump out as text or as a JSON document. Names are not escaped."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterator, Sequence
from itertools import islice
from typing import Final

from phlareweb.agent.delivery.dumps import EntryKind, LockHolder
from phlareweb.cli.dump_view.findings import find_causes
from phlareweb.cli.dump_view.view import DumpView, ViewEntry
from phlareweb.cli.dump_view.wording import doing, where, who
from phlareweb.common.profiles.call_sites import CallSite
from phlareweb.common.text.units import counted

_MAX_FINDINGS: Final = 5
_MAX_GROUPS: Final = 20
_MAX_OWN_LINES: Final = 4
_MAX_NAMED_PROCESSES: Final = 3


def dump_lines(view: DumpView, is_full: bool = False) -> list[str]:
    """Return the findings, the threads and tasks, and the notes. ``is_full`` shows all groups with all frames."""
    findings, lines = find_causes(view), []
    for finding in islice(findings, None if is_full else _MAX_FINDINGS):
        lines += [*finding.lines, ""]
    if next(findings, None):
        lines += ["There are more findings: see phlare dump --full.", ""]
    lines.append(_title(view))
    busy = [group for group in view.groups if is_full or not group[0].is_idle]
    for group in busy if is_full else busy[:_MAX_GROUPS]:
        lines += _group_lines(view, group, is_full)
    if not is_full:
        if hidden := sum(map(len, busy[_MAX_GROUPS:])):
            lines.append(f"  and {hidden} more: see phlare dump --full")
        if idle := [group for group in view.groups if group[0].is_idle]:
            lines.append(f"  Idle: {_idle_summary(idle)}")
    return lines + list(_notes(view))


def dump_document(view: DumpView) -> dict[str, object]:
    """Return all that :func:`dump_lines` shows with ``is_full``."""
    return {
        "findings": [finding._asdict() for finding in find_causes(view)],
        "processes": [{"pid": dump.pid, "service": dump.service, "notes": dump.notes} for dump in view.dumps],
        "groups": [_group_document(view, group) for group in view.groups],
    }


def _title(view: DumpView) -> str:
    first, kinds = view.dumps[0], Counter(one.entry.kind for one in view.entries)
    others = len(view.dumps) - 1
    more = f", and {others} more process{'es' * (others > 1)}" * bool(others)
    counts = ", ".join(counted(kinds[kind], kind) for kind in EntryKind if kinds[kind]) or "no threads"
    return f"{first.service}, process {first.pid}{more}: {counts}"


def _group_lines(view: DumpView, group: Sequence[ViewEntry], is_full: bool) -> Iterator[str]:
    first = group[0]
    yield f"  {who(view, group)}: {doing(group)}"
    if is_full:
        for site in map(CallSite._make, first.entry.stack):
            text = view.text_of(site)
            yield f"      {site.name}{f' ({site.file}:{site.line})' * bool(site.file)}{f' | {text}' * bool(text)}"
        return
    if (call := first.place.library_call) is not None and (first.lock is None or first.entry.thread_id):
        yield f"      in {call.qualified_name}"
    for site in first.place.own_lines[:_MAX_OWN_LINES] or [first.place.leaf]:
        yield f"      {where(view, site)}"


def _idle_summary(groups: Sequence[Sequence[ViewEntry]]) -> str:
    """Name the idle entries by the module in which they wait."""
    counts: Counter[tuple[EntryKind, str]] = Counter()
    for group in groups:
        first = group[0]
        counts[first.entry.kind, "an event loop" if first.entry.runs_loop else _waiting_module(first)] += len(group)
    return ", ".join(f"{counted(count, kind)} in {module}" for (kind, module), count in counts.most_common())


def _waiting_module(one: ViewEntry) -> str:
    modules = (CallSite(*frame).module for frame in one.entry.stack if frame[1])
    primitives = ("threading", "queue", "selectors", "socket", "asyncio.locks", "asyncio.queues", "asyncio.tasks")
    return next((module for module in modules if module not in primitives), one.place.leaf.module or "native code")


def _notes(view: DumpView) -> Iterator[str]:
    pids_by_note: defaultdict[str, list[int]] = defaultdict(list)
    for dump in view.dumps:
        for note in dump.notes:
            pids_by_note[note].append(dump.pid)
    for note, pids in pids_by_note.items():
        if len(pids) == len(view.dumps):
            yield note
        elif len(pids) <= _MAX_NAMED_PROCESSES:
            yield f"Process {', '.join(map(str, pids))}: {note}"
        else:
            yield f"{len(pids)} processes: {note}"


def _group_document(view: DumpView, group: Sequence[ViewEntry]) -> dict[str, object]:
    first = group[0]
    # Thousands of tasks may wait for one semaphore, so each lock is listed once.
    locks = {(one.dump.pid, one.entry.lock): one for one in group if one.lock is not None}
    return {
        "kind": first.entry.kind,
        "count": len(group),
        "names": sorted({one.name for one in group} - {""}),
        "pids": sorted({one.dump.pid for one in group}),
        "thread_ids": sorted(one.entry.thread_id for one in group if one.entry.thread_id),
        "state": first.entry.state,
        "activity": first.activity,
        "is_idle": first.is_idle,
        "duration_ns": first.entry.duration_ns,
        "call": first.call_title or None,
        "call_age_ns": max(one.entry.call_age_ns for one in group) or None,
        "line": _line_document(view, first.place.line),
        "stack": [_line_document(view, CallSite(*frame)) for frame in first.entry.stack],
        "locks": [
            {"pid": pid, "kind": lock.kind, "holders": [_holder_document(view, one, held) for held in lock.holders]}
            for (pid, _), one in locks.items()
            if (lock := one.lock) is not None
        ],
    }


def _holder_document(view: DumpView, waiter: ViewEntry, holder: LockHolder) -> dict[str, object]:
    holding = None if holder.entry is None else view.entry_at(waiter.dump, holder.entry)
    return {
        "kind": holding and holding.entry.kind,
        "name": holding and holding.name,
        "thread_id": holding and (holding.entry.thread_id or None),
        "call": holding and (holding.call_title or None),
        "held_ns": holder.held_ns or None,
        "taken_at": _line_document(view, view.taking_line(holder)),
        "line": holding and _line_document(view, holding.place.line),
    }


def _line_document(view: DumpView, site: CallSite) -> dict[str, object]:
    return {**site._asdict(), "text": view.text_of(site)}
