"""The template context of the upload page: supported formats, the tools that create them, and value types."""

from typing import TypedDict

from ingest.profiles.formats.convert import TEXT_BYTES_PER_BYTE
from ingest.profiles.formats.detect import FileFormat
from ingest.profiles.formats.kinds import KIND_OF_SUFFIX

#: Tools that create each format, as in docs/reference/formats.md.
CREATED_BY = {
    FileFormat.PPROF: "Go, most agents",
    FileFormat.COLLAPSED: "py-spy -f raw, FlameGraph, Python's profiling.sampling",
    FileFormat.PERF_SCRIPT: "perf script",
    FileFormat.AUSTIN: "austin 3 and earlier, mojo2austin of austin 4",
    FileFormat.SPEEDSCOPE: "py-spy -f speedscope, pyinstrument, speedscope",
    FileFormat.PSTATS: "cProfile, yappi, Python's profiling.sampling",
    FileFormat.PYTHON_BINARY: "Python's profiling.sampling --binary",
    FileFormat.PYTHON_JSONL: "Python's profiling.sampling --jsonl",
    FileFormat.MEMRAY_CSV: "memray transform csv",
    FileFormat.MEMRAY_JSON: "memray transform gprof2dot",
    FileFormat.PYINSTRUMENT: "pyinstrument -r pyisession",
    FileFormat.CPUPROFILE: "Node --cpu-prof, Chrome, Deno, Bun",
    FileFormat.HEAPPROFILE: "Node --heap-prof, Chrome",
    FileFormat.CHROME_TRACE: "Chrome's Performance panel, py-spy -f chrometrace, viztracer, PyTorch, Hermes",
    FileFormat.GECKO: "Firefox Profiler, samply, vernier, Python's profiling.sampling --gecko",
    FileFormat.JFR: "async-profiler, the JDK, pyroscope-java",
    FileFormat.OTLP: "OpenTelemetry Collector and eBPF profiler",
    FileFormat.PHLARE_RUN: "phlare run --save",
}


class UploadContext(TypedDict):
    """The context of ``upload.html``."""

    formats: list[tuple[str, str]]  #: each with the tools that create it
    kinds: list[str]
    text_factor: int


def file_context() -> UploadContext:
    """Return the context of the template."""
    return {
        "formats": [(file_format.value, CREATED_BY[file_format]) for file_format in FileFormat],
        "kinds": sorted(KIND_OF_SUFFIX),
        "text_factor": TEXT_BYTES_PER_BYTE,
    }
