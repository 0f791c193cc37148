"""The supervisor's state machine, which decides when to start, restart, stop or kill each process. It does no I/O.

:meth:`Supervision.handle` turns events into instructions. Time and randomness are parameters. The states::

    WAITING -> STARTING -> READY -> STOPPING -> STOPPED
                  |          |
                  +--> BACKOFF (died) -> STARTING ...
                  +--> RELOADING (its source changed) -> BACKOFF (no delay) -> STARTING ...
                  +--> DONE (a task that succeeded; one with a probe may have been READY before)

Invariants:

* a process starts only when every process of an earlier start stage is READY or DONE, so Redis comes first;
  ``overlaps_stages`` lets later stages start without waiting for a process;
* on stop, a process is terminated only when all processes of earlier stop stages have exited, so pushes end before the
  ingesters stop, and Redis stops last;
* once shutdown has begun, no process is started.
"""

import math
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, field
from enum import StrEnum

from phlareweb.server.up.backoff import Backoff

#: A process that has never been ready is abandoned after this many attempts.
FIRST_START_ATTEMPTS = 5


class ProcessState(StrEnum):
    """State of a process."""

    WAITING = "waiting"
    STARTING = "starting"
    READY = "ready"
    BACKOFF = "backoff"
    RELOADING = "reloading"
    DONE = "done"
    STOPPING = "stopping"
    STOPPED = "stopped"


ALLOWED: dict[ProcessState, frozenset[ProcessState]] = {
    ProcessState.WAITING: frozenset({ProcessState.STARTING, ProcessState.STOPPED}),
    ProcessState.STARTING: frozenset(
        {
            ProcessState.READY,
            ProcessState.BACKOFF,
            ProcessState.RELOADING,
            ProcessState.DONE,
            ProcessState.STOPPING,
            ProcessState.STOPPED,
        }
    ),
    ProcessState.READY: frozenset(
        {ProcessState.BACKOFF, ProcessState.RELOADING, ProcessState.DONE, ProcessState.STOPPING, ProcessState.STOPPED}
    ),
    ProcessState.RELOADING: frozenset({ProcessState.BACKOFF, ProcessState.STOPPING, ProcessState.STOPPED}),
    ProcessState.BACKOFF: frozenset({ProcessState.STARTING, ProcessState.STOPPED}),
    ProcessState.STOPPING: frozenset({ProcessState.STOPPED}),
    ProcessState.DONE: frozenset(),
    ProcessState.STOPPED: frozenset(),
}
_ALIVE = frozenset({ProcessState.STARTING, ProcessState.READY, ProcessState.RELOADING, ProcessState.STOPPING})
_PASSED = frozenset({ProcessState.READY, ProcessState.DONE})


@dataclass(frozen=True, slots=True)
class Rules:
    """Rules for starting and stopping one process."""

    name: str
    start_stage: int
    stop_stage: int
    #: A task runs once. If a task fails before it is ready, all processes are stopped. Other processes are restarted
    #: when they fail.
    is_task: bool = False
    #: Whether the process runs project code, and so is restarted when that code changes.
    is_reloaded: bool = False
    stop_timeout_seconds: float = 10.0
    #: The number of following start stages that do not wait for this process.
    overlaps_stages: int = 0


@dataclass(frozen=True, slots=True)
class Exited:
    """A process exited. ``code`` is its exit status, or the negated number of the signal that killed it."""

    name: str
    code: int


@dataclass(frozen=True, slots=True)
class BecameReady:
    """An event: a process passed its readiness probe for the first time since the process was started."""

    name: str


@dataclass(frozen=True, slots=True)
class SourceChanged:
    """A source file changed. ``what`` describes the change."""

    what: str


@dataclass(frozen=True, slots=True)
class StopRequested:
    """The first stop signal was received: shut down gracefully."""


@dataclass(frozen=True, slots=True)
class KillRequested:
    """Another stop signal was received: kill all processes."""


@dataclass(frozen=True, slots=True)
class Tick:
    """Time has passed."""


Event = Exited | BecameReady | SourceChanged | StopRequested | KillRequested | Tick


@dataclass(frozen=True, slots=True)
class Start:
    """Start the process."""

    name: str


@dataclass(frozen=True, slots=True)
class Terminate:
    """Send SIGTERM to the process."""

    name: str


@dataclass(frozen=True, slots=True)
class Kill:
    """Kill the process and its descendants."""

    name: str


@dataclass(frozen=True, slots=True)
class Print:
    """Print a message for the operator."""

    text: str


@dataclass(frozen=True, slots=True)
class Announce:
    """Announce that all processes are ready. This happens only once."""


Instruction = Start | Terminate | Kill | Print | Announce


class ProcessTransitionError(Exception):
    """A state transition that :data:`ALLOWED` does not permit."""


@dataclass(slots=True)
class _Process:
    rules: Rules
    state: ProcessState = ProcessState.WAITING
    started_at: float = 0.0
    retry_at: float = 0.0
    stop_by: float = 0.0
    failures: int = 0
    was_ready: bool = False
    kill_sent: bool = False

    def move(self, state: ProcessState) -> None:
        if state not in ALLOWED[self.state]:
            raise ProcessTransitionError(f"{self.rules.name}: {self.state} -> {state}")
        self.state = state


@dataclass(slots=True)
class Supervision:
    """The state machine for all supervised processes."""

    rules: Iterable[Rules]
    backoff: Backoff
    #: Returns a number in [0, 1).
    draw: Callable[[], float]
    exit_code: int = 0
    is_stopping: bool = False
    is_announced: bool = False
    _processes: dict[str, _Process] = field(init=False)

    def __post_init__(self) -> None:
        self._processes = {rules.name: _Process(rules) for rules in self.rules}

    def handle(self, event: Event, now: float) -> list[Instruction]:
        """Process one event and return the resulting instructions in order. ``now`` is in monotonic seconds."""
        done: list[Instruction] = []
        match event:
            case Exited(name, code):
                done.extend(self._on_exit(self._processes[name], code, now))
            case BecameReady(name) if self._processes[name].state is ProcessState.STARTING:
                self._processes[name].move(ProcessState.READY)
                self._processes[name].was_ready = True
            case SourceChanged(what) if not self.is_stopping:
                done.extend(self._reload(what, now))
            case StopRequested() if not self.is_stopping:
                done.extend(self._begin_stop())
            case KillRequested():
                done.extend(self._kill_all())
            case _:
                pass
        done.extend(self._continue_stop(now) if self.is_stopping else self._kill_late_reloads(now))
        done.extend([] if self.is_stopping else self._start_due(now))
        return done

    @property
    def is_finished(self) -> bool:
        """Whether shutdown is complete."""
        return self.is_stopping and not any(process.state in _ALIVE for process in self._processes.values())

    def states(self) -> dict[str, ProcessState]:
        """Return the state of each process."""
        return {name: process.state for name, process in self._processes.items()}

    def names_in(self, state: ProcessState) -> list[str]:
        """Return the processes in ``state``."""
        return [name for name, process in self._processes.items() if process.state is state]

    def _on_exit(self, process: _Process, code: int, now: float) -> Iterator[Instruction]:
        rules = process.rules
        if self.is_stopping:
            process.move(ProcessState.STOPPED)
        elif process.state is ProcessState.RELOADING:
            process.move(ProcessState.BACKOFF)
            process.failures, process.retry_at = 0, now
        elif rules.is_task and code == 0:
            process.move(ProcessState.DONE)
        elif rules.is_task:
            process.move(ProcessState.STOPPED)
            how = f"{rules.name} {describe_exit(code)}"
            yield from self._give_up(how) if not process.was_ready else [Print(how)]
        else:
            yield from self._retry(process, code, now)

    def _retry(self, process: _Process, code: int, now: float) -> Iterator[Instruction]:
        if now - process.started_at >= self.backoff.stable_after_seconds:
            process.failures = 0
        process.failures += 1
        process.move(ProcessState.BACKOFF)
        name = process.rules.name
        if not process.was_ready and process.failures >= FIRST_START_ATTEMPTS:
            yield from self._give_up(f"{name} {describe_exit(code)} {process.failures} times and was never ready")
            return
        pause = self.backoff.delay_seconds(process.failures, self.draw())
        process.retry_at = now + pause
        yield Print(f"{name} {describe_exit(code)}; starting it again in {pause:.1f} s")

    def _reload(self, what: str, now: float) -> Iterator[Instruction]:
        """Restart the processes that run project code. Processes that are waiting in backoff are restarted
        immediately.
        """
        ours = [process for process in self._processes.values() if process.rules.is_reloaded]
        running = [process for process in ours if process.state in (ProcessState.STARTING, ProcessState.READY)]
        yield Print(f"{what} changed; restarting {', '.join(process.rules.name for process in ours)}")
        for process in ours:
            process.retry_at = min(process.retry_at, now)
        for process in running:
            process.move(ProcessState.RELOADING)
            process.stop_by, process.kill_sent = now + process.rules.stop_timeout_seconds, False
            yield Terminate(process.rules.name)

    def _kill_late_reloads(self, now: float) -> Iterator[Instruction]:
        for process in self._processes.values():
            if process.state is ProcessState.RELOADING and now >= process.stop_by and not process.kill_sent:
                process.kill_sent = True
                yield self._too_slow(process)
                yield Kill(process.rules.name)

    def _give_up(self, why: str) -> Iterator[Instruction]:
        self.exit_code = 1
        yield Print(f"{why}; giving up")
        yield from self._begin_stop()

    def _begin_stop(self) -> Iterator[Instruction]:
        self.is_stopping = True
        for process in self._processes.values():
            if process.state in (ProcessState.WAITING, ProcessState.BACKOFF):
                process.move(ProcessState.STOPPED)
        yield Print("stopping")

    def _continue_stop(self, now: float) -> Iterator[Instruction]:
        """Terminate the processes of the earliest unfinished stop stage. Kill any process that exceeds its stop
        timeout.
        """
        alive = [process for process in self._processes.values() if process.state in _ALIVE]
        stage = min((process.rules.stop_stage for process in alive), default=0)
        for process in alive:
            name = process.rules.name
            if process.state is ProcessState.RELOADING:
                process.move(ProcessState.STOPPING)  # it has already been sent SIGTERM
            elif process.state is not ProcessState.STOPPING:
                if process.rules.stop_stage == stage:
                    process.move(ProcessState.STOPPING)
                    process.stop_by = now + process.rules.stop_timeout_seconds
                    yield Terminate(name)
            elif now >= process.stop_by and not process.kill_sent:
                process.kill_sent = True
                self.exit_code = 1
                yield self._too_slow(process)
                yield Kill(name)

    @staticmethod
    def _too_slow(process: _Process) -> Print:
        return Print(f"{process.rules.name} did not end within {process.rules.stop_timeout_seconds:g} s; killing it")

    def _kill_all(self) -> Iterator[Instruction]:
        if not self.is_stopping:
            yield from self._begin_stop()
        self.exit_code = 1
        for process in self._processes.values():
            if process.state in _ALIVE and not process.kill_sent:
                if process.state is not ProcessState.STOPPING:
                    process.move(ProcessState.STOPPING)
                process.kill_sent = True
                yield Kill(process.rules.name)

    def _start_due(self, now: float) -> Iterator[Instruction]:
        processes = self._processes.values()
        # Only the first start is ordered. Later, processes handle an unavailable dependency themselves.
        awaited = [p.rules for p in processes if not p.was_ready and p.state not in _PASSED]
        stage = min((rules.start_stage + rules.overlaps_stages for rules in awaited), default=math.inf)
        for process in processes:
            is_due = process.state is ProcessState.BACKOFF and now >= process.retry_at
            if is_due or (process.state is ProcessState.WAITING and process.rules.start_stage <= stage):
                process.move(ProcessState.STARTING)
                process.started_at, process.kill_sent = now, False
                yield Start(process.rules.name)
        if not self.is_announced and all(p.state in _PASSED or (p.rules.is_task and p.was_ready) for p in processes):
            self.is_announced = True
            yield Announce()


def describe_exit(code: int) -> str:
    """Describe an exit code for a message."""
    return f"was killed by signal {-code}" if code < 0 else f"ended with status {code}"
