"""File import helpers, and the recordings that tests read."""

from __future__ import annotations

from pathlib import Path

from ingest.profiles.formats.converted import ConvertedProfile
from ingest.profiles.formats.hints import ImportHints
from ingest.profiles.formats.import_file import ImportedFile, import_file
from ingest.profiles.limits import DEFAULT_LIMITS, Limits
from ingest.profiles.reasons import Rejection

NOW_NS = 1_700_000_000_000_000_000
HINTS = ImportHints(now_ns=NOW_NS)
RECORDINGS = Path(__file__).parents[2] / "recordings"


def imported(data: bytes, hints: ImportHints = HINTS, limits: Limits = DEFAULT_LIMITS, named: str = "") -> ImportedFile:
    result = import_file(data, hints, limits, named)
    assert isinstance(result, ImportedFile), result
    return result


def only(data: bytes, hints: ImportHints = HINTS, limits: Limits = DEFAULT_LIMITS, named: str = "") -> ConvertedProfile:
    (one,) = imported(data, hints, limits, named).profiles
    return one


def rejection_of(
    data: bytes, hints: ImportHints = HINTS, limits: Limits = DEFAULT_LIMITS, named: str = ""
) -> Rejection:
    result = import_file(data, hints, limits, named)
    assert isinstance(result, Rejection)
    return result


def recording(name: str) -> bytes:
    return (RECORDINGS / name).read_bytes()
