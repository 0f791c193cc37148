"""``phlare push``: uploads profile files in any supported format, one request per file."""

from __future__ import annotations

import sys
import uuid
from collections.abc import Iterator
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

import click
from tqdm import tqdm

from phlareweb.cli.context import Context, server_options
from phlareweb.cli.output import print_json, printable
from phlareweb.cli.run_summary.saved_run import SavedRun, SavedRunError, decode_run, encode_run, is_saved_run
from phlareweb.cli.run_summary.tables import Summary
from phlareweb.cli.server import WHILE_BUSY, RejectedError, Server, ServerResponse
from phlareweb.cli.spooled_runs import send_spool
from phlareweb.cli.typed_options import COUNT
from phlareweb.common.text.units import counted

_OUT_OF_WINDOW = "not_in_ingestion_window"
_FILED_TODAY = "Use `--time now` to store the profile with the current time."
_STILL_SPOOLED = (
    "The run would count twice, because its profiles may still be in the profiler's spool, and could not be sent now. "
    "Try again when the server is ready and the program has ended."
)


@dataclass(frozen=True, slots=True)
class FileResult:
    """The result of pushing a file. ``reason`` and ``message`` are empty if the whole file was stored."""

    file: str
    stored: int  #: number of profiles
    series: int
    samples: int
    format: str = ""
    reason: str = ""
    message: str = ""
    dropped: dict[str, int] = field(default_factory=dict)  #: counts of the items that were not stored, by kind
    notes: list[str] = field(default_factory=list)


@click.command()
@click.argument("files", nargs=-1, required=True, type=click.Path(path_type=Path))
@click.option("--service", "service_name", default="", help="Service name, stored as the label service_name.")
@click.option("-l", "--label", "labels", multiple=True, metavar="NAME=VALUE", help="Label as name=value; repeatable.")
@click.option("--format", "format_name", default="", help="Format of the files. Default: detected from their content.")
@click.option(
    "--type",
    "kind",
    default="",
    help="Type of the values, such as cpu or wall. Used if a file does not specify the type.",
)
@click.option(
    "--sample-rate",
    type=COUNT,
    default=0,
    help="Sampling rate in Hz, for files that count samples instead of measuring time.",
)
@click.option(
    "--time",
    "moment",
    default="",
    help="Time of the profiles: 2h ago, a date (UTC) or Unix time. Default: the time in the file.",
)
@server_options
def push(
    context: Context,
    files: tuple[Path, ...],
    service_name: str,
    labels: tuple[str, ...],
    format_name: str,
    kind: str,
    sample_rate: int,
    moment: str,
) -> None:
    """Upload profile FILES to the server. Use - for standard input.

    Supported formats include pprof, JFR, collapsed stacks, speedscope, pstats, and the files of phlare run
    --save. A rejected file does not affect the other files. A file without a timestamp is stored each time that you
    push it; automatic retries count once.
    """
    options = {"service_name": service_name, "format": format_name, "type": kind, "time": moment}
    parameters = [*[(name, value) for name, value in options.items() if value], *map(label, labels)]
    if sample_rate:
        parameters.append(("sample_rate", str(sample_rate)))
    server = context.server()
    results = []
    for path in _with_progress(files, context.as_json):
        results.append(push_file(context, server, path, parameters))
        if not context.as_json:
            _show(results[-1])
    if context.as_json:
        print_json({"files": [_document(result) for result in results]})
    if any(result.reason for result in results):
        raise SystemExit(1)


def push_file(context: Context, server: Server, path: Path, parameters: list[tuple[str, str]]) -> FileResult:
    """Push one file, with retries. Raises ``ServerUnreachableError`` if the server does not respond."""
    try:
        body = sys.stdin.buffer.read() if path == Path("-") else path.read_bytes()
    except OSError as error:
        return FileResult(str(path), 0, 0, 0, reason="unreadable", message=str(error.strerror))
    if is_saved_run(body):
        try:
            run = decode_run(body)
        except SavedRunError as error:
            return FileResult(str(path), 0, 0, 0, reason="unreadable", message=str(error))
        if not send_spool(context, server.url, run.start_ns):
            return FileResult(str(path), 0, 0, 0, reason="spooled", message=_STILL_SPOOLED)
        body = encode_run(_without_source_text(run))
    headers = {"Idempotency-Key": uuid.uuid4().hex}  # makes the retries safe for a file without a timestamp
    return verdict(str(path), server.request("POST", "/api/v1/upload", parameters, body, headers, WHILE_BUSY))


def _without_source_text(run: SavedRun) -> SavedRun:
    """The rows of the tables have source text too."""
    return replace(run, sources={}, summary=Summary([], []), long_summary=Summary([], []))


def verdict(file: str, response: ServerResponse) -> FileResult:
    """Convert the server's response to an upload into a ``FileResult``."""
    if response.status != 200:
        rejection: RejectedError = response.rejection
        help_text = (
            f"{rejection.detail.rstrip('.')}. {_FILED_TODAY}"
            if rejection.reason == _OUT_OF_WINDOW
            else rejection.detail
        )
        return FileResult(file, 0, 0, 0, reason=rejection.reason or f"status {response.status}", message=help_text)
    document = response.document()
    stored: list[dict[str, Any]] = document.get("stored", [])
    rejected = document.get("rejected", [])
    first = rejected[0] if rejected else {}
    if not stored and not first and document.get("empty", True):
        first = {"reason": "empty_profile", "message": "No sample has a value, so nothing was stored."}
    return FileResult(
        file,
        sum(len(response["profile_ids"]) for response in stored),
        sum(response["series"] for response in stored),
        sum(response["samples"] for response in stored),
        str(document.get("format", "")),
        str(first.get("reason", "")),
        str(first.get("message", "")),
        dict(document.get("dropped", {})),
        list(document.get("notes", [])),
    )


def label(text: str) -> tuple[str, str]:
    """Parse a ``name=value`` label from the command line."""
    name, equals, value = text.partition("=")
    if not equals or not name:
        raise click.BadParameter(f"{text!r} is not a label; write name=value.", param_hint="--label")
    return name, value


def _with_progress(files: tuple[Path, ...], is_quiet: bool) -> Iterator[Path]:
    """Yield the files, showing a progress bar on a terminal."""
    hidden = is_quiet or len(files) == 1 or not sys.stderr.isatty()
    yield from tqdm(files, unit="file", disable=hidden, file=sys.stderr)


def _show(result: FileResult) -> None:
    parts = []
    if result.stored:
        stored, samples = counted(result.stored, "profile"), counted(result.samples, "sample")
        parts.append(f"{stored} in {result.series} series, {samples}, as {result.format}")
    elif not result.reason:
        parts.append("nothing to store")
    if result.dropped:
        parts.append(f"left out: {', '.join(f'{count} {what}' for what, count in result.dropped.items())}")
    if result.reason:
        parts.append(f"{result.reason}: {result.message}")
    tqdm.write(printable(f"{result.file}: {'; '.join(parts)}"), file=sys.stderr if result.reason else sys.stdout)
    for note in result.notes:
        tqdm.write(printable(f"{result.file}: note: {note}"), file=sys.stderr)


def _document(result: FileResult) -> dict[str, Any]:
    return {name: getattr(result, name) for name in result.__slots__}
