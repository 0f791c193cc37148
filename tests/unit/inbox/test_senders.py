"""Findings about an agent whose pushes were accepted state only known facts."""

from typing import Any

import pytest

from ingest.inbox.agents import faults_of, waits
from ingest.inbox.senders import Sender, Topic, Work, findings_of, notes_on, senders_of
from ingest.inbox.types import Row

MINUTE_MS = 60_000
NOW_MS = 1_000 * MINUTE_MS
PYTHON, NODE = "com.grafana.pyroscope/python", "com.grafana.pyroscope/nodejs"


def row(count: int = 1, first_ms: int = 0, **document: Any) -> Row:
    plain = {
        "verdict": "accepted", "at_ms": NOW_MS, "service_name": "shop", "client": PYTHON, "version": "1.4.0",
        "labels": {"process.runtime.version": "3.12"},
    }  # fmt: skip
    return Row(1, count, first_ms, {**plain, **document})


def topics(sender: Sender, work: Work | None = None, is_latest: bool = True) -> list[Topic]:
    return [note.topic for note in notes_on(sender, work, is_latest, NOW_MS)]


def test_rows_of_one_agent_are_one_sender() -> None:
    rows = [
        row(count=11, first_ms=NOW_MS - 100_000),
        row(count=2, first_ms=5, at_ms=7, verdict="empty"),
        row(version="1.3.0", at_ms=9),
        row(verdict="rejected", service_name="cart"),
        row(client="curl", service_name="files"),
    ]
    new, old = senders_of(rows)

    assert (new.first_ms, new.last_ms, new.profiles, new.empty, new.period_ms) == (5, NOW_MS, 13, 2, 10_000)
    assert (old.version, old.period_ms) == ("1.3.0", 0)


@pytest.mark.parametrize(
    ("silent_minutes", "period_seconds", "is_latest", "expected"),
    [
        (12, 10, True, [Topic.SILENT]),
        (9, 10, True, []),
        (12, 120, True, []),  # the gap is normal for this push interval
        (12, 10, False, []),  # another version is still pushing
    ],
)
def test_silence_after_regular_pushes_is_reported(
    silent_minutes: int, period_seconds: int, is_latest: bool, expected: list[Topic]
) -> None:
    last_ms = NOW_MS - silent_minutes * MINUTE_MS
    (sender,) = senders_of([row(count=101, first_ms=last_ms - 100_000 * period_seconds, at_ms=last_ms, client="x")])

    assert topics(sender, is_latest=is_latest) == expected


def test_agent_that_misses_forks_is_reported_when_only_startup_was_sent() -> None:
    last_ms = NOW_MS - 3 * MINUTE_MS
    (sender,) = senders_of([row(count=2, first_ms=last_ms - 10_000, at_ms=last_ms)])
    (note,) = notes_on(sender, None, True, NOW_MS)

    assert note.text == "No profile for 3 minutes, after 2 in 10 seconds."
    assert "gunicorn --preload" in note.advice
    (other,) = senders_of([row(count=2, first_ms=last_ms - 10_000, at_ms=last_ms, client="pyroscope-go")])
    assert topics(other) == []


def test_idle_program_is_reported_with_its_activity() -> None:
    (sender,) = senders_of([row(first_ms=NOW_MS - 30 * MINUTE_MS)])
    quiet = Work(1.5e9)
    (note,) = notes_on(sender, quiet, True, NOW_MS)

    assert note.text == "In the last 10 minutes the program used 1.5 s of CPU time."
    assert note.advice.startswith("This is expected if the program is idle or has exited.")
    assert "phlare attach PID --children" in note.advice
    assert topics(sender, quiet, is_latest=False) == []
    assert topics(sender, Work(2e9)) == []
    assert topics(sender, Work(1000, waiting_ns=995)) == [Topic.QUIET]
    assert topics(sender, Work(1000, waiting_ns=900)) == []
    (young,) = senders_of([row(first_ms=NOW_MS - MINUTE_MS)])
    assert topics(young, quiet) == []


def test_service_without_releases_gets_the_line_that_configures_them() -> None:
    (sender,) = senders_of([row()])
    (note,) = notes_on(sender, Work(1e12, missing_label="release"), True, NOW_MS)

    assert (note.topic, note.text) == (
        Topic.LABELS, "The sender's profiles have no label release, so releases are not compared."
    )  # fmt: skip
    assert note.advice == 'Set the label in the agent: `pyroscope.configure(..., tags={"release": "1.4.2"})`.'


def test_findings_are_sorted_by_weight_and_name_all_senders_of_the_same_advice() -> None:
    senders = senders_of(
        [row(service_name="a"), row(service_name="b"), row(service_name="c", verdict="empty", count=10)]
    )
    for sender in senders:
        sender.notes += notes_on(sender, Work(1e12, missing_label="version"), True, NOW_MS)
    empty, labels = findings_of(senders)[0], findings_of(senders)[-1]

    assert (empty.topic, [sender.service_name for sender, _ in empty.notes]) == (Topic.EMPTY, ["c"])
    assert (labels.topic, [sender.service_name for sender, _ in labels.notes]) == (Topic.LABELS, ["a", "b", "c"])


def test_agent_that_sends_only_empty_profiles_is_reported() -> None:
    (sender,) = senders_of([row(count=10, verdict="empty")])
    assert topics(sender) == [Topic.EMPTY]
    (sender,) = senders_of([row(count=10, verdict="empty"), row()])
    assert topics(sender) == []


def test_faults_belong_to_versions_of_an_agent_and_its_language() -> None:
    assert len(faults_of(NODE, "0.6.1", "24.18.0")) == 1
    assert faults_of(NODE, "0.6.1", "22.1.0") == []
    assert faults_of(NODE, "0.6.2", "24.18.0") == []
    assert faults_of(NODE, "", "24.18.0") == []
    assert faults_of(PYTHON, "0.6.1", "24.18.0") == []


def test_waiting_functions_are_recognised_without_their_qualifier() -> None:
    assert all(map(waits, ["EpollSelector.select", "(idle)", "java.lang.Thread.sleep", "std::thread::park", "wait"]))
    assert not any(map(waits, ["select_products", "Order.waiting", ""]))
