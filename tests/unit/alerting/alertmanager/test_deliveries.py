"""Failed notifications are found in Alertmanager's log."""

from ingest.alerting.alertmanager.deliveries import (
    EXPIRY_MS,
    MAX_FAILURES,
    DeliveryFailure,
    DeliveryTracker,
    LogEntry,
    parse_log_line,
)

RETRY = "Notify attempt failed, will retry later"
FINAL = "Notify for alerts failed"


def test_an_integration_fails_from_its_first_error_until_its_next_success() -> None:
    tracker = DeliveryTracker()
    rejected = 'Post "https://user:pass@chat.example:8443/T1/secret?key=k": connection refused'
    tracker.observe(LogEntry("WARN", RETRY, rejected, "team/a", "slack[0]"), 1)
    assert tracker.failures(1)[0].cause == 'Post "https://chat.example:8443": connection refused'
    both = (
        "team/a/slack[0]: notify retry canceled after 7 attempts: timeout; "
        "team/a/email[1]: notify retry canceled due to unrecoverable error after 1 attempts: no such template"
    )
    tracker.observe(LogEntry("error", FINAL, both), 2)
    email = DeliveryFailure("team/a/email[1]", "no such template", 2, 2)
    assert tracker.failures(2) == (email, DeliveryFailure("team/a/slack[0]", "timeout", 1, 2))
    tracker.observe(LogEntry("debug", "Notify success", "", "team/a", "slack[0]"), 3)
    assert tracker.failures(3) == (email,)
    assert tracker.failures(2 + EXPIRY_MS) == ()


def test_a_notification_that_a_reload_cancels_is_not_a_failure() -> None:
    tracker = DeliveryTracker()
    tracker.observe(LogEntry("debug", FINAL, "a/slack[0]: notify retry canceled after 1 attempts: context canceled"), 1)
    assert tracker.failures(1) == ()


def test_only_the_latest_failures_are_tracked() -> None:
    tracker = DeliveryTracker()
    for number in range(3 * MAX_FAILURES):
        tracker.observe(LogEntry("warn", RETRY, "timeout", f"r{number}", "slack[0]"), number)
    assert [one.last_ms for one in tracker.failures(100)] == list(range(2 * MAX_FAILURES, 3 * MAX_FAILURES))


def test_output_that_is_not_json_is_an_error() -> None:
    assert parse_log_line(b"panic: \xff\n") == LogEntry("error", "panic: \ufffd")
