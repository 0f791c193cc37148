"""Describes the profiles that the profiler has lost, for its reports, the service page and ``phlare doctor``."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from phlareweb.common.text.units import counted, quantity

#: The cause of gaps. The losses of all other causes are uploads.
KILLED_UPLOADER = "the uploader process was killed"


def describe_losses(by_cause: Mapping[str, Sequence[int]]) -> str:
    """Return a phrase for the values of the profile ``profiler_losses``: losses, runs and nanoseconds, by cause."""
    parts = []
    for cause, (losses, runs, gap_ns) in sorted(by_cause.items()):
        amount = counted(losses, "gap" if cause == KILLED_UPLOADER else "upload")
        length = f" of at least {quantity(gap_ns, 'nanoseconds')}" if gap_ns else ""
        with_runs = f" with {counted(runs, 'run')}" if runs else ""
        parts.append(f"{amount}{length}{with_runs}, because {cause}")
    return "; ".join(parts)
