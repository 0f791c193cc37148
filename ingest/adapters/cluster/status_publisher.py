"""Publishes the status of an ingester for pages and metrics, every two seconds."""

from __future__ import annotations

import threading
from collections.abc import Callable
from dataclasses import replace

import redis
import structlog

from ingest.adapters.cluster.pending_uploads import publish_oldest
from ingest.adapters.cluster.ring_view import publish_status
from ingest.adapters.write_path.metrics import show_status
from ingest.ingester.service import Ingester, Phase

log = structlog.get_logger(__name__)

PERIOD_SECONDS = 2.0


class StatusPublisher:
    """Publishes an ingester's status to Redis from a background thread until it is closed."""

    def __init__(self, ingester: Ingester, client: redis.Redis, poll_stall: Callable[[], float]) -> None:
        self._poll_stall = poll_stall
        self._ingester = ingester
        self._client = client
        self._closing = threading.Event()
        self._thread = threading.Thread(target=self._run, name="status", daemon=True)

    def start(self) -> None:
        self._thread.start()

    def close(self) -> None:
        """Publish the status one last time and stop."""
        self._closing.set()
        if self._thread.is_alive():
            self._thread.join()

    def _run(self) -> None:
        while True:
            closing = self._closing.is_set()
            status = self._ingester.status()
            if status.phase == Phase.SERVING:
                status = replace(status, write_stall_seconds=self._poll_stall())
            show_status(status)
            try:
                publish_status(self._client, self._ingester.instance, status.as_dict())
                if status.phase != "starting":  # unknown until the WAL is replayed
                    publish_oldest(self._client, self._ingester.instance, status.oldest_unuploaded_ms)
            except redis.RedisError as error:
                log.debug("status_not_published", error=str(error))
            if closing:
                return
            self._closing.wait(PERIOD_SECONDS)
