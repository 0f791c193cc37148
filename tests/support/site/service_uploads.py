"""Builds the Python profiler's uploads for the tests of a service's pages."""

from __future__ import annotations

import math
from collections.abc import Callable, Iterator, Sequence

from ingest.profiles.stacks.columns import Labels
from tests.support.model.workload import HOUR_MS
from tests.support.profiles.pprof_model import Frame, Profile, Sample
from tests.support.site.call_requests import START_MS

MS, MIB, END_MS = 10**6, 1 << 20, START_MS + HOUR_MS

SERVER = ("handle", "/env/site-packages/server.py", 1)

NS, COUNT = "nanoseconds", "count"
TYPES = {
    "calls": (("calls", COUNT), ("duration", NS)),
    "call_durations": (("calls", COUNT), ("duration", NS)),
    "call_failures": (("failures", COUNT), ("duration", NS)),
    "call_samples": (("wall", NS), ("cpu", NS), ("calls", COUNT)),
    "sql": (("queries", COUNT), ("duration", NS)),
    "outgoing": (("requests", COUNT), ("duration", NS), ("errors", COUNT)),
    "stalls": (("stall", NS), ("stalls", COUNT)),
    "call_queue": (("queued", COUNT), ("wait", NS)),
    "process_cpu": (("cpu", NS),),
    "wall": (("wall", NS),),
    "memory": (("inuse_resident_space", "bytes"), ("inuse_space", "bytes")),
}
PERIODS = {"process_cpu": ("cpu", NS), "wall": ("wall", NS), "memory": ("space", "bytes")}
Stacks = dict[str, Sequence[tuple[tuple[Frame, ...], tuple[int, ...]]]]
GetPage = Callable[..., str]


def bucket(duration_ms: int) -> Frame:
    return f"<= {math.ceil(2 ** (math.ceil(8 * math.log2(duration_ms * MS)) / 8))} ns", "", 0


def uploads(stacks: Stacks, minute: int, call: dict[str, str], **labels: str) -> Iterator[tuple[Labels, bytes]]:
    for name, samples in stacks.items():
        of_call = tuple((call | ({"outcome": "slow"} if name == "call_samples" else {})).items())
        profile = Profile(
            [Sample(*one, of_call) for one in samples],
            TYPES[name],
            PERIODS.get(name, ("", "")),
            time_ns=(START_MS + 60_000 * minute + 1) * MS,
            duration_ns=60_000 * MS,
        )
        yield tuple({"__name__": name, "service_name": "shop", **labels}.items()), profile.encode()
