"""Server responses for the flame graph to render: the demo's recordings, and a very large graph."""

from __future__ import annotations

import time
from collections.abc import Iterator
from dataclasses import replace
from itertools import count
from pathlib import Path
from typing import Any

import numpy as np

from ingest.profiles.flamegraph.diff import build_diff
from ingest.profiles.flamegraph.flamegraph import build_flamegraph
from ingest.profiles.limits import Limits
from ingest.profiles.reasons import Rejection
from ingest.profiles.stacks.columns import StackProfile
from ingest.profiles.stacks.symbols import merge_profiles
from ingest.profiles.uploads import read_upload

RECORDINGS = Path(__file__).resolve().parents[4] / "ingest" / "demo" / "recordings"
Result = dict[str, Any]


def read(data: bytes) -> StackProfile:
    """Return the last sample type of a file, which is time for CPU profiles."""
    limits = replace(Limits(), max_profile_stacktrace_samples=1 << 20, max_profile_size_bytes=1 << 30)
    profiles = read_upload(data, limits, time.time_ns())
    assert not isinstance(profiles, Rejection), profiles
    return profiles[-1].profile


def recorded(pattern: str) -> StackProfile:
    """Return the merged recordings that match a pattern."""
    return merge_profiles([read(path.read_bytes()) for path in sorted(RECORDINGS.glob(pattern))])


def graph_response(profile: StackProfile) -> Result:
    """Return the server's untruncated flame graph response for a profile."""
    graph = build_flamegraph(profile, 0)
    return {"names": graph.names, "levels": [level.tolist() for level in graph.levels]}


def diff_response(left: StackProfile, right: StackProfile) -> Result:
    """Return the server's untruncated diff response for two profiles."""
    graph = build_diff(left, right, 0)
    return {"names": graph.names, "levels": [level.tolist() for level in graph.levels]}


def stacks_of(graph: Result) -> Iterator[tuple[tuple[str, ...], int]]:
    """Yield each stack of function names that has a non-zero self value, with that value."""
    above: list[tuple[int, int, tuple[str, ...]]] = []
    for depth, level in enumerate(graph["levels"]):
        here, end, parent = [], 0, 0
        for distance, total, own, name in np.reshape(level, (-1, 4)).tolist():
            start = end + distance
            end = start + total
            while depth and above[parent][1] <= start:
                parent += 1
            path = (*above[parent][2], graph["names"][name]) if depth else ()
            here.append((start, end, path))
            if own:
                yield path, own
        above = here


def large_graph(nodes: int) -> Result:
    """Return a deterministic graph of at least the given size, made by splicing Go and Java stacks.

    Names, depths and branching come from the recordings. Only the caller-callee pairs are artificial.
    """
    stacks = [one for pattern in ("go_cpu_*", "java_cpu_*") for one in stacks_of(graph_response(recorded(pattern)))]
    seen: set[tuple[str, ...]] = set()
    lines = []
    for step in count():
        (upper, value), (lower, _) = (
            stacks[step % len(stacks)],
            stacks[(step * 7919 + step // len(stacks)) % len(stacks)],
        )
        path = upper[: 1 + (step * 31) % len(upper)] + lower[(step * 17) % len(lower) :]
        lines.append(f"{';'.join(path)} {value}")
        seen.update(path[:depth] for depth in range(1, len(path) + 1))
        if len(seen) >= nodes:
            return graph_response(read("\n".join(lines).encode()))
    raise AssertionError("not reached")


def deep(levels: int) -> Result:
    """Return one stack of the given depth. Each frame has a self value, and the leaf has half of the total."""
    names = ["total", *(f"frame_{depth}" for depth in range(1, levels + 1))]
    rows = [[depth, 2 * levels - depth, levels if depth == levels else 1, depth] for depth in range(levels + 1)]
    return {"names": names, "levels": rows}
