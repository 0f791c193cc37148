"""Load times of the pages that cover all services, with 1 000 services and a month of profiles.

Run ``python -m tests.bench first_page``. On the last day some services use twice the CPU time, so that the page has
findings. The server, its workers and the browser share the machine.
"""

from __future__ import annotations

import argparse
import json
import statistics
import tempfile
import time
from functools import cache, partial
from pathlib import Path

import numpy as np
from playwright.sync_api import Browser, expect, sync_playwright

from ingest.jit.decorators import warm_up_core
from ingest.profiles.record.record import PushRecord
from ingest.profiles.stacks.columns import ProfileGroup, SampleType, Symbols
from ingest.storage.head.head import Head
from phlareweb.common.time_units import NS_PER_DAY, NS_PER_HOUR
from tests.bench.bench_storage import TENANT, server, show, write_month
from tests.bench.bench_ui import ARGUMENTS, RUNS
from tests.bench.size import sized
from tests.support.browser.screens import CHROMIUM
from tests.support.cluster.cluster import Cluster
from tests.support.profiles.python_stacks import python_stack
from tests.support.profiles.stack_model import build_profile
from tests.support.waiting import wait_for

BUSY = 30
#: The code that all services share.
LIBRARIES, FUNCTIONS, STACKS, DEPTH = 40, 10, 200, 4
#: Samples per profile. Few, because each function adds a row per service and hour. Each hour has different stacks.
SAMPLES = 3
#: Each page's URL, and a selector that matches once its data has loaded.
PAGES = {
    "first page": ("/", ".finding"),
    "libraries of a month": ("/libraries?from=now-30d", "#libraries-costs tbody tr"),
    "functions of a month": ("/libraries?from=now-30d&by=function", "#functions-costs tbody tr"),
    "one library of a month": ("/libraries?from=now-30d&library=python:library0", "#callers-costs tbody tr"),
    "services of a day": ("/overview?from=now-24h", "#services tbody tr"),
}
#: CPU time of a service in an hour: half a core.
HOUR_OF_CPU_NS = NS_PER_HOUR // 2
#: The first analysis of the profiles reads five weeks.
PATIENCE_SECONDS = 600


@cache
def symbols() -> Symbols:
    """Return the code that all services share."""
    frames = np.random.default_rng(1).integers(0, (LIBRARIES, FUNCTIONS), (STACKS, DEPTH, 2)).tolist()
    stacks = (" ".join(f"library{library}.work{library}_{function}" for library, function in one) for one in frames)
    return build_profile((python_stack(stack), 1) for stack in stacks).symbols


def day_of(services: int, start_ns: int) -> Head:
    """Return a head with one profile per service for each elapsed hour of a day."""
    head = Head("01J00000000000000000000001", TENANT, "ingester-0", 0)
    random, kind, now_ns = (
        np.random.default_rng(start_ns // NS_PER_DAY),
        SampleType("cpu", "nanoseconds"),
        time.time_ns(),
    )
    is_last = start_ns + 2 * NS_PER_DAY > now_ns
    share = (symbols().node_count - 1) // SAMPLES
    for time_ns in range(start_ns + NS_PER_HOUR // 2, min(start_ns + NS_PER_DAY, now_ns), NS_PER_HOUR):
        nodes = (1 + share * np.arange(SAMPLES) + random.integers(0, share, (services, SAMPLES))).astype(np.uint32)
        usual = random.normal(HOUR_OF_CPU_NS / SAMPLES, HOUR_OF_CPU_NS / SAMPLES / 20, (services, 1, SAMPLES))
        usual[:BUSY] *= 2 if is_last else 1
        groups = tuple(
            ProfileGroup(
                (("__name__", "process_cpu"), ("service_name", f"service-{service}")),
                random.bytes(16), time_ns, NS_PER_HOUR, 1, (kind,), kind, nodes[service],
                usual[service].astype(np.int64),
                np.zeros(0, np.uint64),
            )
            for service in range(services)
        )  # fmt: skip
        head.append(PushRecord(TENANT, 0, symbols(), groups))
    return head


def judged_ms(cluster: Cluster) -> int:
    """Return when the profiles were last analysed; 0 if never."""
    return json.loads(cluster.request("GET", "/api/v1/attention")[1])["judged_ms"] or 0


def measure(browser: Browser, port: int, name: str) -> None:
    """Open a page repeatedly, each time with an empty browser cache."""
    (path, rows), contents, ends = PAGES[name], [], []
    for _ in range(RUNS + 1):
        page = browser.new_page(base_url=f"http://127.0.0.1:{port}", viewport={"width": 1400, "height": 900})
        page.goto(path, timeout=120_000)
        expect(page.locator(rows).first).to_be_visible()
        page.wait_for_function("() => performance.getEntriesByName('first-contentful-paint').length")
        contents.append(page.evaluate("performance.getEntriesByName('first-contentful-paint')[0].startTime"))
        ends.append(page.evaluate("performance.getEntriesByType('navigation')[0].loadEventEnd"))
        said = page.locator(rows).count()
        page.close()
    show(f"{name}: all of it, the first time", ends[0], "ms")
    show(f"{name}: first content", statistics.median(contents[1:]), "ms", "<= 500")
    show(f"{name}: all of it", statistics.median(ends[1:]), "ms", "<= 1500")
    show(f"{name}: rows", said, "")


def main() -> None:
    """Print all figures."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--services", type=int, default=sized(1000, 2))
    services = parser.parse_args().services
    warm_up_core()
    with tempfile.TemporaryDirectory() as folder, sync_playwright() as playwright:
        browser = playwright.chromium.launch(executable_path=CHROMIUM, args=list(ARGUMENTS))
        write_month(Path(folder), partial(day_of, services), more_days=1)
        with server(Path(folder)) as cluster:
            began = time.monotonic()
            wait_for(lambda: judged_ms(cluster), "the profiles were looked at", PATIENCE_SECONDS)
            show("first page: first look at the profiles", time.monotonic() - began, "s")
            for name in PAGES:
                measure(browser, cluster.port, name)
        browser.close()


if __name__ == "__main__":
    main()
