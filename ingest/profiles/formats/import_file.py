"""Any file in a known format as profiles: for uploads by people, who need not say what they bring."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass, replace

from ingest.profiles.formats.austin import convert_austin
from ingest.profiles.formats.collapsed import convert_collapsed
from ingest.profiles.formats.convert import read_text
from ingest.profiles.formats.converted import ConvertedProfile
from ingest.profiles.formats.detect import FileFormat, detect
from ingest.profiles.formats.errors import ConversionError, malformed
from ingest.profiles.formats.gecko import convert_gecko
from ingest.profiles.formats.hints import ImportHints
from ingest.profiles.formats.jfr.convert import convert_jfr_file
from ingest.profiles.formats.memray import convert_memray_csv, convert_memray_json
from ingest.profiles.formats.otlp.convert import convert_otlp
from ingest.profiles.formats.perf_script import convert_perf_script
from ingest.profiles.formats.pprof_file import convert_pprof_file
from ingest.profiles.formats.pstats_file import convert_pstats
from ingest.profiles.formats.pyinstrument import convert_pyinstrument
from ingest.profiles.formats.python_sampler import convert_python_binary, convert_python_jsonl
from ingest.profiles.formats.speedscope import convert_speedscope_file
from ingest.profiles.formats.text import is_text, utf8_file
from ingest.profiles.formats.v8.chrome_trace import convert_chrome_trace
from ingest.profiles.formats.v8.cpuprofile import convert_cpuprofile
from ingest.profiles.formats.v8.heapprofile import convert_heapprofile
from ingest.profiles.limits import Limits
from ingest.profiles.pprof.rewrite import with_time
from ingest.profiles.reasons import Reason, Rejection


@dataclass(frozen=True, slots=True)
class ImportedFile:
    """Profiles of a file."""

    format: FileFormat
    profiles: list[ConvertedProfile]

    @property
    def dropped(self) -> dict[str, int]:
        """Counts of the parts of the file that are in none of the profiles, by their kind."""
        return dict(sum((Counter(one.dropped) for one in self.profiles), Counter[str]()))

    @property
    def notes(self) -> list[str]:
        """The distinct notes of all profiles."""
        return list(dict.fromkeys(note for one in self.profiles for note in one.notes))


def import_file(data: bytes, hints: ImportHints, limits: Limits, named: str = "") -> ImportedFile | Rejection:
    """Return the profiles of a file, gzipped or not, or why it cannot be read.

    ``named`` is its format where somebody knows better than its content says. What the content made it be taken for is
    part of the refusal of a file that breaks that format: it may be another's.
    """
    taken_for = ""
    try:
        plain = utf8_file(read_text(data, limits))
        chosen = named_format(named) if named else detect(plain)
        taken_for = "" if named else chosen.value
        check_text(chosen, plain)
        return ImportedFile(chosen, _CONVERTERS[chosen](plain, hints, limits))
    except ConversionError as refused:
        return _told(refused.rejection, taken_for)


def check_text(chosen: FileFormat, plain: bytes) -> None:
    """Raise ConversionError for a binary file that is to be read as a format of text."""
    if chosen not in _BINARY and not is_text(plain):
        raise malformed(f"{chosen.value} is a text format, but the file begins with binary data")


def _told(rejection: Rejection, taken_for: str) -> Rejection:
    if not taken_for or rejection.reason is not Reason.MALFORMED_PROFILE:
        return rejection
    return Rejection(rejection.reason, f"this looks like {taken_for}, but {rejection.message}")


def named_format(name: str) -> FileFormat:
    """Return the format of this name; raises ConversionError."""
    try:
        return FileFormat(name)
    except ValueError:
        raise malformed(f"the format {name[:50]!r} is not known; these are read: {', '.join(FileFormat)}") from None


def _pprof(data: bytes, hints: ImportHints, limits: Limits) -> list[ConvertedProfile]:
    one = convert_pprof_file(data, limits, hints.now_ns)
    return [replace(one, pprof=with_time(one.pprof, hints.time_ns)) if hints.time_ns else one]


def _otlp(data: bytes, hints: ImportHints, limits: Limits) -> list[ConvertedProfile]:
    """A file is kept whole or not at all: nobody would be told of the profiles that are missing."""
    request = convert_otlp(data, limits.max_profile_size_bytes)
    if isinstance(request, Rejection):
        raise ConversionError(request)
    for _, rejection in request.rejected:
        raise ConversionError(rejection)
    if not hints.time_ns:
        return list(request.profiles)
    return [ConvertedProfile(one.labels, with_time(one.pprof, hints.time_ns)) for one in request.profiles]


_BINARY = frozenset({FileFormat.PPROF, FileFormat.PSTATS, FileFormat.PYTHON_BINARY, FileFormat.JFR, FileFormat.OTLP})
_CONVERTERS: dict[FileFormat, Callable[[bytes, ImportHints, Limits], list[ConvertedProfile]]] = {
    FileFormat.PPROF: _pprof,
    FileFormat.COLLAPSED: convert_collapsed,
    FileFormat.PERF_SCRIPT: convert_perf_script,
    FileFormat.AUSTIN: convert_austin,
    FileFormat.SPEEDSCOPE: convert_speedscope_file,
    FileFormat.PSTATS: convert_pstats,
    FileFormat.PYTHON_BINARY: convert_python_binary,
    FileFormat.PYTHON_JSONL: convert_python_jsonl,
    FileFormat.MEMRAY_CSV: convert_memray_csv,
    FileFormat.MEMRAY_JSON: convert_memray_json,
    FileFormat.PYINSTRUMENT: convert_pyinstrument,
    FileFormat.CPUPROFILE: convert_cpuprofile,
    FileFormat.HEAPPROFILE: convert_heapprofile,
    FileFormat.CHROME_TRACE: convert_chrome_trace,
    FileFormat.GECKO: convert_gecko,
    FileFormat.JFR: convert_jfr_file,
    FileFormat.OTLP: _otlp,
}
