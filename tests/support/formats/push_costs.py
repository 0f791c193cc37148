"""Measures what a push costs this process, from its decoder to its records, under a watchdog."""

from __future__ import annotations

import re
import time
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from ingest.distributor.types import Outcome, PushResult, RawSeries
from ingest.metrics.otlp.metrics import read_metrics
from ingest.metrics.remote_write import read_version_1, read_version_2
from ingest.profiles.formats.otlp.convert import convert_otlp
from ingest.profiles.limits import DEFAULT_LIMITS
from ingest.profiles.reasons import Rejection
from ingest.profiles.record.acks import AckCode
from ingest.scheduling.heap import trim_heap
from ingest.scheduling.watch import CostBudget, RequestStoppedError, Watch
from ingest.scheduling.watchdog import Watchdog
from tests.support.profiles.pprof_model import SERIES
from tests.support.writing.scripted_ingesters import ScriptedIngesters, always

MIB = 1 << 20
#: Far below the server's, so that a run is quick.
BUDGET = CostBudget(cpu_seconds=1.0, memory_bytes=128 * MIB)
_WATCHDOG = Watchdog(1 << 40)


@dataclass(frozen=True)
class PushCost:
    input_bytes: int
    cpu_seconds: float
    memory_bytes: int
    outcome: str  #: ``stored``, ``stopped``, or the reason of a rejection

    @property
    def is_bounded(self) -> bool:
        """Whether it is within the budget, apart from what a request can use until its next safe point."""
        return self.cpu_seconds < BUDGET.cpu_seconds + 1 and self.memory_bytes < BUDGET.memory_bytes + 256 * MIB

    def outgrows(self, smaller: PushCost) -> bool:
        """Return whether a noticeable cost has grown three times as much as the input."""
        factor = 3 * self.input_bytes / smaller.input_bytes
        is_slower = self.cpu_seconds > max(0.2, factor * smaller.cpu_seconds)
        return is_slower or self.memory_bytes > max(32 * MIB, factor * smaller.memory_bytes, 20 * self.input_bytes)


def measure_push(format_name: str, message: bytes) -> PushCost:
    """``format_name`` is a key of :data:`tests.support.formats.scaled_messages.SCHEMAS`."""
    trim_heap()
    Path("/proc/self/clear_refs").write_text("5")  # resets the peak
    resident_bytes, cpu_seconds = _peak_bytes(), time.thread_time()
    try:
        outcome = _outcome(_WATCHDOG.run(Watch(BUDGET), partial(_push, format_name, message)))
    except RequestStoppedError:
        outcome = "stopped"
    return PushCost(len(message), time.thread_time() - cpu_seconds, _peak_bytes() - resident_bytes, outcome)


def _push(format_name: str, message: bytes) -> PushResult:
    distributor = ScriptedIngesters(always(*[AckCode.STORED] * 3)).distributor(deadline_seconds=120)
    if format_name == "pprof":
        return distributor.push("team", [RawSeries(SERIES, (message,))], "push")
    if format_name == "OTLP profiles":
        converted = convert_otlp(message, DEFAULT_LIMITS.max_profile_size_bytes)
        if isinstance(converted, Rejection):
            return PushResult("push", request_rejection=converted)
        return distributor.push("team", [RawSeries(one.labels, (one.pprof,)) for one in converted.profiles], "push")
    read = {"remote write 1": read_version_1, "remote write 2": read_version_2}.get(format_name, read_metrics)
    return distributor.samples.push("team", message, "push", read)


def _outcome(result: PushResult) -> str:
    if result.request_rejection is not None:
        return result.request_rejection.reason.value
    return next((str(item.reason) for item in result.items if item.outcome is not Outcome.STORED), "stored")


def _peak_bytes() -> int:
    return int(re.search(r"VmHWM:\s+(\d+) kB", Path("/proc/self/status").read_text())[1]) << 10
