"""The supervisor's single-threaded event loop, which runs the instructions of :mod:`phlareweb.server.up.machine`."""

import contextlib
import signal
import socket
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from pathlib import Path

from phlareweb.server.up import machine
from phlareweb.server.up.children import Children
from phlareweb.server.up.console import Console
from phlareweb.server.up.machine import ProcessState, Supervision
from phlareweb.server.up.plan import Probe, Process
from phlareweb.server.up.sources import SourceWatch, syntax_problem

#: The poll intervals while a process is starting or stopping, and while all are stable.
_BUSY_SECONDS, _QUIET_SECONDS = 0.1, 1.0


class Supervisor:
    """Runs the planned processes until a stop signal arrives. An instance can only run once."""

    def __init__(
        self,
        processes: Sequence[Process],
        supervision: Supervision,
        children: Children,
        console: Console,
        environment: Mapping[str, str],
        probes: Mapping[Probe, Callable[[], bool]],
        ready_text: Callable[[], str],
        sources: SourceWatch | None = None,
    ) -> None:
        self._plan = {process.rules.name: process for process in processes}
        self._supervision = supervision
        self._children = children
        self._console = console
        self._environment = environment
        self._probes = probes
        self._ready_text = ready_text
        self._sources = sources
        #: Files changed since the last restart. They accumulate while any of them has a syntax error.
        self._changed: list[Path] = []
        self._stop_signals = 0
        self._started_at = time.monotonic()

    def run(self) -> int:
        """Run until all processes have exited, and return the exit status."""
        with contextlib.closing(self._children), self._signals_wake_the_loop():
            handled = 0
            self._handle(machine.Tick())
            while not self._supervision.is_finished:
                self._children.wait(self._patience_seconds())
                for name, code in self._children.reap():
                    self._handle(machine.Exited(name, code))
                while handled < self._stop_signals:
                    handled += 1
                    self._handle(machine.StopRequested() if handled == 1 else machine.KillRequested())
                for name in self._newly_ready():
                    self._handle(machine.BecameReady(name))
                self._reload_changed_sources()
                self._handle(machine.Tick())
        return self._supervision.exit_code

    def _handle(self, event: machine.Event) -> None:
        for instruction in self._supervision.handle(event, time.monotonic()):
            match instruction:
                case machine.Start(name):
                    process = self._plan[name]
                    self._children.start(name, process.command, {**self._environment, **process.environment})
                case machine.Terminate(name):
                    self._children.terminate(name)
                case machine.Kill(name):
                    self._children.kill(name)
                case machine.Print(text):
                    self._console.say(text)
                case machine.Announce():
                    headline, *advice = self._ready_text().split("\n")
                    seconds = time.monotonic() - self._started_at
                    self._console.say("\n".join([f"{headline} (after {seconds:.1f} s)", *advice]))

    def _reload_changed_sources(self) -> None:
        """Restart the processes after a source change, unless a changed file has a syntax error."""
        changed = self._sources.poll_changes() if self._sources else []
        if not changed:
            return
        self._changed = list(dict.fromkeys([*self._changed, *changed]))
        if (problem := syntax_problem(self._changed)) is not None:
            self._console.say(f"{problem}; nothing is restarted until it is fixed")
            return
        others = f" and {len(self._changed) - 1} more" if len(self._changed) > 1 else ""
        self._handle(machine.SourceChanged(f"{self._changed[0].name}{others}"))
        self._changed.clear()

    def _newly_ready(self) -> list[str]:
        """Return the starting processes that now pass their probe. A one-off task without a probe is never returned."""
        starting = (self._plan[name] for name in self._supervision.names_in(ProcessState.STARTING))
        probed = (process for process in starting if not (process.rules.is_task and process.probe is Probe.RUNS))
        return [process.rules.name for process in probed if self._probes[process.probe]()]

    def _patience_seconds(self) -> float:
        states = set(self._supervision.states().values())
        return (
            _BUSY_SECONDS
            if states & {ProcessState.STARTING, ProcessState.RELOADING, ProcessState.STOPPING, ProcessState.BACKOFF}
            else _QUIET_SECONDS
        )

    @contextlib.contextmanager
    def _signals_wake_the_loop(self) -> Iterator[None]:
        """Install signal handlers that wake the event loop on SIGINT, SIGTERM and SIGCHLD, and count the
        stop signals.
        """

        def count(_number: int, _frame: object) -> None:
            self._stop_signals += 1

        reader, writer = socket.socketpair()
        reader.setblocking(False)
        writer.setblocking(False)
        self._children.wake_on(reader)
        handlers = {number: signal.signal(number, count) for number in (signal.SIGINT, signal.SIGTERM)}
        handlers[signal.SIGCHLD] = signal.signal(signal.SIGCHLD, lambda _number, _frame: None)
        previous = signal.set_wakeup_fd(writer.fileno(), warn_on_full_buffer=False)
        try:
            yield
        finally:
            signal.set_wakeup_fd(previous)
            for number, handler in handlers.items():
                signal.signal(number, handler)
            reader.close()
            writer.close()
