"""Which component is blamed when periodic runs stop, and after how long."""

import pytest

from ingest.adapters.cluster.ingester_status import (
    PeriodicWork,
    StatusSnapshot,
    parse_status,
    report_from_status,
    uploads_duty,
)
from ingest.operations.facts import IngesterReport, Service

TTL_SECONDS, PATIENCE_SECONDS = 3600, 60
NOW_MS = 10_000_000


def status_snapshot(age_seconds: float | None, waiting: int = 0) -> StatusSnapshot:
    """Return the status for a given age of the last run; None means that no run was recorded."""
    return StatusSnapshot({}, None if age_seconds is None else round(1000 * (TTL_SECONDS - age_seconds)), waiting)


@pytest.mark.parametrize(
    ("found", "unavailable"),
    [
        (status_snapshot(60), {}),
        (status_snapshot(61), {Service.BEAT: NOW_MS - 61_000}),
        (status_snapshot(61, waiting=4), {Service.WORKER: NOW_MS - 61_000}),
        (status_snapshot(None), {}),
    ],
)
def test_waiting_messages_identify_the_missing_component(
    found: StatusSnapshot, unavailable: dict[Service, int]
) -> None:
    work = PeriodicWork(TTL_SECONDS, PATIENCE_SECONDS, listens_anew=False)
    assert work.away(found, NOW_MS) == unavailable


def test_grace_period_restarts_with_the_process_and_after_a_redis_outage() -> None:
    work = PeriodicWork(TTL_SECONDS, PATIENCE_SECONDS)
    for second in range(0, 64, 2):
        unavailable = work.away(status_snapshot(None), NOW_MS + 1000 * second)
        assert bool(unavailable) == (second > PATIENCE_SECONDS)
    assert unavailable == {Service.BEAT: NOW_MS}
    later_ms = NOW_MS + 300_000
    assert work.away(status_snapshot(280), later_ms) == {}
    assert work.away(status_snapshot(282), later_ms + 2000) == {}


@pytest.mark.parametrize(
    ("said", "report"),
    [
        (None, IngesterReport()),
        (b"[]", IngesterReport()),
        (b'{"phase": "starting"}', IngesterReport(is_starting=True)),
        (b'{"phase": "serving", "read_only_reason": "Full."}', IngesterReport(rejection="Full.")),
        (
            b'{"read_only_reason": "Full.", "read_only_since_ms": 7}',
            IngesterReport(rejection="Full.", rejecting_since_ms=7),
        ),
    ],
)
def test_status_of_any_ingester_version_is_parsed(said: bytes | None, report: IngesterReport) -> None:
    assert report_from_status(parse_status(said)) == report


def test_a_heartbeat_from_before_the_clock_was_set_back_is_no_sign_of_life() -> None:
    work = PeriodicWork(TTL_SECONDS, PATIENCE_SECONDS)
    assert work.away(status_snapshot(0), NOW_MS + 86_400_000) == {}
    for second in range(0, 64, 2):
        unavailable = work.away(status_snapshot(second - 86_400), NOW_MS + 1000 * second)
        assert bool(unavailable) == (second > PATIENCE_SECONDS)


def test_a_redis_that_has_lost_its_data_is_no_sign_that_beat_is_down() -> None:
    work = PeriodicWork(TTL_SECONDS, PATIENCE_SECONDS)
    for second in range(0, 200, 2):
        assert work.away(status_snapshot(0), NOW_MS + 1000 * second) == {}
    for second in range(0, 64, 2):
        unavailable = work.away(status_snapshot(None), NOW_MS + 200_000 + 1000 * second)
        assert bool(unavailable) == (second > PATIENCE_SECONDS)


def test_uploads_go_on_waiting_while_no_newer_status_arrives() -> None:
    status = {"upload_wait_seconds": 140, "upload_deadline_seconds": 150}
    assert [uploads_duty("ingester-0", status, age_seconds).is_overdue for age_seconds in (5, 20)] == [False, True]


@pytest.mark.parametrize(
    ("culprit", "other", "waiting"), [(Service.WORKER, Service.BEAT, 4), (Service.BEAT, Service.WORKER, 0)]
)
def test_the_return_of_one_component_does_not_blame_the_other(culprit: Service, other: Service, waiting: int) -> None:
    work = PeriodicWork(TTL_SECONDS, PATIENCE_SECONDS, listens_anew=False)
    assert set(work.away(status_snapshot(100, waiting=waiting), NOW_MS)) == {culprit}
    blamed = [
        set(work.away(status_snapshot(100 + second, waiting=4 - waiting), NOW_MS + 1000 * second))
        for second in (2, 8, 12)
    ]
    assert blamed == [{culprit}, {culprit}, {other}]
