"""Findings about the health of the server and about rejected pushes."""

from typing import Any

from ingest.inbox.types import HourCount, PushStatus, Row
from ingest.insights.findings.current import of_inbox, of_server
from ingest.operations.facts import HealthFacts, IngesterReport
from ingest.operations.health_status import judge
from tests.support.ring.rings import NOW_MS, snapshot, spaced

MINUTE_MS = 60_000


def test_full_disk_finding_includes_a_remedy() -> None:
    reports = {"i1": IngesterReport(rejection="/srv has 400 MiB free.", rejecting_since_ms=NOW_MS - 5_000)}
    verdict = judge(HealthFacts(snapshot(spaced("AAA", "abc"), zones=True), NOW_MS, 15_000, reports))
    (found,) = of_server(verdict)
    assert "i1 stores no pushes. /srv has 400 MiB free." in found.text
    assert "Free up space on the disk" in found.advice
    assert found.since_ms == verdict.since_ms


def row(verdict: PushStatus, count: int, at_ms: int = NOW_MS, **more: Any) -> Row:
    document = {
        "verdict": verdict,
        "at_ms": at_ms,
        "service_name": "shop",
        "client": "curl",
        "reason": "",
        "message": "",
    }
    return Row(1, count, at_ms - MINUTE_MS, {**document, "suspects": [], "dropped": {}, **more})


REJECTED = {"reason": "malformed_profile", "message": 'not a profile; the series is {a="b"}.'}


def test_rejected_sender_is_reported_with_the_message_it_received() -> None:
    hours = [HourCount(NOW_MS // 3_600_000 * 3_600_000, PushStatus.REJECTED, "malformed_profile", 3, 0)]
    (found,) = of_inbox([row(PushStatus.REJECTED, 3, **REJECTED), row(PushStatus.ACCEPTED, 9)], hours, NOW_MS)
    assert found.text == "Profiles of shop are rejected: not a profile"
    assert found.path == "/inbox?show=rejected&service_name=shop"
    assert found.chart is not None
    assert found.chart.values[-2:] == (0.0, 3.0)


def test_rare_and_old_rejections_are_not_reported() -> None:
    few = [row(PushStatus.REJECTED, 1, **REJECTED), row(PushStatus.ACCEPTED, 1000)]
    old = [row(PushStatus.REJECTED, 50, NOW_MS - 90 * MINUTE_MS, **REJECTED)]
    ours = [row(PushStatus.FAILED, 50, reason="unknown")]
    recovered = [row(PushStatus.REJECTED, 50, NOW_MS - 11 * MINUTE_MS, **REJECTED), row(PushStatus.ACCEPTED, 9)]
    assert [list(of_inbox(rows, [], NOW_MS)) for rows in (few, old, ours, recovered)] == [[]] * 4


def test_rejections_are_reported_until_the_next_one_is_overdue() -> None:
    burst = row(PushStatus.REJECTED, 3, **REJECTED)
    hourly = Row(1, 3, NOW_MS - 120 * MINUTE_MS, burst.document)
    for rejected, reported in ((burst, [9]), (hourly, [9, 16, 59])):
        assert [at for at in (9, 16, 59, 60) if list(of_inbox([rejected], [], NOW_MS + at * MINUTE_MS))] == reported
