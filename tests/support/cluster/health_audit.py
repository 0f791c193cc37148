"""Checks a cluster's health status against what its clients saw."""

from __future__ import annotations

import http.client
import json
import threading
import time
from contextlib import suppress

from tests.support.cluster.cluster import Cluster
from tests.support.cluster.pushers import PushLedger

_CLIENT_ERRORS = (OSError, http.client.HTTPException)


def health(cluster: Cluster) -> dict:
    return json.loads(cluster.request("GET", "/api/v1/health")[1])


def has_failed_for_30_seconds(results: list[tuple[float, bool]], until_seconds: float) -> bool:
    """Return whether at least a tenth of the requests failed in each third of these 30 seconds."""
    thirds = [[ok for at, ok in results if age <= until_seconds - at < age + 10] for age in (0, 10, 20)]
    return all(third and third.count(False) >= len(third) / 10 for third in thirds)


class HealthAuditor:
    """Queries a cluster and polls its health throughout a ``with`` block, in which a fault lasts.

    If a tenth of the pushes or queries have failed for 30 seconds, health must not be ``ok``, and must name a cause.
    """

    def __init__(self, cluster: Cluster, ledger: PushLedger) -> None:
        self._cluster, self._ledger = cluster, ledger
        self.queries: list[tuple[float, bool]] = []
        self.while_failing: list[dict] = []  #: the statuses to which the invariant applied
        self._stopping = threading.Event()
        self._threads = [threading.Thread(target=target) for target in (self._query, self._poll)]

    def __enter__(self) -> HealthAuditor:
        for thread in self._threads:
            thread.start()
        return self

    def __exit__(self, *_error: object) -> None:
        self._stopping.set()
        for thread in self._threads:
            thread.join()
        assert [status for status in self.while_failing if status["state"] == "ok" or not status["causes"]] == []

    def _query(self) -> None:
        while not self._stopping.wait(1):
            status = 0
            with suppress(*_CLIENT_ERRORS):
                status = self._cluster.request("GET", "/api/v1/labels/service_name/values", timeout_seconds=8)[0]
            self.queries.append((time.monotonic(), status == 200))

    def _poll(self) -> None:
        while not self._stopping.wait(1):
            now_seconds = time.monotonic()
            if any(has_failed_for_30_seconds(results, now_seconds) for results in (self._ledger.results, self.queries)):
                with suppress(*_CLIENT_ERRORS):
                    self.while_failing.append(health(self._cluster))
