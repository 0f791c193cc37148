"""Decides from a service's calls, crashes and heartbeats whether it is down. Runs no queries."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from enum import Enum, auto
from itertools import pairwise
from typing import Final, NamedTuple

from ingest.insights.process_state.thresholds import BUSY_MINUTES, LOOP_CRASHES, MAX_RESTART_SECONDS, OUTAGE_SECONDS
from ingest.profiles.process_state import STOPPED, TRANSIENT
from ingest.profiles.stacks.columns import Labels
from ingest.time_units import MS_PER_MINUTE, MS_PER_SECOND

OUTAGE_MS: Final = OUTAGE_SECONDS * MS_PER_SECOND
MAX_RESTART_MS: Final = MAX_RESTART_SECONDS * MS_PER_SECOND


class Crash(NamedTuple):
    """A death, or the failure of a script."""

    time_ms: int
    process: Labels
    is_run: bool = False


class Program(NamedTuple):
    """The latest uninterrupted heartbeats of one server."""

    first_ms: int
    last_ms: int
    has_stopped: bool  #: in order, or it is transient and may have
    host: str

    @classmethod
    def of(cls, heartbeats: Iterable[tuple[int, str]], host: str) -> Program:
        """``heartbeats`` has at least one timestamp, each with its frame."""
        ordered = sorted(heartbeats)
        restarts_ms = [
            time_ms
            for (previous_ms, frame), (time_ms, _) in pairwise(ordered)
            if frame == STOPPED or time_ms - previous_ms > OUTAGE_MS
        ]
        last_ms, frame = ordered[-1]
        return cls(max([ordered[0][0], *restarts_ms]), last_ms, frame in (STOPPED, TRANSIENT), host)


@dataclass(frozen=True, slots=True)
class ServiceActivity:
    """What a service has reported lately. Calls and crashes are in ascending order."""

    calls_ms: Sequence[int]  #: the start of each upload interval in which a request or a task ended
    crashes: Sequence[Crash]
    programs: Sequence[Program]  #: empty for profilers before 0.11
    last_upload_ms: int = 0  #: of any process; known only if there are crashes


class OutageKind(Enum):
    """How a service is unavailable."""

    CRASH_LOOP = auto()  #: processes keep dying, but calls are still served
    CRASHED = auto()
    VANISHED = auto()  #: its heartbeats ended without a stop or a death


class Outage(NamedTuple):
    """An outage that has not ended."""

    kind: OutageKind
    since_ms: int
    crashes: Sequence[Crash] = ()
    is_serving: bool = False  #: calls have ended between the crashes
    host: str = ""  #: on which all its programs vanished


def was_busy(calls_ms: Sequence[int]) -> bool:
    """Return whether each of the minutes up to the last call had calls."""
    last_ms = max(calls_ms, default=0)
    return {(last_ms - time_ms) // MS_PER_MINUTE for time_ms in calls_ms} >= set(range(BUSY_MINUTES))


def find_crash_loop(activity: ServiceActivity, now_ms: int) -> Outage | None:
    """Return the outage of a service in which one process keeps dying. Processes that die together are no loop."""
    deaths = [crash for crash in activity.crashes if not crash.is_run]
    streaks: dict[Labels, list[int]] = defaultdict(list)
    for death in deaths:
        streak = streaks[death.process]
        if streak and death.time_ms - streak[-1] > MAX_RESTART_MS:
            streak.clear()
        streak.append(death.time_ms)
    if not (loops := [streak for streak in streaks.values() if len(streak) >= LOOP_CRASHES]):
        return None
    loop = max(loops, key=lambda streak: streak[-1])
    since_ms, previous_ms, last_ms = loop[0], loop[-2], loop[-1]
    deaths = [death for death in deaths if death.time_ms >= since_ms]
    # Supervisors double their delay between restarts. They also give up, so the loop is over only if something has run.
    if now_ms - last_ms > min(max(OUTAGE_MS, 2.5 * (last_ms - previous_ms)), MAX_RESTART_MS):
        end_ms = deaths[-1].time_ms
        # A server's master outlives its workers for a while, and a script of the service has no heartbeats.
        alive_ms = max((program.last_ms for program in activity.programs), default=activity.last_upload_ms)
        has_run = (
            max(activity.calls_ms, default=0) > end_ms or alive_ms > min(end_ms, now_ms - OUTAGE_MS) + MS_PER_MINUTE
        )
        return None if has_run else Outage(OutageKind.CRASHED, since_ms, deaths)
    later_calls_ms = [time_ms for time_ms in activity.calls_ms if time_ms > loop[-LOOP_CRASHES]]
    if not later_calls_ms:
        # Until its next upload, a process that survives cannot show that it still serves.
        last_call_ms = max(activity.calls_ms, default=0)
        may_serve = now_ms - last_call_ms <= OUTAGE_MS and any(
            program.first_ms <= last_call_ms and not program.has_stopped for program in activity.programs
        )
        return Outage(OutageKind.CRASH_LOOP if may_serve else OutageKind.CRASHED, since_ms, deaths)
    # The first calls after a long interruption end the outage at once.
    earlier_ms = max((time_ms for time_ms in activity.calls_ms if time_ms <= last_ms), default=0)
    has_recovered = later_calls_ms[0] > max(last_ms, earlier_ms + OUTAGE_MS)
    return None if has_recovered else Outage(OutageKind.CRASH_LOOP, since_ms, deaths, is_serving=True)


def find_interruption(activity: ServiceActivity, now_ms: int) -> Outage | None:
    """Return the outage of a busy service whose calls have ended, unless it was stopped in order."""
    if not was_busy(activity.calls_ms) or now_ms - (last_call_ms := activity.calls_ms[-1]) <= OUTAGE_MS:
        return None
    programs = [program for program in activity.programs if program.last_ms >= last_call_ms - MS_PER_MINUTE]
    crashes = [crash for crash in activity.crashes if crash.time_ms >= last_call_ms]
    # A server that is started as a script and crashes at boot is a failed run. Later runs are other scripts.
    if crashes and crashes[0].time_ms > last_call_ms + OUTAGE_MS:
        crashes = [crash for crash in crashes if not crash.is_run]
    last_crash_ms = crashes[-1].time_ms if crashes else 0
    unstopped = [program for program in programs if not program.has_stopped]
    alive = [program for program in unstopped if program.last_ms > max(now_ms - OUTAGE_MS, last_crash_ms)]
    # A program that was replaced is not missing. In a rolling deploy, its successor starts first.
    others = [program for program in programs if program in alive or program.has_stopped]
    restart_ms = max((program.first_ms for program in others), default=0)
    missing = [program for program in unstopped if restart_ms + OUTAGE_MS < program.last_ms <= now_ms - OUTAGE_MS]
    if missing and crashes:
        return Outage(OutageKind.CRASHED, last_call_ms, crashes)
    if missing and not others:  # without a death, only the loss of all programs is evidence
        host, *more = {program.host for program in missing}
        return Outage(OutageKind.VANISHED, last_call_ms, host="" if more else host)
    if alive or any(program.first_ms <= last_call_ms and program.last_ms > now_ms - OUTAGE_MS for program in unstopped):
        return None
    stop_ms = max((program.last_ms for program in programs if program.has_stopped), default=0)
    return Outage(OutageKind.CRASHED, last_call_ms, crashes) if programs and last_crash_ms > stop_ms else None
