"""How fast a pushed profile is decoded and prepared, against google.protobuf and plain Python.

``python -m tests.bench.bench_decode`` prints one JSON object a line. The profiles are those of ``PHLARE_CORPUS_DIR``.
"""

from __future__ import annotations

import gzip
import json
import os
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Any

from ingest.profiles.pprof.decode import decode_pprof
from ingest.profiles.prepare import PreparedProfile, prepare_profile
from phlareweb.common.proto import profile_pb2
from tests.bench.size import sized
from tests.support.profiles.pprof_model import ANY_TIME, NOW_NS, SERIES


def plain_prepare(data: bytes) -> dict[Any, list[int]]:
    """The baseline without kernels: decode with google.protobuf and normalise with one Python object per record."""
    profile = profile_pb2.Profile.FromString(gzip.decompress(data) if data[:2] == b"\x1f\x8b" else data)
    texts = list(profile.string_table)
    mappings = {mapping.id: mapping for mapping in profile.mapping}
    functions = {
        function.id: (texts[function.name], texts[function.system_name], texts[function.filename], function.start_line)
        for function in profile.function
    }
    locations = {}
    for location in profile.location:
        mapping = mappings.get(location.mapping_id)
        if (mapping is None and location.mapping_id) or any(
            line.function_id not in functions for line in location.line
        ):
            continue
        described: tuple[Any, ...] = ()
        address = location.address
        if mapping is not None:
            address = 0 if mapping.has_functions and location.line else address
            described = (texts[mapping.filename], texts[mapping.build_id])
        lines = tuple([(functions[line.function_id], line.line) for line in location.line])
        locations[location.id] = (described, address, location.is_folded, lines)
    nodes: dict[Any, int] = {}
    rows: dict[Any, list[int]] = {}
    for sample in profile.sample:
        values = list(sample.value)
        if min(values) < 0 or not any(values) or any(ident not in locations for ident in sample.location_id):
            continue
        node = 0
        for ident in reversed(sample.location_id):
            node = nodes.setdefault((node, locations[ident]), len(nodes) + 1)
        labels = tuple(sorted((texts[label.key], texts[label.str]) for label in sample.label if label.str))
        row = rows.get((labels, node))
        rows[labels, node] = values if row is None else [a + b for a, b in zip(row, values, strict=True)]
    return rows


def best_seconds(call: Callable[[], object], runs: int) -> float:
    """Return the shortest of several runs, which is the least affected by other load."""
    call()
    shortest = float("inf")
    for _ in range(sized(runs, 1)):
        start = time.perf_counter()
        call()
        shortest = min(shortest, time.perf_counter() - start)
    return shortest


def report(name: str, value: float, unit: str, goal: str, ratio_to: float | None = None) -> None:
    """Print one figure."""
    ratio = None if ratio_to is None else round(ratio_to, 1)
    print(json.dumps({"name": name, "value": round(value, 3), "unit": unit, "goal": goal, "ratio_to": ratio}))


def main() -> None:
    """Measure the decoder, then the whole preparation of several profiles against plain Python."""
    root = Path(__file__).resolve().parents[2]
    folder = Path(os.environ.get("PHLARE_CORPUS_DIR") or root.parent / "shared" / "corpus") / "pprof"
    if not folder.is_dir():
        print(f"no recorded profiles in {folder}; set PHLARE_CORPUS_DIR")
        return
    inflated = gzip.decompress((folder / "go_heap_small.pb.gz").read_bytes())
    seconds = best_seconds(lambda: decode_pprof(inflated), 200)
    report("decode go_heap_small", len(inflated) / seconds / 1e6, "MB/s", ">= 100")
    goals = {"go_cpu": "<= 0.45 ms, ratio >= 20"}
    for name in ("go_cpu", "go_heap_small", "go_cpu_labels", "java_cpu", "ruby", "python_cpu"):
        data = (folder / f"{name}.pb.gz").read_bytes()
        prepare = partial(prepare_profile, data, "alice", SERIES, ANY_TIME, NOW_NS)
        assert isinstance(prepare(), PreparedProfile)
        seconds = best_seconds(prepare, 100)
        plain = best_seconds(partial(plain_prepare, data), 5)
        report(f"prepare {name}", seconds * 1e3, "ms", goals.get(name, "ratio >= 20"), plain / seconds)


if __name__ == "__main__":
    main()
