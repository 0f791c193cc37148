"""Parses uploaded debug information, and downloads what is missing from debuginfod."""

import tempfile
from pathlib import Path

import structlog
from django.conf import settings

from ingest.adapters.files.debuginfod import download
from ingest.adapters.files.orm_debuginfo import OrmDebugFiles
from ingest.adapters.files.symbol_reader import make_symbols
from ingest.application.debuginfo import can_read, enqueue, get_debug_uploads
from ingest.clock import unix_ms
from ingest.jobs.runs import JobFailedError
from ingest.profiles.reasons import Reason
from ingest.querier.types import UnavailableError
from ingest.storage.files.errors import BucketError
from ingest.wiring.symbolization import get_symbol_readers

log = structlog.get_logger(__name__)

FETCH_TASK = "ingest.fetch_debuginfo"
#: Maximum number of binaries requested from debuginfod per run.
_FETCHES_PER_RUN = 5
_NOT_FETCHED = "The debug file was not downloaded. See the worker's log."


def read(tenant: str, build_id: str) -> None:
    """Extract the symbols from an uploaded file. Raises JobFailedError; the client may then upload the file again."""
    try:
        with tempfile.TemporaryDirectory(prefix="debuginfo-") as folder:
            get_debug_uploads().read(
                tenant, build_id, Path(folder), lambda path: get_symbol_readers().call(make_symbols, path)
            )
    except (BucketError, OSError, RuntimeError, UnavailableError) as error:
        log.warning("debuginfo_not_read", tenant=tenant, build_id=build_id, problem=str(error))
        raise JobFailedError("The debug file was not read. See the worker's log.") from error


def fetch_wanted() -> None:
    """Queue debuginfod downloads for binaries that lack symbols. Errors are logged."""
    if not settings.INGEST.debuginfod_url or not can_read():
        return
    try:
        for tenant, build_id in OrmDebugFiles().claim(unix_ms(), _FETCHES_PER_RUN):
            enqueue(FETCH_TASK, tenant, build_id)
    except UnavailableError as error:
        log.warning("debuginfo_not_fetched", problem=str(error))


def fetch(tenant: str, build_id: str) -> None:
    """Download a binary's debug information from debuginfod. Raises JobFailedError."""
    config, uploads = settings.INGEST, get_debug_uploads()
    try:
        with tempfile.NamedTemporaryFile(prefix="debuginfo-") as file:
            problem = download(config.debuginfod_url, build_id, file, config.debuginfo_max_bytes)
            file.flush()
            problem = problem or uploads.receive(tenant, build_id, file, Path(file.name), may_replace=True)
        if problem is None:
            uploads.finish(tenant, build_id)
        elif problem.reason in (Reason.NO_ANSWER, Reason.INTERNAL):
            log.warning("debuginfo_not_fetched", tenant=tenant, build_id=build_id, problem=problem.message)
            uploads.postpone(tenant, build_id, problem.message)
            raise JobFailedError(_NOT_FETCHED)
        else:
            uploads.lack(tenant, build_id, problem.message)
    except (OSError, UnavailableError) as error:
        log.warning("debuginfo_not_fetched", tenant=tenant, build_id=build_id, problem=str(error))
        raise JobFailedError(_NOT_FETCHED) from error
