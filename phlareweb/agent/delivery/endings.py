"""Judges how a process ended, and builds the profile of a death."""

from __future__ import annotations

import signal
from collections.abc import Sequence
from contextlib import suppress
from typing import NamedTuple

from phlareweb.agent.delivery.accumulator import add_samples
from phlareweb.agent.delivery.call_profiles import split_reason
from phlareweb.agent.delivery.profiles import LabelPairs, Samples, Stack
from phlareweb.agent.delivery.running_calls import RunningCall
from phlareweb.agent.schemas import EARLIER_SAMPLE, STREAM_KIND, SampleKey

#: The signals with which a user or a supervisor asks a process to end, and SIGPIPE, with which its reader does.
_STOP_SIGNALS = ("SIGTERM", "SIGINT", "SIGHUP", "SIGQUIT", "SIGPIPE")
#: Those that mean that the user has seen enough: Ctrl-C, and ``| head``.
_USER_SIGNALS = ("SIGINT", "SIGPIPE")
_INTERRUPTING_SIGNALS = ("SIGINT", "SIGTERM", "SIGHUP", "SIGQUIT", "SIGKILL")
_INTERRUPTED_STATUSES = (128 + signal.SIGINT, 128 + signal.SIGTERM)
#: The signals that a process causes itself, at one instruction.
_CRASH_SIGNALS = ("SIGSEGV", "SIGBUS", "SIGILL", "SIGFPE", "SIGABRT")
#: Celery's workers exit with 15 when they are stopped and with 155 when they are recycled, and uWSGI's with 17 and 30.
#: By the shell's convention, 130 and 143 follow SIGINT and SIGTERM.
_ORDERLY_WORKER_STATUSES = (0, 15, 17, 30, 130, 143, 155)


class Ending(NamedTuple):
    """What is known about the end of a process."""

    status: int | None = None  #: the exit status, or the negated number of the signal; None if unknown
    is_out_of_memory: bool = False
    is_announced: bool = False  #: the process ran its exit handlers
    exception: Stack = ()  #: the class and the traceback of the exception that ended it
    is_timed_out: bool = False  #: its master ended it for exceeding a time limit
    is_cleanup: bool = False  #: its own program killed it, and it was no server's worker

    @property
    def name(self) -> str:
        """The cause as it is shown."""
        if self.is_out_of_memory:
            return "out of memory"
        if self.is_timed_out:
            return "timed out"
        if self.status is None:
            return "unknown"
        return f"exit status {self.status}" if self.status >= 0 else f"signal {_signal_name(-self.status)}"

    @property
    def was_stopped(self) -> bool:
        """Whether the process ended because it was asked to."""
        return self.status is not None and self.status < 0 and _signal_name(-self.status) in _STOP_SIGNALS

    @property
    def is_interruption(self) -> bool:
        """Whether a user or a supervisor may have ended the process because it seemed stuck."""
        if self.status is None:
            return not self.is_announced
        return self.status in _INTERRUPTED_STATUSES or self.name.removeprefix("signal ") in _INTERRUPTING_SIGNALS

    @property
    def is_failed_run(self) -> bool:
        """Whether a job has not finished its work. Unlike a server, it fails if a supervisor stops it."""
        return (self.is_out_of_memory or bool(self.status)) and self.name.removeprefix("signal ") not in _USER_SIGNALS

    @property
    def is_crash(self) -> bool:
        """Whether a fault in the process's own code raised the signal that ended it."""
        return self.name.removeprefix("signal ") in _CRASH_SIGNALS

    @property
    def is_success(self) -> bool:
        """Whether the process ended by itself, without a known failure."""
        return self.is_announced and not self.status and not self.exception

    def is_death(self, fails_as_death: bool, running: Sequence[RunningCall]) -> bool:
        """Return whether the end was neither intended nor the ordinary result of a command.

        ``fails_as_death`` says whether an exception or a failing exit status is a death for this process.
        """
        if self.is_out_of_memory or self.is_timed_out:
            return True
        if self.is_cleanup:
            return False
        if self.status is None and self.exception:
            return fails_as_death
        if self.status is None:  # an idle worker that was stopped looks like one that was killed
            return not self.is_announced and any(STREAM_KIND not in call.labels for call in running)
        if self.status < 0:
            return not self.was_stopped
        return fails_as_death and self.status not in _ORDERLY_WORKER_STATUSES

    def failure(self, stack: Stack) -> Stack:
        """Return the stack of the failure of a call that was at ``stack``."""
        return ((f"process ended: {self.name}", "", 0), *stack)


class LastStacks(NamedTuple):
    """Where the threads of a process were when it ended."""

    threads: Sequence[SampleKey] = ()  #: the main thread first
    crashed: SampleKey | None = None


def death_samples(ending: Ending, running: Sequence[RunningCall], last: LastStacks, now_ns: int) -> Samples:
    """Return the samples of ``DEATHS``."""
    samples: Samples = {}

    def add(stack: Stack, labels: LabelPairs, values: list[int]) -> None:
        add_samples(samples, {(((ending.name, "", 0), *stack), labels): values})

    add(*likely_cause(ending, running, last), [1, 0, 0, 0])
    for stack, labels in last.threads:
        add(stack, labels, [0, 1, 0, 0])
    for call in running:
        add(call.stack, call.labels, [0, 0, 1, max(now_ns - call.start_ns, 0)])
    return samples


def likely_cause(ending: Ending, running: Sequence[RunningCall], last: LastStacks) -> SampleKey:
    """Return the stack that best explains a death, with the labels of its call."""
    if ending.exception:
        return split_reason(ending.exception)[0], ()
    if last.crashed is not None:
        return last.crashed
    stack, labels = _last_sample(running, last)
    return (EARLIER_SAMPLE, *stack) if stack and ending.is_crash else stack, labels


def _last_sample(running: Sequence[RunningCall], last: LastStacks) -> SampleKey:
    if running:
        oldest = min(running, key=lambda call: (STREAM_KIND in call.labels, call.start_ns))
        return oldest.stack, oldest.labels
    return last.threads[0][0] if last.threads else (), ()


def _signal_name(number: int) -> str:
    with suppress(ValueError):
        return signal.Signals(number).name
    return str(number)
