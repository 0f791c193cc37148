"""Converts an uploaded file in any supported format to profiles, detecting the format if necessary."""

from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass

from ingest.profiles.formats.austin import convert_austin
from ingest.profiles.formats.collapsed import convert_collapsed
from ingest.profiles.formats.convert import read_text
from ingest.profiles.formats.converted import ConvertedProfile
from ingest.profiles.formats.cumulative import summable_part
from ingest.profiles.formats.detect import FileFormat, detect
from ingest.profiles.formats.errors import ConversionError, malformed
from ingest.profiles.formats.gecko import convert_gecko
from ingest.profiles.formats.hints import ImportHints
from ingest.profiles.formats.jfr.convert import convert_jfr_file
from ingest.profiles.formats.memray import convert_memray_csv, convert_memray_json
from ingest.profiles.formats.otlp.convert import convert_otlp
from ingest.profiles.formats.perf_script import convert_perf_script
from ingest.profiles.formats.phlare_run import convert_phlare_run
from ingest.profiles.formats.pprof_file import convert_pprof_file
from ingest.profiles.formats.pstats_file import convert_pstats
from ingest.profiles.formats.pyinstrument import convert_pyinstrument
from ingest.profiles.formats.python_sampler import convert_python_binary, convert_python_jsonl
from ingest.profiles.formats.speedscope import convert_speedscope_file
from ingest.profiles.formats.text import is_text, reject_wide_text, utf8_file
from ingest.profiles.formats.v8.chrome_trace import convert_chrome_trace
from ingest.profiles.formats.v8.cpuprofile import convert_cpuprofile
from ingest.profiles.formats.v8.heapprofile import convert_heapprofile
from ingest.profiles.limits import Limits
from ingest.profiles.pprof.rewrite import with_time
from ingest.profiles.reasons import Reason, Rejection


@dataclass(frozen=True, slots=True)
class ImportedFile:
    """The format and the profiles of a converted file."""

    format: FileFormat
    profiles: list[ConvertedProfile]
    text_notes: tuple[str, ...] = ()  #: about the file's encoding

    @property
    def dropped(self) -> dict[str, int]:
        """Counts of skipped items by kind, summed over all profiles."""
        return dict(sum((Counter(profile.dropped) for profile in self.profiles), Counter[str]()))

    @property
    def notes(self) -> list[str]:
        """The distinct notes of the file and its profiles."""
        return [*self.text_notes, *dict.fromkeys(note for profile in self.profiles for note in profile.notes)]


def import_file(data: bytes, hints: ImportHints, limits: Limits, named: str = "") -> ImportedFile | Rejection:
    """Return the profiles of a file, which may be gzipped, or a rejection if the file cannot be read.

    ``named`` is a format name that overrides format detection. If a file is malformed, the rejection states the
    detected format, because the detection may have been wrong.
    """
    detected = ""
    try:
        plain, text_notes = utf8_file(read_text(data, limits))
        chosen = named_format(named) if named else detect(plain)
        detected = "" if named else chosen.value
        check_text(chosen, plain)
        return ImportedFile(chosen, _CONVERTERS[chosen](plain, hints, limits), text_notes)
    except ConversionError as error:
        return _with_detected_format(error.rejection, detected)


def check_text(chosen: FileFormat, plain: bytes) -> None:
    """Raise ConversionError if ``chosen`` is a text format but the data is binary."""
    if chosen not in _BINARY and not is_text(plain):
        reject_wide_text(plain)
        raise malformed(f"{chosen.value} is a text format, but the file begins with binary data")


def _with_detected_format(rejection: Rejection, detected: str) -> Rejection:
    if not detected or rejection.reason is not Reason.MALFORMED_PROFILE:
        return rejection
    return Rejection(rejection.reason, f"this looks like {detected}, but {rejection.message}")


def named_format(name: str) -> FileFormat:
    """Look up a format by name. Raises ConversionError if it is unknown."""
    try:
        return FileFormat(name)
    except ValueError:
        raise malformed(f"the format {name[:50]!r} is not known; supported formats: {', '.join(FileFormat)}") from None


def _pprof(data: bytes, hints: ImportHints, limits: Limits) -> list[ConvertedProfile]:
    profile = convert_pprof_file(data, limits, hints.now_ns, hints.time_ns)
    return [summable_part(profile, limits) if hints.is_stored and not hints.has_deltas else profile]


def _otlp(data: bytes, hints: ImportHints, limits: Limits) -> list[ConvertedProfile]:
    """Convert an OTLP file. One rejected profile fails the whole file, because an import cannot report
    partial success.
    """
    request = convert_otlp(data, limits.max_profile_size_bytes)
    if isinstance(request, Rejection):
        raise ConversionError(request)
    for _, rejection in request.rejected:
        raise ConversionError(rejection)
    if not hints.time_ns:
        return list(request.profiles)
    return [ConvertedProfile(profile.labels, with_time(profile.pprof, hints.time_ns)) for profile in request.profiles]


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
    FileFormat.PHLARE_RUN: convert_phlare_run,
}
