"""How ten concurrent large uploads affect other clients: ``python -m tests.bench.bench_large_files``."""

from __future__ import annotations

import json
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from tests.support.cluster.cluster import Cluster
from tests.support.cluster.large_files import measured_impact, speedscope_file, upload

FILES, SAMPLES = 10, 200_000


def main() -> None:
    """Print the figures."""
    file = speedscope_file(SAMPLES, 1)
    with tempfile.TemporaryDirectory(prefix="phlare-bench-") as folder:
        cluster = Cluster(Path(folder) / "data", loads_itself=True)
        cluster.start()
        try:
            with measured_impact(cluster) as alone:
                time.sleep(10)  # the duration of the baseline measurement
            started = time.perf_counter()
            with measured_impact(cluster) as beside, ThreadPoolExecutor(FILES) as pool:
                statuses = list(pool.map(lambda number: upload(cluster, file, number), range(FILES)))
            seconds = time.perf_counter() - started
        finally:
            cluster.stop()
    assert statuses == [200] * FILES, statuses
    assert alone.statuses == beside.statuses == {200}, "pushes were refused"
    figures = [
        ("size of a file", len(file) / (1 << 20), "MiB", ""),
        ("ten files, until the last is stored", seconds, "s", ""),
        ("push without them, 99th percentile", alone.percentile(99) * 1e3, "ms", ""),
        ("push beside them, median", beside.percentile(50) * 1e3, "ms", ""),
        ("push beside them, 99th percentile", beside.percentile(99) * 1e3, "ms", "<= 250"),
        ("memory of the web process", beside.most_bytes / (1 << 20), "MiB", "<= 600"),
    ]
    for name, value, unit, goal in figures:
        print(json.dumps({"name": name, "value": round(value, 1), "unit": unit, "goal": goal}), flush=True)


if __name__ == "__main__":
    main()
