"""Lists the agents that send profiles, with warnings about problems that do not cause rejected pushes.

The server cannot distinguish an idle program from a busy program whose agent misses its work. Each warning therefore
states the observed facts and their possible causes.
"""

from collections.abc import Iterable
from dataclasses import dataclass, field
from enum import StrEnum
from typing import NamedTuple

from ingest.inbox.agents import BY_HAND, LABEL_LINES, SEES_NO_FORKS, faults_of
from ingest.inbox.types import PushStatus, Row
from phlareweb.common.text.fork_advice import IN_EACH_FORK
from phlareweb.common.text.units import counted

_SECOND_MS, _MINUTE_MS = 1_000, 60_000
#: The number of profiles after which a sender counts as regular. A regular sender counts as stopped once it has missed
#: the given number of pushes and has been silent for the given time.
_MIN_PROFILES, _MISSING_PROFILES, _STOPPED_MS = 10, 10, 10 * _MINUTE_MS
#: A shorter timeout for agents that do not profile forked children. If the children do all the work, such an agent only
#: ever sends profiles of the program's startup.
_STOPPED_AFTER_START_MS = 2 * _MINUTE_MS
#: The period over which a service's activity is measured.
RECENT_MS = 10 * _MINUTE_MS
#: A program counts as idle if it was observed for at least this long and used less than this share of a core.
_MIN_SPAN_MS, _QUIET_SHARE = 2 * _MINUTE_MS, 0.003
#: A program counts as only waiting if at least this share of its wall time is in waiting functions.
_ONLY_WAITING = 0.99
_EXPECTED = "This is expected if the program is idle or has exited."


class Topic(StrEnum):
    """The kind of problem that a note about a sender describes."""

    FAULT = "fault"  #: the agent version has a known bug
    EMPTY = "empty"  #: all its profiles were empty
    SILENT = "silent"  #: it sent regularly and then stopped
    QUIET = "quiet"  #: its profiles show no work
    SHARED = "shared"  #: several processes send gauges with the same labels
    LABELS = "labels"  #: its profiles lack the release label


#: Titles of findings, most severe first.
_TITLES = {
    Topic.FAULT: "Known fault of the agent",
    Topic.EMPTY: "Only empty profiles",
    Topic.SILENT: "Nothing received lately",
    Topic.QUIET: "Hardly any work",
    Topic.SHARED: "Several processes with the same labels",
    Topic.LABELS: "No label for releases",
}


class Note(NamedTuple):
    """An observation about a sender, with advice that applies if the observed behaviour is unintended."""

    topic: Topic
    text: str
    advice: str


class Work(NamedTuple):
    """A service's activity during the last ``RECENT_MS``."""

    time_ns: float
    waiting_ns: float | None = None  #: wall time in waiting functions; None for CPU profiles
    missing_label: str = ""  #: name of the release label, if no profile has it


@dataclass(slots=True)
class Sender:
    """One agent version that sends profiles of one service."""

    service_name: str
    client: str
    version: str
    runtime: str  #: version of the language runtime
    first_ms: int
    last_ms: int
    profiles: int = 0
    empty: int = 0  #: number of profiles that were empty
    period_ms: float = 0.0  #: interval of its most frequent profile type; 0 if there are too few profiles
    notes: list[Note] = field(default_factory=list)


class SenderFinding(NamedTuple):
    """A group of senders whose notes have the same topic and advice."""

    topic: Topic
    title: str
    advice: str
    notes: list[tuple[Sender, str]]  #: each sender with the text of its note


def senders_of(rows: Iterable[Row]) -> list[Sender]:
    """Return the senders of stored or empty profiles, most recently seen first."""
    senders: dict[tuple[str, str, str], Sender] = {}
    for row in rows:
        document = row.document
        is_stored = document["verdict"] not in (PushStatus.REJECTED, PushStatus.FAILED)
        if not is_stored or not document["service_name"] or document["client"] in BY_HAND:
            continue
        who = (document["service_name"], document["client"], document["version"])
        runtime = document["labels"].get("process.runtime.version", "")
        sender = senders.setdefault(who, Sender(*who, runtime, row.first_ms, document["at_ms"]))
        sender.first_ms = min(sender.first_ms, row.first_ms)
        sender.last_ms = max(sender.last_ms, document["at_ms"])
        sender.profiles += row.count
        sender.empty += row.count if document["verdict"] == PushStatus.EMPTY else 0
        if row.count >= _MIN_PROFILES:
            period_ms = (document["at_ms"] - row.first_ms) / (row.count - 1)
            sender.period_ms = min(sender.period_ms or period_ms, period_ms)
    return sorted(senders.values(), key=lambda sender: -sender.last_ms)


def clients_of(rows: Iterable[Row], service_name: str) -> list[str]:
    """Return the name and version of each client that has pushed profiles of a service, sorted."""
    documents = (row.document for row in rows if row.document["service_name"] == service_name)
    return sorted({f"{document['client']} {document['version']}".strip() for document in documents} - {""})


def notes_on(sender: Sender, work: Work | None, is_latest: bool, now_ms: int) -> list[Note]:
    """Return the notes for a sender. ``is_latest`` is true if the service's most recent profile came from
    this sender.
    """
    notes = [
        Note(Topic.FAULT, fault.text, fault.advice)
        for fault in faults_of(sender.client, sender.version, sender.runtime)
    ]
    sees_no_forks = sender.client in SEES_NO_FORKS
    since_last_ms = now_ms - sender.last_ms
    patience_ms = max(_STOPPED_AFTER_START_MS if sees_no_forks else _STOPPED_MS, _MISSING_PROFILES * sender.period_ms)
    if sender.empty == sender.profiles >= _MIN_PROFILES:
        notes.append(Note(Topic.EMPTY, f"All {sender.profiles} profiles were empty.", _if_busy(sender)))
    elif is_latest and since_last_ms > patience_ms and (sender.period_ms or sees_no_forks):
        before = f"{sender.profiles} in {_format_duration(sender.last_ms - sender.first_ms)}"
        notes.append(
            Note(Topic.SILENT, f"No profile for {_format_duration(since_last_ms)}, after {before}.", _if_busy(sender))
        )
    elif is_latest and work is not None:
        span_ms = sender.last_ms - max(sender.first_ms, now_ms - RECENT_MS)
        if span_ms >= _MIN_SPAN_MS and (text := _quiet(work, span_ms)):
            notes.append(Note(Topic.QUIET, text, _if_busy(sender)))
    if is_latest and work is not None and work.missing_label:
        notes.append(_without_releases(sender, work.missing_label))
    return notes


def shared_series_note(label: str, value: str) -> Note:
    """Return the note for a service whose processes all write to one series.

    The note advises the user to set the label ``label`` to ``value``, so that each process gets its own series.
    """
    text = "Several processes send profiles with the same labels, so memory in use and other gauges may be too low."
    return Note(Topic.SHARED, text, f"Add the label `{label}` in the agent's configuration, and set it to {value}.")


def findings_of(senders: Iterable[Sender]) -> list[SenderFinding]:
    """Group the senders' notes by topic and advice, most severe first."""
    found: dict[tuple[Topic, str], SenderFinding] = {}
    for sender in senders:
        for note in sender.notes:
            finding = SenderFinding(note.topic, _TITLES[note.topic], note.advice, [])
            found.setdefault((note.topic, note.advice), finding).notes.append((sender, note.text))
    return sorted(found.values(), key=lambda entry: list(_TITLES).index(entry.topic))


def _quiet(work: Work, span_ms: int) -> str:
    """Describe the activity of a nearly idle program. Return an empty string if the program is not idle."""
    during = f"In the last {_format_duration(span_ms)}"
    if work.waiting_ns is None:
        share = work.time_ns / (span_ms * 1e6)
        return f"{during} the program used {work.time_ns / 1e9:.1f} s of CPU time." if share < _QUIET_SHARE else ""
    return f"{during} the program only waited." if work.waiting_ns >= _ONLY_WAITING * work.time_ns > 0 else ""


def _without_releases(sender: Sender, label: str) -> Note:
    line = LABEL_LINES.get(sender.client, "").format(label=label)
    text = f"The sender's profiles have no label {label}, so releases are not compared."
    return Note(Topic.LABELS, text, f"Set the label in the agent: `{line}`." if line else "Set the label in the agent.")


def _if_busy(sender: Sender) -> str:
    """Return advice for a program whose profiles show no activity.

    The advice applies if the program is actually busy.
    """
    if sender.client in SEES_NO_FORKS:
        return (
            f"{_EXPECTED} If the program is busy, its work probably runs in forked processes, such as the workers "
            "of gunicorn --preload, Celery or a process pool. This agent does not profile forks. "
            f"{IN_EACH_FORK} `phlare attach PID --children` shows all of the processes now."
        )
    return (
        f"{_EXPECTED} If the program is busy, check whether another process does the work, and look for errors "
        "in the agent's log."
    )


def _format_duration(duration_ms: float) -> str:
    minutes = round(duration_ms / _MINUTE_MS)
    return counted(minutes, "minute") if minutes > 1 else counted(round(duration_ms / _SECOND_MS), "second")
