"""Recognizes unsupported file formats, so that the error can say what the file is and how to convert it."""

import re

from ingest.profiles.formats.text import SNIFF_BYTES

RECORD_PYTHON_STACKS = "record stacks with phlare run, py-spy record or python -m profiling.sampling run --binary"
_OF_MEMRAY = "a memray recording; export it with memray transform csv"
_OF_GPERFTOOLS = "from gperftools; convert it with pprof -proto PROGRAM FILE > profile.pb.gz"
_BY_SPEEDSCOPE = "open it in speedscope, export it from there and upload the exported file"
_PAGE = "a web page; upload the profile from which the page was generated"
_DRAWING = "a drawing; upload the profile from which the drawing was generated"
_PICTURE = "a picture; upload the profile from which the picture was generated"
_GO_TEXT = "Go's human-readable text format; fetch the profile without debug= in the URL"

#: Descriptions by file prefix.
_BEGINNINGS = (
    (b"\x04\x22\x4d\x18", _OF_MEMRAY),
    (b"memray", _OF_MEMRAY),
    (b"MOJ", "austin's binary format; convert it with mojo2austin"),
    (b"PERFILE2", "a perf recording; export it with perf script"),
    (b"rbspy", "an rbspy recording; export it with rbspy report -f collapsed"),
    (b"\x04\x08", "in Ruby's Marshal format, as written by stackprof; export it with stackprof --stackcollapse"),
    (b"JAVA PROFILE ", "a Java heap dump, which has objects but no stacks; record allocations with JFR"),
    (b"gmon", "a profile of gprof; record with perf and export it with perf script"),
    (b"\x7fELF", "an executable program; upload a profile of the program instead"),
    (b"SQLite format 3", "a database"),
    (b"PK\x03\x04", "a zip archive; unpack it"),
    (b"7z\xbc\xaf", "a 7z archive; unpack it"),
    (b"Rar!", "a rar archive; unpack it"),
    (b"\x1f\x8b", "compressed with gzip twice; unpack it once"),
    (b"BZh", "compressed with bzip2, but only gzip is supported; unpack it first"),
    (b"\x28\xb5\x2f\xfd", "compressed with zstd, but only gzip is supported; unpack it first"),
    (b"\xfd7zXZ", "compressed with xz, but only gzip is supported; unpack it first"),
    (b"\x89PNG", _PICTURE),
    (b"%PDF", _PICTURE),
    (b"<!", _PAGE),
    (b"<?xml", "a drawing or a web page; upload the profile from which it was generated"),
    (b"<html", _PAGE),
    (b"<svg", _DRAWING),
)
_TAR_AT, _TAR = 257, b"ustar"

#: Descriptions by a pattern at the start of the file. Heap profilers have similar headers, so specific patterns come
#: first.
_PATTERNS = tuple(
    (re.compile(pattern, re.IGNORECASE), what)
    for pattern, what in (
        # The header words are 0, 3, 0 and the period, each of pointer size.
        (rb"\x00{8}\x03\x00{15}|\x00{4}\x03\x00{7}[^\x00]", f"a CPU profile {_OF_GPERFTOOLS}"),
        (
            rb"(?s)\x80[\x02-\x05].{0,20}line_profiler",
            f"a line_profiler file (.lprof), which has no callers; {RECORD_PYTHON_STACKS}",
        ),
        (rb"go 1\.[0-9]+ trace\x00", "a Go execution trace; fetch /debug/pprof/profile instead"),
        (rb"heap_v2/[0-9]+\s", "a jemalloc heap profile; convert it with jeprof --collapsed PROGRAM FILE"),
        (rb"heap profile:[^\n]*@ heap/[0-9]+\s", _GO_TEXT),
        (rb"heap profile:[^\n]*@", f"a heap profile {_OF_GPERFTOOLS}"),
        (rb"--- symbol\n", f"a raw profile {_OF_GPERFTOOLS}"),
        (rb"(?:goroutine|threadcreate|allocs) profile: total|goroutine [0-9]+ \[|--- (?:contention|mutex):", _GO_TEXT),
        (
            rb"(?:# callgrind format|version: [0-9]+\r?\n(?:creator|cmd|pid|part):|events: [^\n]+\n)",
            f"in KCachegrind's format, as written by callgrind and Xdebug; {_BY_SPEEDSCOPE}",
        ),
        (
            rb"(?:running time|weight|bytes used)\t[^\n]*\tsymbol names?\r?\n",
            f"a call tree copied from Instruments; {_BY_SPEEDSCOPE}",
        ),
        (rb"desc: [^\n]*\ncmd: ", "a recording from Valgrind's massif"),
        (
            rb"[^\n]*\n?full thread dump",
            "a Java thread dump, which is a single snapshot; record with JFR or async-profiler",
        ),
        (rb"analysis of sampling ", "a macOS diagnostic report; record with samply, or export from Instruments"),
        (rb"flat profile:", "a gprof report; record with perf instead and export the recording with perf script"),
        (rb"\s*[0-9]+ function calls", "a pstats text report; save the statistics with dump_stats"),
    )
)


def describe(data: bytes) -> str:
    """Describe an unsupported format and how to convert it. Returns "" if the format is not recognized."""
    if data[_TAR_AT : _TAR_AT + len(_TAR)] == _TAR:
        return "a tar archive; unpack it"
    text = data[:1000].lstrip(b" \t\r\n")
    return next(
        (what for begin, what in _BEGINNINGS if data.startswith(begin)),
        next((what for pattern, what in _PATTERNS if pattern.match(data, 0, SNIFF_BYTES) or pattern.match(text)), ""),
    )
