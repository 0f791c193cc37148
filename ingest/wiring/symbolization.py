"""Wires up the symbolization of native code in query results."""

from pathlib import Path

import structlog
from django.conf import settings

from ingest.adapters.catalogue.storages_bucket import blocks_bucket
from ingest.adapters.files.orm_debuginfo import OrmDebugFiles
from ingest.adapters.files.reader_processes import ReaderLimits, ReaderProcesses
from ingest.adapters.files.symbol_reader import find_frames
from ingest.clock import unix_ms
from ingest.debuginfo.symbol_cache import SymbolCache
from ingest.wiring.singleton import singleton

log = structlog.get_logger(__name__)

#: Parsing the debug information of a web browser takes a minute, and needs twice the file's size in memory.
_LIMITS = ReaderLimits(
    processes=1,
    file_seconds=300,
    wait_seconds=60.0,
    memory_bytes=4 << 30,
    advice="upload a binary with less debug information, for example one compiled with -g1",
)


@singleton
def get_symbol_readers() -> ReaderProcesses:
    """Return the pool of subprocesses that parse debug information."""
    folder = Path(settings.BASE_DIR)
    return ReaderProcesses(folder, _LIMITS, "ingest.adapters.files.symbol_reader")


@singleton
def get_native_names() -> SymbolCache:
    """Return the cache that symbolizes native addresses."""
    return SymbolCache(
        OrmDebugFiles(),
        blocks_bucket(),
        lambda symbols, places: get_symbol_readers().call(find_frames, symbols, places),
        unix_ms,
        lambda build_id, problem: log.warning("symbols_not_read", build_id=build_id, problem=problem),
    )
