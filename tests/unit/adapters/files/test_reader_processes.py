"""Files are read in worker processes, which exit when idle."""

from collections.abc import Callable, Iterator
from dataclasses import replace
from pathlib import Path

import numpy as np
import psutil
import pytest

from ingest.adapters.files.reader_processes import ReaderLimits, ReaderProcesses
from ingest.profiles.formats.convert import convert_text
from ingest.profiles.formats.flame_chart import flame_chart_of_file
from ingest.profiles.formats.hints import ImportHints
from ingest.profiles.formats.import_file import ImportedFile, import_file
from ingest.profiles.formats.inspection import inspect_file
from ingest.profiles.formats.parameters import BodyFormat, IngestParameters, parse_parameters
from ingest.profiles.limits import DEFAULT_LIMITS
from ingest.profiles.reasons import Reason, Rejection
from ingest.profiles.uploads import read_upload
from tests.support.profiles.listings import collapsed
from tests.support.waiting import wait_for

ROOT = Path(__file__).resolve().parents[4]
NOW_NS = 1_700_000_000_000_000_000
FILE = b"main;work 3\nmain;wait 4\n"
HINTS = ImportHints(now_ns=NOW_NS)


def long_file() -> bytes:
    """Return a file with so many distinct stacks that reading it takes seconds and hundreds of MiB."""
    stacks = (b";".join(b"f%d" % (n * k % 99_991) for k in range(40)) for n in range(20_000))
    return b"\n".join(b"main;" + stack + b" 1" for stack in stacks)


def below() -> set[psutil.Process]:
    found = set()
    for one in psutil.Process().children():
        try:
            found |= {one} if "file_reader" in " ".join(one.cmdline()) else set()
        except psutil.ZombieProcess:  # the process has exited but has not been reaped yet
            found.add(one)
    return found


@pytest.fixture
def readers() -> Iterator[Callable[..., ReaderProcesses]]:
    before = below()
    yield lambda **limits: ReaderProcesses(ROOT, replace(ReaderLimits(idle_seconds=0.2), **limits))
    wait_for(lambda: below() <= before, "what has nothing to do ends")


@pytest.mark.slow
def test_worker_returns_the_result_of_the_function(readers: Callable[..., ReaderProcesses]) -> None:
    before = below()
    pool = readers(idle_seconds=5.0)
    parameters = parse_parameters({"name": "shop{region=eu}"}, NOW_NS)
    assert isinstance(parameters, IngestParameters)
    text = (BodyFormat.GROUPS, parameters, DEFAULT_LIMITS)
    assert pool.call(import_file, FILE, HINTS, DEFAULT_LIMITS, "") == import_file(FILE, HINTS, DEFAULT_LIMITS, "")
    assert pool.call(convert_text, FILE, *text) == convert_text(FILE, *text)
    rejected = pool.call(import_file, b"nonsense", HINTS, DEFAULT_LIMITS, "")
    assert rejected == import_file(b"nonsense", HINTS, DEFAULT_LIMITS, "")
    assert isinstance(rejected, Rejection)
    (process,) = below() - before
    inspected = pool.call(inspect_file, FILE, HINTS, DEFAULT_LIMITS, 100, "")
    expected = inspect_file(FILE, HINTS, DEFAULT_LIMITS, 100, "")
    assert inspected.graphs[0].graph.names == expected.graphs[0].graph.names
    np.testing.assert_array_equal(inspected.graphs[0].graph.levels[-1], expected.graphs[0].graph.levels[-1])
    trace = (b'[{"ph": "X", "name": "work", "ts": 1, "dur": 2}]', DEFAULT_LIMITS, "", 100)
    assert pool.call(flame_chart_of_file, *trace) == flame_chart_of_file(*trace)
    (uploaded,) = pool.call(read_upload, FILE, DEFAULT_LIMITS, NOW_NS)
    assert collapsed(uploaded.profile) == [("main;wait", 4), ("main;work", 3)]
    assert below() - before == {process}, "one process reads one file after the other"


@pytest.mark.slow
@pytest.mark.parametrize(
    ("limits", "words"), [({"file_seconds": 1}, "takes more than 1 s"), ({"memory_bytes": 200 << 20}, "200 MiB")]
)
def test_file_over_the_resource_limit_is_rejected_and_the_next_file_is_read(
    readers: Callable[..., ReaderProcesses], limits: dict[str, int], words: str
) -> None:
    pool = readers(**limits, processes=1)
    rejected = pool.call(import_file, long_file(), HINTS, replace(DEFAULT_LIMITS, max_profile_size_bytes=1 << 30), "")
    assert isinstance(rejected, Rejection)
    assert rejected.reason is Reason.PROFILE_SIZE_LIMIT
    assert words in rejected.message
    assert isinstance(pool.call(import_file, FILE, HINTS, DEFAULT_LIMITS, ""), ImportedFile)


def test_a_caller_beyond_the_limit_is_rejected_without_waiting(readers: Callable[..., ReaderProcesses]) -> None:
    full = readers(processes=1, callers=1)
    with full._free, full._callers:
        assert full.call(import_file, FILE, HINTS, DEFAULT_LIMITS, "").reason is Reason.DEADLINE
    assert not isinstance(full.call(import_file, FILE, HINTS, DEFAULT_LIMITS, ""), Rejection)


def test_caller_that_waits_too_long_is_asked_to_retry(readers: Callable[..., ReaderProcesses]) -> None:
    rejected = readers(processes=1, wait_seconds=0.0)
    rejected._free.acquire()
    result = rejected.call(import_file, FILE, HINTS, DEFAULT_LIMITS, "")
    assert isinstance(result, Rejection)
    assert result.reason is Reason.DEADLINE


def test_a_reader_reserves_no_memory_per_core(
    readers: Callable[..., ReaderProcesses], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("OPENBLAS_NUM_THREADS", "32")
    earlier = below()
    assert isinstance(readers(idle_seconds=5.0).call(import_file, FILE, HINTS, DEFAULT_LIMITS, ""), ImportedFile)
    (reader,) = below() - earlier
    assert reader.environ()["OPENBLAS_NUM_THREADS"] == "1"
