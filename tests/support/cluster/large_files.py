"""Measures the impact of large uploads on small pushes and on the web process's memory."""

from __future__ import annotations

import http.client
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass, field

import psutil

from tests.support.cluster.cluster import Cluster
from tests.support.cluster.marked_profiles import marked_profile
from tests.support.waiting import HANG_SECONDS

_PUSHERS, _PAUSE_SECONDS = 8, 0.05


def repetitive_file(size: int) -> bytes:
    """Return collapsed stacks of about the given size that parse quickly: a few stacks with long names, repeated."""
    lines = b"".join(b"main;%s 1\n" % (letter * 4_000) for letter in (b"a", b"b", b"c"))
    return lines * (size // len(lines))


@dataclass
class UploadImpact:
    """The pushes and the peak memory during large uploads."""

    statuses: list[int] = field(default_factory=list)  #: of each push
    most_bytes: int = 0  #: peak resident memory of the web process


@contextmanager
def measured_impact(cluster: Cluster) -> Iterator[UploadImpact]:
    """Push small profiles continuously, and measure memory."""
    impact, stop = UploadImpact(), threading.Event()
    with ThreadPoolExecutor(_PUSHERS + 1) as pool:
        running = [pool.submit(_push, cluster.port, number, impact, stop) for number in range(_PUSHERS)]
        running.append(pool.submit(_watch, cluster, impact, stop))
        try:
            yield impact
        finally:
            stop.set()
        for one in running:
            one.result()


def upload(cluster: Cluster, file: bytes, number: int) -> int:
    """Upload a file; returns the HTTP status."""
    path = f"/api/v1/upload?service_name=files&number={number}&time=now"
    return cluster.request("POST", path, file, timeout_seconds=600)[0]


def _push(port: int, pusher: int, impact: UploadImpact, stop: threading.Event) -> None:
    connection = http.client.HTTPConnection("127.0.0.1", port, timeout=HANG_SECONDS)
    number = 0
    while not stop.wait(_PAUSE_SECONDS):
        number += 1
        body = marked_profile(f"mark-{pusher}-{number}-{time.time_ns()}")
        connection.request("POST", f"/api/v1/profiles?service_name=small&pusher={pusher}", body)
        response = connection.getresponse()
        response.read()
        impact.statuses.append(response.status)
    connection.close()


def _watch(cluster: Cluster, impact: UploadImpact, stop: threading.Event) -> None:
    servers = [psutil.Process(pid) for pid in cluster.processes()["web"]]
    while not stop.wait(0.02):
        impact.most_bytes = max(impact.most_bytes, *(one.memory_info().rss for one in servers))
