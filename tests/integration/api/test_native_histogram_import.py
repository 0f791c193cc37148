"""Native histograms in a block written by a real Prometheus are imported unchanged."""

import json
import random
from dataclasses import replace
from pathlib import Path
from urllib.parse import urlencode

import numpy as np
import pytest

from ingest.maintenance.importing import tsdb_files
from ingest.maintenance.importing.staging import MemoryLimits
from ingest.maintenance.importing.tsdb_block import DELETED
from ingest.metrics.histograms import GAUGE, KEY_BASE
from ingest.storage.metrics.block import SampleBlock
from tests.support.promql.histograms import Histogram
from tests.support.promql.prometheus_servers import PROMETHEUS, storing_prometheus
from tests.support.promql.stale_samples import STALE, post
from tests.support.storage.import_target import MIDNIGHT, Target
from tests.support.writing.native_histograms import decoded_samples_by_kind, message
from tests.support.writing.remote_write import field, series, snappy

pytestmark = [pytest.mark.integration, pytest.mark.skipif(PROMETHEUS is None, reason="no prometheus on this machine")]

SAMPLES = 300
#: The samples span midnight, so the import makes blocks for two days.
FIRST_MS = MIDNIGHT * 1000 - 1_000_000


def observed(seed: int, first: Histogram, weight: float) -> list[tuple[int, Histogram]]:
    """Return a counter histogram with increments of every size, new buckets and occasional resets."""
    chance, now, time_ms, points = random.Random(seed), first, FIRST_MS, []
    for _ in range(SAMPLES):
        now = first if chance.random() < 0.02 else now
        key = float(chance.choice((-1, 1, 1)) * (KEY_BASE + round(chance.gauss(0, 12))))
        more, zero = weight * chance.randint(1, 1 << chance.randrange(40)), weight * chance.randrange(3)
        now = now.plus(replace(first, zero=zero, count=more + zero, sum=chance.gauss(0, 9), buckets={key: more}), 1)
        time_ms += chance.choice((10_000, 10_000, 10_003, 9_000))
        points.append((time_ms, replace(now, buckets=dict(sorted(now.buckets.items())))))
    return points


def test_integer_float_gauge_stale_and_deleted_histograms_are_imported_correctly(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    sent = {
        "integers": observed(1, Histogram(schema=3, threshold=2.0**-128), 1),
        "coarse": observed(2, Histogram(schema=-2, threshold=0.001), 1),
        "gauge": observed(3, Histogram(schema=0, hint=GAUGE), 1),
        "floats": observed(4, Histogram(schema=8, threshold=2.0**-128), 0.25),
    }
    ended = {name: (points[-1][0] + 1, Histogram(sum=STALE)) for name, points in sent.items() if name != "gauge"}
    with storing_prometheus(tmp_path) as theirs:
        for at in range(SAMPLES + 1):  # in time order, as Prometheus' head requires
            points = {name: one[at] for name, one in sent.items()} if at < SAMPLES else ended
            written = [
                series({"__name__": name}, [], field(4, message(one, time_ms, is_float=name == "floats")))
                for name, (time_ms, one) in points.items()
            ]
            post(f"{theirs.url}/api/v1/write", snappy(b"".join(written)))
        post(f"{theirs.url}/api/v1/write", snappy(series({"__name__": "gauge"}, [(FIRST_MS + 4_000_000, 7.0)])))
        admin = f"{theirs.url}/api/v1/admin/tsdb"
        snapshot = tmp_path / "data" / "snapshots" / json.loads(post(f"{admin}/snapshot"))["data"]["name"]
    [block] = snapshot.iterdir()  # deleted samples stay in the block, marked by a tombstone
    block.rename(tmp_path / "data" / block.name)
    with storing_prometheus(tmp_path, "--storage.tsdb.retention.time=100y") as theirs:
        start, end = (sent["coarse"][at][0] / 1000 for at in (10, 19))
        deleted = urlencode({"match[]": "coarse", "start": start - 1, "end": end + 1})
        post(f"{theirs.url}/api/v1/admin/tsdb/delete_series?{deleted}")
        del sent["coarse"][10:20]

    monkeypatch.setattr(tsdb_files, "_BUCKETS_AT_ONCE", 3000)
    target = Target(tmp_path, room=MemoryLimits(samples=8000, runs=2))
    receipt = target.run(tmp_path / "data" / block.name)

    assert (receipt.samples, receipt.left_out) == (4 * SAMPLES - 10 + len(ended) + 1, {DELETED: 10})
    stored = decoded_samples_by_kind(part for one in target.blocks for part in SampleBlock(one).read((), 0, 2**62))
    for name, (time_ms, _) in ended.items():
        last_ms, last = stored[name].pop()
        assert (last_ms, np.float64(last.sum).tobytes()) == (time_ms, np.float64(STALE).tobytes())
    assert stored == {**sent, "gauge": [(FIRST_MS + 4_000_000, 7.0), *sent["gauge"]]}
