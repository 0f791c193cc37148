"""A whole run as a file: gzipped JSON with a version. Every later release must open every version.

A saved run has results, and not the profiler's messages: times by stack, and the worded tables. Later releases can then
change how rows are made, and still show what the run showed. It is JSON, because the package has no pprof reader
without dependencies, and pprof has no place for source text.
"""

from __future__ import annotations

import base64
import gzip
import json
import zlib
from collections import defaultdict
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from itertools import count
from pathlib import Path
from typing import Any, Final, NamedTuple, TypeVar

from phlareweb.agent.delivery.profiles import Frame, Stack
from phlareweb.cli.run_summary import run_history
from phlareweb.cli.run_summary.conditions import RunConditions
from phlareweb.cli.run_summary.expressions import Expression, LineKey
from phlareweb.cli.run_summary.handler_totals import HandlerTotals
from phlareweb.cli.run_summary.own_code import OwnCode
from phlareweb.cli.run_summary.stack_times import StackTime
from phlareweb.cli.run_summary.tables import Summary, Table
from phlareweb.common.calls.measures import Measure
from phlareweb.common.text.service_lines import RowText

VERSION: Final = 1
_FORMAT: Final = "phlareweb run"
#: How the JSON of every version begins.
_PREFIX: Final = f'{{"format":"{_FORMAT}"'.encode()
_GZIP_FORMAT: Final = 16 + zlib.MAX_WBITS
_NOT_SAVED: Final = (
    "the last run has no report: it is still running, had no samples, was killed with its profiler, or was a server "
    "without a terminal"
)
_Value = TypeVar("_Value")


class SavedRunError(Exception):
    """A saved run cannot be read. The message says why."""


class SavedSource(NamedTuple):
    """What a run retains of one of the user's files."""

    texts: Mapping[int, str]  #: of the sampled lines, by their numbers
    checksums: bytes  #: four bytes for each line of the file, to find edits
    modified_ns: int  #: Unix time; 0 if unknown


@dataclass(frozen=True)
class SavedRun:
    """All that the report of a run is made from."""

    service: str
    title: str  #: the name of the run, such as ``job.py``
    history_key: str  #: equal for the runs of one command in one folder
    start_ns: int  #: Unix time
    duration_ns: int
    has_failed: bool
    #: The mean time that one sample stands for.
    cpu_sample_ns: int
    wait_sample_ns: int
    own_code: OwnCode
    stacks: Sequence[StackTime]
    peak_memory: Sequence[tuple[Stack, int]]  #: in bytes
    sources: Mapping[str, SavedSource]  #: by path
    has_tree: bool  #: whether the first table is of the whole run, and no few lines dominate it
    summary: Summary  #: for a terminal
    long_summary: Summary  #: for the HTML file
    # A file may lack the following fields, and a reader ignores those that it does not know.
    conditions: RunConditions | None = None
    labels: Mapping[str, str] = field(default_factory=dict)  #: of its first process's series
    handlers: Mapping[str, HandlerTotals] = field(default_factory=dict)  #: by title
    peak_resident_bytes: int = 0  #: of the largest process
    #: The Unix time at which it was saved. Its duration lacks the start of the interpreter, and that of a wrapper.
    saved_ns: int = 0
    library_texts: Mapping[LineKey, str] = field(default_factory=dict)  #: of the libraries' largest lines
    expressions: Mapping[LineKey, Sequence[Expression]] = field(default_factory=dict)
    is_spooled: bool = False  #: it ended with undelivered profiles, which a later program sends to the server

    @property
    def stacks_duration_ns(self) -> int:
        """The duration or, for a server, the sum of the durations of its calls."""
        return sum(time.duration_ns for time in self.stacks)

    @property
    def cpu_ns(self) -> int:
        """The CPU time of all processes."""
        return sum(time.cpu_ns for time in self.stacks)


def encode_run(run: SavedRun) -> bytes:
    """Return the content of a run's file."""
    frames: defaultdict[Frame, int] = defaultdict(count().__next__)
    document = {
        "format": _FORMAT,
        "version": VERSION,
        "service": run.service,
        "title": run.title,
        "history_key": run.history_key,
        "start_ns": run.start_ns,
        "duration_ns": run.duration_ns,
        "has_failed": run.has_failed,
        "cpu_sample_ns": run.cpu_sample_ns,
        "wait_sample_ns": run.wait_sample_ns,
        "packages": run.own_code.packages,
        "command_package": run.own_code.command_package,
        "stacks": [[list(map(frames.__getitem__, stack)), *times] for stack, *times in run.stacks],
        "peak_memory": [[list(map(frames.__getitem__, stack)), size] for stack, size in run.peak_memory],
        "frames": list(frames),
        "sources": {
            path: [list(source.texts.items()), base64.b64encode(source.checksums).decode(), source.modified_ns]
            for path, source in run.sources.items()
        },
        "has_tree": run.has_tree,
        "summary": summary_document(run.summary),
        "long_summary": summary_document(run.long_summary),
        "conditions": run.conditions,
        "labels": run.labels,
        "handlers": run.handlers,
        "peak_resident_bytes": run.peak_resident_bytes,
        "saved_ns": run.saved_ns,
        "library_texts": [[*key, text] for key, text in run.library_texts.items()],
        "expressions": [[*key, parts] for key, parts in run.expressions.items()],
        "is_spooled": run.is_spooled,
    }
    return gzip.compress(json.dumps(document, separators=(",", ":")).encode(), compresslevel=1, mtime=0)


def summary_document(summary: Summary) -> dict[str, object]:
    """Return tables as the file and the HTML page have them."""
    tables = [
        {
            "title": table.title,
            "rows": [{**row._asdict(), "share": share} for row, share in zip(table.rows, table.shares, strict=True)],
        }
        for table in summary.tables
    ]
    return {"tables": tables, "notes": summary.notes}


def is_saved_run(content: bytes) -> bool:
    """Return whether a file begins like a saved run of any version. It may have been unzipped."""
    try:
        return zlib.decompressobj(_GZIP_FORMAT).decompress(content, len(_PREFIX)) == _PREFIX
    except zlib.error:
        return content.startswith(_PREFIX)


def read_run(path: Path) -> SavedRun:
    """Read a run's file. Raises SavedRunError, whose message has the path."""
    try:
        content = path.read_bytes()
    except OSError as error:
        raise SavedRunError(f"cannot read {path}: {error.strerror}") from error
    if not content and run_history.contains(path):
        raise SavedRunError(_NOT_SAVED)
    try:
        return decode_run(content)
    except SavedRunError as error:
        raise SavedRunError(f"cannot read {path}: {error}") from error


def decode_run(content: bytes) -> SavedRun:
    """Read the content of a run's file. Raises SavedRunError."""
    if not is_saved_run(content):
        raise SavedRunError("the file is not a saved run, which phlare run --save FILE writes")
    try:
        document = json.loads(content if content.startswith(_PREFIX) else gzip.decompress(content))
        if (version := document["version"]) != VERSION:
            raise SavedRunError(f"the file has version {version}, and this release reads {VERSION}: upgrade phlareweb")
        return _decode_version_1(document)
    except (OSError, EOFError, zlib.error, ValueError, LookupError, TypeError, AttributeError, RecursionError) as error:
        raise SavedRunError("the file is damaged or incomplete") from error


def _decode_version_1(document: Mapping[str, Any]) -> SavedRun:
    frames = [(_of(str, function), _of(str, file), _of(int, line)) for function, file, line in document["frames"]]

    def stack_of(indexes: Sequence[int]) -> Stack:
        return tuple(map(frames.__getitem__, indexes))

    return SavedRun(
        service=_of(str, document["service"]),
        title=_of(str, document["title"]),
        history_key=_of(str, document["history_key"]),
        start_ns=_of(int, document["start_ns"]),
        duration_ns=_of(int, document["duration_ns"]),
        has_failed=_of(bool, document["has_failed"]),
        cpu_sample_ns=_of(int, document["cpu_sample_ns"]),
        wait_sample_ns=_of(int, document["wait_sample_ns"]),
        own_code=OwnCode(tuple(_texts(document["packages"])), _of(str, document["command_package"])),
        stacks=[StackTime(stack_of(stack), *(_of(int, ns) for ns in times)) for stack, *times in document["stacks"]],
        peak_memory=[(stack_of(stack), _of(int, size)) for stack, size in document["peak_memory"]],
        sources={
            path: SavedSource(
                {_of(int, line): _of(str, text) for line, text in texts},
                base64.b64decode(checksums),
                _of(int, modified_ns),
            )
            for path, (texts, checksums, modified_ns) in document["sources"].items()
        },
        has_tree=_of(bool, document["has_tree"]),
        summary=_decode_summary(document["summary"]),
        long_summary=_decode_summary(document["long_summary"]),
        conditions=_decode_conditions(*conditions) if (conditions := document.get("conditions")) else None,
        labels={name: _of(str, value) for name, value in document.get("labels", {}).items()},
        handlers={title: _decode_handler(*fields) for title, fields in document.get("handlers", {}).items()},
        peak_resident_bytes=_of(int, document.get("peak_resident_bytes", 0)),
        saved_ns=_of(int, document.get("saved_ns", 0)),
        library_texts={
            (_of(str, file), _of(int, line)): _of(str, text) for file, line, text in document.get("library_texts", ())
        },
        expressions={
            (_of(str, file), _of(int, line)): [Expression(_of(str, text), _share(share)) for text, share in parts]
            for file, line, parts in document.get("expressions", ())
        },
        is_spooled=_of(bool, document.get("is_spooled", False)),
    )


def _decode_conditions(*fields: Any) -> RunConditions:
    python, host, processor, profiler = _texts(fields[:4])
    return RunConditions(python, host, processor, profiler, tuple(_texts(fields[4])))


def _decode_handler(calls: int, totals: Mapping[str, int], incidental_cpu_ns: int, held_back_ns: int) -> HandlerTotals:
    if _of(int, calls) < 1:
        raise ValueError("a handler has no calls")
    known = {measure: _of(int, totals[measure]) for measure in Measure if measure in totals}
    return HandlerTotals(calls, known, _of(int, incidental_cpu_ns), _of(int, held_back_ns))


def _decode_summary(document: Mapping[str, Any]) -> Summary:
    def row_text(row: Mapping[str, Any]) -> RowText:
        figure, place, parts, source = _texts([row["figure"], row["place"], row["parts"], row["source"]])
        return RowText(figure, place, parts, source, _texts(row["details"]))

    tables = [
        Table(
            _of(str, table["title"]), list(map(row_text, table["rows"])), [float(row["share"]) for row in table["rows"]]
        )
        for table in document["tables"]
    ]
    return Summary(tables, _texts(document["notes"]))


def _share(value: float) -> float:
    if not 0 <= value <= 1:
        raise ValueError(f"{value!r} is not a share")
    return value


def _texts(values: Sequence[object]) -> list[str]:
    return [_of(str, value) for value in values]


def _of(kind: type[_Value], value: object) -> _Value:
    if not isinstance(value, kind):
        raise TypeError(f"{value!r} is not of the type {kind.__name__}")
    return value
