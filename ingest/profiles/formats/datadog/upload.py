"""What Datadog's profilers send beside their files: whose profiles these are, and of which time.

It is a JSON document ``event.json``, or in older clients fields of the form::

    start, end (or recording-start, recording-end)    times in ISO 8601
    tags[]                                            name:value, once for each tag

The files are the other parts of the form. Of tags those of the user and of the release become labels of the series;
those that each process has of its own, or each upload, would make a series of each.
"""

from __future__ import annotations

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
from ingest.text.units import no_time, parse_time_ns

_EVENT: Final = "event"
_START, _END = ("start", "recording-start"), ("end", "recording-end")
_TAGS: Final = frozenset({"tags[]", "tags"})
#: The name of a file in a form without ``event.json``.
_FILE: Final = re.compile(r"data\[(.*)\]|chunk-data|data")
#: How the names of profiles end, where they have an end; others are metrics, traces and lists of packages.
_PROFILE_ENDINGS: Final = frozenset({"", ".pprof", ".jfr", ".pb", ".gz"})

#: Tags that have another name here.
_LABEL_OF_TAG: Final = {
    "service": LABEL_SERVICE_NAME,
    "git.repository_url": LABEL_REPOSITORY,
    "git.commit.sha": LABEL_REVISION,
}
_RUNTIME_ID: Final = "runtime-id"
#: What the client for Node sends for a tag that is not set.
_UNSET: Final = "undefined"
#: Tags that the profilers add about themselves, the process or the upload.
_OF_THE_PROFILER: Final = re.compile(
    r"_|runtime|profile|process|library|language$|format$|snapshot$|pgo$|go_execution|entrypoint|svc\.|pid$"
)
_SESSION_DIGITS: Final = 16
#: Up to a day. As nanoseconds, a hundred thousand of them still fit into int64.
_Microseconds = Annotated[int, msgspec.Meta(ge=0, le=86_400_000_000)]
_Threads = Annotated[dict[str, tuple[_Microseconds, _Microseconds]], msgspec.Meta(max_length=100_000)]


class _Event(msgspec.Struct):
    start: str = ""
    end: str = ""
    tags_profiler: str = ""
    family: str = ""
    custom_attributes: list[str] | None = None
    label_sets: dict[str, dict[str, str]] | None = None
    short_threads: _Threads | None = None


@dataclass(frozen=True, slots=True)
class DatadogUpload:
    """One request of a profiler."""

    start_ns: int
    end_ns: int
    labels: Mapping[str, str]  #: of the series
    own_labels: frozenset[str] | None  #: labels of samples that the program has set; None = all it does not know
    files: tuple[tuple[str, bytes], ...]  #: profiles by their names, as sent
    #: The labels that a name of a task or endpoint stands for. Sent by versions of ``phlareweb.agent`` that are based
    #: on ddtrace, whose sampler knows only such names, and numbers threads where others have spans.
    label_sets: Mapping[str, Mapping[str, str]] | None = None
    #: From that agent too: processor time and lifetime in microseconds of threads that began and ended, by name.
    short_threads: Mapping[str, tuple[int, int]] = field(default_factory=dict)


def read_upload(parts: Sequence[tuple[str, bytes]], now_ns: int) -> DatadogUpload:
    """Return what the parts of a form say; raises ConversionError."""
    event = next((content for name, content in parts if name == _EVENT), None)
    said = decode_json(event, _Event) if event is not None else _event_of(parts)
    files = ((_file_name(name), content) for name, content in parts if name != _EVENT and _is_file(name, event))
    tags = _pairs(said.tags_profiler.split(","))
    return DatadogUpload(
        start_ns=_moment(said.start, now_ns),
        end_ns=_moment(said.end, now_ns),
        labels=_labels_of(tags),
        own_labels=None if "go" in (said.family, tags.get("runtime")) else frozenset(said.custom_attributes or ()),
        files=tuple([one for one in files if PurePath(one[0]).suffix in _PROFILE_ENDINGS]),
        label_sets=said.label_sets,
        short_threads=said.short_threads or {},
    )


def _event_of(parts: Sequence[tuple[str, bytes]]) -> _Event:
    """Return the event that the fields of an older client stand for."""
    fields = {name: content.decode("utf-8", "replace") for name, content in reversed(parts) if not _FILE.match(name)}
    tags = [content.decode("utf-8", "replace") for name, content in parts if name in _TAGS]
    start, end = (next((fields[name] for name in names if name in fields), "") for names in (_START, _END))
    return _Event(start, end, ",".join(tags), fields.get("family") or fields.get("runtime", ""))


def _is_file(name: str, event: bytes | None) -> bool:
    return event is not None or _FILE.fullmatch(name) is not None


def _file_name(name: str) -> str:
    match = _FILE.fullmatch(name)
    return (match[1] or "") if match else name


def _moment(text: str, now_ns: int) -> int:
    timestamp_ns = parse_time_ns(text, now_ns) if text else now_ns
    if timestamp_ns is None:
        raise ConversionError(Rejection(Reason.BAD_REQUEST, f"start or end: {no_time(text)}"))
    return timestamp_ns


def _pairs(tags: Iterable[str]) -> dict[str, str]:
    split = (tag.strip().partition(":") for tag in tags)
    return {name: value for name, _, value in split if name and value and value != _UNSET}


def _labels_of(tags: Mapping[str, str]) -> dict[str, str]:
    """Return the labels of the series; which process it was is told as other agents tell it."""
    labels = {_LABEL_OF_TAG.get(name, name): value for name, value in tags.items() if not _OF_THE_PROFILER.match(name)}
    session = tags.get(_RUNTIME_ID, "").replace("-", "")[:_SESSION_DIGITS]
    return {**labels, LABEL_SESSION_ID: session} if session else labels
