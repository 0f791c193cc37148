"""Words the documents of running calls, deaths and runs. ``phlare`` and MCP print the same lines.

The lines contain names from profiles, which the caller must escape.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any, Final

from phlareweb.common.text.units import counted, elapsed, quantity, shown_ns
from phlareweb.common.time_units import MS_PER_DAY, MS_PER_HOUR, MS_PER_MINUTE, MS_PER_SECOND, NS_PER_MS

_MAX_FRAMES: Final = 8
_Document = Mapping[str, Any]


def running_lines(document: _Document) -> Iterator[str]:
    """Yield the lines of a response of ``/api/v1/running``."""
    yield f"{counted(document['calls'], 'call')} running at {_time(document['at_ms'])}, {document['stuck']} stuck."
    for entry in document["running"]:
        stuck = f", {entry['stuck']} STUCK" if entry["stuck"] else ""
        usual = f"; usually within {_duration(entry['usual_ns'])}" if entry["usual_ns"] else ""
        calls = counted(entry["calls"], "stream" if entry["is_stream"] else "call")
        name = f"{entry['service']} {entry['handler']['title']}"
        yield f"{name}: {calls}{stuck}, the oldest for {elapsed(entry['age_seconds'])}{usual}"
        for line in entry["lines"]:
            yield f"  {line['calls']} for up to {elapsed(line['age_seconds'])} {_position(line['stack'])}"
            if pid := line["pid"]:
                yield ", in ".join(filter(None, (f"    the oldest has pid {pid}", line["process"]["title"])))
            if lock := line["lock"]:
                yield f"    {lock_sentence(**lock)}"
            yield from _frames(line["stack"]) if entry["stuck"] else ()


def lock_sentence(holder: str, held_seconds: int, taken_in: str, now_in: str) -> str:
    """Word the holder of the lock that a call waits for. Unknown places are empty."""
    return "".join(text for text, _ in lock_pieces(holder, held_seconds, taken_in, now_in))


def lock_pieces(holder: str, held_seconds: int, taken_in: str, now_in: str) -> Iterator[tuple[str, bool]]:
    """Yield the parts of :func:`lock_sentence`, each with False if it is a name from a profile."""
    yield from (("The call waits for a lock that ", True), (holder, False))
    yield f" has held for {elapsed(held_seconds)}", True
    for words, place in ((", taken in ", taken_in), (". The holder is now in ", now_in)):
        yield from ((words, True), (place, False)) if place else ()
    yield ".", True


def death_lines(document: _Document) -> Iterator[str]:
    """Yield the lines of a response of ``/api/v1/deaths``."""
    yield f"{counted(document['count'], 'death')}{_latest(document['count'], document['deaths'])}."
    for death in document["deaths"]:
        process = " ".join(filter(None, (death["service"], death["process"]["title"])))
        cause = ", ".join(filter(None, (death["cause"], death["exception"])))
        yield f"{_time(death['time_ms'])} {process}: {cause}"
        is_earlier_sample = death["stack"]["is_earlier_sample"]
        lead = "crashed at an unknown line; last sampled" if is_earlier_sample else "last"
        yield f"  {lead} {_position(death['stack'])}"
        yield from _frames(death["stack"])
        yield f"  {counted(death['running_calls'], 'running call')}"
        for calls in death["calls"]:
            age = _duration(calls["age_ns"])
            yield f"    {calls['calls']} of {calls['handler']['title']} for {age} {_position(calls['stack'])}"
        limit = f"; its cgroup is limited to {_size(death['limit_bytes'])}" if death["limit_bytes"] else ""
        yield f"  resident memory {_size(death['resident_bytes'])}{limit}"
        yield from (f"    {_size(holder['bytes'])} held by {_frame(holder['line'])}" for holder in death["memory"])


def run_lines(document: _Document) -> Iterator[str]:
    """Yield the lines of a response of ``/api/v1/runs``."""
    count = document["count"]
    yield f"{counted(count, 'run')}, {document['failed']} failed{_latest(count, document['runs'])}."
    for run in document["runs"]:
        figures = (
            f"{'FAILED, ' * run['has_failed']}{run['outcome']}",
            f"took {_duration(run['duration_ns'])}",
            f"CPU {_duration(run['cpu_ns'])}",
            f"queries {run['queries'] or '-'}",
            f"peak memory {_size(run['peak_bytes'])}",
            f"id {run['id']}",
        )
        yield f"{_time(run['start_ms'])} {run['service']} {run['script']}: {'; '.join(figures)}"
    for job in document["schedules"]:
        due = f"{'OVERDUE since' if job['is_overdue'] else 'next due at'} {_time(job['due_ms'])}"
        yield f"{job['service']} {job['script']} runs {every(job['interval_ms'])}; {due}"


def every(interval_ms: int) -> str:
    """Word a measured interval, as in ``every 5 minutes``, in the largest unit of which it is nearly a multiple."""
    for unit, unit_ms in (("day", MS_PER_DAY), ("hour", MS_PER_HOUR), ("minute", MS_PER_MINUTE)):
        if (count := round(interval_ms / unit_ms)) and abs(interval_ms - count * unit_ms) <= max(unit_ms / 20, 15_000):
            return f"every {counted(count, unit).removeprefix('1 ')}"
    return f"about every {elapsed(interval_ms // MS_PER_SECOND)}"


def _latest(count: int, listed: list[Any]) -> str:
    return f"; the latest {len(listed)} follow" if count > len(listed) else ""


def _position(stack: _Document) -> str:
    if stack["line"] is None:
        return "without a sampled stack"
    return f"in {_frame(stack['line'])}{': ' if stack['text'] else ''}{stack['text']}"


def _frames(stack: _Document) -> Iterator[str]:
    return (f"      {_frame(frame)}" for frame in stack["frames"][:_MAX_FRAMES])


def _frame(frame: _Document) -> str:
    return f"{frame['function']} ({frame['file']}:{frame['line']})" if frame["file"] else str(frame["function"])


def _time(time_ms: int) -> str:
    return f"{shown_ns(time_ms * NS_PER_MS)} UTC"


def _duration(time_ns: float) -> str:
    return quantity(round(time_ns), "nanoseconds")


def _size(size: int | None) -> str:
    return "-" if size is None else quantity(size, "bytes")
