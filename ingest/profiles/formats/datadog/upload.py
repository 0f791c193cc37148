"""Parses the metadata that Datadog's profilers send with their files: the tags and the time range.

The metadata is a JSON document, ``event.json``. Older clients send form fields instead::

    start, end (or recording-start, recording-end)    times in ISO 8601
    tags[]                                            name:value, once for each tag

The other parts of the form are the files. User tags and release tags become series labels. Tags that differ per
process or per upload are dropped, because each value would create a new series.
"""

import re
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import PurePath
from typing import Annotated, Final

import msgspec

from ingest.profiles.formats.errors import ConversionError
from ingest.profiles.formats.json_file import decode_json
from ingest.profiles.labels.labels import LABEL_SERVICE_NAME, LABEL_SESSION_ID
from ingest.profiles.reasons import Reason, Rejection
from ingest.profiles.repositories import LABEL_REPOSITORY, LABEL_REVISION
from phlareweb.common.text.units import no_time, parse_time_ns

_EVENT: Final = "event"
_START, _END = ("start", "recording-start"), ("end", "recording-end")
_TAGS: Final = frozenset({"tags[]", "tags"})
#: Matches the names of file parts in a form without ``event.json``.
_FILE: Final = re.compile(r"data\[(.*)\]|chunk-data|data")
#: File extensions of profiles. Other files are metrics, traces and package lists.
_PROFILE_ENDINGS: Final = frozenset({"", ".pprof", ".jfr", ".pb", ".gz"})

#: Tags that are stored under a different label name.
_LABEL_OF_TAG: Final = {
    "service": LABEL_SERVICE_NAME,
    "git.repository_url": LABEL_REPOSITORY,
    "git.commit.sha": LABEL_REVISION,
}
_RUNTIME_ID: Final = "runtime-id"
#: The value that the Node client sends for an unset tag.
_UNSET: Final = "undefined"
#: Tags that the profilers add about themselves, the process or the upload.
_OF_THE_PROFILER: Final = re.compile(
    r"_|(runtime|profiler?|process|library)([-_.]|$)|(language|format|snapshot|pgo|pid)$|go_execution|entrypoint|svc\."
)
_SESSION_DIGITS: Final = 16
_MAX_CONFIG_CHARS: Final = 500
#: In the tag ``profiler_config``: the percentage of lock operations that ddtrace for Python records. Its exporter
#: ``exp_dd`` sends their values as measured.
_LOCK_CAPTURE: Final = re.compile(r"exp_dd_(?:.*_)?CAP([0-9]{1,3}(?:\.[0-9]{1,20})?)(?:_|$)")
_Counts = Annotated[dict[str, Annotated[int, msgspec.Meta(ge=0, le=1 << 40)]], msgspec.Meta(max_length=100_000)]


class _Event(msgspec.Struct):
    start: str = ""
    end: str = ""
    tags_profiler: str = ""
    family: str = ""
    custom_attributes: list[str] | None = None
    endpoint_counts: _Counts | None = None


@dataclass(frozen=True, slots=True)
class DatadogUpload:
    """One upload from a Datadog profiler."""

    start_ns: int
    end_ns: int
    labels: Mapping[str, str]  #: series labels
    own_labels: frozenset[str] | None  #: names of the program's custom sample labels; None means any unknown label
    files: tuple[tuple[str, bytes], ...]  #: (file name, content) of each profile, as sent
    #: Completed requests by endpoint. The tracer counts them, so they are absent if tracing is off.
    endpoint_counts: Mapping[str, int] = field(default_factory=dict)
    lock_capture_percent: float = 100.0  #: the share of the lock operations that the profiler has recorded


def read_upload(parts: Sequence[tuple[str, bytes]], now_ns: int) -> DatadogUpload:
    """Parse the parts of a form. Raises ConversionError."""
    event = next((content for name, content in parts if name == _EVENT), None)
    metadata = decode_json(event, _Event) if event is not None else _event_of(parts)
    files = ((_file_name(name), content) for name, content in parts if name != _EVENT and _is_file(name, event))
    tags = _pairs(metadata.tags_profiler.split(","))
    return DatadogUpload(
        start_ns=_timestamp_ns(metadata.start, now_ns),
        end_ns=_timestamp_ns(metadata.end, now_ns),
        labels=_labels_of(tags),
        own_labels=None
        if "go" in (metadata.family, tags.get("runtime"))
        else frozenset(metadata.custom_attributes or ()),
        files=tuple([file for file in files if PurePath(file[0]).suffix in _PROFILE_ENDINGS]),
        endpoint_counts={name: count for name, count in (metadata.endpoint_counts or {}).items() if name and count},
        lock_capture_percent=_lock_capture_percent(tags),
    )


def _event_of(parts: Sequence[tuple[str, bytes]]) -> _Event:
    """Build an event from the form fields of an older client."""
    fields = {name: content.decode("utf-8", "replace") for name, content in reversed(parts) if not _FILE.match(name)}
    tags = [content.decode("utf-8", "replace") for name, content in parts if name in _TAGS]
    start, end = (next((fields[name] for name in names if name in fields), "") for names in (_START, _END))
    return _Event(start, end, ",".join(tags), fields.get("family") or fields.get("runtime", ""))


def _is_file(name: str, event: bytes | None) -> bool:
    return event is not None or _FILE.fullmatch(name) is not None


def _file_name(name: str) -> str:
    match = _FILE.fullmatch(name)
    return (match[1] or "") if match else name


def _timestamp_ns(text: str, now_ns: int) -> int:
    timestamp_ns = parse_time_ns(text, now_ns) if text else now_ns
    if timestamp_ns is None:
        raise ConversionError(Rejection(Reason.BAD_REQUEST, f"start or end: {no_time(text)}"))
    return timestamp_ns


def _pairs(tags: Iterable[str]) -> dict[str, str]:
    split = (tag.strip().partition(":") for tag in tags)
    return {name: value for name, _, value in split if name and value and value != _UNSET}


def _lock_capture_percent(tags: Mapping[str, str]) -> float:
    match = _LOCK_CAPTURE.search(tags.get("profiler_config", "")[:_MAX_CONFIG_CHARS])
    return float(match[1]) if match and 0 < float(match[1]) <= 100 else 100.0


def _labels_of(tags: Mapping[str, str]) -> dict[str, str]:
    """Convert tags to series labels. The runtime id is stored in the session id label, as for other agents."""
    labels = {_LABEL_OF_TAG.get(name, name): value for name, value in tags.items() if not _OF_THE_PROFILER.match(name)}
    session = tags.get(_RUNTIME_ID, "").replace("-", "")[:_SESSION_DIGITS]
    return {**labels, LABEL_SESSION_ID: session} if session else labels
