"""What a run's figures depend on beside its code. Two runs are comparable only if that is the same."""

from __future__ import annotations

import os
import re
from collections.abc import Iterator
from contextlib import suppress
from typing import Final, NamedTuple

from phlareweb.agent.delivery.reporter import EndedProcess

#: The default host name of a container is new in each run, on whichever machine.
_CONTAINER_ID: Final = re.compile("[0-9a-f]{12}")
_COMMAND_OPTIONS: Final = {"memory": "--memory", "native_memory": "--native-memory", "sql": "--sql"}
_CPU_INFO_BYTES: Final = 4096


class RunConditions(NamedTuple):
    """The interpreter, the machine and the profiler of a run's first process."""

    python: str
    host: str  #: the label ``host``; empty if it says nothing about the machine
    processor: str
    profiler: str  #: its version
    options: tuple[str, ...]  #: those that change what is measured, or what that costs

    @classmethod
    def of(cls, process: EndedProcess) -> RunConditions:
        """Return the conditions of a process on this machine."""
        message, host = process.message, dict(process.labels).get("host", "")
        version, *names = re.findall(r"[^\s(),]+", message.profiler) or [""]
        options = [_COMMAND_OPTIONS.get(name, name) for name in names]
        options.append(f"{10**9 // (message.sampling.cpu_period_ns or 10**9)} samples per second")
        options += ["the wall clock"] * message.sampling.is_wall_clock + ["the C extension"] * process.has_extension
        return cls(message.python, "" if _CONTAINER_ID.fullmatch(host) else host, _processor(), version, tuple(options))

    def differences(self, baseline: RunConditions) -> Iterator[str]:
        """Yield a clause for each way in which a baseline differs."""
        if self.python != baseline.python:
            yield f"the baseline ran on Python {baseline.python}, and this run on {self.python}"
        if self.host and baseline.host and self.host != baseline.host:
            yield f"the baseline ran on the host {baseline.host}, and this run on {self.host}"
        elif self.processor != baseline.processor:
            yield f"the baseline had the processor {baseline.processor}, and this run {self.processor}"
        if self.profiler != baseline.profiler:
            yield f"the baseline was profiled by phlareweb {baseline.profiler}, and this run by {self.profiler}"
        for name, side, other in (("the baseline", baseline, self), ("this run", self, baseline)):
            if options := [option for option in side.options if option not in other.options]:
                yield f"only {name} was profiled with {' and '.join(options)}"


def _processor() -> str:
    with suppress(OSError), open("/proc/cpuinfo", "rb") as file:
        if found := re.search(rb"^(?:model name|CPU part)\s*: (.+)$", file.read(_CPU_INFO_BYTES), re.MULTILINE):
            return os.fsdecode(found[1])
    return os.uname().machine
