"""Keeps the verdict of health current, so that asking for it costs nothing, and logs each change of it once."""

from __future__ import annotations

import threading
import time
from collections.abc import Callable
from dataclasses import replace

import structlog

from ingest.administration.facts import HealthFacts
from ingest.administration.health_status import HealthState, judge

log = structlog.get_logger(__name__)

#: Pause between two looks ...
PERIOD_SECONDS = 2.0
#: ... and at least so many times the CPU time of one: in a ring of a thousand ingesters that may be a second.
_PAUSES_A_LOOK = 10


class HealthWatch:
    """Looks on a thread of its own. ``start`` it once; what it knows can be read from any thread."""

    def __init__(
        self,
        look: Callable[[], HealthFacts],
        first: HealthFacts,
        speaks: Callable[[], bool] = lambda: True,
        prepare: Callable[[], None] = lambda: None,
        period_seconds: float = PERIOD_SECONDS,
        cpu_seconds: Callable[[], float] = time.thread_time,
    ) -> None:
        """``first`` are the facts until the first look is done.

        ``speaks`` says whether this process logs changes: of several that share a log one is enough. ``prepare`` is
        called once before that look, on the same thread.
        """
        self._look = look
        self._period_seconds = period_seconds
        self._cpu_seconds = cpu_seconds
        self._speaks = speaks
        self._prepare = prepare
        self.facts = first  #: what the last look found
        self.verdict = judge(first)  #: what that means
        self._was_well = False
        self._told = ""  #: the news that was logged last; that all is well is none after a start
        self._closing = threading.Event()
        self._thread = threading.Thread(target=self._run, name="health", daemon=True)

    def start(self) -> None:
        """Start looking."""
        self._thread.start()

    def close(self) -> None:
        """Stop looking."""
        self._closing.set()
        self._thread.join()

    def refresh(self) -> None:
        """Look now, in the calling thread."""
        facts = self._look()
        # Whatever breaks after that is not about to start.
        self.facts = replace(facts, is_young=facts.is_young and not self._was_well)
        self.verdict = judge(self.facts)
        self._was_well = self._was_well or self.verdict.state is HealthState.OK
        self._log()

    def _run(self) -> None:
        self._prepare()
        while True:
            began = self._cpu_seconds()
            try:
                self.refresh()
            except Exception:  # a defect must not end the thread: the verdict would never change again
                log.exception("health_unknown")
            took_seconds = self._cpu_seconds() - began
            if self._closing.wait(max(self._period_seconds, _PAUSES_A_LOOK * took_seconds)):
                return

    def _log(self) -> None:
        verdict = self.verdict
        if verdict.state is HealthState.STARTING and self.facts.is_young:
            return  # every start would be news
        if verdict.news == self._told:
            return
        self._told = verdict.news
        if self._speaks():
            write = log.info if verdict.state is HealthState.OK else log.warning
            write("health_changed", state=verdict.state.value, verdict=" ".join(verdict.lines))
