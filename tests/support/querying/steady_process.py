"""Profiles of a process under constant load."""

from __future__ import annotations

from tests.support.comparing.traffic import Traffic
from tests.support.profiles.pprof_model import Profile, Sample

CALLS_PER_SECOND, CORES = 2, 0.04
ROUTE = (("route", "/cart"),)


def uploading(*lengths_s: float, after_ms: int = 1_700, pod: str = "a") -> Traffic:
    """Return a process under constant load whose successive profiles have these lengths."""
    traffic = Traffic()
    time_ns = (traffic.start_ms + after_ms) * 10**6
    for length_s in lengths_s:
        for name, kind, per_second in (
            ("process_cpu", ("cpu", "nanoseconds"), CORES * 1e9),
            ("calls", ("calls", "count"), CALLS_PER_SECOND),
        ):
            sample = Sample((("cart", "views.py", 1),), (round(per_second * length_s),), ROUTE)
            period_type = ("", "") if name == "calls" else kind
            profile = Profile([sample], (kind,), period_type, 0, time_ns, round(length_s * 1e9))
            traffic.profiles.append(((("__name__", name), ("pod", pod), ("service_name", "shop")), profile.encode()))
        time_ns += round(length_s * 1e9)
    return traffic
