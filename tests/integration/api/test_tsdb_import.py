"""The imported snapshot of a real Prometheus returns the same query results as that Prometheus."""

import json
import time
from pathlib import Path
from urllib.parse import urlencode

import pytest

from tests.support.cluster.cluster import Cluster
from tests.support.promql.parity import Pair, difference
from tests.support.promql.prometheus_servers import PROMETHEUS, Api, storing_prometheus
from tests.support.promql.stale_samples import STALE, post
from tests.support.promql.tsdb import PROMTOOL, blocks_of
from tests.support.writing.native_histograms import message
from tests.support.writing.remote_write import field, series, snappy

pytestmark = [
    pytest.mark.integration,
    pytest.mark.skipif(None in (PROMETHEUS, PROMTOOL), reason="no prometheus and promtool on this machine"),
]

HOURS = 5
EXPRESSIONS = (
    "moved_total",
    'moved_heat{pod="ends"}',
    "sum by (pod) (irate(moved_total[5m]))",
    "avg_over_time(moved_heat[30m])",
    "resets(moved_total[1h])",
    'count by (__name__) ({job="moved", __name__!="moved_native"})',
    "histogram_count(moved_native)",
)


def history(start: int) -> str:
    """Counters with resets, and gauges, scraped with jitter and never at a whole second."""
    lines = [
        f'{name}{{job="moved",pod="p{pod}"}} {value(pod, step)} {start + 30 * step + (1 + step * pod % 7) / 8}\n'
        for name, value in (
            ("moved_total", lambda pod, step: step * pod % 400),
            ("moved_heat", lambda pod, step: pod / (1 + step)),
        )
        for pod in range(4)
        for step in range(120 * HOURS)
    ]
    return "".join([*lines, "# EOF\n"])


def recent(end: int) -> bytes:
    """A series that ends, and two samples of a native histogram."""
    ending = series(
        {"__name__": "moved_heat", "job": "moved", "pod": "ends"}, [(end * 1000 + 1, 5), (end * 1000 + 60_001, STALE)]
    )
    native = [field(4, message("count:3 sum:5 buckets:[1 2]", end * 1000 + later)) for later in (1, 2)]
    return snappy(ending + series({"__name__": "moved_native", "job": "moved"}, [], b"".join(native)))


def test_a_snapshot_gives_equal_results_and_is_imported_once(shared_cluster: Cluster, tmp_path: Path) -> None:
    end = int(time.time()) - 3 * 86_400
    start = end - 3600 * HOURS
    blocks_of(history(start), tmp_path)
    with storing_prometheus(tmp_path) as theirs:
        admin = f"{theirs.url}/api/v1/admin/tsdb"
        post(f"{theirs.url}/api/v1/write", recent(end + 3 * 3600))
        deleted = {"match[]": 'moved_total{pod="p2"}', "start": start + 600, "end": start + 3 * 3600}
        post(f"{admin}/delete_series?{urlencode(deleted)}")
        snapshot = tmp_path / "data" / "snapshots" / json.loads(post(f"{admin}/snapshot"))["data"]["name"]

        said = shared_cluster.manage("import_metrics", str(snapshot))
        assert f"Imported {8 * 120 * HOURS - 340 + 4} samples" in said
        assert "Left out 340 samples: deleted in Prometheus" in said
        assert "Imported 0 samples" in shared_cluster.manage("import_metrics", str(snapshot))
        assert said == shared_cluster.manage("import_metrics", "--again", str(snapshot))

        pair = Pair(theirs, Api(f"http://127.0.0.1:{shared_cluster.port}/prometheus"), end + 4 * 3600)
        over_time = {"start": start, "end": pair.timestamp, "step": 50}
        found = {one: difference(pair, "query_range", {"query": one, **over_time}) for one in EXPRESSIONS}
        every = '{__name__=~"moved_total|moved_heat"}[1d]'
        found[every] = difference(pair, "query", {"query": every, "time": pair.timestamp})
    assert {name: what for name, what in found.items() if what} == {}
