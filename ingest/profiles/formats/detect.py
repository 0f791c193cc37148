"""Detects the format of a file from its content alone, because file names and content types are often wrong
or missing.
"""

import re
from enum import StrEnum

import msgspec

from ingest.profiles.formats.errors import malformed
from ingest.profiles.formats.json_file import closed_array, fault_of
from ingest.profiles.formats.memray import TITLE_LINES, is_memray_header
from ingest.profiles.formats.otlp.decode import decode_request
from ingest.profiles.formats.perf_script import SAMPLE_LINE
from ingest.profiles.formats.phlare_run import FORMAT_NAME
from ingest.profiles.formats.python_sampler import BYTE_ORDERS
from ingest.profiles.formats.speedscope import SCHEMA
from ingest.profiles.formats.text import SNIFF_BYTES, is_text, reject_wide_text
from ingest.profiles.formats.unsupported import RECORD_PYTHON_STACKS, describe
from ingest.profiles.pprof.decode import decode_pprof
from ingest.profiles.reasons import Rejection


class FileFormat(StrEnum):
    """The supported file formats."""

    PPROF = "pprof"
    COLLAPSED = "collapsed"
    PERF_SCRIPT = "perf_script"
    AUSTIN = "austin"
    SPEEDSCOPE = "speedscope"
    PSTATS = "pstats"
    PYTHON_BINARY = "python_binary"
    PYTHON_JSONL = "python_jsonl"
    MEMRAY_CSV = "memray_csv"
    MEMRAY_JSON = "memray_json"
    PYINSTRUMENT = "pyinstrument"
    CPUPROFILE = "cpuprofile"
    HEAPPROFILE = "heapprofile"
    CHROME_TRACE = "chrome_trace"
    GECKO = "gecko"
    JFR = "jfr"
    OTLP = "otlp"
    PHLARE_RUN = "phlare_run"


_COUNT = re.compile(rb"[0-9]{1,19}(?:\.[0-9]*)?")
#: Matches a collapsed stack that starts with a bracketed frame, such as perf's ``[unknown]``. In JSON, other characters
#: follow the bracket.
_BRACKETED_LINE = re.compile(rb"\s*[\[{]+[^\s\[{\"0-9\]}-](?:[^\n]*\S)?\s+[0-9]{1,19}(?:\.[0-9]*)?[ \t]*\r?(?:\n|$)")
#: Matches frames that a semicolon joins, or a lone frame: a function, and perhaps its file. In prose, and in a
#: browser's user agent, a space follows the semicolon.
_STACK = re.compile(rb";\S|\A\S+(?: \S+| \(.*\))?\Z")
_AUSTIN_LINE = re.compile(rb"^(?:# austin: |P[0-9]+;T[0-9a-fx:]+[; ])", re.MULTILINE)
#: Matches a marshalled dict, with or without the reference flag, that is empty or whose first key is a tuple.
_PSTATS = re.compile(rb"[{\xfb][()\xa8\xa90]")
_PYTHON_JSONL = re.compile(rb'\s*\{"type": ?"meta"[^\n]*"sample_interval_usec"')
#: How many leading lines are searched for a sample line. Comments and titles may precede it.
_LINES_LOOKED_AT = 100


class _Keys(msgspec.Struct):
    """The top-level keys by which JSON formats are recognized. The values of these keys are not decoded."""

    schema: msgspec.Raw = msgspec.field(default=msgspec.Raw(b""), name="$schema")
    format: msgspec.Raw = msgspec.Raw(b"")
    frame_records: msgspec.Raw = msgspec.Raw(b"")
    root_frame: msgspec.Raw = msgspec.Raw(b"")
    events: msgspec.Raw = msgspec.Raw(b"")
    functions: msgspec.Raw = msgspec.Raw(b"")
    nodes: msgspec.Raw = msgspec.Raw(b"")
    head: msgspec.Raw = msgspec.Raw(b"")
    time_deltas: msgspec.Raw = msgspec.field(default=msgspec.Raw(b""), name="timeDeltas")
    start_time: msgspec.Raw = msgspec.field(default=msgspec.Raw(b""), name="startTime")
    snapshot: msgspec.Raw = msgspec.Raw(b"")
    profile: msgspec.Raw = msgspec.Raw(b"")
    result: msgspec.Raw = msgspec.Raw(b"")
    threads: msgspec.Raw = msgspec.Raw(b"")
    shared: msgspec.Raw = msgspec.Raw(b"")
    meta: msgspec.Raw = msgspec.Raw(b"")
    total_num_allocations: msgspec.Raw = msgspec.Raw(b"")
    elapsed_time_sec: msgspec.Raw = msgspec.Raw(b"")
    trace_events: msgspec.Raw = msgspec.field(default=msgspec.Raw(b""), name="traceEvents")


class _Event(msgspec.Struct):
    ph: str = ""


class _FirefoxMeta(msgspec.Struct, rename="camel"):
    version: int | float = 0
    preprocessed_profile_version: int | float = 0


def detect(data: bytes) -> FileFormat:
    """Return the format of an uncompressed file. Text must be UTF-8.

    Raises ConversionError for an unsupported file. The message names the file's format if it is recognized, and
    otherwise lists the supported formats.
    """
    if not data or data.isspace():
        raise malformed("the file is empty")
    if data.startswith(b"FLR\x00"):
        return FileFormat.JFR
    if data[:4] in BYTE_ORDERS and not is_text(data):
        return FileFormat.PYTHON_BINARY
    if _PSTATS.match(data):
        return FileFormat.PSTATS
    if what := describe(data):
        raise malformed(f"the file is {what}")
    if is_text(data):
        return _detect_text(data)
    decoded = decode_pprof(data)
    if not isinstance(decoded, Rejection) and decoded.type_count and decoded.string(0) == "" and len(decoded.strings):
        return FileFormat.PPROF
    if not isinstance(decode_request(data), Rejection):
        return FileFormat.OTLP
    reject_wide_text(data)
    raise _unknown()


def _detect_text(data: bytes) -> FileFormat:
    head = data[:SNIFF_BYTES]
    if _PYTHON_JSONL.match(head):
        return FileFormat.PYTHON_JSONL
    if head.lstrip()[:1] in (b"{", b"[") and not _BRACKETED_LINE.match(head):
        return _detect_json(data)
    if _AUSTIN_LINE.match(head):
        return FileFormat.AUSTIN
    lines = head.splitlines()
    if any(is_memray_header(line) for line in lines[:TITLE_LINES]):
        return FileFormat.MEMRAY_CSV
    if any(SAMPLE_LINE.match(line) for line in lines[:_LINES_LOOKED_AT]):
        return FileFormat.PERF_SCRIPT
    split_lines = (line.rsplit(None, 1) for line in lines)
    stacks = [parts[0].strip() for parts in split_lines if len(parts) == 2 and _COUNT.fullmatch(parts[1])]
    if not stacks:
        raise _unknown()
    # Any log or table has lines that end in a number.
    if not any(map(_STACK.search, stacks)):
        raise _unknown("the lines end in numbers, but none has a stack (if they do, give the format collapsed), so ")
    return FileFormat.COLLAPSED


def _detect_json(data: bytes) -> FileFormat:
    if data.lstrip()[:1] == b"[":
        events = _decode_shape(closed_array(data), list[msgspec.Raw])
        if events and _decode_shape(bytes(events[0]), _Event).ph:
            return FileFormat.CHROME_TRACE
        raise _unknown()
    keys = _decode_shape(data, _Keys)
    # Responses of the V8 inspector wrap the profile.
    for inside in ("result", "profile"):
        if raw := getattr(keys, inside):
            keys = _decode_shape(bytes(raw), _Keys)
    if SCHEMA.encode() in bytes(keys.schema):
        return FileFormat.SPEEDSCOPE
    for is_present, file_format in (
        (bytes(keys.format) == msgspec.json.encode(FORMAT_NAME), FileFormat.PHLARE_RUN),
        (keys.frame_records, FileFormat.PYINSTRUMENT),
        (keys.events and keys.functions, FileFormat.MEMRAY_JSON),
        (keys.trace_events, FileFormat.CHROME_TRACE),
        ((keys.nodes or keys.head) and (keys.time_deltas or keys.start_time), FileFormat.CPUPROFILE),
        (keys.head, FileFormat.HEAPPROFILE),
        (keys.threads and keys.shared, FileFormat.GECKO),
    ):
        if is_present:
            return file_format
    if keys.threads and keys.meta:
        return _detect_gecko(bytes(keys.meta))
    if keys.total_num_allocations:
        raise malformed(
            "the file is a memray summary, which has no stacks; export the recording with memray transform csv"
        )
    if keys.elapsed_time_sec:
        raise malformed(
            "the file is a Scalene report, which has percentages per line and not stack samples; "
            f"{RECORD_PYTHON_STACKS}"
        )
    if keys.root_frame:
        raise malformed("the file is a pyinstrument report; save a session with pyinstrument -r pyisession")
    if keys.snapshot:
        raise malformed("the file is a V8 heap snapshot, which has no stacks; save a profile of sampled allocations")
    raise _unknown()


def _detect_gecko(meta: bytes) -> FileFormat:
    """Accept a Firefox profile only in the processed format that the Firefox Profiler saves."""
    versions = _decode_shape(meta, _FirefoxMeta)
    if versions.preprocessed_profile_version:
        return FileFormat.GECKO
    raise malformed(
        f"the file is an unprocessed Firefox profile (version {versions.version}); open it in "
        "profiler.firefox.com and save it there"
    )


def _decode_shape[Shape](data: bytes, shape: type[Shape]) -> Shape:
    try:
        return msgspec.json.decode(data, type=shape)
    except msgspec.ValidationError, RecursionError:
        raise _unknown() from None
    except (msgspec.MsgspecError, UnicodeDecodeError) as error:
        raise _unknown(f"the file looks like JSON, but {fault_of(data, error)}, so ") from None


def _unknown(why: str = "") -> Exception:
    return malformed(f"{why}the format of the file is not known; supported formats: {', '.join(FileFormat)}")
