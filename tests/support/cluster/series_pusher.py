"""Pushes to ever new series while a test changes the cluster."""

from __future__ import annotations

import http.client
import threading

from tests.support.cluster.cluster import Cluster
from tests.support.cluster.marked_profiles import marked_profile, push

SERVICE = "sharded"
#: Enough new series per second that every ingester in the shard gets some between two polls.
PAUSE_SECONDS = 0.1


class Pusher:
    """A thread that pushes each profile to a new series and records the acknowledged pushes."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._stopping = threading.Event()
        self._thread = threading.Thread(target=self._run)
        self.acknowledged: list[str] = []
        self._thread.start()

    def stop(self) -> None:
        self._stopping.set()
        self._thread.join()

    def _run(self) -> None:
        number = 0
        while not self._stopping.is_set():
            number += 1
            mark = f"mark-{number}"
            try:
                status = push(self._cluster, marked_profile(mark), {"service_name": SERVICE, "pod": str(number)})
            except (OSError, http.client.HTTPException):
                status = 0
            if status == 200:
                self.acknowledged.append(mark)
            self._stopping.wait(PAUSE_SECONDS)
