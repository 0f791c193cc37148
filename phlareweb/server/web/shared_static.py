"""Shares static files through Redis, so that two versions behind one load balancer can serve each other's files.

Pages refer to files by content hash, and during an upgrade the browser's request may reach the other version.
"""

import gzip
from collections.abc import Collection
from pathlib import Path
from typing import Any

import redis
import structlog
from django.conf import settings

from ingest.adapters.redis.keys import static_file_key, static_version_key
from ingest.adapters.redis.redis_connections import redis_client
from ingest.adapters.redis.signatures import SIGNATURE_BYTES, is_signed, signature_of
from ingest.polling_thread import PollingThread

log = structlog.get_logger(__name__)

#: Files are stored again at this interval. Their TTL is twice as long, because pages stay open after an upgrade.
RENEW_SECONDS = 24 * 3600
#: How often to check whether Redis still has the files.
POLL_SECONDS = 30.0
_TIMEOUT_SECONDS = 2.0


class SharedStatic:
    """Stores the static files of all server versions that ran within the last day.

    The files are signed, because they include scripts that browsers will execute.
    """

    def __init__(self, client: redis.Redis) -> None:
        self._client = client

    def share(self, version: str, folder: Path, names: Collection[str]) -> None:
        """Store this version's collected static files in Redis, unless Redis already has them.

        Raises ``redis.RedisError`` and ``OSError``.
        """
        if self._client.exists(static_version_key(version)):
            return
        pipeline = self._client.pipeline(transaction=True)
        for name in names:
            packed = _gzipped_content(folder / name)
            pipeline.set(static_file_key(name), signature_of(name, packed) + packed, ex=2 * RENEW_SECONDS)
        pipeline.set(static_version_key(version), "", ex=RENEW_SECONDS)
        pipeline.execute()

    def keep_sharing(self, version: str, folder: Path, names: Collection[str]) -> None:
        """Start a daemon thread that calls :meth:`share` periodically."""

        def poll() -> None:
            try:
                self.share(version, folder, names)
            except (redis.RedisError, OSError) as error:
                log.debug("static_files_not_shared", error=str(error))

        PollingThread("shared-static", poll, POLL_SECONDS).start()

    def find(self, name: str) -> bytes | None:
        """Return a file's content, or None if it is missing, its signature is invalid or Redis is unavailable."""
        try:
            stored: Any = self._client.get(static_file_key(name))
        except redis.RedisError:
            return None
        if stored is None or not is_signed(name, stored[SIGNATURE_BYTES:], stored[:SIGNATURE_BYTES]):
            return None
        return gzip.decompress(stored[SIGNATURE_BYTES:])


def connect() -> SharedStatic:
    """Return a store that uses the configured Redis."""
    seconds = _TIMEOUT_SECONDS
    return SharedStatic(redis_client(settings.REDIS_URL, seconds, seconds, **settings.REDIS_SOCKET_OPTIONS))


def _gzipped_content(file: Path) -> bytes:
    """Return a file's gzipped content, using the precompressed copy if there is one."""
    beside = file.with_name(f"{file.name}.gz")
    return beside.read_bytes() if beside.exists() else gzip.compress(file.read_bytes(), compresslevel=1)
