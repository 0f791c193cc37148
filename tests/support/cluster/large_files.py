"""Measures the impact of large uploads on the latency of small pushes and on the web process's memory."""

from __future__ import annotations

import http.client
import random
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass, field

import msgspec
import psutil

from ingest.profiles.formats.speedscope import SCHEMA
from tests.support.cluster.cluster import Cluster
from tests.support.cluster.marked_profiles import marked_profile

_FRAMES, _STACKS, _DEPTH = 5_000, 20_000, 40
_PUSHERS, _PAUSE_SECONDS = 8, 0.05


def speedscope_file(samples: int, seed: int) -> bytes:
    """Return a file with the given number of samples, about 130 bytes each, over 20 000 distinct stacks."""
    chance = random.Random(seed)
    stacks: list[list[int]] = []
    for _ in range(_STACKS):
        # Most stacks share a prefix with another stack, as in real programs.
        begin = chance.choice(stacks)[: chance.randrange(_DEPTH)] if stacks else []
        stacks.append(begin + chance.choices(range(_FRAMES), k=min(8, _DEPTH - len(begin))))
    frames = [{"name": f"package.module_{number % 97}.function_{number}"} for number in range(_FRAMES)]
    profile = {
        "type": "sampled",
        "name": f"file-{seed}",
        "unit": "milliseconds",
        "startValue": 0,
        "endValue": samples,
        "samples": [chance.choice(stacks) for _ in range(samples)],
        "weights": [1] * samples,
    }
    return msgspec.json.encode({"$schema": SCHEMA, "shared": {"frames": frames}, "profiles": [profile]})


def repetitive_file(size: int) -> bytes:
    """Return collapsed stacks of about the given size that parse quickly: a few stacks with long names, repeated."""
    lines = b"".join(b"main;%s 1\n" % (letter * 4_000) for letter in (b"a", b"b", b"c"))
    return lines * (size // len(lines))


@dataclass
class UploadImpact:
    """Push latencies, HTTP statuses and peak memory, measured during large uploads."""

    seconds: list[float] = field(default_factory=list)  #: latency of each push
    statuses: set[int] = field(default_factory=set)
    most_bytes: int = 0  #: peak resident memory of the web process

    def percentile(self, percent: float) -> float:
        """Return a percentile of the push latency, in seconds."""
        return sorted(self.seconds)[min(len(self.seconds) - 1, int(len(self.seconds) * percent / 100))]


@contextmanager
def measured_impact(cluster: Cluster) -> Iterator[UploadImpact]:
    """Push small profiles continuously, and measure latency and memory."""
    found, stop = UploadImpact(), threading.Event()
    with ThreadPoolExecutor(_PUSHERS + 1) as pool:
        running = [pool.submit(_push, cluster.port, number, found, stop) for number in range(_PUSHERS)]
        running.append(pool.submit(_watch, cluster, found, stop))
        try:
            yield found
        finally:
            stop.set()
        for one in running:
            one.result()


def upload(cluster: Cluster, file: bytes, number: int) -> int:
    """Upload a file; returns the HTTP status."""
    path = f"/api/v1/upload?service_name=files&number={number}&time=now"
    return cluster.request("POST", path, file, timeout_seconds=600)[0]


def _push(port: int, pusher: int, found: UploadImpact, stop: threading.Event) -> None:
    connection = http.client.HTTPConnection("127.0.0.1", port, timeout=60)
    number = 0
    while not stop.wait(_PAUSE_SECONDS):
        number += 1
        body = marked_profile(f"mark-{pusher}-{number}-{time.time_ns()}")
        started = time.perf_counter()
        connection.request("POST", f"/api/v1/profiles?service_name=small&pusher={pusher}", body)
        response = connection.getresponse()
        response.read()
        found.seconds.append(time.perf_counter() - started)
        found.statuses.add(response.status)
    connection.close()


def _watch(cluster: Cluster, found: UploadImpact, stop: threading.Event) -> None:
    servers = [psutil.Process(pid) for pid in cluster.processes()["web"]]
    while not stop.wait(0.02):
        found.most_bytes = max(found.most_bytes, *(one.memory_info().rss for one in servers))
