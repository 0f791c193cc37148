"""The composition root of backups."""

from __future__ import annotations

import os
import shlex
from collections.abc import Mapping

import redis
from django.conf import settings

from ingest.adapters.database_copy import DatabaseCopy
from ingest.adapters.redis_connections import redis_client
from ingest.adapters.storages_bucket import blocks_bucket
from ingest.administration.types import Actor
from ingest.backup.manifest import Refused
from ingest.backup.service import SECRET_KEY, Installation
from ingest.wiring.administration import flush_all
from ingest.wiring.processes import REDIS_TIMEOUT_SECONDS
from ring.core.hashring import Snapshot
from ring.core.states import READ
from ring.errors import NotReady
from ring.redis_store import RedisRingStore

#: Name of the file with the variables that the server was set up with.
SETTINGS = "settings.env"


def this_installation(actor: Actor) -> Installation:
    """Return what this process's settings name, to be backed up."""

    def flush() -> None:
        try:
            flushed = flush_all(actor, wait=True)
        except NotReady as error:
            raise Refused(f"No ingester can be asked for what it has not uploaded: {error}") from error
        if not flushed.is_complete:
            failed = [result.message for result in flushed.results if not result.is_good]
            why = " ".join(failed) or "Too many ingesters are unhealthy: see `manage.py ring status`."
            raise Refused(f"Not everything is uploaded, so the backup would lack it. {why}")

    return Installation(DatabaseCopy(), blocks_bucket(), flush, _secrets(), settings.VERSION)


def _secrets() -> Mapping[str, bytes]:
    variables = sorted(item for item in os.environ.items() if item[0].startswith("PHLARE_"))
    return {
        SECRET_KEY: f"{settings.SECRET_KEY}\n".encode(),
        "admin_token": f"{settings.ADMIN_TOKEN}\n".encode(),
        SETTINGS: "".join(f"{name}={shlex.quote(value)}\n" for name, value in variables).encode(),
    }


def is_running() -> bool:
    """Whether an ingester of this installation lives. Without a Redis there is none."""
    config = settings.RING
    client = redis_client(settings.REDIS_URL, REDIS_TIMEOUT_SECONDS, REDIS_TIMEOUT_SECONDS)
    try:
        loaded = RedisRingStore(client, config.name).load().view
    except (redis.RedisError, OSError):
        return False
    finally:
        client.close()
    return bool(Snapshot(loaded.ring, config.rules).healthy(READ, loaded.ring_ms).any())
