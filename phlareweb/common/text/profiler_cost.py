"""Describes what the profiler reports of its own CPU time, for the service page and ``phlare doctor``."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from phlareweb.common.text.units import share

#: The frames of the profile ``profiler_cost``.
COST_FRAMES: Final = ("[program]", "[sampler threads]", "[uploader]")
NOT_INCLUDED: Final = (
    "This leaves out the profiler's work in the service's own threads: taking CPU samples, and counting calls, "
    "queries, locks and exceptions. In a typical web application, that costs about as much again."
)


def describe_cost(cpu_ns: Mapping[str, int]) -> str:
    """Return a sentence about the CPU times of ``COST_FRAMES``, or an empty string if there are none."""
    program_ns, sampler_ns, uploader_ns = (cpu_ns.get(frame, 0) for frame in COST_FRAMES)
    if not (profiler_ns := sampler_ns + uploader_ns):
        return ""
    used = f"The profiler's threads and uploader used {profiler_ns / 1e9:.1f} s of CPU time"
    if profiler_ns >= program_ns:  # a percentage of next to nothing would mislead
        return f"{used}, and the nearly idle service {program_ns / 1e9:.1f} s."
    parts = f"threads {share(sampler_ns, program_ns)}, uploader {share(uploader_ns, program_ns)}"
    return f"{used}, which adds {share(profiler_ns, program_ns)} to the service's ({parts})."
