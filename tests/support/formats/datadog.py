"""Recorded and synthetic requests of Datadog's profilers."""

from __future__ import annotations

import json
from collections.abc import Sequence
from pathlib import Path

FOLDER = Path(__file__).parents[2] / "recordings" / "datadog"
RECORDED = ("python", "go", "node")

Part = tuple[str, bytes]

CPU, SAMPLES = "process_cpu:cpu:nanoseconds:cpu:nanoseconds", "process_cpu:samples:count:cpu:nanoseconds"
WALL, WALL_SAMPLES = "wall:wall:nanoseconds:wall:nanoseconds", "wall:samples:count:wall:nanoseconds"
ALLOCATED, ALLOCATIONS = "memory:alloc_space:bytes:space:bytes", "memory:alloc_objects:count:space:bytes"
IN_USE, OBJECTS = "memory:inuse_space:bytes:space:bytes", "memory:inuse_objects:count:space:bytes"
CONTENTIONS, DELAY = "mutex:contentions:count:contentions:count", "mutex:delay:nanoseconds:contentions:count"
BLOCKED, BLOCK_DELAY = "block:contentions:count:contentions:count", "block:delay:nanoseconds:contentions:count"
EXCEPTIONS = "exceptions:exceptions:count::"
HEAP = {"alloc_objects": ALLOCATIONS, "alloc_space": ALLOCATED, "inuse_objects": OBJECTS, "inuse_space": IN_USE}

#: Per profiler: the files that it sends, and our profile type for each of their non-empty sample types.
TYPES: dict[str, dict[str, dict[str, str]]] = {
    "python": {
        "profile.pprof": {
            "cpu-time": CPU,
            "cpu-samples": SAMPLES,
            "wall-time": WALL,
            "wall-samples": WALL_SAMPLES,
            "lock-acquire": CONTENTIONS,
            "lock-acquire-wait": DELAY,
            "lock-release": "lock_hold:releases:count::",
            "lock-release-hold": "lock_hold:hold:nanoseconds::",
            "exception-samples": EXCEPTIONS,
            "alloc-samples": ALLOCATIONS,
            "alloc-space": ALLOCATED,
            "heap-live-samples": OBJECTS,
            "heap-space": IN_USE,
        }
    },
    "go": {
        "cpu.pprof": {"samples": SAMPLES, "cpu": CPU},
        "delta-heap.pprof": HEAP,
        "delta-mutex.pprof": {"contentions": CONTENTIONS, "delay": DELAY},
        "delta-block.pprof": {"contentions": BLOCKED, "delay": BLOCK_DELAY},
        "goroutines.pprof": {"goroutine": "goroutines:goroutine:count:goroutine:count"},
    },
    "node": {
        "wall.pprof": {"sample": WALL_SAMPLES, "wall": WALL, "cpu": CPU},
        "space.pprof": {"inuse_objects": OBJECTS, "inuse_space": IN_USE},
        "events.pprof": {"timeline": "timeline:timeline:nanoseconds::"},
    },
}


def recorded(name: str) -> tuple[bytes, str]:
    """Return the body that a profiler sent and its content type."""
    body = (FOLDER / f"{name}.form").read_bytes()
    return body, f"multipart/form-data; boundary={body.splitlines()[0][2:].decode()}"


def event(tags: str = "service:shop", **fields: object) -> Part:
    """Return the ``event`` part of a multipart request."""
    times = {"start": "2026-01-02T03:04:05.000000006Z", "end": "2026-01-02T03:05:05Z"}
    return "event", json.dumps({**times, "tags_profiler": tags, "family": "python", **fields}).encode()


def form(parts: Sequence[Part], boundary: str = "x") -> tuple[bytes, str]:
    """Return a body with these parts and its content type."""
    body = b"".join(
        f'--{boundary}\r\nContent-Disposition: form-data; name="{name}"\r\n\r\n'.encode() + content + b"\r\n"
        for name, content in parts
    )
    return body + f"--{boundary}--\r\n".encode(), f"multipart/form-data; boundary={boundary}"
