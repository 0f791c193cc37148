"""Decides from a service's calls, crashes and heartbeats whether it is down. Runs no queries."""

from collections import defaultdict
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from enum import Enum, auto
from itertools import pairwise
from typing import Final, NamedTuple

from ingest.insights.process_state.thresholds import BUSY_MINUTES, LOOP_CRASHES, MAX_RESTART_SECONDS, OUTAGE_SECONDS
from ingest.profiles.stacks.columns import Labels
from phlareweb.common.profiles.process_state import STOPPED, TRANSIENT
from phlareweb.common.time_units import MS_PER_MINUTE, MS_PER_SECOND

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
    has_stopped: bool  #: gracefully, or it is transient and may have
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
    silent_ms: int = 0  #: the last heartbeat of those programs


def was_busy(calls_ms: Sequence[int]) -> bool:
    """Return whether each of the minutes up to the last call had calls."""
    last_ms = max(calls_ms, default=0)
    return {(last_ms - time_ms) // MS_PER_MINUTE for time_ms in calls_ms} >= set(range(BUSY_MINUTES))


def find_crash_loop(activity: ServiceActivity, now_ms: int) -> Outage | None:
    """Return the outage of a service in which one process keeps dying. Processes that die together are no loop."""
    deaths = [crash for crash in activity.crashes if not crash.is_run]
    loop_ms = _latest_loop(deaths)
    if not loop_ms:
        return None
    since_ms, previous_ms, last_ms = loop_ms[0], loop_ms[-2], loop_ms[-1]
    deaths = [death for death in deaths if death.time_ms >= since_ms]
    # Supervisors double their delay between restarts. They also give up, so the loop is over only if something has run.
    next_death_ms = last_ms + min(max(OUTAGE_MS, 2.5 * (last_ms - previous_ms)), MAX_RESTART_MS)
    if now_ms > next_death_ms:
        if _has_run_since(activity, deaths[-1].time_ms, now_ms):
            return None
        return Outage(OutageKind.CRASHED, since_ms, deaths)
    later_calls_ms = [time_ms for time_ms in activity.calls_ms if time_ms > loop_ms[-LOOP_CRASHES]]
    if not later_calls_ms:
        kind = OutageKind.CRASH_LOOP if _may_still_serve(activity, now_ms) else OutageKind.CRASHED
        return Outage(kind, since_ms, deaths)
    # The first calls after a long interruption end the outage at once.
    earlier_ms = max((time_ms for time_ms in activity.calls_ms if time_ms <= last_ms), default=0)
    if later_calls_ms[0] > max(last_ms, earlier_ms + OUTAGE_MS):
        return None
    return Outage(OutageKind.CRASH_LOOP, since_ms, deaths, is_serving=True)


def _latest_loop(deaths: Sequence[Crash]) -> list[int]:
    """Return the times of the latest streak of one process's deaths, or an empty list if none is long enough."""
    streaks: dict[Labels, list[int]] = defaultdict(list)
    for death in deaths:
        streak = streaks[death.process]
        if streak and death.time_ms - streak[-1] > MAX_RESTART_MS:
            streak.clear()
        streak.append(death.time_ms)
    loops = [streak for streak in streaks.values() if len(streak) >= LOOP_CRASHES]
    return max(loops, key=lambda streak: streak[-1], default=[])


def _has_run_since(activity: ServiceActivity, death_ms: int, now_ms: int) -> bool:
    if max(activity.calls_ms, default=0) > death_ms:
        return True
    # A server's master outlives its workers for a while, and a script of the service has no heartbeats.
    alive_ms = max((program.last_ms for program in activity.programs), default=activity.last_upload_ms)
    return alive_ms > min(death_ms, now_ms - OUTAGE_MS) + MS_PER_MINUTE


def _may_still_serve(activity: ServiceActivity, now_ms: int) -> bool:
    """Until its next upload, a process that survives cannot show that it still serves."""
    last_call_ms = max(activity.calls_ms, default=0)
    has_survivor = any(program.first_ms <= last_call_ms and not program.has_stopped for program in activity.programs)
    return has_survivor and now_ms - last_call_ms <= OUTAGE_MS


class _ProgramFates(NamedTuple):
    """What has become of the programs that ran at a service's last call, or later."""

    stopped: list[Program]  #: shut down gracefully
    alive: list[Program]  #: has had a heartbeat lately, and after the last crash
    undecided: list[Program]  #: has had one lately, but none after the last crash
    silent: list[Program]

    @classmethod
    def of(cls, programs: Iterable[Program], last_crash_ms: int, now_ms: int) -> _ProgramFates:
        fates = cls([], [], [], [])
        for program in programs:
            if program.has_stopped:
                fates.stopped.append(program)
            elif program.last_ms <= now_ms - OUTAGE_MS:
                fates.silent.append(program)
            elif program.last_ms > last_crash_ms:
                fates.alive.append(program)
            else:
                fates.undecided.append(program)
        return fates

    @property
    def has_missing(self) -> bool:
        """Whether a silent program was not replaced. In a rolling deploy, its successor starts first."""
        restart_ms = max((program.first_ms for program in (*self.alive, *self.stopped)), default=0)
        return any(program.last_ms > restart_ms + OUTAGE_MS for program in self.silent)


def find_interruption(activity: ServiceActivity, now_ms: int) -> Outage | None:
    """Return the outage of a busy service whose calls have ended, unless it has shut down gracefully."""
    if not was_busy(activity.calls_ms):
        return None
    last_call_ms = activity.calls_ms[-1]
    programs = [program for program in activity.programs if program.last_ms >= last_call_ms - MS_PER_MINUTE]
    if not programs or now_ms - last_call_ms <= OUTAGE_MS:
        return None
    crashes = _crashes_since(activity, last_call_ms)
    if crashes:
        return _find_crash(programs, crashes, last_call_ms, now_ms)
    # Without a death, only the loss of all programs is evidence.
    if _ProgramFates.of(programs, 0, now_ms).silent != programs:
        return None
    host, *more_hosts = {program.host for program in programs}
    silent_ms = max(program.last_ms for program in programs)
    return Outage(OutageKind.VANISHED, last_call_ms, host="" if more_hosts else host, silent_ms=silent_ms)


def _crashes_since(activity: ServiceActivity, last_call_ms: int) -> list[Crash]:
    """A server that is started as a script and crashes at boot is a failed run. Later runs are other scripts."""
    crashes = [crash for crash in activity.crashes if crash.time_ms >= last_call_ms]
    if crashes and crashes[0].time_ms > last_call_ms + OUTAGE_MS:
        return [crash for crash in crashes if not crash.is_run]
    return crashes


def _find_crash(programs: Sequence[Program], crashes: Sequence[Crash], last_call_ms: int, now_ms: int) -> Outage | None:
    """Return an outage if the crashes after a service's last call have left it without one of its programs."""
    last_crash_ms = crashes[-1].time_ms
    fates = _ProgramFates.of(programs, last_crash_ms, now_ms)
    may_have_survivor = bool(fates.alive) or any(program.first_ms <= last_call_ms for program in fates.undecided)
    was_shut_down = any(program.last_ms >= last_crash_ms for program in fates.stopped)
    if fates.has_missing or not (may_have_survivor or was_shut_down):
        return Outage(OutageKind.CRASHED, last_call_ms, crashes)
    return None
