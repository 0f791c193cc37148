"""Who sends profiles, and what is worth knowing about it although each push was accepted.

A quiet program looks like one whose agent sees nothing. So a note says what is known, and what it may mean.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, field
from enum import StrEnum
from typing import NamedTuple

from ingest.inbox.agents import BY_HAND, IN_EACH_FORK, LABEL_LINES, SEES_NO_FORKS, faults_of
from ingest.inbox.types import PushStatus, Row
from ingest.text.units import counted

_SECOND_MS, _MINUTE_MS = 1_000, 60_000
#: A sender that pushed this often has a rhythm, which it has lost after so many missing pushes and so much time.
_LEAST_PROFILES, _MISSING_PROFILES, _SILENT_MS = 10, 10, 10 * _MINUTE_MS
#: The same for agents that see no forks: where these do the work, only the start of the program is ever sent.
_SILENT_START_MS = 2 * _MINUTE_MS
#: Time in which the work of a service is looked at.
RECENT_MS = 10 * _MINUTE_MS
#: The least part of it over which a program can be called quiet, and its share of a processor then.
_LEAST_SPAN_MS, _QUIET_SHARE = 2 * _MINUTE_MS, 0.003
#: Share of wall time in functions that wait from which on nothing else happened.
_ONLY_WAITING = 0.99
_EXPECTED = "This is expected if the program is idle or has exited."


class Topic(StrEnum):
    """What a note is about."""

    FAULT = "fault"  #: of the agent's version
    EMPTY = "empty"  #: nothing of what it sent had a value
    SILENT = "silent"  #: it sent regularly, and does no longer
    QUIET = "quiet"  #: its profiles show no work
    SHARED = "shared"  #: several processes send gauges with the same labels
    LABELS = "labels"  #: they lack a label that pages use


#: What findings are called, the worst first.
_TITLES = {
    Topic.FAULT: "Known fault of the agent",
    Topic.EMPTY: "Only empty profiles",
    Topic.SILENT: "Nothing received lately",
    Topic.QUIET: "Hardly any work",
    Topic.SHARED: "Several processes with the same labels",
    Topic.LABELS: "No label for releases",
}


class Note(NamedTuple):
    """One thing that is known of a sender, and what to do if that is not as it should be."""

    topic: Topic
    text: str
    advice: str


class Work(NamedTuple):
    """What the profiles of a service have from the last ``RECENT_MS``."""

    time_ns: float
    waiting_ns: float | None = None  #: of wall time, in functions that wait; None for CPU time
    missing_label: str = ""  #: the label of releases, when no profile has it


@dataclass(slots=True)
class Sender:
    """One agent version that sends profiles of one service."""

    service_name: str
    client: str
    version: str
    runtime: str  #: version of the language
    first_ms: int
    last_ms: int
    profiles: int = 0
    empty: int = 0  #: of them, those without a value
    period_ms: float = 0.0  #: between two profiles of its most frequent kind; 0 when there are too few
    notes: list[Note] = field(default_factory=list)


class SenderFinding(NamedTuple):
    """Senders of whom the same is known."""

    topic: Topic
    title: str
    advice: str
    told: list[tuple[Sender, str]]  #: what is known of each


def senders_of(rows: Iterable[Row]) -> list[Sender]:
    """Return the agents of what was stored or empty, the last heard first."""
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
        if row.count >= _LEAST_PROFILES:
            period_ms = (document["at_ms"] - row.first_ms) / (row.count - 1)
            sender.period_ms = min(sender.period_ms or period_ms, period_ms)
    return sorted(senders.values(), key=lambda sender: -sender.last_ms)


def notes_on(sender: Sender, work: Work | None, is_latest: bool, now_ms: int) -> list[Note]:
    """Return what is worth knowing; ``is_latest``: nobody else sent a profile of the same service after it."""
    notes = [
        Note(Topic.FAULT, fault.text, fault.advice)
        for fault in faults_of(sender.client, sender.version, sender.runtime)
    ]
    sees_no_forks = sender.client in SEES_NO_FORKS
    silent_ms = now_ms - sender.last_ms
    patience_ms = max(_SILENT_START_MS if sees_no_forks else _SILENT_MS, _MISSING_PROFILES * sender.period_ms)
    if sender.empty == sender.profiles >= _LEAST_PROFILES:
        notes.append(Note(Topic.EMPTY, f"All {sender.profiles} profiles were empty.", _if_busy(sender)))
    elif is_latest and silent_ms > patience_ms and (sender.period_ms or sees_no_forks):
        before = f"{sender.profiles} in {_shown(sender.last_ms - sender.first_ms)}"
        notes.append(Note(Topic.SILENT, f"No profile for {_shown(silent_ms)}, after {before}.", _if_busy(sender)))
    elif is_latest and work is not None:
        span_ms = sender.last_ms - max(sender.first_ms, now_ms - RECENT_MS)
        if span_ms >= _LEAST_SPAN_MS and (text := _quiet(work, span_ms)):
            notes.append(Note(Topic.QUIET, text, _if_busy(sender)))
    if is_latest and work is not None and work.missing_label:
        notes.append(_without_releases(sender, work.missing_label))
    return notes


def shared_series_note(label: str, value: str) -> Note:
    """Return the note for a service whose processes need ``label``, with such a ``value``, to be told apart."""
    text = "Several processes send profiles with the same labels, so memory in use and other gauges may be too low."
    return Note(Topic.SHARED, text, f"Add the label `{label}` in the agent, with {value} as its value.")


def findings_of(senders: Iterable[Sender]) -> list[SenderFinding]:
    """Return the notes on all senders by their advice, the worst first."""
    found: dict[tuple[Topic, str], SenderFinding] = {}
    for sender in senders:
        for note in sender.notes:
            finding = SenderFinding(note.topic, _TITLES[note.topic], note.advice, [])
            found.setdefault((note.topic, note.advice), finding).told.append((sender, note.text))
    return sorted(found.values(), key=lambda one: list(_TITLES).index(one.topic))


def _quiet(work: Work, span_ms: int) -> str:
    """Return what a program that does next to nothing did; nothing for all others."""
    during = f"In the last {_shown(span_ms)}"
    if work.waiting_ns is None:
        share = work.time_ns / (span_ms * 1e6)
        return f"{during} it used {work.time_ns / 1e9:.1f} s of CPU time." if share < _QUIET_SHARE else ""
    return f"{during} it only waited." if work.waiting_ns >= _ONLY_WAITING * work.time_ns > 0 else ""


def _without_releases(sender: Sender, label: str) -> Note:
    line = LABEL_LINES.get(sender.client, "").format(label=label)
    text = f"Its profiles have no label {label}, so releases are not compared."
    return Note(Topic.LABELS, text, f"Set it in the agent: `{line}`." if line else "Set it in the agent.")


def _if_busy(sender: Sender) -> str:
    """Return what to do if the program is not as quiet as it looks."""
    if sender.client in SEES_NO_FORKS:
        return (
            f"{_EXPECTED} If it is busy, processes that it forked do the work, such as workers of gunicorn --preload, "
            f"Celery or a process pool, and this agent does not see them. {IN_EACH_FORK} "
            "`phlare attach PID --children` shows all of them now."
        )
    return f"{_EXPECTED} If it is busy, another process does the work, or the agent's log says what is wrong."


def _shown(duration_ms: float) -> str:
    minutes = round(duration_ms / _MINUTE_MS)
    return counted(minutes, "minute") if minutes > 1 else counted(round(duration_ms / _SECOND_MS), "second")
