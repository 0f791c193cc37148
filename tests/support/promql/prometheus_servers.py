"""Real Prometheus servers for tests, such as one that scrapes itself and two exporters and remote-writes to
our server.
"""

from __future__ import annotations

import json
import os
import shutil
import subprocess
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any
from urllib.error import HTTPError
from urllib.parse import urlencode
from urllib.request import urlopen

import yaml
from prometheus_client import CollectorRegistry, Counter, Gauge, Histogram, Summary, start_http_server
from prometheus_client.registry import Collector

from tests.support.cluster.cluster import free_port
from tests.support.waiting import HANG_SECONDS, wait_for

#: Rounds before the first scrape. Prometheus versions extrapolate differently if a counter was recently near zero.
_DAYS_BEFORE = 50
PROMETHEUS = os.environ.get("PHLARE_PROMETHEUS") or shutil.which("prometheus")


@dataclass(frozen=True)
class Api:
    """A client of the Prometheus HTTP API, for Prometheus or for our server."""

    url: str

    def ask(self, address: str, parameters: Mapping[str, object]) -> tuple[int, dict[str, Any]]:
        """Return the status and body of the response."""
        try:
            with urlopen(
                f"{self.url}/api/v1/{address}?{urlencode(parameters, doseq=True)}", timeout=HANG_SECONDS
            ) as body:
                return body.status, json.load(body)
        except HTTPError as error:
            return error.code, json.load(error)

    def value(self, expression: str) -> float:
        """Return the current value of a single-valued expression, or 0 if the result is empty."""
        status, body = self.ask("query", {"query": expression})
        found = body["data"]["result"] if status == 200 else ()
        return float(found[0]["value"][1]) if found else 0.0


class Shop(Collector):
    """An exporter that simulates one round of work before each scrape, and several rounds at start-up."""

    def __init__(self, port: int) -> None:
        self._port = port
        self.start()

    def start(self) -> None:
        """Start with new counters."""
        registry = CollectorRegistry()
        registry.register(self)
        self._days = 0
        self._orders = Counter("shop_orders", "Orders.", ["goods", "paid"], registry=registry)
        self._stock = Gauge("shop_stock", "What is there.", ["goods"], registry=registry)
        self._waits = Histogram(
            "shop_wait_seconds", "How long buyers wait.", ["goods"], buckets=(0.1, 0.5, 1, 5), registry=registry
        )
        self._sizes = Summary("shop_parcel_bytes", "Sizes.", registry=registry)
        for _ in range(_DAYS_BEFORE):
            self._work()
        self._server, self._thread = start_http_server(self._port, "127.0.0.1", registry)

    def close(self) -> None:
        """Stop, and accept no more connections."""
        self._server.shutdown()
        self._server.server_close()
        self._thread.join()

    def collect(self) -> Iterator[Any]:
        """Simulate one round of work. The registry calls this collector before all others."""
        self._work()
        return iter(())

    def _work(self) -> None:
        self._days += 1
        for number, goods in enumerate(("bread", "cake", "pie10", "pie9"), 1):
            self._orders.labels(goods, "yes").inc(number * self._days % 7)
            self._orders.labels(goods, "no").inc(number == 2)
            self._stock.labels(goods).set(number * self._days % 11 + 0.5)
            self._waits.labels(goods).observe(number * self._days % 13 / 2)
            self._sizes.observe(100 * number)


@contextmanager
def prometheus(
    folder: Path, targets: Mapping[str, int], remote_write: str, *, are_native: bool = False
) -> Iterator[Api]:
    """Run a Prometheus that scrapes itself and these jobs' ports every second, and remote-writes the samples.

    With ``are_native`` it sends the native histograms of these jobs, and nothing that other tests would find.
    """
    port = free_port()
    jobs = targets if are_native else {"prometheus": port, **targets}
    # With one shard, samples arrive in scrape order.
    queue = {
        "min_shards": 1,
        "max_shards": 1,
        "max_samples_per_send": 5000,
        "capacity": 20_000,
        "batch_send_deadline": "1s",
    }
    native = {
        "send_native_histograms": True,
        "write_relabel_configs": [{"source_labels": ["__name__"], "regex": "up|scrape_.*", "action": "drop"}],
    }
    document = {
        "global": {"scrape_interval": "1s", "scrape_timeout": "1s"},
        "scrape_configs": [
            {"job_name": job, "static_configs": [{"targets": [f"127.0.0.1:{number}"]}]} for job, number in jobs.items()
        ],
        "remote_write": [{"url": remote_write, "queue_config": queue, **(native if are_native else {})}],
    }
    with _running(folder, document, port, *["--enable-feature=native-histograms"] * are_native) as api:
        yield api


@contextmanager
def remote_read_prometheus(folder: Path, remote_read: str) -> Iterator[Api]:
    """Run a Prometheus that has no samples of its own and remote-reads from another server."""
    with _running(folder, {"remote_read": [{"url": remote_read, "read_recent": True}]}, free_port()) as api:
        yield api


@contextmanager
def storing_prometheus(folder: Path, *more: str) -> Iterator[Api]:
    """Run a Prometheus on the blocks in ``folder / "data"``, with remote write, deletion and snapshots enabled."""
    options = ("--web.enable-admin-api", "--web.enable-remote-write-receiver", "--enable-feature=native-histograms")
    with _running(folder, {}, free_port(), *options, *more) as api:
        yield api


@contextmanager
def alerting_prometheus(
    folder: Path, target: int, group: object, alertmanager: str, remote_write: str, labels: Mapping[str, str]
) -> Iterator[Api]:
    """Run a Prometheus that scrapes a port every second, forwards the samples, and adds ``labels`` to a
    group's alerts.
    """
    (folder / "rules.yml").write_text(yaml.safe_dump({"groups": [group]}))
    document = {
        "global": {"scrape_interval": "1s"},
        "rule_files": ["rules.yml"],
        "scrape_configs": [{"job_name": "target", "static_configs": [{"targets": [f"127.0.0.1:{target}"]}]}],
        "alerting": {
            "alert_relabel_configs": [{"target_label": name, "replacement": text} for name, text in labels.items()],
            "alertmanagers": [{"static_configs": [{"targets": [alertmanager.removeprefix("http://")]}]}],
        },
        "remote_write": [{"url": remote_write}],
    }
    with _running(folder, document, free_port()) as api:
        yield api


@contextmanager
def _running(folder: Path, document: Mapping[str, object], port: int, *options: str) -> Iterator[Api]:
    config = folder / "prometheus.yml"
    config.write_text(yaml.safe_dump(document))
    with (folder / "prometheus.log").open("wb") as log:
        process = subprocess.Popen(
            [
                str(PROMETHEUS),
                f"--config.file={config}",
                f"--storage.tsdb.path={folder / 'data'}",
                f"--web.listen-address=127.0.0.1:{port}",
                *options,
            ],
            stdout=log,
            stderr=subprocess.STDOUT,
        )
    api = Api(f"http://127.0.0.1:{port}")
    try:
        wait_for(lambda: is_ready(api.url), f"Prometheus is ready (see {folder / 'prometheus.log'})")
        yield api
    finally:
        process.terminate()
        process.wait(HANG_SECONDS)


def is_ready(url: str) -> bool:
    """Return whether a Prometheus or an Alertmanager reports ready."""
    try:
        with urlopen(f"{url}/-/ready", timeout=5):
            return True
    except OSError:
        return False
