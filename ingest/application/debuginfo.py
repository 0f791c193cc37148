"""Accepts debug information for symbolization, and queues it for a worker."""

from importlib.util import find_spec

import redis

from ingest.adapters.catalogue.identity_records import upload_bucket
from ingest.adapters.files.orm_debuginfo import OrmDebugFiles
from ingest.adapters.redis.keys import GENERAL_QUEUE
from ingest.adapters.redis.task_publisher import send_task
from ingest.clock import unix_ms
from ingest.debuginfo.uploads import DebugUploads
from ingest.querier.types import UnavailableError
from ingest.wiring import processes
from ingest.wiring.singleton import singleton

READ_DEBUGINFO_TASK = "ingest.read_debuginfo"


def can_read() -> bool:
    """Return whether the libraries for reading debug information are installed."""
    return find_spec("symbolic") is not None and find_spec("pycxxfilt") is not None


@singleton
def get_debug_uploads() -> DebugUploads:
    """Return the service that receives debug information uploads."""
    return DebugUploads(OrmDebugFiles(), upload_bucket(), unix_ms, _send)


def _send(tenant: str, build_id: str) -> None:
    enqueue(READ_DEBUGINFO_TASK, tenant, build_id)


def enqueue(task: str, tenant: str, build_id: str) -> None:
    try:
        send_task(processes.get_redis(), task, [tenant, build_id], GENERAL_QUEUE)
    except redis.RedisError as error:
        raise UnavailableError(f"The file cannot be queued for a worker: {error}") from error
