"""Alert latency compared with Prometheus, during an ingester kill, a restart and heavy queries.

``make bench ARGS="alerts --rules 250 2000"`` needs ``prometheus`` and ``prometheus-alertmanager``, and nine minutes for
each number of rules. Prometheus scrapes gauges, a different one of which rises every few seconds, and sends them to
phlareweb. Both servers have the same rule with default settings and notify the same Alertmanager, whose alerts are
polled. phlareweb also has the rules and series of ``bench rules``; the watched rule is its last.
"""

from __future__ import annotations

import argparse
import json
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from pathlib import Path
from urllib.parse import urlencode
from urllib.request import urlopen

from prometheus_client import CollectorRegistry, Gauge, start_http_server

from ingest.alerting.rules.groups import METRICS_OFFSET_MS
from tests.bench.bench_end_to_end import show
from tests.bench.bench_rules import load_rules, stock
from tests.bench.size import sized
from tests.support.cluster.cluster import Cluster, free_port
from tests.support.promql.prometheus_servers import alerting_prometheus, is_ready
from tests.support.waiting import wait_for

INTERVAL_SECONDS = sized(60, 5)
#: A phase outlasts an interval, so each fault overlaps an evaluation. Gauges stay high longer than any alert may take.
PHASE_SECONDS, HIGH_SECONDS, BETWEEN_RISES_SECONDS = sized(70, 4), 200, 3
GROUP = {"name": "watched", "interval": f"{INTERVAL_SECONDS}s", "rules": [{"alert": "Hot", "expr": "heat > 0"}]}
HEAVY = 'sum by (__name__, job) ({__name__=~"m.*_total"})'
OWN, OTHER = "phlareweb", "prometheus"


class Watch:
    """Raises gauges, and records when their alerts reach Alertmanager. Times are monotonic seconds."""

    def __init__(self, registry: CollectorRegistry, alertmanager: str) -> None:
        self.phase = ""  #: the current fault
        self.is_rising = True
        self.rises: list[float] = []  #: when each gauge rose, by its number
        #: Seconds until an alert arrived, and the phase in which it arrived; by sender and gauge.
        self.received: dict[tuple[str, int], tuple[float, str]] = {}
        self.lost: set[tuple[str, int]] = set()  #: alerts that were gone while their gauge was high
        self._gauge = Gauge("heat", "High for a while.", ["number"], registry=registry)
        self._address = f"{alertmanager}/api/v2/alerts?filter=alertname%3DHot"

    def run(self, stop: threading.Event) -> None:
        """Poll twice per second."""
        while not stop.wait(0.5):
            if self.is_rising and time.monotonic() - max(self.rises, default=0) >= BETWEEN_RISES_SECONDS:
                self.rises.append(time.monotonic())
            with urlopen(self._address, timeout=30) as body:
                there = {(one["labels"].get("by", OWN), int(one["labels"]["number"])) for one in json.load(body)}
            now = time.monotonic()
            are_high = [now - since < HIGH_SECONDS for since in self.rises]
            self.received = {alert: (now - self.rises[alert[1]], self.phase) for alert in there} | self.received
            self.lost |= {alert for alert in self.received.keys() - there if are_high[alert[1]]}
            for number, is_high in enumerate(are_high):
                self._gauge.labels(number).set(is_high)

    def slowest_seconds(self, sender: str) -> dict[str, float]:
        """Return the longest time from a rise to its alert, for each phase in which alerts came."""
        found: dict[str, float] = {}
        for (its, _), (seconds, phase) in self.received.items():
            if its == sender:
                found[phase] = max(seconds, found.get(phase, 0))
        return found


@contextmanager
def meanwhile(*jobs: Callable[[threading.Event], None]) -> Iterator[None]:
    """Run jobs on threads. Each job gets a stop event, which is set at the end of the ``with`` block."""
    stop = threading.Event()
    with ThreadPoolExecutor(len(jobs)) as threads:
        running = [threads.submit(job, stop) for job in jobs]
        try:
            yield
        finally:
            stop.set()
    for one in running:
        one.result()


@contextmanager
def alertmanager(folder: Path) -> Iterator[str]:
    """Run an Alertmanager that sends no notifications; yield its URL."""
    address, config = f"127.0.0.1:{free_port()}", folder / "alertmanager.yml"
    config.write_text("{route: {receiver: nobody}, receivers: [{name: nobody}]}")
    options = [f"--config.file={config}", f"--storage.path={folder}", f"--web.listen-address={address}"]
    command = ["prometheus-alertmanager", *options, "--cluster.listen-address="]
    with subprocess.Popen(command, stderr=subprocess.DEVNULL) as process:
        try:
            wait_for(lambda: is_ready(f"http://{address}"), "Alertmanager is ready")
            yield f"http://{address}"
        finally:
            process.terminate()


def cause_troubles(cluster: Cluster, watch: Watch) -> None:
    """Inject the faults one at a time; the last fault lasts until all alerts have arrived."""

    def lasts(phase: str, seconds: float = PHASE_SECONDS) -> None:
        watch.phase = phase
        time.sleep(seconds)

    def restart(_stop: threading.Event) -> None:
        began = time.monotonic()
        cluster.stop()
        cluster.start()
        show("a restart takes", time.monotonic() - began, "s")

    def query_heavily(stop: threading.Event) -> None:
        while not stop.is_set():
            query = urlencode({"query": HEAVY, "start": time.time() - 1500, "end": time.time(), "step": 5})
            path = f"/prometheus/api/v1/query_range?{query}"
            status, body, _ = cluster.request("GET", path, headers={"Cache-Control": "no-store"})
            assert status == 200, body

    lasts("no trouble", INTERVAL_SECONDS + PHASE_SECONDS)  # the first evaluation covers less than an interval
    cluster.kill("ingester-1")
    lasts("an ingester killed")
    # Restart just before an evaluation, which delays that evaluation the most.
    time.sleep((METRICS_OFFSET_MS / 1000 - 1 - time.time()) % INTERVAL_SECONDS)
    with meanwhile(restart):
        lasts("a restart")
    cluster.manage("flush")  # so that queries put load on the worker, which also evaluates the rules
    with meanwhile(*[query_heavily] * 4):
        lasts("heavy queries")
        watch.is_rising = False
        wait_for(lambda: len(watch.received) == 2 * len(watch.rises), "all alerts have come", HIGH_SECONDS)


def bench(folder: Path, count: int) -> None:
    """Measure with the given number of other rules."""
    with ExitStack() as running:
        received, registry, port = running.enter_context(alertmanager(folder)), CollectorRegistry(), free_port()
        cluster = Cluster(folder / "cluster", environment={"PHLARE_ALERTMANAGER_URL": received})
        cluster.start()
        running.callback(cluster.kill_everything)
        cluster.wait_until_whole(3)
        stock(cluster, seconds_ahead=540)
        load_rules(cluster, count, GROUP)
        watch = Watch(registry, received)
        running.callback(start_http_server(port, "127.0.0.1", registry)[0].shutdown)
        push = f"http://127.0.0.1:{cluster.port}/api/v1/push"
        running.enter_context(alerting_prometheus(folder, port, GROUP, received, push, {"by": OTHER}))
        with meanwhile(watch.run):
            cause_troubles(cluster, watch)
    other = max(watch.slowest_seconds(OTHER).values())
    for phase, own in watch.slowest_seconds(OWN).items():
        name = f"{count} rules, {phase}: the slowest alert, later than Prometheus' slowest"
        show(name, own - other, "s", f"<= {INTERVAL_SECONDS}", f"{own:.0f} and {other:.0f} s after their gauges rose")
    lost = sum(sender == OWN for sender, _ in watch.lost)
    show(f"{count} rules: alerts resolved while they fire", lost, "", "<= 0", f"of {len(watch.rises)}")


def main() -> None:
    """Measure and print."""
    parser = argparse.ArgumentParser(prog="bench alerts", description=__doc__)
    parser.add_argument("--rules", type=int, nargs="+", default=sized([250, 2000], [8]))
    for count in parser.parse_args().rules:
        with tempfile.TemporaryDirectory(prefix="phlareweb-bench-") as name:
            bench(Path(name), count)


if __name__ == "__main__":
    sys.exit(main())
