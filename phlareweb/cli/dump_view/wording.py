"""The phrases that findings and the list of threads share. Names are not escaped."""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import Final

from phlareweb.agent.delivery.dumps import EntryKind
from phlareweb.cli.dump_view.view import DumpView, ViewEntry, local_name
from phlareweb.common.profiles.call_sites import CallSite, is_own_file
from phlareweb.common.text.units import counted, elapsed, quantity
from phlareweb.common.time_units import NS_PER_MS, NS_PER_SECOND

#: A shorter duration is not shown, because it is only known to a sampling period.
_MIN_DURATION_NS: Final = 100 * NS_PER_MS
_MAX_TEXT_CHARS: Final = 70
_MAX_NAMED_PROCESSES: Final = 3


def who(view: DumpView, group: Sequence[ViewEntry]) -> str:
    """Name entries of one kind, with their call and, if the view has several, their processes."""
    first = group[0]
    kind, names = first.entry.kind, {one.name for one in group}
    if len(group) == 1:
        name = f"{kind} {first.name}".rstrip() + (f" #{first.number}" if view.has_namesake(first) else "")
    else:
        common = {re.sub(r"[-_]?\d+", "", name) for name in names} if len(names) > 1 else names
        name = counted(len(group), kind) + (f" ({next(iter(common))})" if len(common) == 1 and all(common) else "")
    if len(view.dumps) > 1:
        pids = sorted({one.dump.pid for one in group})
        listed = f"process{'es' * (len(pids) > 1)} {', '.join(map(str, pids))}"
        name += f" of {listed if len(pids) <= _MAX_NAMED_PROCESSES else f'{len(pids)} processes'}"
    if first.entry.call and all(one.entry.call == first.entry.call for one in group):
        age_ns = max(one.entry.call_age_ns for one in group)
        age = f" ({'oldest ' * (len(group) > 1)}{duration(age_ns)})" if age_ns >= _MIN_DURATION_NS else ""
        name += f" in {first.call_title}{age}"
    return name


def doing(group: Sequence[ViewEntry]) -> str:
    """Return the activity of a group, with its longest duration."""
    longest_ns = max(one.entry.duration_ns for one in group)
    if longest_ns < _MIN_DURATION_NS:
        return group[0].activity
    is_bound = group[0].entry.kind is not EntryKind.THREAD
    limit = "at least " if is_bound else "up to " * (len(group) > 1)
    return f"{group[0].activity}, for {limit}{duration(longest_ns)}"


def where(view: DumpView, site: CallSite) -> str:
    """Return a line with its text, as in ``load (job.py:6) | time.sleep(2)``."""
    if not site.file:
        return "no Python code"
    text = view.text_of(site)
    source = f" | {text[:_MAX_TEXT_CHARS]}{'…' * (len(text) > _MAX_TEXT_CHARS)}" if text else ""
    name = local_name(site.name) if is_own_file(site.file) else site.qualified_name
    return f"{name} ({site.position}){source}"


def position(view: DumpView, one: ViewEntry) -> str:
    """Return the user's line of an entry, after the library function that this has called."""
    call = one.place.library_call
    inside = f"in {call.qualified_name} " if call is not None and one.lock is None else ""
    return f"{inside}at {where(view, one.place.line)}"


def duration(time_ns: int) -> str:
    """Format a duration, as in ``2.5 s`` or ``12 min``."""
    return quantity(time_ns, "nanoseconds") if time_ns < 60 * NS_PER_SECOND else elapsed(time_ns // NS_PER_SECOND)
