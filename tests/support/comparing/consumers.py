"""Simulates a queue consumer, whose work is outside calls, and the health probes that it may answer."""

from __future__ import annotations

from collections.abc import Mapping
from random import Random
from zlib import crc32

from tests.support.comparing.requests import View, Work
from tests.support.comparing.traffic import Traffic
from tests.support.profiles.pprof_model import Profile, Sample

_UPLOAD_S = 10
_CPU = ("cpu", "nanoseconds")
#: Cores by stack. Frames are separated by semicolons.
Cores = Mapping[str, float]


def consume(traffic: Traffic, during: tuple[int, int], cores: Cores, task: str = "", **labels: str) -> None:
    """Add the CPU profiles of a consumer. ``task`` is the name of the asyncio task in which it runs."""
    process = tuple(sorted({"__name__": "process_cpu", "service_name": "shop", **labels}.items()))
    for start_s in range(*during, _UPLOAD_S):
        samples = [
            Sample(
                tuple((name, "/srv/consumer.py", crc32(name.encode()) % 900 + 1) for name in stack.split(";")),
                (round(1e9 * _UPLOAD_S * used * traffic.rng.uniform(0.95, 1.05)),),
                (("task", task),) if task else (),
            )
            for stack, used in cores.items()
        ]
        profile = Profile(samples, (_CPU,), _CPU, 0, (traffic.start_ms + 1000 * start_s) * 10**6, _UPLOAD_S * 10**9)
        traffic.profiles.append((process, profile.encode()))


def generated_releases(rng: Random) -> tuple[Cores, Cores]:
    """Return a consumer, and the same with one edit, which may be none."""
    leaves = [
        f"main;step{step};part{step}{part}" for step in range(rng.randint(2, 4)) for part in range(rng.randint(1, 3))
    ]
    before = {leaf: rng.uniform(0.04, 0.1) for leaf in leaves}
    leaf = rng.choice(leaves)
    step = leaf.rpartition(";")[0]
    rest = {stack: used for stack, used in before.items() if stack != leaf}
    edits = (
        before,
        before | {leaf: 5 * before[leaf]},
        before | {leaf: before[leaf] / 8},
        before | {stack: 5 * used for stack, used in before.items() if stack.startswith(step)},
        before | {f"{step};added": 0.2},
        rest,
        rest | {f"{step};renamed": before[leaf]},
        rest | {f"{step};rewritten": 4 * before[leaf]},
    )
    return before, rng.choice(edits)


def probe(rng: Random) -> View:
    """Return a cheap route that is called regularly. Its name may not be one of a health check."""
    route = rng.choice(["/healthz", "/ready", "/metrics"])
    return View(f"GET {route}", rng.choice([0.1, 0.5, 1]), (Work("health", 1, rng.uniform(0.1, 1), wait_ms=1),))
