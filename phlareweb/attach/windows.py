"""Records consecutive profiles with py-spy. Together the profiles cover all CPU time that the kernel measured."""

from __future__ import annotations

import threading
import time
from collections import Counter
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass

from phlareweb.attach.meter import CpuInterval, Meter
from phlareweb.attach.processes import family_of, spent_by
from phlareweb.attach.sampler import Recording, Sampler, SamplerError
from phlareweb.attach.samples import Samples, Stack, read_samples
from phlareweb.attach.times import processor_time, wall_time
from phlareweb.common.time_units import NS_PER_SECOND

_POLL_SECONDS = 0.5


@dataclass(frozen=True, slots=True)
class Window:
    """The profile of one sampling interval: the time spent in each stack, in nanoseconds."""

    began_ns: int  #: Unix time
    elapsed_ns: int
    times: Counter[Stack]
    processes: int


def windows(sampler: Sampler, seconds: int, stop: threading.Event) -> Iterator[Window]:
    """Yield a profile for each consecutive time window. ``seconds`` is the length of a window.

    The last window ends when the process exits or ``stop`` is set. Raises SamplerError.
    """
    meter = Meter(lambda: family_of(sampler.pid) if sampler.with_children else [sampler.pid], spent_by)
    recording: Recording | None = Recording(sampler, seconds)
    began_ns = time.time_ns()
    try:
        while recording is not None:
            while not recording.wait(_POLL_SECONDS):
                if stop.is_set():
                    recording.end()
                meter.poll()
            spell, ended_ns, ended = meter.drain(), time.time_ns(), recording
            has_ended = spent_by(sampler.pid) is None
            # Start the next recording first, so that it runs while the current recording is read and sent.
            recording = None if has_ended or stop.is_set() else Recording(sampler, seconds)
            elapsed_ns = ended_ns - began_ns
            times = _times(sampler, _samples(ended, sampler.pid, has_ended), spell, elapsed_ns)
            yield Window(began_ns, elapsed_ns, times, len(spell.spent))
            began_ns = ended_ns
    finally:
        if recording is not None:
            recording.end()
            with suppress(SamplerError):
                recording.read()  # waits for py-spy and deletes its files


def _samples(recording: Recording, pid: int, has_ended: bool) -> Samples:
    try:
        return read_samples(recording.read(), pid)
    except SamplerError:
        if has_ended:
            return {}  # before the first sample
        raise


def _times(sampler: Sampler, samples: Samples, spell: CpuInterval, elapsed_ns: int) -> Counter[Stack]:
    period_ns = NS_PER_SECOND // sampler.rate_hz
    if sampler.with_waiting:
        return wall_time(samples, spell.lasting, elapsed_ns, period_ns)
    return processor_time(samples, spell.spent, period_ns)
